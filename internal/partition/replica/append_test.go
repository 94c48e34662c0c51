package replica

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// watch registers a long poll and counts its notifications.
func watch(r *Replica, log bool) (w *Watch, notified *int) {
	notified = new(int)
	w = &Watch{Notify: func() { *notified++ }, Log: log}
	r.Watch(w)
	return w, notified
}

func wantState(t *testing.T, what string, s *sent, want string) {
	t.Helper()
	if got := s.state(); got != want {
		t.Errorf("%s: %s, want %s", what, got, want)
	}
}

// If the leader is the only replica, everything is committed immediately, and an ack is settled
// before Append returns.
func TestAppendAlone(t *testing.T) {
	w := newWorld(t)
	r := w.led()
	consumer, notified := watch(r, false)
	for i, acks := range []int16{0, 1, -1} {
		s := appendTo(t, r, acks, batch(t, 2, t0.UnixMilli(), -1, 0))
		if s.err != nil || s.FirstOffset != int64(2*i) || s.LastOffset != int64(2*i+1) || r.HighWatermark() != int64(2*i+2) {
			t.Errorf("acks %d: %+v, %v, high watermark %d", acks, s.Appended, s.err, r.HighWatermark())
		}
		if acks == -1 {
			wantState(t, "alone", s, "ok")
			if s.woken != 0 {
				t.Error("woken though it was settled before Seal")
			}
		}
		if *notified != i+1 {
			t.Errorf("consumer told %d times after %d appends", *notified, i+1)
		}
	}
	consumer.Unwatch()
	consumer.Unwatch()
	appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0))
	if *notified != 3 {
		t.Error("told after Unwatch")
	}
}

// With followers, an append with acks=-1 waits until all members of the ISR have the records. Acks
// are settled in offset order.
func TestAppendReplicated(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	consumer, consumerTold := watch(r, false)
	follower, followerTold := watch(r, true)
	defer consumer.Unwatch()
	defer follower.Unwatch()
	one := appendTo(t, r, -1, batch(t, 2, t0.UnixMilli(), -1, 0))
	two := appendTo(t, r, -1, batch(t, 3, t0.UnixMilli(), -1, 0))
	if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)); s.err != nil || s.LastOffset != 5 {
		t.Errorf("acks=1: %+v, %v", s.Appended, s.err)
	}
	if *consumerTold != 0 || *followerTold != 3 || r.HighWatermark() != 0 {
		t.Errorf("told %d and %d, high watermark %d", *consumerTold, *followerTold, r.HighWatermark())
	}
	step := func(id kafka.BrokerID, offset, hw kafka.Offset, first, second string) {
		t.Helper()
		before := r.HighWatermark()
		out, err := w.fetch(r, id, offset)
		if err != nil || out.HighWatermark != before || r.HighWatermark() != hw {
			t.Errorf("fetch of %d at %d: high watermark %d, told %d, %v", id, offset, r.HighWatermark(), out.HighWatermark, err)
		}
		wantState(t, "first", one, first)
		wantState(t, "second", two, second)
	}
	step(2, 2, 0, "open", "open")
	step(3, 0, 0, "open", "open")
	step(3, 2, 2, "ok", "open")
	step(2, 6, 2, "ok", "open")
	step(3, 4, 2, "ok", "open") // inside the second batch, which is committed only as a whole
	step(3, 5, 5, "ok", "ok")
	step(3, 6, 6, "ok", "ok")
	if one.woken != 1 || two.woken != 1 || *consumerTold != 3 {
		t.Errorf("woken %d and %d, consumer told %d", one.woken, two.woken, *consumerTold)
	}
	if r.Log().HighWatermark() != 6 {
		t.Errorf("the log's high watermark is %d", r.Log().HighWatermark())
	}
	_, err := w.fetch(r, 9, 0)
	wantErr(t, "fetch of a broker that is no replica yet", err, kerr.UnknownLeaderEpoch)
}

