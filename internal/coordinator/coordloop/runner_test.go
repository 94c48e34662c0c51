package coordloop

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
)

// ask runs an operation.
func ask(t *testing.T, r *Runner[*notes], op Operation[*notes]) *reply {
	t.Helper()
	a := new(reply)
	if err := r.Do(t0, op, a.done); err != nil {
		t.Fatal(err)
	}
	return a
}

func turn(t *testing.T, r *Runner[*notes], now time.Time) {
	t.Helper()
	if err := r.Turn(now); err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, what string, a *reply, text string) {
	t.Helper()
	if got := a.String(); !strings.Contains(got, text) {
		t.Errorf("%s: %s, want %s", what, got, text)
	}
}

// A response should be sent once its records are committed. A request that only reads should wait
// for the records that its result depends on.
func TestCommitted(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	r := w.runner(at)
	want(t, "a read of an empty shard", ask(t, r, get("a")), "waits")
	write, write2 := ask(t, r, set(note("a", 1))), ask(t, r, set(note("b", 2)))
	turn(t, r, t0)
	read := ask(t, r, get("a"))
	turn(t, r, t0)
	for _, a := range []*reply{write, write2, read} {
		want(t, "before the commit", a, "waits")
	}
	if got := at.Log().EndOffset(); got != 2 {
		t.Errorf("the log ends at %d, want 2", got)
	}
	w.replicate(at)
	turn(t, r, t0)
	want(t, "write", write, "0")
	want(t, "write2", write2, "0")
	want(t, "read", read, "1")
}

// A shard loaded from the log should have the same state as the one that wrote it.
func TestLoad(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	r := w.runner(at)
	txn := func(name string, value int64) Operation[*notes] {
		return func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
			res := coordinator.Answer(call, kmsg.NewPtrOffsetCommitResponse())
			res.Records = []coordinator.Record{note(name, value)}
			res.Write = coordinator.Transaction{Producer: 7, Epoch: 3}
			return res
		}
	}
	end := func(committed bool) Operation[*notes] {
		return func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
			res := coordinator.Answer(call, kmsg.NewPtrOffsetCommitResponse())
			res.Write = coordinator.Marker{Producer: 7, Epoch: 3, Committed: committed, Version: 1}
			return res
		}
	}
	for _, op := range []Operation[*notes]{
		set(note("a", 1), note("b", 2)), set(note("c", 3)), txn("a", 10), end(true), txn("b", 20), end(false),
		set(note("c", -1)), set(note("d", 4)), txn("open", 5),
	} {
		ask(t, r, op)
	}
	turn(t, r, t0)
	if want := map[string]int64{"a": 10, "b": 2, "d": 4}; !maps.Equal(r.shard.values, want) {
		t.Errorf("the shard has %v, want %v", r.shard.values, want)
	}
	again := w.runner(at)
	if !maps.Equal(again.shard.values, r.shard.values) || len(again.shard.pending[7]) != 1 {
		t.Errorf("after loading the shard has %v and %v, before %v and %v", again.shard.values, again.shard.pending, r.shard.values, r.shard.pending)
	}
	if again.next != r.next {
		t.Errorf("after loading the next offset is %d, before %d", again.next, r.next)
	}
}

// The replica may move to another log directory while a shard is being loaded, which closes the old
// log.
func TestLoadMoved(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	first := w.runner(at)
	ask(t, first, set(note("a", 1)))
	turn(t, first, t0)
	_, since := at.LeadsSince()
	run := NewRunner(&w.opts, at, since)
	old := at.Log()
	to := "/e"
	if strings.HasPrefix(old.Path(), to) {
		to = "/d"
	}
	if err := w.set.AlterDir(t0, at.Partition(), to); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		at.Move(t0, 1000, nil)
	}
	if at.Log() == old {
		t.Fatal("the replica has not moved")
	}
	if done, err := run.load(t0, old); done || err != nil {
		t.Errorf("with the old log: %v, %v", done, err)
	}
	w.load(run)
	if run.shard.values["a"] != 1 {
		t.Errorf("the shard has %v", run.shard.values)
	}
}

