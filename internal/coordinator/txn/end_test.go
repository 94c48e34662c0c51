package txn

import (
	"math"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// begin creates a transactional id with a producer and puts it into the given state.
func (w *world) begin(id string, state State, version int16) producer {
	w.t.Helper()
	p, err := w.init(id, nobody)
	if err == nil && state != Empty {
		err = w.add(id, p, 2*(version/5), 0)
	}
	if err == nil && state > Ongoing {
		var next producer
		next, err = w.end(id, p, version, state == PrepareCommit || state == CompleteCommit)
		if next != nobody {
			p = next
		}
	}
	if state > PrepareAbort {
		w.mark(nil)
	}
	if err != nil || w.state(id) != state {
		w.t.Fatalf("%s is %v after %v, want %v", id, w.state(id), err, state)
	}
	return p
}

// TestEnd checks the table in KIP-890: which EndTxn requests are accepted in which state.
func TestEnd(t *testing.T) {
	const same, raised = -1, -2 // the request succeeds, and the epoch remains the same or is bumped
	f := func(version int16, state State, commit bool, behind kafka.ProducerEpoch, want int) {
		t.Helper()
		w := newWorld(t, 2)
		p := w.begin("x", state, version)
		got, err := w.end("x", producer{p.id, p.epoch - behind}, version, commit)
		result := int(code(err))
		if err == nil {
			result = same
			if version >= newClient && got.epoch == p.epoch+1 {
				result = raised
			} else if version >= newClient && got != p {
				t.Errorf("%v, commit %v: the producer was %v and is now %v", state, commit, p, got)
			}
		}
		if result != want {
			t.Errorf("version %d, %v, commit %v, %d epochs behind: %d (%v), want %d", version, state, commit, behind, result, err, want)
		}
	}
	const fenced, invalid, busy = 90, 48, 51
	for _, commit := range []bool{false, true} {
		f(5, Ongoing, commit, 0, raised)
		f(5, Ongoing, commit, 1, fenced)
		f(5, PrepareCommit, commit, 1, busy)
		f(5, PrepareAbort, commit, 0, busy)
		f(5, Empty, commit, 1, fenced)
		f(5, CompleteAbort, commit, 2, fenced)

		f(4, Ongoing, commit, 0, same)
		f(4, Ongoing, commit, 1, fenced)
		f(4, Empty, commit, 0, invalid)
		f(4, PrepareCommit, commit, 0, busy)
		f(4, PrepareAbort, commit, 0, busy)
		f(4, CompleteCommit, commit, 1, fenced)
	}
	f(5, Empty, false, 0, raised)
	f(5, Empty, true, 0, invalid)
	f(5, CompleteAbort, false, 1, same)
	f(5, CompleteAbort, false, 0, raised)
	f(5, CompleteAbort, true, 1, invalid)
	f(5, CompleteAbort, true, 0, invalid)
	f(5, CompleteCommit, false, 1, invalid)
	f(5, CompleteCommit, false, 0, raised)
	f(5, CompleteCommit, true, 1, same)
	f(5, CompleteCommit, true, 0, invalid)
	f(4, CompleteCommit, true, 0, same)
	f(4, CompleteCommit, false, 0, invalid)
	f(4, CompleteAbort, false, 0, same)
	f(4, CompleteAbort, true, 0, invalid)
}

func TestUnknownProducer(t *testing.T) {
	w := newWorld(t, 2)
	p := w.begin("x", Ongoing, 5)
	for _, version := range []int16{4, 5} {
		if _, err := w.end("y", p, version, true); code(err) != kerr.InvalidProducerIDMapping.Code {
			t.Errorf("end of an unknown transactional id: %v", err)
		}
		if _, err := w.end("x", producer{p.id + 1, p.epoch}, version, true); code(err) != kerr.InvalidProducerIDMapping.Code {
			t.Errorf("end by another producer id: %v", err)
		}
	}
	if err := w.add("x", producer{p.id, p.epoch + 1}, 2, 1); code(err) != kerr.ProducerFenced.Code {
		t.Errorf("a partition of a future epoch: %v", err)
	}
}

// TestExhausted exhausts a producer's epochs in every possible way.
func TestExhausted(t *testing.T) {
	reach := func(w *world) producer {
		p := w.begin("x", CompleteCommit, 4)
		v := *w.Shard.byID["x"].value
		v.ProducerEpoch = math.MaxInt16 - 1 // the last epoch assigned to a producer
		w.put("x", v)
		return producer{p.id, v.ProducerEpoch}
	}
	t.Run("end", func(t *testing.T) {
		for _, commit := range []bool{false, true} {
			w := newWorld(t, 2)
			old := reach(w)
			if err := w.add("x", old, 2, 0); err != nil {
				t.Fatal(err)
			}
			next, err := w.end("x", old, 5, commit)
			if err != nil || next.id == old.id || next.epoch != 0 {
				t.Fatalf("%v %v", next, err)
			}
			if err := w.add("x", next, 2, 0); code(err) != kerr.ConcurrentTransactions.Code {
				t.Errorf("a partition of the new producer before the markers are written: %v", err)
			}
			if m := w.Shard.markers; len(m) != 1 || m[0].Producer != old.id || m[0].Epoch != math.MaxInt16 {
				t.Errorf("markers %+v", m)
			}
			w.mark(nil)
			if again, err := w.end("x", old, 5, commit); again != next || err != nil {
				t.Errorf("the repeated request: %v %v", again, err)
			}
			if err := w.add("x", next, 2, 0); err != nil {
				t.Error(err)
			}
			if _, err := w.end("x", old, 5, commit); code(err) != kerr.InvalidProducerIDMapping.Code {
				t.Errorf("a late end during the next transaction: %v", err)
			}
		}
	})
	t.Run("init", func(t *testing.T) {
		w := newWorld(t, 2)
		old := reach(w)
		next, err := w.init("x", old)
		if err != nil || next.id == old.id || next.epoch != 0 {
			t.Fatalf("%v %v", next, err)
		}
		if again, err := w.init("x", old); again != next || err != nil {
			t.Errorf("the repeated request: %v %v", again, err)
		}
	})
	for version := range int16(3) {
		w := newWorld(t, version)
		old := reach(w)
		if err := w.add("x", old, 0, 0); err != nil {
			t.Fatal(err)
		}
		w.Wait(2 * time.Minute)
		w.feed()
		if w.mark(nil) != 1 || w.state("x") != CompleteAbort {
			t.Fatalf("transaction.version %d: the transaction that took too long is %v", version, w.state("x"))
		}
		if next, err := w.init("x", nobody); err != nil || next.id == old.id || next.epoch < 0 {
			t.Errorf("transaction.version %d: %v %v", version, next, err)
		}
	}
}

func TestTimeout(t *testing.T) {
	w := newWorld(t, 2)
	p := w.begin("x", Ongoing, 5)
	w.Wait(59 * time.Second)
	if w.state("x") != Ongoing {
		t.Fatal("aborted too early")
	}
	w.Wait(12 * time.Second)
	if w.mark(nil) != 1 || w.state("x") != CompleteAbort {
		t.Fatalf("the state is %v", w.state("x"))
	}
	if _, err := w.end("x", p, 5, true); code(err) != kerr.InvalidTxnState.Code {
		t.Errorf("commit after the timeout: %v", err)
	}
	if next, err := w.end("x", p, 5, false); err != nil || next.epoch != p.epoch+1 {
		t.Errorf("abort after the timeout: %v %v", next, err)
	}
	if _, err := w.end("x", p, 4, false); code(err) != kerr.ProducerFenced.Code {
		t.Errorf("abort by an old client after the timeout: %v", err)
	}
}

// The next coordinator's clock is an hour behind, so the transaction starts in the future.
func TestTimeoutAfterClockChange(t *testing.T) {
	for _, goesOn := range []bool{false, true} {
		w := newWorld(t, 2)
		p := w.begin("x", Ongoing, 5)
		w.Wait(-time.Hour)
		w.Restart()
		for i := int32(1); goesOn && i < 5; i++ {
			if err := w.add("x", p, 2, i); err != nil {
				t.Fatal(err)
			}
			w.Wait(10 * time.Second)
		}
		if w.state("x") != Ongoing {
			t.Fatal("aborted too early")
		}
		w.Wait(71 * time.Second)
		if w.state("x") != PrepareAbort {
			t.Errorf("the state is %v", w.state("x"))
		}
	}
}

// TestMarkersWait tests that no marker is sent before the outcome is committed. Otherwise another
// coordinator could decide differently.
func TestMarkersWait(t *testing.T) {
	w := newWorld(t, 2)
	p := w.begin("x", Ongoing, 5)
	w.Held = true
	w.end("x", p, 5, true)
	if m := w.Shard.TakeMarkers(); len(m) != 0 || w.state("x") != PrepareCommit {
		t.Fatalf("%v, markers %+v", w.state("x"), m)
	}
	w.Held = false
	w.Commit()
	if n := w.mark(nil); n != 1 || w.state("x") != CompleteCommit {
		t.Errorf("%v after %d markers", w.state("x"), n)
	}
}

// TestAbortIsNotWritten repeatedly rejects the abort of a transaction, as if the log had too few
// replicas. The epoch should not be bumped with each attempt.
func TestAbortIsNotWritten(t *testing.T) {
	for version := range int16(3) {
		w := newWorld(t, version)
		p := w.begin("x", Ongoing, 4)
		for i := range 100 {
			w.Refuse = kerr.NotEnoughReplicas
			if i%2 == 0 {
				if _, err := w.init("x", nobody); code(err) != kerr.NotEnoughReplicas.Code {
					t.Fatalf("transaction.version %d: %v", version, err)
				}
			} else {
				w.Wait(10 * time.Second) // the transaction times out after a minute
			}
		}
		if w.state("x") != Ongoing {
			t.Fatalf("transaction.version %d: the transaction is %v", version, w.state("x"))
		}
		w.Refuse = nil
		w.init("x", nobody)
		if w.mark(nil) != 1 {
			t.Errorf("transaction.version %d: no marker", version)
		}
		if next, err := w.init("x", nobody); err != nil || next.id != p.id || next.epoch > p.epoch+2 {
			t.Errorf("transaction.version %d: %v became %v, %v", version, p, next, err)
		}
	}
}

// TestTimeoutAtTheLastEpoch lets a new client's transaction time out while the cluster has
// transaction.version 1. The abort sets the epoch to the maximum, with which no producer can
// continue.
func TestTimeoutAtTheLastEpoch(t *testing.T) {
	w := newWorld(t, 1)
	p := w.begin("x", Ongoing, 5)
	v := *w.Shard.byID["x"].value
	v.ProducerEpoch, p.epoch = math.MaxInt16-1, math.MaxInt16-1
	w.put("x", v)
	w.Wait(71 * time.Second)
	if w.mark(nil) != 1 || w.state("x") != CompleteAbort {
		t.Fatalf("the state is %v", w.state("x"))
	}
	next, err := w.end("x", p, 5, false)
	if err != nil || next.id == p.id || next.epoch != 0 {
		t.Errorf("abort after the timeout: %v %v", next, err)
	}
	w.mark(nil)
	if again, err := w.end("x", p, 5, false); err != nil || again != next {
		t.Errorf("the same request again: %v %v, want %v", again, err, next)
	}
}

// A producer id that arrives late should not abort the producer's next transaction.
func TestLateProducerID(t *testing.T) {
	w := newWorld(t, 2)
	w.begin("x", Ongoing, 5)
	v := *w.Shard.byID["x"].value
	v.ProducerEpoch = math.MaxInt16 - 1
	w.put("x", v)
	w.Wait(71 * time.Second)
	if ids := w.Shard.TakeEpochExhausted(); len(ids) != 1 {
		t.Fatalf("%q need a producer id", ids)
	}
	v.ProducerID, v.ProducerEpoch = 900, 0
	v.TransactionStartTimestampMs, v.TransactionLastUpdateTimestampMs = w.Now.UnixMilli(), w.Now.UnixMilli()
	w.put("x", v)
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.AbortWithNewProducerID(now, call, "x", 901)
	})
	if w.state("x") != Ongoing {
		t.Errorf("the state is %v", w.state("x"))
	}
}