// Below min.insync.replicas, an append with acks=-1 is rejected, but one with acks=1 isn't. An
// earlier append has to wait until the ISR is large enough again.
func TestAppendMinISR(t *testing.T) {
	w := newWorld(t)
	w.config.MinISR = 2
	r := w.led(2)
	s := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self} }))
	wantState(t, "after the ISR shrank", s, "open")
	if r.HighWatermark() != 0 {
		t.Errorf("high watermark %d below min.insync.replicas", r.HighWatermark())
	}
	refused := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	wantErr(t, "acks=-1", refused.err, kerr.NotEnoughReplicas)
	if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)); s.err != nil || s.FirstOffset != 1 {
		t.Errorf("acks=1: %+v, %v", s.Appended, s.err)
	}
	if _, err := w.fetch(r, 2, 2); err != nil {
		t.Fatal(err)
	}
	wantState(t, "fetched by a follower outside the ISR", s, "open")
	if len(w.alters) != 1 || len(w.alters[0].ISR) != 2 || w.alters[0].ISR[1].Epoch != 102 {
		t.Fatalf("alters %+v", w.alters)
	}
	// The controller first rejects the change, then commits it.
	r.Altered(t0, w.alters[0], ISRResponse{Err: kerr.IneligibleReplica})
	if _, err := w.fetch(r, 2, 2); err != nil || len(w.alters) != 2 {
		t.Fatalf("%d alters, %v", len(w.alters), err)
	}
	r.Altered(t0, w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self, 2}, PartitionEpoch: 2})
	wantState(t, "a late answer to the first change", s, "open")
	r.Altered(t0, w.alters[1], ISRResponse{ISR: []kafka.BrokerID{self, 2}, PartitionEpoch: 2})
	wantState(t, "the ISR is large enough", s, "ok")
	if s.woken != 1 || r.HighWatermark() != 2 {
		t.Errorf("woken %d, high watermark %d", s.woken, r.HighWatermark())
	}
	// min.insync.replicas of 1 would also have been sufficient.
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self} }))
	if _, err := w.fetch(r, 2, 2); err != nil {
		t.Fatal(err)
	}
	s = appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0))
	w.config.MinISR = 1
	w.set.Configure(t0, w.set.Image(), "a")
	if s.err != nil || r.HighWatermark() != 2 {
		t.Errorf("%v, high watermark %d: follower 2 catches up still", s.err, r.HighWatermark())
	}
	if _, err := w.fetch(r, 2, 3); err != nil || r.HighWatermark() != 3 {
		t.Errorf("%v, high watermark %d", err, r.HighWatermark())
	}
}

// TestLostMember tests an ISR member that has shut down while there is no controller to remove it.
// New appends with acks=-1 should be rejected, and pending ones should fail.
func TestLostMember(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	waiting := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	w.set.ApplyLiveness(t0, nil, []kafka.BrokerID{3})
	wantState(t, "another broker is lost", waiting, "open")
	w.set.ApplyLiveness(t0, nil, []kafka.BrokerID{2})
	if _, err := waiting.ack.Result(); !errors.Is(err, kerr.NotEnoughReplicasAfterAppend) {
		t.Errorf("an append that waited: %v", err)
	}
	wantErr(t, "acks=-1", appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0)).err, kerr.NotEnoughReplicas)
	if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)); s.err != nil {
		t.Errorf("acks=1: %v", s.err)
	}
	w.set.ApplyLiveness(t0, nil, nil)
	wantState(t, "nobody is lost", appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0)), "open")
}

// Tick proposes to remove a follower that has stopped fetching from the ISR. Afterwards the
// follower no longer holds back the high watermark.
func TestTickDropsFollower(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	s := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	r.Tick(t0.Add(30e9))
	if len(w.alters) != 0 {
		t.Fatalf("dropped after %v", w.alters)
	}
	r.Tick(t0.Add(30e9 + 1))
	if len(w.alters) != 1 || len(w.alters[0].ISR) != 1 || w.alters[0].ISR[0].ID != self {
		t.Fatalf("alters %+v", w.alters)
	}
	wantState(t, "before the controller's answer", s, "open")
	r.Altered(t0.Add(31e9), w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self}, PartitionEpoch: 1})
	wantState(t, "after it", s, "ok")
}