// When another broker becomes leader, all pending requests get NOT_COORDINATOR. This should also
// hold if this broker is leader again by the time the runner checks.
func TestLeadershipLost(t *testing.T) {
	for _, again := range []bool{false, true} {
		w := newWorld(t)
		at := w.create()
		r := w.runner(at)
		a := ask(t, r, set(note("a", 1)))
		turn(t, r, t0)
		w.lead(follower)
		if again {
			w.lead(self)
			w.replicate(at)
		}
		if err := r.Turn(t0); !errors.Is(err, ErrEnded) {
			t.Errorf("turn: %v", err)
		}
		late := new(reply)
		if err := r.Do(t0, set(note("a", 2)), late.done); err == nil {
			if err = r.Turn(t0); !errors.Is(err, ErrEnded) {
				t.Errorf("a write after the loss: %v", err)
			}
		}
		r.End(ErrEnded)
		want(t, "the write before", a, ErrEnded.Error())
		want(t, "the write after", late, ErrEnded.Error())
	}
}

// Records that the log rejects should have no effect.
func TestRefused(t *testing.T) {
	w := newWorld(t)
	w.config.Log.MaxMessageBytes = 1000
	at := w.create()
	r := w.runner(at)
	large := note(strings.Repeat("x", 2000), 1)
	before := ask(t, r, set(note("a", 1)))
	refused := ask(t, r, set(note("a", 2), large))
	after := ask(t, r, set(note("b", 3)))
	turn(t, r, t0)
	w.replicate(at)
	turn(t, r, t0)
	want(t, "before", before, "0")
	want(t, "refused", refused, "UNKNOWN_SERVER_ERROR")
	want(t, "after", after, "0")
	if want := map[string]int64{"a": 1, "b": 3}; !maps.Equal(r.shard.values, want) {
		t.Errorf("the shard has %v, want %v", r.shard.values, want)
	}
	handled := ask(t, r, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Result{Records: []coordinator.Record{large}, Write: coordinator.Applied{}, Refused: func(_ time.Time, err error) coordinator.Result {
			return coordinator.Refuse(call, err)
		}}
	})
	turn(t, r, t0)
	want(t, "with Refused", handled, "UNKNOWN_SERVER_ERROR")
	err := r.Do(t0, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Result{Records: []coordinator.Record{large}, Write: coordinator.Applied{}}
	}, new(reply).done)
	if !errors.Is(err, ErrReload) {
		t.Errorf("records that were applied and then refused: %v", err)
	}
}

// With RefuseWrites, nothing may be written while too few replicas are in sync.
func TestRefuseWrites(t *testing.T) {
	w := newWorld(t)
	w.opts.BelowMinISR = RefuseWrites
	w.config.MinISR = 2
	at := w.create()
	alone := schema.NewPartitionChangeRecord()
	alone.TopicID, alone.PartitionID, alone.ISR = metadatatest.TopicID(1), 0, []int32{self}
	w.apply(alone)
	r := w.runner(at)
	a := ask(t, r, set(note("a", 1)))
	want(t, "a write", a, "COORDINATOR_NOT_AVAILABLE")
	if len(r.shard.values) != 0 || at.Log().EndOffset() != 0 {
		t.Errorf("the shard has %v, and its log ends at %d", r.shard.values, at.Log().EndOffset())
	}
}

// A clean-up that is too large for one batch should be split into several, even with RefuseWrites.
func TestSplit(t *testing.T) {
	t.Run("message", func(t *testing.T) { testSplit(t, func(c *storage.Config) { c.MaxMessageBytes = 1000 }) })
	t.Run("segment", func(t *testing.T) { testSplit(t, func(c *storage.Config) { c.SegmentBytes = 1000 }) })
}

