package standby

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// Only a partition's leader knows up to which time its copy is complete, and it forgets that when
// it stops. So the state has a time for all partitions too; see pair.CopyProgress.

// The times are guesses.
const (
	// progressInterval is how often pair.CopyProgress is stored while the source answers. Each
	// partition adds to that.
	progressInterval = 900 * time.Millisecond
	perPartition     = 200 * time.Microsecond
	// stuckAfter is how far a copy is behind the newest before it is named.
	stuckAfter = 3 * time.Second
	// holdLimit is how far one partition may be behind the others before it is left out of the cut.
	// Until then the standby deletes and compacts nothing that the cut could need.
	holdLimit = 6 * time.Hour
)

// Claim says up to which time a copy has all that its source has committed, by the source's clocks.
// Its times are zero if the leader hasn't caught up with the source since its start.
type Claim struct {
	// CompleteUntil is the time of the last fetch after which the copy had reached the source's
	// high watermark. The cut keeps the transactions that were decided by then. It may be too late
	// if that leader of the source had been replaced.
	CompleteUntil int64 `json:"Through"`
	// CertainUntil is a time up to CompleteUntil at which that leader is known to have been the
	// true one.
	CertainUntil int64 `json:"Sure"`
	// CommittedUntil is like CompleteUntil, for the part that is committed on the standby. Every
	// next leader has that part, so only this time goes into pair.CopyProgress.
	CommittedUntil int64 `json:"Committed"`
	// RecordsRemovedAt is when the source last sent records with a gap, or had deleted some before
	// the standby could copy them, or a full disk ended the hold on deletions. A cut before it
	// warns of that.
	RecordsRemovedAt int64 `json:"Thinned,omitempty"`
	// UncleanShutdown means that the leader hasn't reached the source since one. The log may lack
	// its end, and a cut warns of that.
	UncleanShutdown bool `json:"Crashed,omitempty"`
}

// sourceNow returns a time that no clock of the source has passed.
func (v *View) sourceNow() int64 { return v.Now.UnixMilli() + v.Clocks.Range().Max }

// stored returns the time that the state claims for a partition, or 0.
func (v *View) stored(p kafka.TopicPartition) int64 {
	t := v.State.Progress
	fromWrongClock := len(v.Clocks) > 0 && t.AllCompleteUntil > v.sourceNow()+cut.Margin
	if v.State.CopyIncomplete || fromWrongClock {
		return 0
	}
	time := t.AllCompleteUntil
	if p.Topic == kafka.TransactionStateTopic {
		time = max(time, t.TxnStateCompleteUntil)
	}
	if t.OthersCompleteUntil > time && !strings.Contains(t.StuckPartitions, " "+p.String()+" ") {
		time = t.OthersCompleteUntil
	}
	return time
}

// claimOf adds what the state knows to the claim of a leader.
func (v *View) claimOf(r Report) Claim {
	c, p := r.Claim, NameOf(v.Image, r.TopicIDPartition)
	if v.State.Progress.HasOwnLogs {
		return Claim{CompleteUntil: v.until(), CertainUntil: v.until(), CommittedUntil: v.until()}
	}
	if v.State.PollsOffsets && kafka.IsInternalTopic(p.Topic) { // this log is no copy
		return Claim{CompleteUntil: v.listed(), CommittedUntil: v.listed()}
	}
	stored := v.stored(p)
	c.CompleteUntil, c.CommittedUntil = max(c.CompleteUntil, stored), max(c.CommittedUntil, stored)
	// A power failure may have taken the log's end since. Its markers show that, unless some are
	// deleted.
	c.CertainUntil = max(c.CertainUntil, stored-cut.Margin/2)
	if r.LogStartOffset > 0 {
		c.CertainUntil = max(c.CertainUntil, stored)
	}
	return c
}

// until returns a time after which no record of the source has a true timestamp.
func (v *View) until() int64 {
	return max(v.sourceNow(), v.State.Progress.EarliestCut) + time.Hour.Milliseconds()
}

// listed returns a time at which the source had no partition that this cluster lacks, or 0.
func (v *View) listed() int64 {
	if v.State.Progress.HasOwnLogs {
		return v.until()
	}
	return max(v.AllPartitionsAt, v.stored(kafka.TopicPartition{}))
}

// HasAllPartitions reports whether a cluster has all partitions of a catalog that can be copied.
func HasAllPartitions(img *metadata.Image, c *describe.Catalog) bool {
	for _, t := range c.Topics {
		if own := img.TopicByID(t.ID); !t.Tiered && (own == nil || own.Len() < len(t.Leaders)) {
			return false
		}
	}
	return true
}

