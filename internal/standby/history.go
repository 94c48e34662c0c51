package standby

import (
	"hash/crc32"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A source that starts from older files lacks records and topics, and its standby has their last
// copy. Its metadata offset shows that only until it has grown back. But its brokers have then
// registered at offsets where the standby has seen other processes.

// Registration identifies one process of a broker.
type Registration struct {
	// BrokerEpoch is the metadata offset of the registration.
	BrokerEpoch kafka.BrokerEpoch `json:"Epoch"`
	// Incarnation is a checksum of the incarnation ID, which is new at each start.
	Incarnation uint32 `json:"ID"`
}

// Registrations returns the registrations of a cluster.
func Registrations(img *metadata.Image) (all []Registration) {
	for b := range img.Brokers() {
		all = append(all, Registration{b.Epoch, crc32.ChecksumIEEE(b.Incarnation[:])})
	}
	return all
}

// Lineage says how metadata relates to an earlier checkpoint.
type Lineage int8

// The lineages, from good to bad.
const (
	SameHistory     Lineage = iota // it contains the checkpoint
	OlderHistory                   // it ends before the checkpoint; the broker may just be late
	DivergedHistory                // the source was started from older files
)

// LineageOf compares the metadata at an offset with a checkpoint.
func LineageOf(offset kafka.Offset, processes []Registration, m pair.MetadataCheckpoint) Lineage {
	if offset < m.Offset {
		return OlderHistory
	}
	for _, p := range processes {
		if kafka.Offset(p.BrokerEpoch) < m.Offset && !slices.Contains(m.Incarnations, p.Incarnation) {
			return DivergedHistory
		}
	}
	return SameHistory
}

// Checkpoint returns the point of an answer in the history that a standby follows.
func (a *Answer) Checkpoint(s pair.State) pair.MetadataCheckpoint {
	m := pair.MetadataCheckpoint{SinceVersion: s.SourceCheckpoint.SinceVersion, Offset: a.MaxMetadataOffset}
	for _, p := range a.Registrations {
		m.Incarnations = append(m.Incarnations, p.Incarnation)
	}
	return m
}

// Confirms reports whether a peer's answer lets the primary with this metadata serve.
func (a *Answer) Confirms(img *metadata.Image, s pair.State) bool {
	switch {
	case a.State.PairID != s.PairID:
		return false
	case a.State.Role != pair.Standby:
		return true
	}
	return !a.State.SourceDiverged && LineageOf(img.Provenance().Offset, Registrations(img), a.SourceCheckpoint) == SameHistory
}

// forgetSource makes a standby accept any history of its source.
func forgetSource(s *pair.State) {
	s.CopiedMetadataOffset, s.SourceDiverged, s.SourceCheckpoint = 0, false, pair.MetadataCheckpoint{SinceVersion: s.Version + 1}
}

// wentBack reports whether a standby's source may have less than the copy.
func (v *View) wentBack() bool {
	otherHistory := v.Peer != nil && v.Peer.Lineage != SameHistory
	return v.State.Role == pair.Standby && (v.State.SourceDiverged || otherHistory)
}

const (
	wentBackAdvice = "The source's metadata is older than the copy, so nothing is copied. If it was started from older files, run highwater standby promote here. To give up what only this cluster has, repeat follow with --force."
	standbyIsNewer = "This primary has older metadata than its standby has copied. Run highwater standby promote on the standby, and then rejoin here."
	leftAdvice     = "The source is no longer in this pair: it was detached or formatted. This cluster may have the last copy. Run highwater standby detach here to serve it."
)
