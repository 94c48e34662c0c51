package replica

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

// freeze holds a replica's lock, as an append to a stalled disk does. thaw returns when the replica
// has caught up.
func (w *world) freeze(r *Replica) (thaw func()) {
	var detached sync.WaitGroup
	w.set.opts.Now = func() time.Time { return t0 }
	w.set.opts.Detach = func(_ time.Duration, f func()) { detached.Go(f) }
	r.stall = newStall()
	r.mu.Lock()
	return func() {
		r.mu.Unlock()
		detached.Wait()
	}
}

func TestStalledReplicaHoldsUpNoFollower(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	thaw := w.freeze(r)

	var woken atomic.Bool
	r.Watch(&Watch{Log: true, Notify: func() { woken.Store(true) }})
	leaving := &Watch{Log: true, Session: new(Session)}
	r.Watch(leaving)
	leaving.SetRefused(true)
	leaving.Unwatch()
	r.Tick(t0)
	w.set.ApplyLiveness(t0, []kafka.BrokerID{3}, nil)
	if out, err := w.fetch(r, 2, 1); err != nil || !out.NeedsFetch {
		t.Fatalf("fetch: %+v, %v", out, err)
	}
	if _, err := w.fetch(r, 3, 1); err == nil {
		t.Error("a broker without a replica was served")
	}

	// On a slow disk, the next append would stall the replica again before another fetch.
	next := make(chan string)
	go r.appendStep(nil, func(*after) error { next <- write.state(); return nil })
	go thaw()
	if state := <-next; state != "ok" || !woken.Load() {
		t.Errorf("at the next append, the write is %s; woken: %v", state, woken.Load())
	}
}

// The review holds Set.changing, so all metadata would wait with it.
func TestStalledIncompleteReplicaHoldsUpNoReview(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.set.ledger.BeginLack(r.key(), 0)
	thaw := w.freeze(r)
	w.set.Review(t0)
	if len(w.set.ledger.Lacking()) != 1 {
		t.Error("the review has looked at the log, whose lock the append holds")
	}
	thaw()
	w.set.Review(t0)
	if lacking := w.set.ledger.Lacking(); len(lacking) != 0 {
		t.Errorf("after the stall, %v still counts as incomplete", lacking)
	}
}

func TestStalledReplicaHoldsUpNoMetadata(t *testing.T) {
	w := newWorld(t)
	stalled := w.led(2)
	w.apply(partitionRecord(1, 1, 2, self))
	write := appendTo(t, stalled, -1, batch(t, 1, 0, -1, 0))
	_, firstEpoch := stalled.LeadsSince()
	elect := func(partition, leader int32) schema.Record {
		return change(1, partition, func(c *schema.PartitionChangeRecord) { c.Leader = leader })
	}
	thaw := w.freeze(stalled)

	w.apply(elect(0, 2), elect(1, self))
	if leads, _ := w.get("a", 1).Leads(); !leads {
		t.Error("the healthy replica doesn't lead")
	}
	if leads, _ := stalled.LeadsSince(); leads {
		t.Error("a coordinator would go on")
	}
	if err := appendTo(t, stalled, 1, batch(t, 1, 0, -1, 0)).err; !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("append to the replaced leader: %v", err)
	}
	w.config.MinISR = 2
	w.set.Configure(t0, w.set.Image(), "a")
	w.apply(elect(0, self))

	thaw()
	if leads, since := stalled.LeadsSince(); !leads || since != firstEpoch+2 || stalled.minISR != 2 {
		t.Errorf("leads: %v, since epoch %d, with min.insync.replicas %d", leads, since, stalled.minISR)
	}
	if _, err := write.ack.Result(); !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("the write from before the other leader is %s", write.state())
	}
}

func TestReplacedLeaderCommitsNothingAfterAStall(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{self, 2} }))
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	w.set.racks.Store(&kafka.RackRule{Min: 2, Racks: map[kafka.BrokerID]string{self: "a", 2: "a", 3: "b"}})
	w.set.applyRacks(t0)
	if _, err := w.fetch(r, 2, 1); err != nil || write.state() != "open" {
		t.Fatalf("fetch: %v; the write is %s", err, write.state())
	}
	thaw := w.freeze(r)
	// This image also ends the rule for racks.
	w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 3, []int32{3} }))
	thaw()
	if _, err := write.ack.Result(); !errors.Is(err, kerr.NotLeaderOrFollower) {
		t.Errorf("the write is %s", write.state())
	}
	if p, ok := r.Position(); !ok || p.Leader != 3 {
		t.Errorf("it follows %+v", p)
	}
}

