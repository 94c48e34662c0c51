package server

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const workBytes = 32 << 20

var workConfig = Config{WorkBytes: [rpc.Uses]int64{workBytes, workBytes}}

// reserving runs a handler with shares of both uses.
func reserving(bytes int, h rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		if !r.Reserve(rpc.Decoded, bytes) || !r.Reserve(rpc.Answer, bytes) {
			return nil
		}
		return h(r)
	}
}

var workHandlers = map[int16]rpc.Handler{
	zeroKey: reserving(1<<20, silently), fileKey: reserving(1<<20, flood), waitKey: reserving(workBytes, silently),
}

// stallInAnswer returns a client whose unread answer has half of the budget.
func (w secured) stallInAnswer() *client {
	c := w.connect()
	c.send(sized(fileKey, 0))
	wait.Equal(w.t, workBytes/2, w.work[rpc.Answer].left)
	return c
}

func (w secured) awaitNoShares() {
	for _, b := range w.work {
		wait.Equal(w.t, workBytes, b.left)
	}
}

func TestLargeAnswersTakeTurns(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Hour
	eachProtocol(t, cfg, workHandlers, func(t *testing.T, w secured) {
		stalled, large, small := w.stallInAnswer(), w.connect(), w.connect()
		large.send(sized(waitKey, 0), sized(waitKey, 0))
		wait.Equal(t, 1, func() int { n, _ := w.WorkWaits(rpc.Answer); return n })
		small.send(sized(zeroKey, 0))
		small.expect(1, "")
		stalled.answer()
		large.expect(1, "")
		large.expect(1, "")
		w.awaitNoShares()
	})
}

func TestStalledAnswerIsClosed(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Millisecond
	w := secured{start(t, cfg, workHandlers), "PLAINTEXT"}
	w.stallInAnswer()
	second := w.connect()
	second.send(sized(waitKey, 0))
	second.expect(1, "")
	w.awaitNoShares()
}

func TestLongPollIsAnsweredEarly(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Millisecond
	f := func(key int16, resumes bool) {
		t.Helper()
		poll := func(r *rpc.Request) *rpc.Pending {
			r.Reserve(rpc.Decoded, workBytes)
			p := &rpc.Pending{Deadline: r.Now.Add(time.Hour), Finish: func(*rpc.Request, bool) {}}
			if resumes {
				p.Resume = func(*rpc.Request, bool) *rpc.Pending { return nil }
			}
			return p
		}
		w := secured{start(t, cfg, map[int16]rpc.Handler{key: poll, 30: reserving(workBytes, silently)}), "PLAINTEXT"}
		polling, second := w.connect(), w.connect()
		polling.send(sized(key, 0))
		wait.Equal(t, workBytes/2, w.work[rpc.Decoded].left)
		second.send(sized(30, 0))
		second.expect(1, "")
		polling.expect(1, "")
		w.awaitNoShares()
	}
	f(fetchKey, false)
	f(fetchKey, true)
	f(shareFetchKey, true)
}

func TestWaitWithoutDeadlineLosesItsShare(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Millisecond
	poll := func(*rpc.Request) *rpc.Pending { return &rpc.Pending{Finish: func(*rpc.Request, bool) {}} }
	w := secured{start(t, cfg, map[int16]rpc.Handler{fetchKey: reserving(workBytes, poll), 30: reserving(workBytes, silently)}), "PLAINTEXT"}
	polling, second := w.connect(), w.connect()
	polling.send(sized(fetchKey, 0))
	wait.Equal(t, workBytes/2, w.work[rpc.Answer].left)
	second.send(sized(30, 0))
	second.expect(1, "")
	polling.closed()
	w.awaitNoShares()
}

