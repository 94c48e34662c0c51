package api

// A signpost may have an old password, or map a client to another user than its primary does. Many
// clients give up after one refusal, although the primary would serve them. So a signpost leaves
// final refusals to the primary. Only Highwater's own tools and nodes get them, because they may
// mean this very cluster.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// HidesRefusal reports whether this broker must not give a request's sender a final refusal.
func (b *Broker) HidesRefusal(r *rpc.Request) bool {
	return !b.Replicas().Serving() && !wantsLocal(r) && r.Conn.Software != "highwater"
}

// withoutRefusals replaces the authorization errors in the primary's response by errors that the
// client retries. It learns the primary's brokers from Metadata, and then asks there.
func withoutRefusals(key, version int16, body []byte) []byte {
	m := kmsg.ResponseForKey(key)
	m.SetVersion(version)
	if schema.ReadResponse(m, body) != nil {
		return body
	}
	replace := func(code *int16, retriable *kerr.Error) {
		switch *code {
		case kerr.TopicAuthorizationFailed.Code, kerr.GroupAuthorizationFailed.Code, kerr.TransactionalIDAuthorizationFailed.Code:
			*code = retriable.Code
		}
	}
	switch resp := m.(type) {
	case *kmsg.MetadataResponse:
		for i := range resp.Topics {
			replace(&resp.Topics[i].ErrorCode, kerr.LeaderNotAvailable)
		}
	case *kmsg.FindCoordinatorResponse:
		replace(&resp.ErrorCode, kerr.CoordinatorNotAvailable)
		for i := range resp.Coordinators {
			replace(&resp.Coordinators[i].ErrorCode, kerr.CoordinatorNotAvailable)
		}
	}
	return schema.AppendMessage(nil, m)
}