func TestStalledReplicaHoldsUpNoISRChange(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	write := appendTo(t, r, -1, batch(t, 1, 0, -1, 0))
	r.Tick(t0.Add(time.Hour))
	thaw := w.freeze(r)
	r.Altered(t0, w.alters[0], ISRResponse{ISR: []kafka.BrokerID{self}, PartitionEpoch: 1})
	thaw()
	if write.state() != "ok" {
		t.Errorf("the write is %s", write.state())
	}
}

// The future log would be created under Set.changing, so all metadata would wait for the disk.
func TestNoMoveBeginsIntoAFrozenDirectory(t *testing.T) {
	m := newMover(t)
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	var hanging func()
	m.set.opts.Now = func() time.Time { return t0.Add(time.Hour) }
	m.set.opts.Detach = func(_ time.Duration, f func()) { hanging = f }
	move := func() error { return m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b") }
	for range 2 {
		if err := move(); !errors.Is(err, kerr.ReplicaNotAvailable) {
			t.Fatalf("while the directory hangs: %v", err)
		}
	}
	hanging()
	if err := move(); err != nil {
		t.Errorf("after the thaw: %v", err)
	}
}

// drain chooses directories by their space alone.
func TestFrozenDirectoryIsNotRememberedForANewReplica(t *testing.T) {
	m := newMover(t)
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	m.dirs[1].Waits().Abandoned.Add(1)
	coming := kafka.TopicPartition{Topic: "coming"}
	if err := m.set.AlterDir(t0, coming, "/b"); !errors.Is(err, kerr.ReplicaNotAvailable) {
		t.Errorf("got %v", err)
	}
	if dirs, err := m.set.dirs.Candidates(coming, &metadata.Partition{}); err != nil || dirs[0] == m.dirs[1] {
		t.Errorf("it would be created in /b (%v)", err)
	}
}

func TestNewReplicasAvoidAnIdleFrozenDirectory(t *testing.T) {
	m := newMover(t)
	if err := m.open(); err != nil {
		t.Fatal(err)
	}
	var hanging func()
	m.set.opts.Now = func() time.Time { return t0 }
	m.set.opts.Detach = func(_ time.Duration, f func()) {
		if hanging == nil {
			hanging = f // /a is tried first
		} else {
			f()
		}
	}
	f := func(want bool) {
		t.Helper()
		if a, b := m.set.takesChanges(m.dirs[0]), m.set.takesChanges(m.dirs[1]); a != want || !b {
			t.Errorf("/a takes changes: %v; /b: %v", a, b)
		}
	}
	f(false)
	f(false)
	hanging()
	f(true)
}

func TestImpairedLeaderDoesNotRelyOnItsMinISR(t *testing.T) {
	w := newWorld(t)
	w.config.MinISR = 3
	r := w.led(2, 3)
	for _, impaired := range []bool{false, true} {
		w.dir.Waits().Impaired.Store(impaired)
		if r.replaceableLocked() != impaired {
			t.Errorf("impaired: %v, but replaceable: %v", impaired, !impaired)
		}
	}
}

func TestStallCostsNoFollowerItsPlace(t *testing.T) {
	w := newWorld(t)
	r := w.led(2, 3)
	appendTo(t, r, 1, batch(t, 1, 0, -1, 0))
	thaw, late := w.freeze(r), t0.Add(time.Hour)
	r.Tick(late)
	w.set.ApplyLiveness(late, []kafka.BrokerID{3}, nil)
	w.set.ApplyLiveness(late, nil, nil)
	_, epoch := r.Leads()
	for _, id := range []kafka.BrokerID{2, 3} {
		if err := r.followerFetched(late, epoch, Reader{Follower: id, FollowerEpoch: -1}, ReadRequest{Offset: 1}, 1); err != nil {
			t.Fatal(err)
		}
	}
	thaw()
	if len(w.alters) > 0 {
		t.Errorf("the leader proposes %+v", w.alters[0])
	}
}

func TestLogDirsDoesNotAskTheDisk(t *testing.T) {
	w := newWorld(t)
	for _, size := range []int64{1 << 20, 2 << 20} {
		w.fsys.SetCapacity(size)
		w.dir.Space().Check()
		w.fsys.SetCapacity(3 << 20)
		if got := w.set.LogDirs(nil)[0].Total; got != size {
			t.Errorf("the size is %d, but the last check found %d", got, size)
		}
	}
}

var (
	deleteTopic = &schema.RemoveTopicRecord{TopicID: topicID(1)}
	keptEntry   = undelete.Topic{ID: topicID(1), Name: "a", Epoch: 9}
)

func reassignTo(replicas ...int32) schema.Record { return partitionRecord(1, 0, replicas...) }

// stalledIdle returns a world with one record, in a directory whose next try hangs until thaw.
func stalledIdle(t *testing.T) (w *world, thaw func()) {
	w = newWorld(t)
	var hanging func()
	w.set.opts.Now = func() time.Time { return t0 }
	w.set.opts.Detach = func(_ time.Duration, f func()) { hanging = f }
	appendTo(t, w.led(2), 0, batch(t, 1, 0, -1, 0)) // a log with an answer of acks=1 would be kept
	return w, func() {
		hanging()
		w.set.Review(t0)
	}
}

func (w *world) expectRemoved(n int) {
	w.t.Helper()
	if len(w.removed) != n {
		w.t.Fatalf("removed %q, want %d; there are %q", w.removed, n, w.dirs())
	}
}

func TestRemovalPassesAHangingAppend(t *testing.T) {
	f := func(leader int32, removal schema.Record) {
		t.Helper()
		w := newWorld(t)
		r := w.led(2)
		w.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = leader }))
		thaw := w.freeze(r)
		w.apply(removal)
		w.set.Review(t0)
		w.expectRemoved(0)
		if _, follows := r.Position(); follows || !r.Stopped() {
			t.Error("the replica goes on")
		}
		if err := appendTo(t, r, 1, batch(t, 1, 0, -1, 0)).err; !errors.Is(err, kerr.NotLeaderOrFollower) {
			t.Errorf("append: %v", err)
		}
		thaw()
		w.set.Review(t0)
		w.expectRemoved(1)
	}
	f(self, deleteTopic)
	f(2, deleteTopic)
	f(self, reassignTo(2))
	f(2, reassignTo(2))
}

