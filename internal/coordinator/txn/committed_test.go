package txn

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// While records can't be committed, only the requests that depend on them should wait.
func TestReadsOfCommittedState(t *testing.T) {
	w := newWorld(t, 2)
	a, _ := w.init("a", nobody)
	b, _ := w.init("b", nobody)
	if err := w.add("a", a, 0, 0); err != nil {
		t.Fatal(err)
	}
	w.Held = true
	_, _ = w.add("a", a, 0, 1), w.add("a", a, 0, 2)
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.End(now, call, &kmsg.EndTxnRequest{Version: 5, TransactionalID: "a", ProducerID: a.id, ProducerEpoch: a.epoch}, -1)
	})
	atOnce := func(what string, want error, op func(now time.Time, call coordinator.Call) coordinator.Result) kmsg.Response {
		t.Helper()
		c := w.Do(func(_ *Shard, now time.Time, call coordinator.Call) coordinator.Result { return op(now, call) })
		if !c.Done || code(c.Err) != code(want) {
			t.Fatalf("%s: %+v, want %v at once", what, c, want)
		}
		return c.Response
	}
	partitions := []kafka.TopicPartition{{Topic: "t", Partition: 0}, {Topic: "t", Partition: 1}}
	verify := func(_ time.Time, call coordinator.Call) coordinator.Result {
		return w.Shard.Verify(call, Producer{"a", a.id, a.epoch}, partitions)
	}
	verified := atOnce("Verify", nil, verify).(*kmsg.AddPartitionsToTxnResponse).Transactions[0].Topics[0].Partitions
	if verified[0].ErrorCode != 0 || verified[1].ErrorCode != kerr.TransactionAbortable.Code {
		t.Errorf("Verify: %+v", verified)
	}
	described := atOnce("Describe", nil, func(_ time.Time, call coordinator.Call) coordinator.Result {
		return w.Shard.Describe(call, "a")
	}).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
	if described.State != "Ongoing" || len(described.Topics[0].Partitions) != 1 {
		t.Errorf("Describe: %+v", described)
	}
	listed := atOnce("List", nil, func(now time.Time, call coordinator.Call) coordinator.Result {
		return w.Shard.List(now, call, &Filter{MinDuration: -1})
	}).(*kmsg.ListTransactionsResponse).TransactionStates
	if len(listed) != 2 || listed[0].TransactionState != "Ongoing" {
		t.Errorf("List: %+v", listed)
	}
	add := func(p Producer) func(time.Time, coordinator.Call) coordinator.Result {
		return func(now time.Time, call coordinator.Call) coordinator.Result {
			return w.Shard.Add(now, call, p, partitions, 2)
		}
	}
	atOnce("Add after the decision", kerr.ConcurrentTransactions, add(Producer{"a", a.id, a.epoch}))
	atOnce("Add by another, fenced producer", kerr.ProducerFenced, add(Producer{"b", b.id, b.epoch + 1}))
	for _, what := range []string{"Add", "the same Add again"} {
		c := w.Do(func(_ *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return add(Producer{"b", b.id, b.epoch})(now, call)
		})
		if c.Done {
			t.Errorf("%s was answered before its record was committed: %+v", what, c)
		}
	}

	// The next coordinator can't tell whether the end of the log was acknowledged.
	w.Restart()
	atOnce("Verify after a change of the coordinator", kerr.ConcurrentTransactions, func(_ time.Time, call coordinator.Call) coordinator.Result {
		return w.Shard.Verify(call, Producer{"b", b.id, b.epoch}, partitions)
	})
}

// A transaction should get its timeout, wherever the wall clock is set before or while it is open.
func TestClockSteps(t *testing.T) {
	for _, step := range []time.Duration{-time.Hour, -90 * time.Second, time.Hour} {
		for _, whileOpen := range []bool{false, true} {
			w := newWorld(t, 2)
			p, _ := w.init("a", nobody)
			w.Wait(time.Minute)
			if whileOpen {
				_ = w.add("a", p, 2, 0)
			}
			w.StepClock(step)
			if err := w.add("a", p, 2, 1); err != nil {
				t.Fatal(err)
			}
			w.Wait(time.Minute)
			if w.state("a") != Ongoing {
				t.Errorf("step of %v, while open: %v: aborted before the timeout", step, whileOpen)
			}
			w.Wait(11 * time.Second)
			if w.state("a") != PrepareAbort {
				t.Errorf("step of %v, while open: %v: %v after the timeout", step, whileOpen, w.state("a"))
			}
		}
	}
}
