package share

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/positions"
)

// Options configures a Shard.
type Options struct {
	// UpdatesPerSnapshot is the number of updates after which a write produces a snapshot.
	UpdatesPerSnapshot int
	// PruneInterval is the time between two deletions of obsolete records.
	PruneInterval time.Duration
	// ColdInterval is the age at which a snapshot is rewritten, so that the log can be pruned.
	ColdInterval time.Duration
	// Warn logs an event that someone should look at, with key-value pairs. It may be nil.
	Warn func(msg string, args ...any)
}

// Shard contains the share partitions of one partition of __share_group_state.
type Shard struct {
	opts   Options
	image  *metadata.Image
	stored map[Key]*stored
	// uncommitted contains the committed summary of each state that has changed since.
	uncommitted coordinator.Uncommitted[Key, State]
	newestFact  positions.Moment // in the image
	moves       map[Key]positions.Move

	lastOffset          kafka.Offset // of the last record replayed; -1 if there is none
	nextPrune, nextCold time.Time
	replaced            kafka.Offset // becomes obsolete after the next interval
	obsolete            kafka.Offset // the records below it can be deleted; 0 if already reported
}

// stored is the result of replaying a share partition's records.
type stored struct {
	State
	// fence is the highest leader epoch seen. Unlike LeaderEpoch, it survives a reset.
	fence         kafka.LeaderEpoch
	snapshotEpoch int32
	snapshotAt    kafka.Offset
	updates       int // since the snapshot
	// created and written are the snapshot's timestamps. They differ if it was rewritten.
	created, written int64
}

// New returns an empty Shard.
func New(o Options) *Shard {
	if o.Warn == nil {
		o.Warn = func(string, ...any) {}
	}
	s := &Shard{opts: o, stored: map[Key]*stored{}, moves: map[Key]positions.Move{}, lastOffset: kafka.NoOffset}
	s.uncommitted.Limit = coordinator.UsualLimit
	return s
}

// summary returns a share partition's current state without its batches.
func (s *Shard) summary(k Key) State {
	x := s.stored[k]
	if x == nil {
		return State{StartOffset: kafka.NoOffset, Finished: -1}
	}
	summary := x.State
	summary.Batches = nil
	if next := x.FirstUnfinished(); next > x.StartOffset {
		summary.Batches = []Batch{{First: x.StartOffset, Last: next - 1, Status: Archived}}
	}
	return summary
}

// Handle executes one partition of a request, and replaces it with the result. The reply has no
// response. The result is only valid once the reply has been sent.
func (s *Shard) Handle(now time.Time, call coordinator.Call, kind kmsg.Key, it *Item) coordinator.Result {
	res := coordinator.Answer(call, nil)
	old, asked, leadersEnd := s.stored[it.Key], it.State, it.LostEnd
	if kind == kmsg.ReadShareGroupState && old == nil && s.mayHaveLostStates() {
		return s.readLost(now, call, it)
	}
	*it = Item{Key: it.Key, Err: s.check(kind, it, old)}
	res.AtOnce = kind == kmsg.ReadShareGroupStateSummary
	if it.Err != nil {
		return res
	}
	switch kind {
	case kmsg.InitializeShareGroupState:
		res.Records = append(res.Records, s.initialize(now, it.Key, old, asked))
	case kmsg.ReadShareGroupState:
		it.State = old.State
		ends := s.lostEnds(it.Key)
		if leadersEnd != nil { // the image may lack it
			ends = append(ends, *leadersEnd)
		}
		if next := old.withinLog(ends); next != nil {
			next.LeaderEpoch = asked.LeaderEpoch
			it.State, res.Records = next.State, append(res.Records, s.move(now, it.Key, next))
		} else if asked.LeaderEpoch != old.fence || (ends != nil && asked.LeaderEpoch != old.LeaderEpoch) {
			// The record fences the previous leader, and keeps those ends from moving the state.
			change := State{LeaderEpoch: asked.LeaderEpoch, StartOffset: old.StartOffset, Finished: old.Finished}
			res.Records = append(res.Records, s.write(now, it.Key, old, change))
		}
	case kmsg.WriteShareGroupState:
		asked.LeaderEpoch = old.LeaderEpoch
		res.Records = append(res.Records, s.write(now, it.Key, old, asked))
	case kmsg.DeleteShareGroupState:
		if old != nil {
			res.Records = append(res.Records, tombstone(it.Key))
		}
	case kmsg.ReadShareGroupStateSummary:
		var changed bool
		if it.State, changed = s.uncommitted.Get(it.Key); !changed {
			it.State = s.summary(it.Key)
		}
		if next := it.FirstUnfinished(); next > it.StartOffset {
			it.Position, it.Batches = &next, nil
		}
		if m, ok := s.moves[it.Key]; ok {
			it.MovedBack = &m
		}
	}
	return res
}

