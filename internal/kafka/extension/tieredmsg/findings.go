package tieredmsg

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Findings is what a broker knows to be wrong with the remote records of one replica.
type Findings struct {
	// NoCatalog is set if the broker can't read its partition of the catalogue.
	NoCatalog bool `json:"noCatalog,omitempty"`
	// Unlisted and Diverged are tiered.View.Gaps and tiered.Listing.Diverged. Only the leader
	// reports them.
	Unlisted Ranges `json:"unlisted,omitempty"`
	Diverged Ranges `json:"diverged,omitempty"`
	// The store lacks the records of OnlyLocal and Missing. This replica has only the former.
	OnlyLocal Ranges `json:"onlyLocal,omitempty"`
	Missing   Ranges `json:"missing,omitempty"`
	// Unverified has local records that stay, because the store fails to return their objects.
	Unverified Ranges `json:"unverified,omitempty"`
	// A leader takes no writes, because the uploads Ahead go on after its log. With EmptyButStored,
	// its log is empty, and the store has uploads without an entry.
	Ahead          Ranges `json:"ahead,omitempty"`
	EmptyButStored bool   `json:"emptyButStored,omitempty"`
	// Uncompared is set if the leader of an empty log takes no writes, because the store fails.
	Uncompared bool `json:"uncompared,omitempty"`
	// Copy is set if the cluster deletes nothing, because the bucket has another history of it.
	Copy bool `json:"copy,omitempty"`
	// UnreadHeartbeat is the error of reading a heartbeat. The broker deletes nothing meanwhile.
	UnreadHeartbeat string `json:"unreadHeartbeat,omitempty"`
	// CannotFollow is the error that keeps a follower from going on after the remote records.
	CannotFollow string `json:"cannotFollow,omitempty"`
	// When tiering is off, the leader names the replicas for which the objects stay, and where the
	// uploads end. Each replica names the records that its disk lacks, and why it can't copy them.
	Awaited        []kafka.BrokerID `json:"awaited,omitempty"`
	UploadedEnd    kafka.Offset     `json:"uploadedEnd,omitempty"`
	NotCopiedBack  Ranges           `json:"notCopiedBack,omitempty"`
	CannotCopyBack string           `json:"cannotCopyBack,omitempty"`
}

// Any reports whether anything is wrong.
func (f *Findings) Any() bool {
	ending := len(f.Awaited)+len(f.NotCopiedBack) > 0
	return ending || f.Copy || f.Uncompared || f.NoCatalog || f.EmptyButStored || f.CannotFollow != "" || f.UnreadHeartbeat != "" || len(f.Ahead)+len(f.Unlisted)+len(f.Diverged)+len(f.OnlyLocal)+len(f.Missing)+len(f.Unverified) > 0
}

// Ranges are ascending ranges of offsets.
type Ranges []Range

// Range is a range of offsets.
type Range struct {
	First kafka.Offset `json:"first"`
	Last  kafka.Offset `json:"last"`
}

func (rs Ranges) String() string {
	var texts []string
	for _, r := range rs {
		texts = append(texts, fmt.Sprintf("%d-%d", r.First, r.Last))
	}
	return strings.Join(texts, ", ")
}