// When the leadership ends, pending appends fail with NOT_LEADER_OR_FOLLOWER, or with
// UNKNOWN_TOPIC_OR_PARTITION if the topic was deleted. Long polls are notified.
func TestLeadershipLost(t *testing.T) {
	for what, lose := range map[string]func(w *world){
		"another leader": func(w *world) {
			w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
		},
		"no leader": func(w *world) {
			w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = -1 }))
		},
		"moved away": func(w *world) {
			w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Replicas, c.ISR, c.Leader = []int32{2}, []int32{2}, 2 }))
		},
		"deleted": func(w *world) {
			r := schema.NewRemoveTopicRecord()
			r.TopicID = topicID(1)
			w.apply(r)
		},
	} {
		w := newWorld(t)
		r := w.led(2)
		_, consumer := watch(r, false)
		_, follower := watch(r, true)
		s := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
		*follower = 0
		lose(w)
		want := kerr.NotLeaderOrFollower
		if what == "deleted" {
			want = kerr.UnknownTopicOrPartition
		}
		if settled, err := s.ack.Result(); !settled || !errors.Is(err, want) || s.woken != 1 {
			t.Errorf("%s: settled %v, %v, woken %d", what, settled, err, s.woken)
		}
		if *consumer != 1 || *follower != 1 {
			t.Errorf("%s: told %d and %d", what, *consumer, *follower)
		}
		wantErr(t, what, appendTo(t, r, -1, batch(t, 1, 0, -1, 0)).err, kerr.NotLeaderOrFollower)
	}
}

// A duplicate gets the offsets of the original append and waits in the same way, even if other
// appends are already queued behind the original.
func TestDuplicate(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	first := appendTo(t, r, -1, batch(t, 2, t0.UnixMilli(), 7, 0))
	later := appendTo(t, r, -1, batch(t, 2, t0.UnixMilli(), 7, 2))
	again := appendTo(t, r, -1, batch(t, 2, t0.UnixMilli(), 7, 0))
	if again.err != nil || !again.Duplicate || again.FirstOffset != 0 || again.LastOffset != 1 || r.Log().EndOffset() != 4 {
		t.Errorf("%+v, %v; the log ends at %d", again.Appended, again.err, r.Log().EndOffset())
	}
	wantState(t, "duplicate before replication", again, "open")
	if _, err := w.fetch(r, 2, 2); err != nil {
		t.Fatal(err)
	}
	wantState(t, "first", first, "ok")
	wantState(t, "duplicate", again, "ok")
	wantState(t, "later", later, "open")
	if s := appendTo(t, r, -1, batch(t, 2, t0.UnixMilli(), 7, 0)); s.err != nil || s.state() != "ok" {
		t.Errorf("a duplicate of what is committed: %v, %s", s.err, s.state())
	}
	wantErr(t, "a gap", appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), 7, 9)).err, kerr.OutOfOrderSequenceNumber)
}

// A follower derives the producer state from its leader's records. After it becomes the leader, it
// responds to a retried batch in the same way as the old leader.
func TestDuplicateAfterFailover(t *testing.T) {
	old := newWorld(t).led(2)
	for sequence := range int32(6) {
		if s := appendTo(t, old, 1, batch(t, 1, t0.UnixMilli(), 7, sequence)); s.err != nil {
			t.Fatal(s.err)
		}
	}
	copied, err := old.Log().Read(0, 1<<20, true, old.Log().EndOffset())
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Release()
	records := make([]byte, copied.Len())
	if _, err := copied.ReadAt(records, 0); err != nil {
		t.Fatal(err)
	}

	w := newWorld(t)
	w.apply(topicRecord(1, "a"), partitionRecord(1, 0, 2, self))
	r := w.get("a", 0)
	at, ok := r.Position()
	if !ok {
		t.Fatal("it doesn't follow")
	}
	if err := r.AppendFetched(t0, at, Fetched{Records: records, HighWatermark: 6}); err != nil {
		t.Fatal(err)
	}
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = self }))
	for sequence := int32(1); sequence < 6; sequence++ {
		if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), 7, sequence)); s.err != nil || !s.Duplicate || s.FirstOffset != int64(sequence) {
			t.Errorf("sequence %d again: %+v, %v", sequence, s.Appended, s.err)
		}
	}
	wantErr(t, "the sixth last batch", appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), 7, 0)).err, kerr.OutOfOrderSequenceNumber)
	if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), 7, 6)); s.err != nil || s.FirstOffset != 6 {
		t.Errorf("the next batch: %+v, %v", s.Appended, s.err)
	}
}

