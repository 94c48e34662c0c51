package api

// The questions about lag that ListGroups carries; see
// docs/contributors/internals/protocol-additions.md.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Lags answers questions about lag, which are JSON. Its methods don't block, and call done once.
type Lags interface {
	// AnswerClient reports on the groups that this broker coordinates.
	AnswerClient(query []byte, visible Visible, done func(report any, err error))
	// AnswerBroker gives another coordinator the facts that it asks for.
	AnswerBroker(question []byte, done func(facts any, err error))
}

// Visible reports whether a client may describe a resource.
type Visible func(kind kmsg.ACLResourceType, name string) bool

// answerLag handles a ListGroups request that has one of the fields.
func (g *Groups) answerLag(r *rpc.Request, req *kmsg.ListGroupsRequest) *rpc.Pending {
	resp := kmsg.NewPtrListGroupsResponse()
	p, finish := respondLater(req, resp)
	answerIn := func(f extension.Field) func(any, error) {
		return func(answer any, err error) {
			f.SetJSON(&resp.UnknownTags, answer)
			finish(err)
		}
	}
	authorize, client := g.Broker.Authorize, *r.Conn
	switch query := extension.GroupLag.Get(&req.UnknownTags); {
	case query != nil:
		g.Lags.AnswerClient(query, func(kind kmsg.ACLResourceType, name string) bool {
			return authorize == nil || authorize(&client, auth.Action{Operation: kmsg.ACLOperationDescribe, Type: kind, Name: name, Quiet: true})
		}, answerIn(extension.GroupLag))
	case authorize.isBroker(r):
		g.Lags.AnswerBroker(extension.LagFacts.Get(&req.UnknownTags), answerIn(extension.LagFacts))
	default:
		return refuse(r, req, kerr.ClusterAuthorizationFailed)
	}
	return p
}

func asksAboutLag(req *kmsg.ListGroupsRequest) bool {
	return extension.GroupLag.IsSet(&req.UnknownTags) || extension.LagFacts.IsSet(&req.UnknownTags)
}