// check applies Kafka's checks, in its order.
func (s *Shard) check(kind kmsg.Key, it *Item, old *stored) error {
	reads, writes := kind == kmsg.ReadShareGroupState, kind == kmsg.WriteShareGroupState
	hasLeaderEpoch, hasStateEpoch := reads || writes, writes || kind == kmsg.InitializeShareGroupState
	switch {
	case it.Partition < 0:
		return kerr.InvalidRequest.With("The partition id cannot be a negative number.")
	case hasLeaderEpoch && it.LeaderEpoch < 0:
		return kerr.InvalidRequest.With("The leader epoch cannot be a negative number.")
	case hasStateEpoch && it.StateEpoch < 0:
		return kerr.InvalidRequest.With("The state epoch cannot be a negative number.")
	case reads && old == nil:
		return kerr.InvalidRequest.With("Read operation on uninitialized share partition not allowed.")
	case writes && old == nil:
		return kerr.InvalidRequest.With("Write operation on uninitialized share partition not allowed.")
	case hasLeaderEpoch && it.LeaderEpoch < old.fence:
		return kerr.FencedLeaderEpoch
	case hasStateEpoch && old != nil && it.StateEpoch < old.StateEpoch:
		return kerr.FencedStateEpoch
	}
	if t := s.image.TopicByID(it.Topic); t == nil || !t.Has(it.Partition) {
		return kerr.UnknownTopicOrPartition
	}
	return nil
}

// initialize returns the record that creates or resets a state.
func (s *Shard) initialize(now time.Time, k Key, old *stored, asked State) coordinator.Record {
	next := stored{created: now.UnixMilli()}
	next.StateEpoch, next.StartOffset = asked.StateEpoch, asked.StartOffset
	if asked.StartOffset == kafka.NoOffset {
		next.Finished = -1
	}
	for _, end := range s.lostEnds(k) { // they must not move it
		next.LeaderEpoch = max(next.LeaderEpoch, end.Epoch)
	}
	if old != nil {
		next.snapshotEpoch = old.snapshotEpoch + 1
	}
	return snapshot(now, k, &next)
}

// write returns the record for a change. The start offset never decreases.
func (s *Shard) write(now time.Time, k Key, old *stored, change State) coordinator.Record {
	switch {
	case change.StartOffset < old.StartOffset:
		change.StartOffset, change.Finished = old.StartOffset, old.Finished
	case change.StartOffset == old.StartOffset:
		change.Finished = max(change.Finished, old.Finished)
	}
	if old.updates < s.opts.UpdatesPerSnapshot {
		change.Batches = Combine(change.StartOffset, change.Batches)
		return update(k, old.snapshotEpoch, change)
	}
	change.StateEpoch, change.Batches = old.StateEpoch, Combine(change.StartOffset, old.Batches, change.Batches)
	return snapshot(now, k, &stored{State: change, snapshotEpoch: old.snapshotEpoch + 1, created: now.UnixMilli()})
}