// While an in-sync follower isn't fetching, retention should not remove anything it still needs.
func TestRetentionWaitsForFollower(t *testing.T) {
	w := newWorld(t)
	w.config.Log.SegmentBytes, w.config.Log.RetentionTime = 200, 100*time.Millisecond
	r := w.led(2)
	for range 6 {
		if s := appendTo(t, r, 1, batch(t, 1, t0.UnixMilli(), -1, 0)); s.err != nil {
			t.Fatal(s.err)
		}
	}
	for _, fetched := range []kafka.Offset{0, 4, 6} {
		if _, err := w.fetch(r, 2, fetched); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Log().DeleteOldSegments(t0.Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		if got := r.Log().LogStartOffset(); got > fetched || fetched-got > 2 || (fetched == 6 && got != 6) {
			t.Errorf("the follower has %d records, and the log begins at %d", fetched, got)
		}
	}
}

// A coordinator's append is rejected if this broker has lost leadership since, but not if the
// controller has merely confirmed it as the leader in a newer epoch.
func TestAppendSince(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	_, since := r.LeadsSince()
	lead := func(leader int32) {
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = leader }))
	}
	try := func(what string, want *kerr.Error) {
		t.Helper()
		o := r.Log().Config().Validation(r.Partition(), record.Coordinator, t0)
		v, err := record.Validate(batch(t, 1, t0.UnixMilli(), -1, 0), &o)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Release()
		_, err = r.Append(t0, v, AppendOptions{Acks: 1, Origin: record.Coordinator, Since: since}, nil)
		wantErr(t, what, err, want)
	}
	try("the first epoch", nil)
	lead(self)
	_, epoch := r.Leads()
	if leads, now := r.LeadsSince(); !leads || now != since || epoch == since {
		t.Fatalf("leads: %v, since epoch %d, want %d; the epoch is %d", leads, now, since, epoch)
	}
	try("confirmed in a newer epoch", nil)
	lead(2)
	try("another broker leads", kerr.NotLeaderOrFollower)
	lead(self)
	try("leads again after another broker", kerr.NotLeaderOrFollower)
	_, since = r.LeadsSince()
	try("asked again", nil)
}

// An image can contain two changes of the leader. In the epoch that this broker hasn't seen, the
// followers may have truncated records copied from it, so their progress must be discarded.
func TestSkippedEpoch(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	s := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
	if _, err := w.fetch(r, 3, 1); err != nil {
		t.Fatal(err)
	}
	_, since := r.LeadsSince()
	lead := func(leader int32) schema.Record {
		return change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = leader })
	}
	w.apply(lead(2), lead(self))
	if leads, now := r.LeadsSince(); !leads || now == since {
		t.Errorf("leads: %v, since epoch %d", leads, now)
	}
	if _, err := w.fetch(r, 2, 1); err != nil {
		t.Fatal(err)
	}
	if hw := r.HighWatermark(); hw != 0 || s.state() == "ok" {
		t.Errorf("the high watermark is %d and the append got %s, but follower 3 may have nothing", hw, s.state())
	}
	if _, err := w.fetch(r, 3, 1); err != nil || r.HighWatermark() != 1 {
		t.Errorf("after the fetch of follower 3 the high watermark is %d, %v", r.HighWatermark(), err)
	}
}

