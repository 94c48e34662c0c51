package pairsim

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/node/standbyagent"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func require(ok bool, format string, args ...any) {
	if !ok {
		panic(fmt.Sprintf(format, args...))
	}
}

func must(err error) { require(err == nil, "%v", err) }

// world runs coroutines in simulated time. The script is not one of them: its sleep runs them.
type world struct {
	t        *testing.T
	rng      *rand.Rand
	now      time.Time
	config   *config.Broker
	clusters [2]*cluster
	encodes  bool      // the agents' answers, which is slow
	cut      bool      // between the clusters
	rough    bool      // messages and images may take seconds, and requests get lost
	together bool      // see TestTogether
	reached  *sync.Map // the names of events; may be nil

	tasks   []*task // in the order in which they wake up
	running *task
}

type task struct {
	owner *process // may be nil
	at    time.Time
	next  func() (struct{}, bool)
	yield func(struct{}) bool
	stop  func()
}

type killed struct{}

func (w *world) spawn(owner *process, f func()) {
	t := &task{owner: owner, at: w.now}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if p := recover(); p != nil && p != (killed{}) {
				panic(explain(p))
			}
		}()
		t.yield = yield
		f()
	})
	w.schedule(t)
}

func explain(p any) string {
	if text, ok := p.(string); ok {
		return text
	}
	return fmt.Sprintf("%v\n%s", p, debug.Stack())
}

func (w *world) schedule(t *task) {
	i, _ := slices.BinarySearchFunc(w.tasks, t, func(a, b *task) int { return cmp.Or(a.at.Compare(b.at), -1) })
	w.tasks = slices.Insert(w.tasks, i, t)
}

func (w *world) sleep(d time.Duration) {
	end := w.now.Add(d)
	if t := w.running; t != nil {
		if t.at = end; !t.yield(struct{}{}) {
			panic(killed{})
		}
		return
	}
	for len(w.tasks) > 0 && !w.tasks[0].at.After(end) {
		t := w.tasks[0]
		w.tasks, w.running, w.now = slices.Delete(w.tasks, 0, 1), t, t.at
		if t.owner != nil && t.owner.dead {
			t.stop()
		} else if _, more := t.next(); more {
			w.schedule(t)
		}
	}
	w.running, w.now = nil, end
}

func (w *world) repeat(owner *process, most time.Duration, f func()) {
	w.spawn(owner, func() {
		for {
			f()
			w.sleep(w.upTo(most))
		}
	})
}

// await waits until check returns "".
func (w *world) await(what string, check func() string) {
	for end := w.now.Add(90 * time.Second); ; w.sleep(300 * time.Millisecond) {
		why := check()
		if why == "" {
			return
		}
		require(w.now.Before(end), "waited in vain for %s: %s", what, why)
	}
}

func unless(ok bool, why ...any) string {
	if ok {
		return ""
	}
	return "no " + fmt.Sprintf("%+v", why)
}

func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func (w *world) upTo(d time.Duration) time.Duration { return 1 + time.Duration(w.rng.Int64N(int64(d))) }

func (w *world) id() kafka.UUID { return kafka.UUID(fmt.Appendf(nil, "%016x", w.rng.Uint64())) }

func (w *world) travel() {
	if w.rough && w.oneIn(25) {
		w.sleep(w.upTo(3 * time.Second))
	}
	w.sleep(w.upTo(30 * time.Millisecond))
}

func (w *world) logf(format string, args ...any) {
	if *trace {
		fmt.Println(w.now.Format("04:05.000"), fmt.Sprintf(format, args...))
	}
}

var errLost = errors.New("no response")

// deliver runs f on another process, unless the request is lost. The response may be lost too.
func (p *process) deliver(to *process, f func()) error {
	blocked := func() bool { return to.dead || to.cluster != p.cluster && p.cut || p.rough && p.oneIn(60) }
	if p.travel(); blocked() {
		return errLost
	}
	if f(); blocked() {
		return errLost
	}
	p.travel()
	return nil
}

func (w *world) at(address string) *process {
	for _, c := range w.clusters {
		for _, p := range c.brokers {
			if p.address() == address {
				return p
			}
		}
	}
	panic("unknown address " + address)
}

