package api

// A session skips its quiet partitions. These tests check that it misses no change of one.

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

func asFollower(q *kmsg.FetchRequest) { q.ReplicaState.ID, q.ReplicaState.Epoch = 2, 102 }

// quietSession opens a session for partition 0 of topic 1, which names the present leader epoch.
func quietSession(w *world, edit func(*kmsg.FetchRequest), offset int64) (*largeSession, *replica.Replica) {
	rep, _ := w.set.Lookup("a", 0)
	_, epoch := rep.Leads()
	s := &largeSession{session{w: w, v: 18}, func(q *kmsg.FetchRequest) {
		for i := range q.Topics {
			q.Topics[i].Partitions[0].CurrentLeaderEpoch = int32(epoch)
		}
		if edit != nil {
			edit(q)
		}
	}}
	s.end(s.begin(from{1, "a", 0, offset, 0}))
	s.end(s.begin())
	s.want("")
	return s, rep
}

// want checks the response to a fetch without changes.
func (s *largeSession) want(want string) {
	s.w.t.Helper()
	if got := s.end(s.begin()); got != want {
		s.w.t.Errorf("got %q, want %q", got, want)
	}
}

// The Produce has appended to one partition and hangs at the next, so it wakes nobody.
func TestQuietBehindStalledProduce(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	s, rep := quietSession(w, asFollower, 0)
	appendAndHang(w, rep)
	s.want("1-0[x]0")
}

// Another producer still wakes a consumer that waits for the same partition.
func TestWakeBesideStalledProduce(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	s, rep := quietSession(w, nil, 0)
	_, waiting := s.begin()
	appendAndHang(w, rep)
	w.fill(to{1, "a", 0, nil}, "y")
	if done, _ := waiting.Done(); !done {
		t.Error("the consumer still waits")
	}
}

// appendAndHang appends a record, and never delivers the wake-ups.
func appendAndHang(w *world, rep *replica.Replica) {
	v, err := record.Validate(batchOf(w.t, "x"), new(rep.Log().Config().Validation(rep.Partition(), record.Client, w.now)))
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := rep.Append(w.now, v, replica.AppendOptions{Origin: record.Client, Since: -1, Wakeups: new(replica.Wakeups)}, nil); err != nil {
		w.t.Fatal(err)
	}
}

// A follower's fetch has committed a record in one partition, and hangs at the next.
func TestQuietBehindStalledFetch(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	s, rep := quietSession(w, nil, 0)
	w.fill(to{1, "a", 0, nil}, "x")
	stalled := replica.Reader{Follower: 2, FollowerEpoch: 102, Wakeups: new(replica.Wakeups)}
	if err := rep.Read(w.now, stalled, replica.ReadRequest{Offset: 1, LeaderEpoch: -1, LastFetchedEpoch: -1}, new(replica.Read)); err != nil {
		t.Fatal(err)
	}
	s.want("1-0[x]1")
}

// The fetch that commits a record wakes the consumers, and the next one tells the follower.
func TestQuietAfterCommit(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	consumer, _ := quietSession(w, nil, 0)
	follower, _ := quietSession(w, asFollower, 0)
	_, waiting := consumer.begin()
	w.fill(to{1, "a", 0, nil}, "x")
	follower.want("1-0[x]0")
	got := follower.end(follower.begin(from{1, "a", 0, 1, 0}))
	if done, _ := waiting.Done(); !done {
		t.Error("the consumer still waits")
	}
	got += follower.end(follower.begin())
	if got != "1-0[]1" {
		t.Errorf("the follower got %q", got)
	}
}

func TestQuietFollowerBecomesLeader(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 2, 1)
	s, _ := quietSession(w, nil, 0)
	w.lead(1, 0, 1)
	s.want("1-0[FENCED_LEADER_EPOCH]-1")
}

func TestQuietLogStartOnFollower(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 2, 1)
	fetched := func(f replica.Fetched) {
		rep, _ := w.set.Lookup("a", 0)
		at, _ := rep.Position()
		if err := rep.AppendFetched(w.now, at, f); err != nil {
			t.Fatal(err)
		}
	}
	batch := batchOf(t, "x")
	clear(batch[12:16]) // the leader epoch
	fetched(replica.Fetched{Records: batch, HighWatermark: 1})
	s, _ := quietSession(w, nil, 1)
	fetched(replica.Fetched{HighWatermark: 1, LogStart: 1})
	s.want("1-0[]1")
}