func TestNewReplicaGetsNoRemovedLog(t *testing.T) {
	f := func(removal schema.Record, creation ...schema.Record) {
		t.Helper()
		w, thaw := stalledIdle(t)
		w.apply(removal)
		w.expectRemoved(0)
		w.apply(creation...)
		thaw()
		w.expectRemoved(1)
		if end := w.get("a", 0).Log().EndOffset(); end != 0 || !slices.Contains(w.dirs(), "a-0") {
			t.Errorf("the new log ends at %d; there are %q", end, w.dirs())
		}
	}
	f(deleteTopic, topicRecord(2, "a"), partitionRecord(2, 0, self))
	f(reassignTo(2), reassignTo(2, self))
}

func TestReplicaStopsBeforeItsLogIsRemoved(t *testing.T) {
	w := newWorld(t)
	r := w.led(2)
	w.freeze(r)
	w.set.opts.Detach = func(time.Duration, func()) {}
	w.apply(deleteTopic)
	r.mu.Unlock() // the append has ended, but the postponed work hasn't run yet
	w.apply(topicRecord(2, "a"), partitionRecord(2, 0, self))
	w.expectRemoved(1)
	if r.role.Load().offline != errStopped {
		t.Error("the replica may still use its log")
	}
}

func TestPostponedRemovalKeepsTheLog(t *testing.T) {
	w, thaw := stalledIdle(t)
	w.apply(keptEntry.Record(), deleteTopic)
	if topics := w.set.Kept(undelete.Query{}).Topics; topics != nil {
		t.Errorf("the broker answers before it knows its copy: %+v", topics)
	}
	thaw()
	w.expectRemoved(0)
	if c := w.set.Kept(undelete.Query{}).Topics[0].Copies; len(c) != 1 || c[0].End != 1 || !c[0].Intact {
		t.Errorf("the copies are %+v", c)
	}
}

func TestReassignedLogIsNotKeptLater(t *testing.T) {
	w, thaw := stalledIdle(t)
	w.apply(reassignTo(2))
	w.expectRemoved(0)
	w.apply(keptEntry.Record(), deleteTopic)
	thaw()
	w.expectRemoved(1)
}

func TestFullDirectoryEndsThePostponement(t *testing.T) {
	w, _ := stalledIdle(t)
	w.apply(deleteTopic)
	w.expectRemoved(0)
	w.dir.Space().SetFull(true)
	w.set.Review(t0)
	w.expectRemoved(1)
}
