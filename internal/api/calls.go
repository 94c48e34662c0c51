package api

// This file routes our own requests. Package calls has their table.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// serveCall handles the call that req carries, if any.
func (b *Broker) serveCall(r *rpc.Request, req kmsg.Request) (_ *rpc.Pending, served bool) {
	x := b.received(r, req)
	x.later(calls.Refusals, b.Clients != nil, b.describeRefusals)
	x.later(calls.Clients, b.Clients != nil, b.describeClients)
	x.now(calls.History, b.History != nil, b.describeHistory)
	x.later(calls.Timeline, b.Journal != nil, b.describeTimeline)
	x.later(calls.RefusedStores, b.RefusedStores != nil, b.describeStores)
	x.later(calls.Standby, b.Pair != nil, b.standbyQuery)
	x.now(calls.SkipLost, true, b.skipLost)
	x.now(calls.ReviveDir, true, b.reviveDir)
	x.now(calls.KeptTopics, true, b.keptTopics)
	x.now(calls.AcceptLoss, true, b.acceptLosses)
	x.now(calls.AcknowledgeLoss, true, b.acknowledgeLosses)
	x.now(calls.ResumeTiered, true, b.resumeTiered)
	x.now(calls.SkipRemote, true, b.skipRemote)
	return x.pending, x.served
}

func (g *Groups) serveCall(r *rpc.Request, req kmsg.Request) (_ *rpc.Pending, served bool) {
	x := g.Broker.received(r, req)
	x.later(calls.GroupLag, g.Lags != nil, g.groupLag)
	x.later(calls.LagFacts, g.Lags != nil, g.lagFacts)
	return x.pending, x.served
}

// orCall answers the calls of brokers, and leaves other requests to describe. The answers aren't
// filtered, so they need the same permission as the metadata log.
func (c *Controller) orCall(describe rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		var req kmsg.DescribeClusterRequest
		if !decode(r, &req) {
			return nil
		}
		x := received{r: r, req: &req, on: calls.Listener{Controller: true, Check: c.Authorize.check(r, c.ClusterID)}}
		x.now(calls.Refusals, c.Clients != nil, c.describeRefusals)
		x.now(calls.Timeline, c.Journal != nil, c.describeTimeline)
		x.now(calls.RefusedStores, c.RefusedStores != nil, c.describeStores)
		if !x.served {
			return describe(r)
		}
		return nil
	}
}

// received is a request that may carry a call. The first call that it carries is served.
type received struct {
	r   *rpc.Request
	req kmsg.Request
	on  calls.Listener

	served  bool
	pending *rpc.Pending
}

func (b *Broker) received(r *rpc.Request, req kmsg.Request) *received {
	return &received{r: r, req: req, on: calls.Listener{Check: b.Authorize.check(r, b.ClusterID)}}
}

func (a Authorize) check(r *rpc.Request, clusterID string) calls.Check {
	return func(p calls.Permission) error {
		if a == nil || a(r.Conn, auth.Action{Operation: p.Operation, Type: kmsg.ACLResourceTypeCluster, Name: clusterName, Quiet: p.Quiet}) {
			return nil
		}
		return &calls.Denial{Operation: p.Operation, User: r.Conn.Principal, Cluster: clusterID}
	}
}

// finisher responds to a call, in its handler or in the Finish of its Pending.
type finisher[A any] func(r *rpc.Request, answer A, err error)

// whenDone returns a Pending that responds once done is called, from any goroutine.
func (finish finisher[A]) whenDone() (p *rpc.Pending, done func(A, error)) {
	var answer A
	var err error
	p = &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { finish(r, answer, err) }}
	return p, func(a A, e error) {
		answer, err = a, e
		p.Complete()
	}
}

// later serves a call whose handler may wait. Unless it is enabled, the node acts like Kafka.
func (x *received) later[Q, A any](c *calls.Call[Q, A], enabled bool, handle func(*rpc.Request, Q, finisher[A]) *rpc.Pending) {
	if x.served || !enabled {
		return
	}
	var refusal kmsg.Response
	refusal, x.served = c.Serve(x.req, x.on, func(q Q, reply calls.Reply[A]) kmsg.Response {
		x.pending = handle(x.r, q, func(r *rpc.Request, answer A, err error) { respond(r, reply(answer, err)) })
		return nil
	})
	if refusal != nil {
		respond(x.r, refusal)
	}
}

// now is later for a handler that doesn't wait.
func (x *received) now[Q, A any](c *calls.Call[Q, A], enabled bool, handle func(*rpc.Request, Q) (A, error)) {
	x.later(c, enabled, func(r *rpc.Request, q Q, finish finisher[A]) *rpc.Pending {
		answer, err := handle(r, q)
		finish(r, answer, err)
		return nil
	})
}

// Voter is another node of the quorum. Ask doesn't block, and calls done once.
type Voter struct {
	ID  kafka.BrokerID
	Ask func(req kmsg.Request, done func(kmsg.Response, error))
}

// voterAnswer is the outcome of a call to a voter.
type voterAnswer[A any] struct {
	id     kafka.BrokerID
	answer A
	err    error
}

// askVoters sends a call to all voters in this broker's name, if they are wanted. The request ends
// with finish, once each has answered or failed.
func (b *Broker) askVoters[Q, A any](wanted bool, c *calls.Call[Q, A], q Q, finish func(*rpc.Request, []voterAnswer[A])) *rpc.Pending {
	var voters []Voter
	if wanted && b.Voters != nil {
		voters = b.Voters()
	}
	answers := make([]voterAnswer[A], len(voters))
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) { finish(r, answers) }}
	done := afterAll(len(voters), p.Complete)
	for i, v := range voters {
		v.Ask(c.Request(q), func(resp kmsg.Response, err error) {
			answer, err := c.Answer(resp, err)
			answers[i] = voterAnswer[A]{v.ID, answer, c.AskedController(err)}
			done()
		})
	}
	return p
}