// A failed write or sync takes the replica offline. Pending appends fail with KAFKA_STORAGE_ERROR,
// long polls are notified, and nothing is served anymore.
func TestDiskFails(t *testing.T) {
	for what, kind := range map[string]memfs.OpKind{"write": memfs.OpWrite, "sync": memfs.OpSync} {
		w := newWorld(t)
		if kind == memfs.OpSync {
			w.config.Log.FlushMessages = 2
		}
		r := w.led(2)
		first := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
		if first.err != nil {
			t.Fatal(first.err)
		}
		_, consumer := watch(r, false)
		_, follower := watch(r, true)
		broken := errors.New("bad block")
		w.fsys.SetFault(func(o memfs.Op) error {
			if o.Kind == kind {
				return broken
			}
			return nil
		})
		second := appendTo(t, r, -1, batch(t, 1, t0.UnixMilli(), -1, 0))
		w.sync()
		if kind == memfs.OpSync {
			_, second.err = second.ack.Result()
		}
		wantErr(t, what, second.err, kerr.KafkaStorageError)
		if _, err := first.ack.Result(); !errors.Is(err, kerr.KafkaStorageError) || first.woken != 1 {
			t.Errorf("%s: the first append got %v, woken %d", what, err, first.woken)
		}
		if *consumer != 1 || *follower == 0 || len(w.failed) != 1 || !errors.Is(w.failed[0], broken) {
			t.Errorf("%s: told %d and %d, failed %v", what, *consumer, *follower, w.failed)
		}
		w.fsys.SetFault(nil)
		wantErr(t, what+", then append", appendTo(t, r, 1, batch(t, 1, 0, -1, 0)).err, kerr.KafkaStorageError)
		_, err := w.fetch(r, 2, 0)
		wantErr(t, what+", then read", err, kerr.KafkaStorageError)
		_, _, err = r.Offset(Reader{Follower: -1}, -1, LatestTimestamp)
		wantErr(t, what+", then offset", err, kerr.KafkaStorageError)
		if _, enough := r.Available(Reader{Follower: -1}, 0, -1, 99); !enough {
			t.Errorf("%s: a poll would wait", what)
		}
		// A metadata change doesn't bring it back.
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = self }))
		wantErr(t, what+", then led again", appendTo(t, r, 1, batch(t, 1, 0, -1, 0)).err, kerr.KafkaStorageError)
		if len(w.failed) != 1 {
			t.Errorf("%s: failed %d times", what, len(w.failed))
		}
	}
}

// ackQueue settles each ack exactly once and in offset order, regardless of the order in which they
// were pushed.
func TestAckQueue(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 300 {
		var q ackQueue
		var all []*Ack
		woken := 0
		hw := kafka.Offset(0)
		for step := range 60 {
			switch n := rng.IntN(10); {
			case n < 6:
				a := &Acks{}
				a.Reset(1, func() { woken++ })
				k := a.Add()
				a.Seal()
				k.end = hw + 1 + int64(rng.IntN(10))
				if n < 4 {
					k.end = hw + int64(step) + 10
				}
				q.push(k)
				all = append(all, k)
			case n < 9:
				hw += int64(rng.IntN(5))
				q.settle(hw, func() error { return nil })
			case n == 9 && rng.IntN(10) == 0:
				q.fail(kerr.NotLeaderOrFollower)
			}
			open := 0
			for _, k := range all {
				settled, err := k.Result()
				if !settled {
					open++
				}
				if (!settled && k.end <= hw) || (settled && err == nil && k.end > hw) {
					t.Fatalf("round %d: end %d is settled %v at %d", round, k.end, settled, hw)
				}
			}
			if open != q.n || woken != len(all)-open {
				t.Fatalf("round %d: %d are open, %d queued, %d of %d woken", round, open, q.n, woken, len(all))
			}
			var ends []kafka.Offset
			for i := range q.n {
				ends = append(ends, q.ring[(q.head+i)&(len(q.ring)-1)].end)
			}
			if !slices.IsSorted(ends) {
				t.Fatalf("round %d: %v", round, ends)
			}
		}
	}
}