func (p *process) address() string { return "host:" + strconv.Itoa(int(p.id)) }

func (p *process) Broker(id kafka.BrokerID, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	return p.Peer(p.broker(id).address(), req, timeout)
}

func (p *process) Peer(address string, req kmsg.Request, _ time.Duration) (resp kmsg.Response, _ error) {
	to := p.at(address)
	err := p.deliver(to, func() {
		req.SetVersion(min(req.MaxVersion(), 7))
		if req.Key() == kmsg.Fetch.Int16() { // a repair also reads from followers
			req.SetVersion(standbyagent.FetchVersion)
		}
		resp = req.ResponseKind()
		if r, ok := req.(*kmsg.DescribeClusterRequest); ok {
			var q standby.Query
			extension.StandbyQuery.GetJSON(&r.UnknownTags, &q)
			if a := to.answer(q); p.encodes {
				extension.StandbyQuery.SetJSON(&resp.(*kmsg.DescribeClusterResponse).UnknownTags, a)
			} else {
				resp = standby.Decoded{Response: resp, Answer: *a}
			}
		} else {
			must(resp.ReadFrom(to.handle(req.Key(), req.GetVersion(), schema.AppendMessage(nil, req))))
		}
	})
	return resp, err
}

// answer runs a query in a task of its own if that may block, so that it ends with the process.
func (p *process) answer(q standby.Query) (a *standby.Answer) {
	ask := func() { a = p.agent.Answer("L", "User:x", q) }
	if q.Kind == standby.AskState || q.Kind == standby.AskCatalog || q.Kind == standby.AskBroker {
		ask()
	} else {
		p.spawn(p, ask)
	}
	for a == nil && !p.dead {
		p.sleep(20 * time.Millisecond)
	}
	return cmp.Or(a, &standby.Answer{Error: errLost.Error()})
}

func (p *process) handle(key, version int16, body []byte) (out []byte) {
	r := &rpc.Request{Key: key, Version: version, Body: body, Received: p.now, Now: p.now, Conn: &rpc.Conn{Listener: "L"}}
	i := slices.IndexFunc(p.routes, func(r api.Route) bool { return r.Key == key })
	require(p.routes[i].Handle(r) == nil && r.Response.Fail == nil, "request %d: %v", key, r.Response.Fail)
	at := 0
	for _, part := range r.Response.Parts {
		out, at = append(append(out, r.Response.Buf[at:part.At]...), bytesOf(part.Source)...), part.At
	}
	return append(out, r.Response.Buf[at:]...)
}

func bytesOf(s rpc.Source) []byte {
	defer s.Release()
	b := make([]byte, s.Len())
	if len(b) > 0 {
		_, err := s.ReadAt(b, 0)
		must(err)
	}
	return b
}

func (p *process) fetch(address string, req *wire.FetchRequest) (*wire.FetchResponse, error) {
	const version = standbyagent.FetchVersion
	to, resp := p.at(address), new(wire.FetchResponse)
	req.MaxWaitMs = 0
	return resp, p.deliver(to, func() {
		require(resp.Decode(to.handle(kmsg.Fetch.Int16(), version, req.AppendTo(nil, version)), version, nil), "malformed response")
	})
}

func (p *process) Controller(req kmsg.Request, _ time.Duration) (resp kmsg.Response, _ error) {
	if p.travel(); p.headless {
		return nil, errLost
	}
	if p.rough && p.oneIn(10) { // a repetition arrives much later
		restores := p.restores
		p.spawn(nil, func() {
			if p.sleep(p.upTo(30 * time.Second)); p.restores == restores {
				p.decide(req)
			}
		})
	}
	if p.rough && p.oneIn(10) { // the controller fails between two batches
		res, _ := p.active.Handle(controller.Context{Now: p.now}, req)
		if !res.Atomic {
			p.write(res.Records[:p.rng.IntN(len(res.Records)+1)]...)
		}
		p.newController()
		return nil, errLost
	}
	resp = p.decide(req)
	p.travel()
	return resp, nil
}

func (p *process) Each(n int, f func(int)) {
	for i := range n {
		f(i)
	}
}
