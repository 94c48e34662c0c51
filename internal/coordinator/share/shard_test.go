package share

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

const (
	initializes = kmsg.InitializeShareGroupState
	reads       = kmsg.ReadShareGroupState
	writes      = kmsg.WriteShareGroupState
	deletes     = kmsg.DeleteShareGroupState
	summarizes  = kmsg.ReadShareGroupStateSummary
)

type rig struct {
	*coordinatortest.Runner[*Shard]
	t     *testing.T
	delta *metadata.Delta
}

func newRig(t *testing.T) *rig {
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "a"), metadatatest.Partition(1, 0, 1), metadatatest.Partition(1, 1, 1))
	image, _ := d.Apply()
	return &rig{coordinatortest.New(t, schema.LogShare, image, func() *Shard {
		return New(Options{UpdatesPerSnapshot: 3, PruneInterval: time.Minute, ColdInterval: time.Hour})
	}), t, d}
}

// do runs an operation, and passes its input and result through the API's messages.
func (r *rig) do(kind kmsg.Key, partition int32, state State, want error) State {
	r.t.Helper()
	items := RequestItems(Request(kind, []Item{{Key: Key{"g", metadatatest.TopicID(1), partition}, State: state}}))
	r.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.Handle(now, call, kind, &items[0])
	})
	got := ResponseItems("g", Response(kind, items))[0]
	if !errors.Is(got.Err, want) {
		r.t.Fatalf("%s: %v, want %v", kind.Name(), got.Err, want)
	}
	return got.State
}

func (r *rig) same(got, want any) {
	r.t.Helper()
	if !reflect.DeepEqual(got, want) {
		r.t.Fatalf("got %+v, want %+v", got, want)
	}
}

func TestEpochs(t *testing.T) {
	r := newRig(t)
	r.do(reads, 0, State{}, kerr.InvalidRequest)
	r.do(writes, 0, State{}, kerr.InvalidRequest)
	r.do(initializes, 2, State{}, kerr.UnknownTopicOrPartition)
	r.do(initializes, 0, State{StateEpoch: 2, StartOffset: -1}, nil)
	r.do(initializes, 0, State{StateEpoch: 1}, kerr.FencedStateEpoch)
	r.same(r.do(reads, 0, State{LeaderEpoch: 5}, nil), State{StateEpoch: 2, StartOffset: -1})
	r.Restart()
	r.do(reads, 0, State{LeaderEpoch: 4}, kerr.FencedLeaderEpoch)
	r.do(writes, 0, State{StateEpoch: 2, LeaderEpoch: 4}, kerr.FencedLeaderEpoch)
	r.do(writes, 0, State{StateEpoch: 2, LeaderEpoch: 5, StartOffset: 9, Finished: 2}, nil)
	r.do(writes, 0, State{StateEpoch: 2, LeaderEpoch: 5, StartOffset: 8, Finished: 3}, nil) // delayed
	r.same(r.do(summarizes, 0, State{}, nil), State{StateEpoch: 2, LeaderEpoch: 5, StartOffset: 9, Finished: 2})
	r.do(initializes, 0, State{StateEpoch: 3, StartOffset: 1}, nil)
	r.do(writes, 0, State{StateEpoch: 2, LeaderEpoch: 5}, kerr.FencedStateEpoch)
	r.same(r.do(summarizes, 0, State{}, nil), State{StateEpoch: 3, StartOffset: 1})
	r.do(deletes, 0, State{}, nil)
	r.same(r.do(summarizes, 0, State{}, nil), State{StartOffset: -1, Finished: -1})
}

func TestPruning(t *testing.T) {
	r := newRig(t)
	r.do(initializes, 0, State{}, nil)
	r.do(initializes, 1, State{StartOffset: 7}, nil)
	for i := range int64(6) {
		r.do(writes, 0, State{Batches: []Batch{{i + 1, i + 1, Acknowledged, 1}}}, nil)
	}
	prune := func(want kafka.Offset) {
		t.Helper()
		r.same(r.Shard.TakeObsolete(), want)
		all := r.Written
		r.Written = all[want:]
		r.same(r.Rebuild().stored, r.Shard.stored)
		r.Written = all
	}
	r.Wait(time.Minute)
	prune(0)
	r.Wait(time.Minute)
	prune(1) // the idle partition holds back the rest
	r.Held = true
	r.Wait(time.Hour + 5*time.Minute)
	if got := r.Shard.TakeObsolete(); got > 1 {
		t.Fatalf("pruning to %d before the new snapshots are committed", got)
	}
	r.Held = false
	r.Commit()
	prune(8)
	r.Wait(3 * time.Hour)
	r.same(len(r.Written), 10)
	r.same(r.do(reads, 0, State{}, nil).Batches, []Batch{{1, 6, Acknowledged, 1}})
}

func TestDeletedTopic(t *testing.T) {
	r := newRig(t)
	r.do(initializes, 0, State{}, nil)
	metadatatest.Replay(t, r.delta, &schema.RemoveTopicRecord{TopicID: metadatatest.TopicID(1)})
	r.SetImage(r.delta.Apply())
	r.same(len(r.Rebuild().stored), 0)
}

func TestKeptTopic(t *testing.T) {
	r := newRig(t)
	r.do(initializes, 0, State{}, nil)
	entry := undelete.Topic{ID: metadatatest.TopicID(1), Name: "a"}
	metadatatest.Replay(t, r.delta, entry.Record(), &schema.RemoveTopicRecord{TopicID: entry.ID})
	r.SetImage(r.delta.Apply())
	r.Restart()
	r.same(len(r.Rebuild().stored), 1)
	metadatatest.Replay(t, r.delta, entry.Erase(r.delta.Image())[0])
	r.SetImage(r.delta.Apply())
	r.same(len(r.Rebuild().stored), 0)
}

// A sorted list of all keys would show in the allocations.
func TestDeletionListsNoOtherKeys(t *testing.T) {
	r := newRig(t)
	allocations := func() float64 { return testing.AllocsPerRun(10, func() { r.Shard.dropDeletedTopics() }) }
	empty := allocations()
	for n := range int32(1000) {
		r.Shard.stored[Key{"g", metadatatest.TopicID(1), n}] = new(stored)
	}
	r.same(allocations(), empty)
}

func TestTimersListNoOtherKeys(t *testing.T) {
	r := newRig(t)
	allocations := func() float64 {
		return testing.AllocsPerRun(100, func() {
			r.Shard.rewriteCold(r.Now)
			r.Shard.Tick(r.Now)
		})
	}
	empty := allocations()
	for n := range int32(100) {
		r.Shard.stored[Key{"g", metadatatest.TopicID(1), n}] = &stored{updates: 1, written: r.Now.UnixMilli()}
	}
	r.same(allocations(), empty)
}