// A standby's cut takes the markers after an Ongoing record's time for those of that transaction.
func TestOngoingLiesBetweenDecisions(t *testing.T) {
	w := newWorld(t, 1)
	metadatatest.Replay(t, w.delta, (&pair.State{Version: 1, Role: pair.Primary}).Record())
	w.SetImage(w.delta.Apply())
	p := w.begin("x", Ongoing, 3)
	stamp := func(err error) int64 {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return w.Shard.byID["x"].value.TransactionLastUpdateTimestampMs
	}
	commit := func() int64 {
		defer w.mark(nil)
		_, err := w.end("x", p, 3, true)
		return stamp(err)
	}
	for range 3 { // in one millisecond
		ongoing, decided, next := stamp(nil), commit(), stamp(w.add("x", p, 0, 0))
		if decided <= ongoing || next < decided {
			t.Errorf("ongoing at %d, decided at %d, ongoing again at %d", ongoing, decided, next)
		}
	}
	v := *w.Shard.byID["x"].value
	previous := v.TransactionLastUpdateTimestampMs
	v.TransactionLastUpdateTimestampMs += time.Hour.Milliseconds()
	w.put("x", v)
	if got := commit(); got != previous+1 {
		t.Errorf("after a clock that was far ahead, decided at %d, want %d", got, previous+1)
	}
}
