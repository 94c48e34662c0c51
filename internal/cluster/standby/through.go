package standby

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cluster/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record/cut"
)

// Only a partition's leader knows up to which time its copy is complete, and it forgets that when
// it stops. So the state has a time for all partitions too; see pair.Through.

// The times are guesses.
const (
	// throughInterval is how often pair.Through is stored while the source answers. Each partition
	// adds to that.
	throughInterval = 900 * time.Millisecond
	perPartition    = 200 * time.Microsecond
	// stuckAfter is how far a copy is behind the newest before it is named.
	stuckAfter = 3 * time.Second
	// holdLimit is how far one partition may be behind the others before it is left out of the cut.
	// Until then the standby deletes and compacts nothing that the cut could need.
	holdLimit = 6 * time.Hour
)

// Claim says up to which time a copy has all that its source has committed, by the source's clocks.
// Its times are zero if the leader hasn't caught up with the source since its start.
type Claim struct {
	Through, Sure int64 // as in cut.Log
	Committed     int64 // like Through, for the part that is committed on the standby
	// Thinned is when the source last sent records with a gap, or had deleted some before the
	// standby could copy them.
	Thinned int64 `json:",omitempty"`
	// Crashed means that the leader hasn't reached the source since an unclean shutdown.
	Crashed bool `json:",omitempty"`
}

// sourceNow returns a time that no clock of the source has passed.
func (v *View) sourceNow() int64 { return v.Now.UnixMilli() + v.Clocks.Range().Most }

// stored returns the time that the state claims for a partition, or 0.
func (v *View) stored(p kafka.TopicPartition) int64 {
	t := v.State.Through
	fromWrongClock := len(v.Clocks) > 0 && t.All > v.sourceNow()+cut.Margin
	if v.State.Filling || fromWrongClock {
		return 0
	}
	time := t.All
	if p.Topic == kafka.TransactionStateTopic {
		time = max(time, t.Decisions)
	}
	if t.Most > time && !strings.Contains(t.Behind, " "+p.String()+" ") {
		time = t.Most
	}
	return time
}

// claimOf adds what the state knows to the claim of a leader.
func (v *View) claimOf(r Report) Claim {
	c, p := r.Claim, NameOf(v.Image, r.TopicIDPartition)
	if v.State.Through.Own {
		return Claim{Through: v.until(), Sure: v.until(), Committed: v.until()}
	}
	if v.State.Polls && kafka.IsInternalTopic(p.Topic) { // this log is no copy
		return Claim{Through: v.listed(), Committed: v.listed()}
	}
	stored := v.stored(p)
	c.Through, c.Committed = max(c.Through, stored), max(c.Committed, stored)
	// A power failure may have taken the log's end since. Its markers show that, unless some are
	// deleted.
	c.Sure = max(c.Sure, stored-cut.Margin/2)
	if r.Start > 0 {
		c.Sure = max(c.Sure, stored)
	}
	return c
}

// until returns a time after which no record of the source has a true timestamp.
func (v *View) until() int64 {
	return max(v.sourceNow(), v.State.Through.Kept) + time.Hour.Milliseconds()
}

// listed returns a time at which the source had no partition that this cluster lacks, or 0.
func (v *View) listed() int64 {
	if v.State.Through.Own {
		return v.until()
	}
	return max(v.Listed, v.stored(kafka.TopicPartition{}))
}

// HasAll reports whether a cluster has all partitions of a catalog that can be copied.
func HasAll(img *metadata.Image, c *describe.Catalog) bool {
	for _, t := range c.Topics {
		if own := img.TopicByID(t.ID); !t.Tiered && (own == nil || own.Len() < len(t.Leaders)) {
			return false
		}
	}
	return true
}

// through returns what the state may claim now.
func (v *View) through() pair.Through {
	t := pair.Through{Tracked: true, Decisions: cut.Never, Thinned: v.State.Through.Thinned, Equal: v.State.Through.Equal}
	t.Stamping = v.sourceStamping()
	times := []int64{v.listed()}
	for _, r := range v.Reports {
		committed := v.claimOf(r).Committed
		times, t.Thinned = append(times, committed), max(t.Thinned, r.Claim.Thinned)
		if NameOf(v.Image, r.TopicIDPartition).Topic == kafka.TransactionStateTopic {
			t.Decisions = min(t.Decisions, committed)
		}
	}
	t.All = slices.Min(times)
	if t.Decisions == cut.Never {
		t.Decisions = t.All
	}
	newest := slices.Max(times)
	t.Most, t.Behind = v.withoutStuck(newest)
	t.Local = v.complete()
	tooOld := newest - holdLimit.Milliseconds()
	holding := slices.DeleteFunc(times, func(time int64) bool { return time < tooOld })
	t.Kept = max(slices.Min(holding)-cut.StaleList, v.State.Through.Kept)
	if len(v.Clocks) > 0 {
		t.Kept = min(t.Kept, v.sourceNow())
	}
	return t
}

// maxBehind limits the bytes of pair.Through.Behind.
const maxBehind = 4000

// withoutStuck returns pair.Through.Most and Behind.
func (v *View) withoutStuck(newest int64) (most int64, behind string) {
	most = v.listed()
	for _, r := range v.Reports {
		if committed := v.claimOf(r).Committed; newest-committed <= stuckAfter.Milliseconds() {
			most = min(most, committed)
		} else if len(behind) <= maxBehind {
			behind += " " + Name(v.Image, r.TopicIDPartition) + " "
		}
	}
	if behind == "" || len(behind) > maxBehind {
		return 0, ""
	}
	return most, behind
}

// complete returns pair.Through.Local.
func (v *View) complete() int64 {
	if len(v.Reports) == 0 || v.State.Filling {
		return 0
	}
	oldest := slices.MinFunc(v.Reports, func(a, b Report) int { return cmp.Compare(a.Complete, b.Complete) })
	return max(oldest.Complete, v.State.Through.Local)
}

// throughIsDue reports whether it is time for StoreThrough. It doesn't wait when the source is
// lost, because a broker of this cluster may fail next.
func (v *View) throughIsDue() bool {
	return v.Peer == nil || v.ThroughAge >= throughInterval+time.Duration(len(v.Reports))*perPartition
}

// awaitsClaims reports whether a first copy is complete, but a cut couldn't show that yet.
func (v *View) awaitsClaims() bool {
	return v.Waited < settleLimit && v.through().All == 0
}

// StoreThrough returns the command that stores a standby's new pair.Through, or nil.
func StoreThrough(v *View) *Command {
	s := v.State
	if v.Reports == nil || s.Role != pair.Standby || s.Switch != 0 {
		return nil
	}
	s.Through = v.through()
	if s.Through == v.State.Through {
		return nil
	}
	clockSetBack := s.Through.Kept < v.State.Through.Kept // the controller would take it for a late command
	return &Command{State: &s, OnlyThrough: !clockSetBack}
}

// unprovenWarning names the copies that keep up with their source, but would hold a cut back.
func (v *View) unprovenWarning() (out []string) {
	names := v.partitions(func(r Report) bool {
		keepsUp := v.Now.UnixMilli()-r.Complete < LagLimit.Milliseconds()
		return keepsUp && v.sourceNow()-v.claimOf(r).Through > cut.Margin
	})
	settled := !v.State.Filling && v.Waited.Milliseconds() > cut.Margin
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
