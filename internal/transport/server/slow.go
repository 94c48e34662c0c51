package server

// This file writes the log of slow requests (Config.SlowRequest). If it and the log of all
// requests are off, requests have no trace, and each hook is one comparison.

import (
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/highwater/highwater/internal/security/audit"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// phase is what a request spends its time on.
type phase int

const (
	queued  phase = iota // for a turn, behind earlier requests, or while its connection is muted
	local                // in its handler, in Resume or in Finish
	waiting              // for its Pending
	sending              // until the kernel has taken the whole response
	numPhases
)

// trace follows one request from its last byte to the last byte of its response.
type trace struct {
	rpc.Trace
	api         string
	version     int16
	correlation int32
	clientID    string
	size        int // of the request
	sent        int // of the response's body

	slow              time.Duration // the threshold when the request began, or 0
	request, response string        // empty unless all requests are logged

	arrived  time.Time
	phase    phase
	since    time.Time // the start of phase
	deadline time.Time // of the Pending
	spent    [numPhases]time.Duration
	excused  time.Duration // the part of spent in which the client wanted to wait
	throttle time.Duration
}

// traces is a connection's state for its slow requests.
type traces struct {
	readAt time.Time // of the last read, which has completed all requests in the window
	// The last period in which a request has waited because the client wanted it to. It also
	// excuses the later requests, whose responses must follow that one.
	voluntaryFrom, voluntaryUntil time.Time
	unsent                        []trace // of responses that wait for flush
}

// SetSlowRequest changes Config.SlowRequest, from the next request of each connection on.
func (s *Server) SetSlowRequest(d time.Duration) { s.slowRequest.Store(int64(d)) }

// beginTrace is called before a request's handler.
func (c *conn) beginTrace(s *slot) {
	slow, logsAll := time.Duration(c.s.slowRequest.Load()), c.s.logsRequests()
	if slow <= 0 && !logsAll {
		return
	}
	if s.trace == nil {
		s.trace = new(trace)
	}
	r, at := &s.req, c.traces.readAt
	*s.trace = trace{api: s.api.Name, version: r.Version, correlation: r.CorrelationID, clientID: r.ClientID, size: r.Size, arrived: at, since: at}
	r.Trace = &s.trace.Trace
	c.enter(s, local)
	s.trace.slow = slow
	if logsAll {
		s.trace.request, s.trace.response = describeRequest(r), "(none)"
	}
}

// enter ends a request's phase, and begins another.
func (c *conn) enter(s *slot, next phase) {
	if s.req.Trace != nil {
		c.traces.advance(s.trace, next, time.Now())
	}
}

// traceWait is called when a request begins to wait in the queue.
func (c *conn) traceWait(s *slot) {
	switch {
	case s.req.Trace == nil:
	case s.pending == nil:
		c.enter(s, queued)
	default:
		c.enter(s, waiting)
		s.trace.deadline = s.pending.Deadline
	}
}

func (ts *traces) advance(t *trace, next phase, now time.Time) {
	if t.phase == waiting && t.LongPoll {
		if t.since.After(ts.voluntaryUntil) {
			ts.voluntaryFrom = t.since
		}
		until := now
		if !t.deadline.IsZero() {
			until = earlier(now, t.deadline)
		}
		ts.voluntaryUntil = later(ts.voluntaryUntil, until)
	}
	if t.phase == waiting || t.phase == queued {
		t.excused += max(earlier(now, ts.voluntaryUntil).Sub(later(t.since, ts.voluntaryFrom)), 0)
	}
	t.spent[t.phase] += now.Sub(t.since)
	t.phase, t.since = next, now
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// traceResponse is called when a response is about to be written.
func (c *conn) traceResponse(s *slot) {
	if s.req.Trace == nil {
		return
	}
	c.enter(s, sending)
	resp := &s.req.Response
	s.trace.sent, s.trace.throttle = resp.Len(), resp.Throttle
	if s.trace.request != "" {
		s.trace.response = describeResponse(&s.req)
	}
	if resp.None || resp.Fail != nil {
		c.judge(s.trace, resp.Fail == nil)
		return
	}
	c.traces.unsent = append(c.traces.unsent, *s.trace)
}

// traceSent ends the traces of all responses that have been written, or whose write has failed.
func (c *conn) traceSent(ok bool) {
	if len(c.traces.unsent) == 0 {
		return
	}
	now := time.Now()
	for i := range c.traces.unsent {
		t := &c.traces.unsent[i]
		c.traces.advance(t, sending, now)
		c.judge(t, ok)
	}
	c.traces.unsent = c.traces.unsent[:0]
	if cap(c.traces.unsent) > 16 {
		c.traces.unsent = nil // an idle connection must not keep the memory of a burst
	}
}

// traceAbandoned ends the trace of a request whose connection has closed. The client has often
// given up because the request was slow.
func (c *conn) traceAbandoned(s *slot) {
	if s.req.Trace != nil {
		c.enter(s, sending)
		c.judge(s.trace, false)
	}
}

// judge logs a finished request if it was slow, or if all requests are logged.
func (c *conn) judge(t *trace, answered bool) {
	total := t.since.Sub(t.arrived) + t.throttle
	isSlow := t.slow > 0 && total-t.excused >= t.slow
	if !isSlow && t.request == "" {
		return
	}
	attrs := []any{
		"api", t.api, "version", t.version, "totalMs", total.Milliseconds(), "queueMs", t.spent[queued].Milliseconds(),
		"localMs", t.spent[local].Milliseconds(), "waitMs", t.spent[waiting].Milliseconds(),
	}
	if t.spent[waiting] > 0 && t.WaitsFor != "" {
		attrs = append(attrs, "waitedFor", t.WaitsFor)
	}
	if t.excused > 0 {
		attrs = append(attrs, "expectedMs", t.excused.Milliseconds())
	}
	attrs = append(attrs, "throttleMs", t.throttle.Milliseconds(), "sendMs", t.spent[sending].Milliseconds())
	if !answered {
		attrs = append(attrs, "unanswered", true)
	}
	if t.Touched > 0 {
		attrs = append(attrs, "touched", oneField(t.subjects()))
	}
	attrs = append(attrs,
		"client", oneField(printable(t.clientID)), "principal", printable(c.info.Principal), "remote", c.info.Remote.String(), "listener", c.l.Name,
		"correlation", t.correlation, "requestBytes", t.size, "responseBytes", t.sent)
	if isSlow {
		c.s.slow.say(slog.LevelWarn, "slow request", attrs...)
	}
	if t.request != "" {
		c.s.cfg.RequestLog.Debug("completed request", append(attrs, "protocol", c.info.Protocol,
			"software", printable(c.info.Software+"/"+c.info.SoftwareVersion), "request", t.request, "response", t.response)...)
	}
}

// subjects returns a list such as "partition:orders-0,partition:orders-1,+7".
func (t *trace) subjects() string {
	var list []string
	for _, s := range t.Subjects[:min(t.Touched, len(t.Subjects))] {
		text := s.Kind + ":" + printable(s.Name)
		if s.Kind == "partition" {
			text += "-" + strconv.Itoa(int(s.Partition))
		}
		list = append(list, text)
	}
	if more := t.Touched - len(list); more > 0 {
		list = append(list, "+"+strconv.Itoa(more))
	}
	return strings.Join(list, ",")
}

// oneField quotes a text that could pass for several fields of a line.
func oneField(s string) any {
	if strings.ContainsAny(s, ` "`) {
		return audit.Quoted(s)
	}
	return s
}

// printable keeps a client's text from forging a line of the log, or making a huge one.
func printable(s string) string {
	const longest = 256 // more than a topic's name
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, s[:min(len(s), longest)])
}