func testSplit(t *testing.T, limit func(*storage.Config)) {
	for _, below := range []BelowMinISR{Wait, RefuseWrites} {
		w := newWorld(t)
		w.opts.BelowMinISR = below
		limit(&w.config.Log)
		r := w.runner(w.create())
		var records []coordinator.Record
		for i := range 100 {
			records = append(records, note(strings.Repeat("x", i), 1))
		}
		ask(t, r, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
			return coordinator.Result{Records: records, Write: coordinator.Split{}, Replies: []coordinator.Reply{{To: call}}}
		})
		turn(t, r, t0)
		if n := len(r.shard.values); n != len(records) {
			t.Errorf("BelowMinISR %v: %d of %d records are written", below, n, len(records))
		}
	}
}

// A response should not wait indefinitely for its records to be committed.
func TestWriteTimeout(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	r := w.runner(at)
	a := ask(t, r, set(note("a", 1)))
	turn(t, r, t0)
	if got := r.Deadline(); got != t0.Add(5*time.Second) {
		t.Errorf("the deadline is %v", got)
	}
	turn(t, r, t0.Add(4999*time.Millisecond))
	want(t, "in time", a, "waits")
	turn(t, r, t0.Add(5*time.Second))
	want(t, "too late", a, "COORDINATOR_NOT_AVAILABLE")
	if !r.Deadline().IsZero() || len(r.held) > 0 {
		t.Errorf("there is another deadline: %v, and %d responses are held", r.Deadline(), len(r.held))
	}
	w.replicate(at)
	turn(t, r, t0.Add(6*time.Second))
	want(t, "committed at last", a, "COORDINATOR_NOT_AVAILABLE")
}

// A shard should run its timers, and the actions that follow a commit.
func TestThen(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	r := w.runner(at)
	a := ask(t, r, func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		return coordinator.Result{
			Records: []coordinator.Record{note("a", 1)},
			Then:    func(now time.Time) coordinator.Result { return set(note("b", 2))(nil, now, call) },
		}
	})
	r.shard.due = t0.Add(time.Second)
	turn(t, r, t0)
	if len(r.shard.values) != 1 || r.shard.ticks != 0 {
		t.Errorf("before the commit: %v, %d ticks", r.shard.values, r.shard.ticks)
	}
	w.replicate(at)
	turn(t, r, t0.Add(time.Second))
	want(t, "after the first commit", a, "waits")
	if len(r.shard.values) != 2 || r.shard.ticks != 1 {
		t.Errorf("after the commit: %v, %d ticks", r.shard.values, r.shard.ticks)
	}
	w.replicate(at)
	turn(t, r, t0)
	want(t, "after the second commit", a, "0")
}

// If something else writes to the partition, the shard should be reloaded.
func TestForeignWrite(t *testing.T) {
	w := newWorld(t)
	at := w.create()
	r := w.runner(at)
	check := at.Log().Config().Validation(at.Partition(), record.Client, t0)
	v, err := record.Validate(recordtest.Batch(t, recordtest.Plain(), t0.UnixMilli(), "value"), &check)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := at.Append(t0, v, replica.AppendOptions{Acks: 1, Since: kafka.NoLeaderEpoch}, nil); err != nil {
		t.Fatal(err)
	}
	a := ask(t, r, set(note("a", 1)))
	if err := r.Turn(t0); !errors.Is(err, ErrReload) {
		t.Errorf("turn: %v", err)
	}
	want(t, "the write", a, "waits")
}

// TestInvalidWrite tests the mistakes that the types can't rule out. Treating them as plain writes
// would show a transaction's offsets at once, or drop records.
func TestInvalidWrite(t *testing.T) {
	records := []coordinator.Record{note("a", 1)}
	for _, kind := range []coordinator.Write{&coordinator.Transaction{}, &coordinator.Marker{}, coordinator.Marker{}} {
		t.Run(fmt.Sprintf("%T", kind), func(t *testing.T) {
			w := newWorld(t)
			r := w.runner(w.create())
			defer func() {
				if _, broken := recover().(*invariant.Broken); !broken {
					t.Error("the write was accepted")
				}
			}()
			r.write(time.Time{}, kind, records)
		})
	}
}
