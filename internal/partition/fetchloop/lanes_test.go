package fetchloop

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func isrChange(partition int32, isr ...int32) schema.Record {
	c := schema.NewPartitionChangeRecord()
	c.TopicID, c.PartitionID, c.ISR = metadatatest.TopicID(1), partition, isr
	return c
}

// followOutsideISR adds a partition as a reassignment does.
func (f *follower) followOutsideISR(partition int32) *replica.Replica {
	f.apply(metadatatest.Partition(1, partition, 1, 2), isrChange(partition, 1))
	r, err := f.set.Lookup("t", partition)
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

// The response for a new replica doesn't arrive. A partition in sync is copied meanwhile.
func TestCatchUpDelaysNoOther(t *testing.T) {
	l, topic := newLeader(t), metadatatest.TopicID(1)
	live, old := new(log), new(log)
	old.add(batch(t, 0, 0, "old"))
	held, released := make(chan struct{}), make(chan struct{})
	hold, release := sync.OnceFunc(func() { close(held) }), sync.OnceFunc(func() { close(released) })
	defer release()
	l.change(func() {
		l.logs[key{topic, 0}], l.logs[key{topic, 1}] = live, old
		l.beforeResponse = func(session map[key]wire.FetchPartition) {
			if _, ok := session[key{topic, 1}]; ok {
				hold()
				<-released
			}
		}
	})
	f := newFollower(t, l, nil)
	inSync, added := f.follow(0), f.followOutsideISR(1)
	<-held
	l.change(func() { live.add(batch(t, 0, 0, "live")) })
	f.catchUp(l, inSync)

	release()
	wait.For(t, "the end of the second session", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !slices.ContainsFunc(l.asked, func(q *wire.FetchRequest) bool { return q.SessionEpoch == -1 }) {
			return errors.New("no request has closed it")
		}
		return nil
	})
	l.change(func() { old.add(batch(t, 1, 0, "new")) })
	f.catchUp(l, added)
}

// bothLanes has one replica, and a Copier for each lane.
type bothLanes struct {
	*follower
	now     time.Time
	replica *replica.Replica
	copiers [2]*Copier
}

func newBothLanes(t *testing.T) *bothLanes {
	b := &bothLanes{follower: newFollower(t, newLeader(t), nil), now: time.Now()}
	b.loop.Stop() // only the test fetches
	b.replica = b.followOutsideISR(0)
	for _, lane := range []Lane{InSync, CatchUp} {
		b.copiers[lane] = NewCopier(&b.loop.opts, 1, func(*wire.FetchRequest) error { return nil }, nil)
		b.copiers[lane].SetLanes(Lanes{Own: lane, Changed: func(*replica.Replica) {}, CatchingUp: b.replica.SyncState().CatchingUp})
	}
	return b
}

// enter gives the replica to a lane, which sends its first request.
func (b *bothLanes) enter(lane Lane) {
	b.copiers[lane].Update(b.now, b.replica, true)
	b.copiers[lane].Request(b.now)
}

// answer sends a lane the record at offset, and checks where the replica belongs then.
func (b *bothLanes) answer(lane Lane, offset, highWatermark kafka.Offset, want Lane) {
	b.t.Helper()
	resp := &wire.FetchResponse{SessionID: 1}
	q := resp.Add("", metadatatest.TopicID(1), 0)
	q.Records, q.HighWatermark, q.LogStartOffset = batch(b.t, offset, 0, "x"), highWatermark, 0
	if err := b.copiers[lane].Answered(b.now, resp, nil); err != nil {
		b.t.Fatal(err)
	}
	if got, left := LaneOf(b.replica), b.copiers[lane].Empty(); got != want || left != (want != lane) {
		b.t.Fatalf("lane %d, want %d; it has left lane %d: %v", got, want, lane, left)
	}
}

func TestChangesOfLane(t *testing.T) {
	b := newBothLanes(t)
	b.enter(CatchUp)
	b.answer(CatchUp, 0, 2, CatchUp)
	b.answer(CatchUp, 1, 2, InSync)
	b.enter(InSync)
	b.answer(InSync, 2, 100, InSync)
	b.now = b.now.Add(joinTime)
	b.answer(InSync, 3, 100, CatchUp)
}

// The metadata puts the replica into the ISR while a response is on its way.
func TestLateResponseOfOtherLane(t *testing.T) {
	b := newBothLanes(t)
	b.enter(CatchUp)
	b.apply(isrChange(0, 1, 2))
	b.enter(InSync)
	b.answer(CatchUp, 0, 0, InSync)
	if b.replica.Log().EndOffset() != 0 {
		t.Error("the old lane has written its response")
	}
	b.now = b.now.Add(joinTime)
	b.answer(InSync, 0, 100, InSync) // a member stays
	b.apply(isrChange(0, 1))
	if LaneOf(b.replica) != CatchUp {
		t.Error("the replica keeps its lane outside the ISR")
	}
}

func TestShortWaitBesideCatchUp(t *testing.T) {
	b := newBothLanes(t)
	c := b.copiers[InSync]
	c.epoch = 1
	beside := c.Request(b.now).MaxWaitMs
	b.apply(isrChange(0, 1, 2))
	if alone := c.Request(b.now).MaxWaitMs; beside != waitBesideCatchUpMs || alone != 300 {
		t.Errorf("requests wait %d ms beside a copy, and %d ms afterwards", beside, alone)
	}
}
