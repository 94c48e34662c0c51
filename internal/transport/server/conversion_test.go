package server

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// converting runs a handler as a conversion that expects to need 512 KB.
func converting(h rpc.Handler) rpc.Handler {
	return func(*rpc.Request) *rpc.Pending {
		p := &rpc.Pending{ConversionBytes: 512 << 10, Finish: func(r *rpc.Request, _ bool) {
			r.Convert(admission.Background, rpc.UsualRecords, func() { h(r) })
		}}
		p.Complete()
		return p
	}
}

var conversionHandlers = map[int16]rpc.Handler{zeroKey: silently, fileKey: converting(flood), waitKey: converting(silently)}

// stallInConversion returns a client whose unread response has overdrawn the budget.
func (w secured) stallInConversion() *client {
	c := w.connect()
	c.send(sized(fileKey, 0))
	wait.Until(w.t, "the budget is used up", func() bool { return w.conversions.budget.left() < 0 })
	return c
}

func TestConversionsWaitForTheirOwnMemory(t *testing.T) {
	eachProtocol(t, Config{QueuedBytes: 8 << 20}, conversionHandlers, func(t *testing.T, w secured) {
		stalled, second, producer := w.stallInConversion(), w.connect(), w.connect()
		second.send(sized(waitKey, 130_000))
		wait.Until(t, "the second conversion waits", func() bool { return w.count(parked) == 1 })
		if waiting, _ := w.ConversionWaits(); waiting != 1 {
			t.Errorf("%d conversions wait", waiting)
		}
		producer.send(sized(zeroKey, 1<<20))
		producer.expect(1, "")
		w.awaitUsed(0)
		stalled.answer()
		second.expect(1, "")
		wait.Equal(t, 2<<20, w.conversions.budget.left)
	})
}

// Consumers send their next fetch, and read its response only when they have done their work.
func TestUnreadResponsesLimitTheNext(t *testing.T) {
	limits := make(chan int, 1)
	note := func(r *rpc.Request) *rpc.Pending {
		limits <- r.Conn.MaxConverted
		return nil
	}
	w := start(t, Config{QueuedBytes: 1 << 30}, map[int16]rpc.Handler{fileKey: converting(flood), waitKey: converting(note)})
	f := func(unread int64, want int) {
		t.Helper()
		wait.Equal(t, unread, w.conversions.unsent.Load)
		wait.Equal(t, 256<<20-unread, w.conversions.budget.left)
		c := w.dial()
		c.send(sized(waitKey, 0))
		c.expect(1, "")
		if got := <-limits; got != want {
			t.Errorf("the limit beside %d unread bytes is %d, want %d", unread, got, want)
		}
	}
	first, second := w.dial(), w.dial()
	first.send(sized(fileKey, 0))
	f(32<<20, 4<<20)
	second.send(sized(fileKey, 0))
	f(64<<20, smallResponse)
	first.answer()
	second.answer()
	f(0, 8<<20)
}

func TestStalledConversionIsClosed(t *testing.T) {
	w := secured{start(t, Config{QueuedBytes: 8 << 20, lookEvery: time.Millisecond}, conversionHandlers), "PLAINTEXT"}
	w.stallInConversion()
	second := w.connect()
	second.send(sized(waitKey, 0))
	second.expect(1, "")
	wait.Equal(t, 2<<20, w.conversions.budget.left)
}

func TestConversionsTakeTurns(t *testing.T) {
	var converted atomic.Bool
	w := start(t, Config{}, map[int16]rpc.Handler{zeroKey: silently, waitKey: converting(func(*rpc.Request) *rpc.Pending {
		converted.Store(true)
		return nil
	})})
	gate := w.conversions.consumers.all
	gate.SetLimit(0)
	defer gate.SetLimit(1)
	consumer, producer := w.dial(), w.dial()
	consumer.send(sized(waitKey, 0))
	wait.Until(t, "the conversion has begun", func() bool { return gate.Waiting() == 1 || converted.Load() })
	producer.send(sized(zeroKey, 100))
	producer.expect(1, "")
	if converted.Load() {
		t.Error("converted without a turn")
	}
	gate.SetLimit(1)
	consumer.expect(1, "")
}

func TestOldProducersPassOldConsumers(t *testing.T) {
	var converted atomic.Bool
	w := start(t, Config{}, map[int16]rpc.Handler{zeroKey: func(r *rpc.Request) *rpc.Pending {
		r.Convert(admission.Client, rpc.UsualRecords, func() { converted.Store(true) })
		return nil
	}})
	gate := w.conversions.consumers.all
	gate.SetLimit(0)
	defer gate.SetLimit(1)
	w.dial().send(sized(zeroKey, 100))
	wait.Until(t, "the conversion has begun", func() bool { return gate.Waiting() == 1 || converted.Load() })
	if !converted.Load() {
		t.Error("the producer waits for the consumers' turns")
	}
}

func TestLargeRecordsAreConvertedOneAtATime(t *testing.T) {
	var begun atomic.Int64
	end := make(chan struct{})
	w := start(t, Config{Conversions: 2}, map[int16]rpc.Handler{
		waitKey: func(r *rpc.Request) *rpc.Pending {
			r.Convert(admission.Client, rpc.LargeRecords, func() { begun.Add(1); <-end })
			return nil
		},
		zeroKey: func(r *rpc.Request) *rpc.Pending {
			r.Convert(admission.Client, rpc.UsualRecords, func() {})
			return nil
		},
	})
	defer close(end)
	w.dial().send(sized(waitKey, 0))
	wait.Equal(t, 1, begun.Load)
	w.dial().send(sized(waitKey, 0))
	wait.Until(t, "the second has come", func() bool { return w.conversions.producers.large.Waiting() == 1 || begun.Load() == 2 })
	if begun.Load() != 1 {
		t.Fatal("two large conversions run at a time")
	}
	usual := w.dial()
	usual.send(sized(zeroKey, 100))
	usual.expect(1, "")
}