// A list of groups waits for every shard, and so for as long as a disk stalls.
func TestWaitForTheNodeLendsItsAnswer(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Millisecond
	lists := make(chan *rpc.Pending, 1)
	list := func(r *rpc.Request) *rpc.Pending {
		r.Reserve(rpc.Answer, workBytes)
		p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { flood(r) }}
		lists <- p
		return p
	}
	w := secured{start(t, cfg, map[int16]rpc.Handler{fileKey: list, waitKey: workHandlers[waitKey]}), "PLAINTEXT"}
	stuck, second := w.connect(), w.connect()
	stuck.send(sized(fileKey, 0))
	p := <-lists
	second.send(sized(waitKey, 0))
	second.expect(1, "")
	wait.Equal(t, 0, func() int { n, _ := w.WorkWaits(rpc.Answer); return n })

	p.Complete()
	wait.Equal(t, workBytes/2, w.work[rpc.Answer].left) // the unread answer counts again
	stuck.answer()
	w.awaitNoShares()
}

// An idle consumer moves almost no bytes, and may be in another long poll at each look.
func TestShortPollsAreNotSlow(t *testing.T) {
	polls := make(chan *rpc.Pending, 1)
	w := secured{start(t, workConfig, map[int16]rpc.Handler{fetchKey: reserving(workBytes, func(*rpc.Request) *rpc.Pending {
		p := &rpc.Pending{Finish: func(*rpc.Request, bool) {}}
		polls <- p
		return p
	})}), "PLAINTEXT"}
	consumer, b := w.connect(), w.work[rpc.Decoded]
	var seen paces
	for i := range 2 * slowLooks {
		consumer.send(sized(fetchKey, 0))
		poll := <-polls
		wait.Equal(t, 1, func() int { return len(w.sightings(b)) })
		slow := seen.look(w.sightings(b), 0)
		poll.Complete()
		consumer.expect(1, "")
		if len(slow) > 0 {
			t.Fatalf("the consumer is slow after %d complete polls", i)
		}
	}
}

// A request keeps its frame while it waits for a share, but its client has done all it can.
func TestWaitForAShareIsNoStall(t *testing.T) {
	cfg := workConfig
	cfg.QueuedBytes, cfg.lookEvery = 8<<20, time.Hour
	w := secured{start(t, cfg, workHandlers), "PLAINTEXT"}
	stalled, large := w.stallInAnswer(), w.connect()
	large.send(sized(waitKey, 200_000))
	wait.Equal(t, 1, func() int { n, _ := w.WorkWaits(rpc.Answer); return n })
	wait.Equal(t, 1, func() int { return w.count(parked) })
	for _, b := range []*budget{w.budget, w.work[rpc.Decoded]} {
		if all := w.sightings(b); len(all) > 0 {
			t.Errorf("it counts as a wait for the client, with %d bytes", all[0].bytes)
		}
	}
	stalled.answer()
	large.expect(1, "")
	w.awaitNoShares()
}

func TestOtherBrokersTakeNoShares(t *testing.T) {
	cfg := workConfig
	cfg.lookEvery = time.Hour
	w := secured{start(t, cfg, map[int16]rpc.Handler{fileKey: workHandlers[fileKey], waitKey: func(r *rpc.Request) *rpc.Pending {
		r.Conn.Node = true
		return workHandlers[waitKey](r)
	}}), "PLAINTEXT"}
	stalled, broker := w.stallInAnswer(), w.connect()
	broker.send(sized(waitKey, 0))
	broker.expect(1, "")
	stalled.answer()
}

// Requests that are too small for a share must not add up without a limit.
func TestWaitingRequestsCountForTheirConnection(t *testing.T) {
	handled := make(chan *rpc.Pending, 3)
	w := secured{start(t, workConfig, map[int16]rpc.Handler{waitKey: func(r *rpc.Request) *rpc.Pending {
		r.Reserve(rpc.Decoded, holdResponses/2)
		p := &rpc.Pending{Finish: func(*rpc.Request, bool) {}}
		handled <- p
		return p
	}}), "PLAINTEXT"}
	c := w.connect()
	c.send(sized(waitKey, 0), sized(waitKey, 0), sized(waitKey, 0))
	wait.Until(t, "the connection stops reading", func() bool { return w.count(parked) == 1 || len(handled) == 3 })
	if len(handled) != 2 {
		t.Errorf("%d requests were handled", len(handled))
	}
	for range 3 {
		(<-handled).Complete()
		c.expect(1, "")
	}
}