// progress returns what the state may claim now.
func (v *View) progress() pair.CopyProgress {
	t := pair.CopyProgress{
		SupportsCut: true, TxnStateCompleteUntil: cut.Never,
		RecordsRemovedAt: v.State.Progress.RecordsRemovedAt, EqualEndsAttempt: v.State.Progress.EqualEndsAttempt,
	}
	t.MarkerTime = v.sourceMarkerTime()
	times := []int64{v.listed()}
	for _, r := range v.Reports {
		committed := v.claimOf(r).CommittedUntil
		times, t.RecordsRemovedAt = append(times, committed), max(t.RecordsRemovedAt, r.Claim.RecordsRemovedAt)
		if NameOf(v.Image, r.TopicIDPartition).Topic == kafka.TransactionStateTopic {
			t.TxnStateCompleteUntil = min(t.TxnStateCompleteUntil, committed)
		}
	}
	t.AllCompleteUntil = slices.Min(times)
	if t.TxnStateCompleteUntil == cut.Never {
		t.TxnStateCompleteUntil = t.AllCompleteUntil
	}
	newest := slices.Max(times)
	t.OthersCompleteUntil, t.StuckPartitions = v.withoutStuck(newest)
	t.LocalCaughtUpAt = v.complete()
	tooOld := newest - holdLimit.Milliseconds()
	holding := slices.DeleteFunc(times, func(time int64) bool { return time < tooOld })
	t.EarliestCut = max(slices.Min(holding)-cut.StaleList, v.State.Progress.EarliestCut)
	if len(v.Clocks) > 0 {
		t.EarliestCut = min(t.EarliestCut, v.sourceNow())
	}
	return t
}

// maxStuckBytes limits the bytes of pair.CopyProgress.StuckPartitions.
const maxStuckBytes = 4000

// withoutStuck returns pair.CopyProgress.OthersCompleteUntil and StuckPartitions.
func (v *View) withoutStuck(newest int64) (most int64, behind string) {
	most = v.listed()
	for _, r := range v.Reports {
		if committed := v.claimOf(r).CommittedUntil; newest-committed <= stuckAfter.Milliseconds() {
			most = min(most, committed)
		} else if len(behind) <= maxStuckBytes {
			behind += " " + Name(v.Image, r.TopicIDPartition) + " "
		}
	}
	if behind == "" || len(behind) > maxStuckBytes {
		return 0, ""
	}
	return most, behind
}

// complete returns pair.CopyProgress.LocalCaughtUpAt.
func (v *View) complete() int64 {
	if len(v.Reports) == 0 || v.State.CopyIncomplete {
		return 0
	}
	oldest := slices.MinFunc(v.Reports, func(a, b Report) int { return cmp.Compare(a.CaughtUpAt, b.CaughtUpAt) })
	return max(oldest.CaughtUpAt, v.State.Progress.LocalCaughtUpAt)
}

// progressIsDue reports whether it is time for StoreProgress. It doesn't wait when the source is
// lost, because a broker of this cluster may fail next.
func (v *View) progressIsDue() bool {
	return v.Peer == nil || v.ProgressAge >= progressInterval+time.Duration(len(v.Reports))*perPartition
}

// awaitsClaims reports whether a first copy is complete, but a cut couldn't show that yet.
func (v *View) awaitsClaims() bool {
	return v.RoleAge < settleLimit && v.progress().AllCompleteUntil == 0
}

// StoreProgress returns the command that stores a standby's new pair.CopyProgress, or nil.
func StoreProgress(v *View) *Command {
	s := v.State
	if v.Reports == nil || s.Role != pair.Standby || s.SwitchAttempt != 0 {
		return nil
	}
	s.Progress = v.progress()
	if s.Progress == v.State.Progress {
		return nil
	}
	clockSetBack := s.Progress.EarliestCut < v.State.Progress.EarliestCut // the controller would take it for a late command
	return &Command{State: &s, OnlyProgress: !clockSetBack}
}

// unprovenWarning names the copies that keep up with their source, but would hold a cut back.
func (v *View) unprovenWarning() (out []string) {
	names := v.partitions(func(r Report) bool {
		keepsUp := v.Now.UnixMilli()-r.CaughtUpAt < LagLimit.Milliseconds()
		return keepsUp && v.sourceNow()-v.claimOf(r).CompleteUntil > cut.Margin
	})
	settled := !v.State.CopyIncomplete && v.RoleAge.Milliseconds() > cut.Margin
	if names != nil && settled {
		add(&out, "The source doesn't confirm the end offsets of: %s. A promotion would take transactions and groups back to when it last did. Check that these partitions have min.insync.replicas there, and that the link may describe their topics.", few(names))
	}
	return out
}

// NameOf returns a partition's topic and number. An unknown topic has its id as its name.
func NameOf(img *metadata.Image, p kafka.TopicIDPartition) kafka.TopicPartition {
	if t := img.TopicByID(p.TopicID); t != nil {
		return kafka.TopicPartition{Topic: t.Name, Partition: p.Partition}
	}
	return kafka.TopicPartition{Topic: p.TopicID.String(), Partition: p.Partition}
}
