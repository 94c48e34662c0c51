//go:build !race

package api

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// TestHandlerAllocations limits a handler's allocations for a request with a hundred records, after
// a warm-up. A handler allocates nothing except the Pending of a request that has to wait. A
// produce needs one more allocation in the in-memory disk, which keeps a copy of all unsynced data.
func TestHandlerAllocations(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	w.topic(2, "b", 1, 1, 2)
	many := make([]string, 100)
	for i := range many {
		many[i] = "0123456789"
	}
	f := func(what string, most float64, h rpc.Handler, req kmsg.Request, pending bool) {
		t.Helper()
		r := w.request(req)
		r.Meter = new(meter.API)
		pristine, body := slices.Clone(r.Body), r.Body
		run := func() {
			copy(body, pristine) // the handler writes offsets into the body
			r.Body, r.Response.Buf, r.Response.Parts = body, r.Response.Buf[:0], r.Response.Parts[:0]
			p := h(r)
			if (p != nil) != pending {
				t.Fatalf("%s: pending %v", what, p)
			}
			if p != nil {
				w.replicate("b", 0, 2, w.end("b"))
				p.Finish(r, false)
			}
			if r.Response.Fail != nil || len(r.Response.Buf) == 0 {
				t.Fatalf("%s: %+v", what, r.Response)
			}
			for _, p := range r.Response.Parts {
				p.Release()
			}
		}
		for range 100 {
			run()
		}
		if got := testing.AllocsPerRun(1000, run); got > most {
			t.Errorf("%s allocates %v times, at most %v wanted", what, got, most)
		} else {
			t.Logf("%s: %v", what, got)
		}
	}
	one := batchOf(t, many...)
	f("produce acks=1", 1, w.Produce, produceOf(9, 1, to{1, "a", 0, one}), false)
	f("produce acks=-1", 1, w.Produce, produceOf(9, -1, to{1, "a", 0, one}), false)
	f("produce acks=-1 by id", 1, w.Produce, produceOf(13, -1, to{1, "a", 0, one}), false)
	f("produce acks=-1 that waits for a follower", 2, w.Produce, produceOf(13, -1, to{2, "b", 0, one}), true)
	f("fetch", 0, w.Fetch, fetchReq(12, from{1, "a", 0, 50, 0}), false)
	f("fetch by id", 0, w.Fetch, fetchReq(18, from{1, "a", 0, 50, 0}), false)
	w.limit(1e12, "producer_byte_rate", "consumer_byte_rate", "request_percentage")
	f("produce with quotas", 1, w.timed(w.Produce), produceOf(9, 1, to{1, "a", 0, one}), false)
	f("fetch with quotas", 0, w.timed(w.Fetch), fetchReq(18, from{1, "a", 0, 50, 0}), false)
}

// Followers and consumers that keep up wait in nearly every fetch. That needs a Pending, and the
// function that completes it.
func TestAllocationsOfAWaitInASession(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	s, _ := quietSession(w, nil, 0)
	req := wire.FetchRequest{ReplicaID: -1, ReplicaEpoch: -1, MaxWaitMs: 500, MinBytes: 1, MaxBytes: 1 << 20, SessionID: s.id, SessionEpoch: s.epoch}
	r := w.request(fetchReq(18))
	body := make([]byte, 0, 1000)
	got := testing.AllocsPerRun(1000, func() {
		r.Body, r.Response.Buf = req.AppendTo(body, 18), r.Response.Buf[:0]
		req.SessionEpoch++
		w.Fetch(r).Finish(r, true)
	})
	if got > 2 {
		t.Errorf("it allocates %v times", got)
	}
}
