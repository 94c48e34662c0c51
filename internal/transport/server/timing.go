package server

import (
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
)

const fetchKey = 1

// timing describes an answered request. Pipelined requests from one read usually have the same
// timing. A connection counts them together, and reads the clock only once for all of them.
type timing struct {
	api      *meter.API
	fetcher  *meter.API // FetchConsumer or FetchFollower for a Fetch
	version  int16
	received time.Time
	queue    time.Duration
	remote   time.Duration
	throttle time.Duration
}

// beginWait notes that the handler has returned, and the request now waits in the queue.
func (s *slot) beginWait() {
	if s.req.Meter != nil {
		s.queuedAfter = max(time.Since(s.req.Received), 1)
	}
}

const produceKey = 0

// setWaiting notes whether a request has a Pending.
func (c *conn) setWaiting(s *slot, waiting bool) {
	if s.req.Meter == nil || c.l.Controller || s.waiting == waiting {
		return
	}
	s.waiting = waiting
	if waiting {
		s.req.Meter.Waiting.Add(1)
	} else {
		s.req.Meter.Waiting.Add(-1)
	}
}

// answered notes a request whose response is about to be written.
func (c *conn) answered(s *slot) {
	c.countForClient(s)
	r := &s.req
	if r.Meter == nil {
		return
	}
	t := timing{api: r.Meter, version: r.Version, received: r.Received, queue: s.awaitedTurn, throttle: r.Response.Throttle}
	if s.queuedAfter > 0 {
		t.remote = max(c.now.Sub(r.Received)-s.queuedAfter, 0)
	}
	switch {
	case r.Key != fetchKey:
	case r.Follower || c.l.Controller:
		t.fetcher = c.s.cfg.Requests.API(meter.FetchFollower, "FetchFollower")
	default:
		t.fetcher = c.s.cfg.Requests.API(meter.FetchConsumer, "FetchConsumer")
	}
	for _, api := range [...]*meter.API{t.api, t.fetcher} {
		if api == nil {
			continue
		}
		api.Sizes.Add(r.Size)
		if s.expired && !c.l.Controller {
			api.Expired.Add(1)
		}
	}
	if t != c.timing {
		c.countTimes()
		c.timing = t
	}
	c.timed++
}

// countTimes counts the requests that answered has noted.
func (c *conn) countTimes() {
	if c.timed == 0 {
		return
	}
	t := &c.timing
	total := time.Since(t.received)
	t.api.Answered(t.version, c.timed, t.queue, total, t.remote, c.sending, t.throttle)
	if t.fetcher != nil {
		t.fetcher.Answered(t.version, c.timed, t.queue, total, t.remote, c.sending, t.throttle)
	}
	c.timed, c.sending = 0, 0
}

// sentSince notes the time of a write, for the requests that answered has noted.
func (c *conn) sentSince(start time.Time) { c.sending += time.Since(start) }
