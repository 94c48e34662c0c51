package api

// The questions about lag that ListGroups carries; see
// docs/contributors/internals/protocol-additions.md.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Lags answers questions about lag. Its methods don't block, and call done once.
type Lags interface {
	// AnswerClient reports on the groups that this broker coordinates.
	AnswerClient(q lag.Query, visible Visible, done func(lag.Report, error))
	// AnswerBroker gives another coordinator the facts that it asks for.
	AnswerBroker(q *lag.Question, done func(*lag.Answer, error))
}

// Visible reports whether a client may describe a resource.
type Visible func(kind kmsg.ACLResourceType, name string) bool

func (g *Groups) groupLag(r *rpc.Request, q lag.Query, finish finisher[lag.Report]) *rpc.Pending {
	authorize, client := g.Broker.Authorize, *r.Conn
	p, done := finish.whenDone()
	g.Lags.AnswerClient(q, func(kind kmsg.ACLResourceType, name string) bool {
		return authorize == nil || authorize(&client, auth.Action{Operation: kmsg.ACLOperationDescribe, Type: kind, Name: name, Quiet: true})
	}, done)
	return p
}

func (g *Groups) lagFacts(_ *rpc.Request, q *lag.Question, finish finisher[*lag.Answer]) *rpc.Pending {
	p, done := finish.whenDone()
	g.Lags.AnswerBroker(q, done)
	return p
}