// A follower isn't caught up while the leader refuses its fetches.
func TestRefusedFetchesDontCount(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	s, rep := quietSession(w, asFollower, 0)
	c := schema.NewPartitionChangeRecord()
	c.TopicID, c.PartitionID, c.Leader = topicID(1), 0, 1
	w.apply(c)
	s.want("1-0[FENCED_LEADER_EPOCH]-1")
	s.idle(time.Minute)
	w.fill(to{1, "a", 0, nil}, "x")
	rep.Tick(w.now)
	if len(w.alters) == 0 {
		t.Error("the follower stays in the ISR")
	}
}

// A follower that keeps its session, but takes no records, isn't caught up.
func TestStuckFollowerLags(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	s, rep := quietSession(w, asFollower, 0)
	w.fill(to{1, "a", 0, nil}, "x")
	w.now = w.now.Add(time.Minute)
	w.Sessions.byID[s.id].fetches.Note(2, w.now)
	w.fill(to{1, "a", 0, nil}, "y")
	rep.Tick(w.now)
	if len(w.alters) == 0 {
		t.Error("the follower stays in the ISR")
	}
}

// A follower that the controller has just removed joins again without a new record.
func TestQuietFollowerJoinsAgain(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", manyPartitions, 1, 2)
	s := openLargeSession(w, asFollower)
	s.idle(2 * time.Second)
	rep, _ := w.set.Lookup("a", 0)
	w.fill(to{1, "a", 0, nil}, "x")
	w.now = w.now.Add(time.Minute)
	rep.Tick(w.now)
	if len(w.alters) != 1 {
		t.Fatalf("ISR changes: %v", w.alters)
	}
	s.end(s.begin(from{1, "a", 0, 1, 0}))
	s.idle(2 * time.Second)
	rep.Altered(w.now, w.alters[0], replica.ISRResponse{ISR: []kafka.BrokerID{1}, PartitionEpoch: 1})
	s.idle(time.Second)
	if len(w.alters) != 2 {
		t.Errorf("ISR changes: %v", w.alters)
	}
}

// A change between the look at the partitions and the wait ends that wait.
func TestTouchBeforeWait(t *testing.T) {
	s := newSession(false, true)
	(&SessionPartition{session: s}).Touch()
	woken := false
	(&FetchContext{session: s}).Wake(func() { woken = true })
	if !woken {
		t.Error("the fetch waits")
	}
}

// Each leader must learn that the follower's broker has restarted.
func TestNewBrokerEpochVisitsAll(t *testing.T) {
	now := time.UnixMilli(1)
	s := newSession(true, true)
	p := new(SessionPartition)
	s.enter(p, 0)
	s.refresh(now, 102)
	s.active.remove(p)
	s.refresh(now, 102)
	if s.active.n != 0 {
		t.Error("the same epoch visits a quiet partition")
	}
	s.refresh(now, 103)
	if s.active.n != 1 {
		t.Error("a new epoch skips a quiet partition")
	}
}

// A consumer that no longer fetches hears of one append, and misses none when it returns.
func TestDeadConsumerCostsNothing(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	s, _ := quietSession(w, nil, 0)
	watch, calls := w.Sessions.byID[s.id].all.first.watch, 0
	mark, touch := watch.Moved, watch.Notify
	watch.Moved, watch.Notify = func() { calls++; mark() }, func() { calls++; touch() }
	for range 3 {
		w.fill(to{1, "a", 0, nil}, "x")
	}
	if calls != 2 {
		t.Errorf("three appends have called the watch %d times, want one Mark and one Touch", calls)
	}
	s.want("1-0[x,x,x]3")

	r, waiting := s.begin(from{1, "a", 0, 3, 0})
	w.fill(to{1, "a", 0, nil}, "y")
	if done, _ := waiting.Done(); !done {
		t.Error("the consumer still waits")
	}
	if got := s.end(r, waiting); got != "1-0[y]4" {
		t.Errorf("the consumer got %q", got)
	}
}

func TestUnusedSessionExpires(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	dead, _ := quietSession(w, nil, 0)
	alive, _ := quietSession(w, nil, 0)
	patient, _ := quietSession(w, func(q *kmsg.FetchRequest) { q.MaxWaitMillis = 3600_000 }, 0)
	r, waiting := patient.begin()
	f := func(after time.Duration, want int) {
		t.Helper()
		w.now = w.now.Add(after)
		alive.want("")
		w.Sessions.Expire(w.now)
		if w.Sessions.Stats() != (SessionStats{Sessions: want, Partitions: want}) {
			t.Errorf("%+v, want %d sessions", w.Sessions.Stats(), want)
		}
	}
	f(sessionExpiry, 3)
	f(time.Second, 2)

	dead.want("FETCH_SESSION_ID_NOT_FOUND")
	w.fill(to{1, "a", 0, nil}, "x")
	if done, _ := waiting.Done(); !done || patient.end(r, waiting) != "1-0[x]1" {
		t.Error("a fetch that waits for longer than the expiry has missed a record")
	}
}
