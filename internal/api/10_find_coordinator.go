package api

// FindCoordinator, versions 0 to 6 (KIP-98, 699, 890, 932). It returns the broker that coordinates
// a group, a transactional ID or a share partition, which is the leader of the partition that
// stores its state. If the internal topic doesn't exist yet, the request creates it, and waits
// briefly for it.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Key types in a FindCoordinator request.
const (
	groupKey       = 0
	transactionKey = 1
	shareKey       = 2
)

// FindCoordinator handles API 10.
func (b *Broker) FindCoordinator(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrFindCoordinatorRequest()
	if !decode(r, req) {
		return nil
	}
	keys := req.CoordinatorKeys
	if r.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	sought, missing := make([]soughtKey, len(keys)), ""
	for i, key := range keys {
		sought[i] = b.seek(r, req.CoordinatorType, key)
		if s := sought[i]; s.err == nil && b.Image().Topic(s.topic) == nil {
			missing = s.topic
		}
	}
	answer := func(r *rpc.Request) { b.respondCoordinators(r, keys, sought) }
	if missing != "" {
		return b.afterCreating(r, nil, []string{missing}, answer)
	}
	answer(r)
	return nil
}

func (b *Broker) respondCoordinators(r *rpc.Request, keys []string, sought []soughtKey) {
	resp := kmsg.NewPtrFindCoordinatorResponse()
	if r.Version < 4 {
		node, err := b.coordinator(r, sought[0])
		resp.ErrorCode, resp.ErrorMessage = kerr.Code(err), kerr.Message(err)
		if err == nil {
			none := "NONE" // Kafka's text if there is no error
			resp.ErrorMessage = &none
		}
		resp.NodeID, resp.Host, resp.Port = node.NodeID, node.Host, node.Port
		respond(r, resp)
		return
	}
	for i, key := range keys {
		node, err := b.coordinator(r, sought[i])
		node.Key, node.ErrorCode, node.ErrorMessage = key, kerr.Code(err), new("")
		if errors.Is(err, kerr.ClusterAuthorizationFailed) {
			node.ErrorMessage = kerr.Message(err) // the only error for which Kafka sends a text
		}
		resp.Coordinators = append(resp.Coordinators, node)
	}
	respond(r, resp)
}

// soughtKey is a key of a request, and the internal topic that has its state.
type soughtKey struct {
	key, topic string
	err        error // if the client gets no coordinator for it
}

// seek checks a key, and the client's permission for it.
func (b *Broker) seek(r *rpc.Request, kind int8, key string) soughtKey {
	var topic string
	switch kind {
	case groupKey:
		topic = kafka.ConsumerOffsetsTopic
		if !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, key) {
			return soughtKey{err: kerr.GroupAuthorizationFailed}
		}
	case transactionKey:
		topic = kafka.TransactionStateTopic
		if !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId, key) {
			return soughtKey{err: kerr.TransactionalIDAuthorizationFailed}
		}
	case shareKey:
		topic = kafka.ShareGroupStateTopic
		if r.Version < 6 {
			return soughtKey{err: kerr.InvalidRequest}
		}
		if err := b.Authorize.cluster(r, kmsg.ACLOperationClusterAction); err != nil {
			return soughtKey{err: err}
		}
		parsed, ok := share.ParseKey(key)
		if !ok {
			return soughtKey{err: kerr.InvalidRequest}
		}
		key = parsed.String()
	default:
		return soughtKey{err: kerr.InvalidRequest}
	}
	return soughtKey{key: key, topic: topic}
}

// coordinator returns the node that coordinates a key. On error, the node has Kafka's values for
// "no node".
func (b *Broker) coordinator(r *rpc.Request, s soughtKey) (kmsg.FindCoordinatorResponseCoordinator, error) {
	node := kmsg.NewFindCoordinatorResponseCoordinator()
	node.NodeID, node.Port = -1, -1
	if s.err != nil {
		return node, s.err
	}
	image := b.Image()
	t := image.Topic(s.topic)
	if t == nil {
		return node, kerr.CoordinatorNotAvailable
	}
	p, _ := t.Partition(b.CoordinatorPartition(t, s.key))
	e, ok := leaderEndpoint(image, r.Conn.Listener, &p)
	if !ok {
		return node, kerr.CoordinatorNotAvailable
	}
	node.NodeID, node.Host, node.Port = int32(p.Leader), e.Host, int32(e.Port)
	return node, nil
}

// leaderEndpoint returns the address of a partition's leader on a listener, if the leader is alive.
func leaderEndpoint(image *metadata.Image, listener string, p *metadata.Partition) (metadata.Endpoint, bool) {
	leader := image.Broker(p.Leader)
	if leader == nil || leader.Fenced {
		return metadata.Endpoint{}, false
	}
	return leader.Endpoint(listener)
}
