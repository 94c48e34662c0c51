package standby

// The times in pair.CopyProgress say that a copy lacks only newer records. That isn't true for a
// copy that begins again, so such a copy is incomplete until it has caught up. There are three
// signs:
//
//  1. The source has a partition that this cluster lacks, and it isn't known to be new.
//  2. A leader copies into an empty log, which wasn't complete at that offset.
//  3. A log ends below its entry in ReachedEnds, or below an end that it had synced.
//
// The last two vanish as the log grows or its leader stops, and the first with the source. So they
// are written down, the first before the partition is created.
//
// That has two limits. Writing a sign down takes a few seconds. If the copy's leader crashes
// meanwhile, and the source is lost too, a promotion may not need --force. And a standby may not
// notice that the only replica of a copy has come back from an older image of its disk. In both
// cases the receipt shows that partition's loss as unknown, and records of any age may be missing.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// IncompleteList has an Incomplete, on a standby and during its promotion.
const IncompleteList pair.List = "incomplete"

// perEntry lengthens the pause before a list is written again, unless that is urgent. It is a
// guess.
const perEntry = time.Millisecond

// Incomplete says where a standby may lack records of any age.
type Incomplete struct {
	// Partitions has the copies that have begun again, or will. Fork.CaughtUpAt is when that was
	// noted, and an entry goes once its leader has caught up after that. Until then a promotion
	// needs --force.
	Partitions []pair.Fork `json:"Partitions,omitempty"`
	MissingTopics
}

// MissingTopics has the names of the source's topics that are not copied.
type MissingTopics struct {
	// Absent topics have partitions that have not been created here.
	Absent []string `json:"Absent,omitempty"`
	// Tiered topics use tiered storage, and are never copied.
	Tiered []string `json:"Tiered,omitempty"`
}

// IncompleteOf decodes the list. Don't call it for each partition.
func IncompleteOf(img *metadata.Image) (in Incomplete) {
	IncompleteList.Decode(img, &in)
	return in
}

func (in *Incomplete) empty() bool { return len(in.Partitions)+len(in.Absent)+len(in.Tiered) == 0 }

// MarkIncomplete sets Fork.Incomplete, and Report.LostRecords.
func MarkIncomplete(img *metadata.Image, reports []Report) {
	markLostRecords(img, reports)
	noted := pair.Index(IncompleteOf(img).Partitions)
	for i := range reports {
		r := &reports[i]
		since, isNoted := noted[r.TopicIDPartition]
		caughtUp := !r.CatchingUp && r.CaughtUpAt > since.CaughtUpAt
		r.Incomplete = r.BeganEmpty || r.LostRecords || (isNoted && !caughtUp)
	}
}

// incomplete returns the next list. fresh reports whether it has a fact that the stored one lacks.
func (v *View) incomplete(stored Incomplete) (next Incomplete, fresh bool) {
	noted := pair.Index(stored.Partitions)
	note := func(id kafka.TopicIDPartition) {
		f, isNoted := noted[id]
		if !isNoted {
			f, fresh = pair.Fork{TopicIDPartition: id, CaughtUpAt: v.Now.UnixMilli()}, true
		}
		next.Partitions = append(next.Partitions, f)
	}
	for _, r := range v.Reports {
		if _, isNoted := noted[r.TopicIDPartition]; r.Incomplete && (isNoted || !v.State.CopyIncomplete) {
			note(r.TopicIDPartition)
		}
	}
	if !MayCopyFrom(v.Peer, v.State) || v.Peer.MinMetadataOffset < v.State.CopiedMetadataOffset {
		next.MissingTopics = stored.MissingTopics
		for _, f := range stored.Partitions {
			if !hasPartition(v.Image, f.TopicIDPartition) {
				note(f.TopicIDPartition)
			}
		}
		return next, fresh
	}
	next.Tiered = v.Peer.Catalog.TieredTopics()
	for _, t := range v.Peer.Catalog.Topics {
		before := len(next.Partitions)
		for n := createdOf(v.Image, t); n < len(t.Leaders) && !t.Tiered; n++ {
			id := kafka.TopicIDPartition{TopicID: t.ID, Partition: int32(n)}
			// A partition begins in the first epoch of its cluster's term, unless it is restored.
			isNew := t.Leaders[n].Epoch == v.Peer.State.FirstLeaderEpoch && !undelete.Has(v.Image, t.ID)
			if _, isNoted := noted[id]; isNoted || (!isNew && !v.State.CopyIncomplete) {
				note(id)
			}
		}
		if len(next.Partitions) > before {
			next.Absent = append(next.Absent, t.Name)
		}
	}
	return next, fresh || !slices.Equal(next.Tiered, stored.Tiered)
}

func hasPartition(img *metadata.Image, id kafka.TopicIDPartition) bool {
	t := img.TopicByID(id.TopicID)
	return t != nil && t.Has(id.Partition)
}

// createdOf returns how many partitions of a source's topic a cluster has.
func createdOf(img *metadata.Image, t describe.Topic) int {
	if own := img.TopicByID(t.ID); own != nil {
		return own.Len()
	}
	return 0
}

// noteIncomplete returns the command that changes the list, or nil. State.CopyIncomplete stands for
// all partitions, so none is added meanwhile.
func noteIncomplete(v *View) *Command {
	if v.Reports == nil {
		return nil
	}
	stored := IncompleteOf(v.Image)
	next, fresh := v.incomplete(stored)
	shorter := len(next.Partitions) < len(stored.Partitions) || !slices.Equal(next.Absent, stored.Absent)
	if fresh || (shorter && v.StateAge >= time.Duration(len(stored.Partitions))*perEntry) {
		return &Command{State: new(v.State), Incomplete: &next}
	}
	return nil
}

// lacking returns the topics that a promotion would lack, or serve in an old state.
func (v *View) lacking() (l MissingTopics) {
	stored := IncompleteOf(v.Image)
	if v.LastCatalog == nil {
		l.Tiered = stored.Tiered
		if slices.ContainsFunc(stored.Partitions, func(f pair.Fork) bool { return !hasPartition(v.Image, f.TopicIDPartition) }) {
			l.Absent = stored.Absent
		}
		return l
	}
	l.Tiered = v.LastCatalog.TieredTopics()
	for _, t := range v.LastCatalog.Topics {
		if !t.Tiered && createdOf(v.Image, t) < len(t.Leaders) {
			l.Absent = append(l.Absent, t.Name)
		}
	}
	return l
}

// refilling returns the names of the copies that have begun again, or have yet to. Those that have
// shrunk have a verdict.
func (v *View) refilling() []string {
	names := v.partitions(func(r Report) bool { return r.Incomplete && !r.LostRecords })
	noted, absent := IncompleteOf(v.Image).Absent, v.lacking().Absent
	for _, topic := range absent {
		old := v.LastCatalog != nil && slices.ContainsFunc(v.LastCatalog.Topics, func(t describe.Topic) bool { return t.Name == topic && undelete.Has(v.Image, t.ID) })
		if old || slices.Contains(noted, topic) {
			names = append(names, topic)
		}
	}
	return names
}
