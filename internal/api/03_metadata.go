package api

// Metadata, versions 0 to 13 (KIP-4 auto creation, 112 offline replicas, 320 epochs, 430
// operations, 516 topic IDs, 1102).

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Metadata handles API 3.
func (b *Broker) Metadata(r *rpc.Request) *rpc.Pending {
	var req kmsg.MetadataRequest
	if !decode(r, &req) {
		return nil
	}
	image := b.Image()
	if req.Topics == nil || (r.Version == 0 && len(req.Topics) == 0) {
		return b.describeAllTopics(r, &req, image)
	}
	byID := false
	for i := range req.Topics {
		q := &req.Topics[i]
		id := kafka.TopicID(q.TopicID)
		byID = byID || !id.IsZero()
		switch {
		case r.Version < 12 && (q.Topic == nil || !id.IsZero()):
			// The fields have existed since version 10, but are only used since version 12.
			return refuseMetadata(r, &req, kerr.InvalidRequest)
		case q.Topic == nil && id.IsZero():
			causesOf(r).log(kerr.UnknownServerError.With("a topic has neither a name nor an id"))
			return refuseMetadata(r, &req, kerr.UnknownServerError) // Kafka fails with an exception
		}
	}
	var named []namedTopic
	var create []string
	if byID { // names are then ignored
		named = b.topicsByID(r, &req, image)
	} else {
		named, create = b.topicsByName(r, &req, image)
	}
	bytes := 0
	for _, n := range named {
		bytes += expectedMetadata(n.find(image))
	}
	if !r.Reserve(rpc.Answer, bytes) {
		return nil
	}
	if len(create) == 0 {
		b.describeNamedTopics(r, &req, named)
		return nil
	}
	return b.afterCreating(r, r, create, func(r *rpc.Request) { b.describeNamedTopics(r, &req, named) })
}

// creationWait is how long a request waits for a topic that it creates. That usually takes some
// milliseconds, and librdkafka would only ask again after a second.
const creationWait = 200 * time.Millisecond

// afterCreating creates topics on behalf of client. It calls answer when they exist, when their
// creation has failed, or after creationWait.
func (b *Broker) afterCreating(r, client *rpc.Request, names []string, answer func(*rpc.Request)) *rpc.Pending {
	if b.AwaitTopics == nil {
		b.AutoCreate(client, names)
		answer(r)
		return nil
	}
	p := &rpc.Pending{Deadline: r.Now.Add(creationWait)}
	cancel := b.AwaitTopics(names, p.Complete) // first, so that it can't miss a failure
	p.Abandon, p.Finish = cancel, func(r *rpc.Request, _ bool) {
		cancel()
		answer(r)
	}
	b.AutoCreate(client, names)
	return p
}

// namedTopic is a topic that a Metadata request names, either by name or by id.
type namedTopic struct {
	name    string
	id      kafka.TopicID
	hidden  bool        // the client may not describe it
	refusal *kerr.Error // the answer unless find returns it
}

func (n *namedTopic) find(image *metadata.Image) *metadata.Topic {
	switch {
	case n.hidden:
		return nil
	case n.id.IsZero():
		return image.Topic(n.name)
	}
	return image.TopicByID(n.id)
}

func (b *Broker) topicsByID(r *rpc.Request, req *kmsg.MetadataRequest, image *metadata.Image) (named []namedTopic) {
	for _, q := range req.Topics {
		n := namedTopic{id: q.TopicID, refusal: kerr.UnknownTopicID}
		if n.id.IsZero() {
			continue
		}
		if t := image.TopicByID(n.id); t == nil {
			n.hidden = true // if it appears meanwhile, nothing has checked its name
		} else if b.Authorize.topic(r, kmsg.ACLOperationDescribe, t.Name) != nil {
			n.hidden, n.refusal = true, kerr.TopicAuthorizationFailed
		}
		named = append(named, n)
	}
	return named
}

// topicsByName also returns the topics to create.
func (b *Broker) topicsByName(r *rpc.Request, req *kmsg.MetadataRequest, image *metadata.Image) (named []namedTopic, create []string) {
	creates := b.Limits.AutoCreateTopicsEnable && (req.AllowAutoTopicCreation || r.Version < 4)
	seen := make(map[string]bool, len(req.Topics))
	named = make([]namedTopic, 0, len(req.Topics))
	for _, q := range req.Topics {
		n := namedTopic{name: *q.Topic, refusal: kerr.UnknownTopicOrPartition}
		if seen[n.name] {
			continue
		}
		seen[n.name] = true
		n.hidden = b.Authorize.topic(r, kmsg.ACLOperationDescribe, n.name) != nil
		switch {
		case n.find(image) != nil:
		case n.hidden, creates && !b.mayCreate(r, n.name):
			n.refusal = kerr.TopicAuthorizationFailed
		case kafka.CheckTopicName(n.name) != "":
			n.refusal = kerr.InvalidTopicException
		case creates && !safeguard.HoldsName(image, n.name):
			create = append(create, n.name)
		}
		named = append(named, n)
	}
	return named, create
}

// expectedMetadata returns the size of a topic's description. t may be nil.
func expectedMetadata(t *metadata.Topic) int {
	if t == nil {
		return perTopic
	}
	return perTopic + t.Len()*perPartition
}

func (b *Broker) describeNamedTopics(r *rpc.Request, req *kmsg.MetadataRequest, named []namedTopic) {
	a := b.beginMetadata(r, req)
	for i := range named {
		n := &named[i]
		switch t := n.find(a.image); {
		case t != nil:
			a.describe(t)
		case !n.id.IsZero():
			a.topics.add(refuseTopicID(n.id, n.refusal), 0)
		default:
			rt := kmsg.NewMetadataResponseTopic()
			rt.Topic, rt.ErrorCode, rt.IsInternal = &n.name, n.refusal.Code, !n.hidden && kafka.IsInternalTopic(n.name)
			rt.AuthorizedOperations = noOperations
			if n.refusal != kerr.TopicAuthorizationFailed {
				rt.AuthorizedOperations = a.operations(n.name)
			}
			a.topics.add(rt, 0)
		}
	}
	b.addDigest(r, req, a.image, a.resp)
	a.respond()
}

func (b *Broker) describeAllTopics(r *rpc.Request, req *kmsg.MetadataRequest, image *metadata.Image) *rpc.Pending {
	bytes := 0
	for t := range image.Topics() {
		bytes += expectedMetadata(t)
	}
	if !r.Reserve(rpc.Answer, bytes) {
		return nil
	}
	a := b.beginMetadata(r, req)
	for t := range a.image.Topics() {
		if b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Name) {
			a.describe(t)
		}
	}
	a.respond()
	return nil
}

// metadataAnswer is a Metadata response that is being built.
type metadataAnswer struct {
	broker *Broker
	r      *rpc.Request
	req    *kmsg.MetadataRequest
	resp   *kmsg.MetadataResponse
	image  *metadata.Image
	topics listing[kmsg.MetadataResponseTopic]
}

// beginMetadata returns an answer with everything but its topics. It takes the newest image,
// because the request may have waited.
func (b *Broker) beginMetadata(r *rpc.Request, req *kmsg.MetadataRequest) metadataAnswer {
	image, resp := b.Image(), kmsg.NewPtrMetadataResponse()
	resp.Version = r.Version
	resp.ClusterID = &b.ClusterID
	alive := b.alive(image)
	resp.ControllerID = b.anyBroker(alive)
	resp.AuthorizedOperations = noOperations
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = b.Authorize.clusterOperations(r)
	}
	for _, n := range b.listed(r, req, image, alive) {
		if e, ok := n.Endpoint(r.Conn.Listener); ok {
			rb := kmsg.NewMetadataResponseBroker()
			rb.NodeID, rb.Host, rb.Port, rb.Rack = int32(n.ID), e.Host, int32(e.Port), n.Rack
			resp.Brokers = append(resp.Brokers, rb)
		}
	}
	return metadataAnswer{b, r, req, resp, image, listing[kmsg.MetadataResponseTopic]{r: r, resp: resp, list: &resp.Topics}}
}

func (a *metadataAnswer) describe(t *metadata.Topic) {
	if !a.topics.full() {
		a.topics.add(describeTopic(a.image, a.r.Conn.Listener, t, a.operations(t.Name), a.r.Version), t.Len())
	}
}

func (a *metadataAnswer) operations(topic string) int32 {
	if !a.req.IncludeTopicAuthorizedOperations {
		return noOperations
	}
	return a.broker.Authorize.operations(a.r, topicOperations, kmsg.ACLResourceTypeTopic, topic)
}

func (a *metadataAnswer) respond() {
	if a.topics.full() { // a client would take the missing topics for deleted
		a.r.Response.Fail = fmt.Errorf("the answer to Metadata is too large: %s", limitAndFix(a.r))
		return
	}
	a.broker.omitSilent(a.r, a.req, a.resp)
	a.topics.respond()
}

// mayCreate reports whether the client may create a topic with this name.
func (b *Broker) mayCreate(r *rpc.Request, name string) bool {
	return b.Authorize.quietly(r, kmsg.ACLOperationCreate, kmsg.ACLResourceTypeCluster, clusterName) || b.may(r, kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic, name)
}

// refuseMetadata returns err for every topic and no other data.
func refuseMetadata(r *rpc.Request, req *kmsg.MetadataRequest, err *kerr.Error) *rpc.Pending {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ControllerID, resp.AuthorizedOperations, resp.ErrorCode = -1, noOperations, err.Code
	for i := range req.Topics {
		rt := kmsg.NewMetadataResponseTopic()
		rt.Topic, rt.TopicID, rt.ErrorCode, rt.AuthorizedOperations = req.Topics[i].Topic, req.Topics[i].TopicID, err.Code, noOperations
		if rt.Topic == nil {
			rt.Topic = new("")
		}
		resp.Topics = append(resp.Topics, rt)
	}
	respond(r, resp)
	return nil
}

func refuseTopicID(id kafka.TopicID, err *kerr.Error) kmsg.MetadataResponseTopic {
	rt := kmsg.NewMetadataResponseTopic()
	rt.TopicID, rt.ErrorCode = id, err.Code
	rt.AuthorizedOperations = noOperations
	return rt
}

func describeTopic(image *metadata.Image, listener string, t *metadata.Topic, ops int32, version int16) kmsg.MetadataResponseTopic {
	rt := kmsg.NewMetadataResponseTopic()
	rt.Topic, rt.TopicID, rt.IsInternal, rt.AuthorizedOperations = &t.Name, t.ID, kafka.IsInternalTopic(t.Name), ops
	rt.Partitions = make([]kmsg.MetadataResponseTopicPartition, 0, t.Len())
	for id, p := range t.Partitions() {
		rp := kmsg.NewMetadataResponseTopicPartition()
		rp.Partition = id
		rp.Leader, rp.ErrorCode = leaderFor(image, listener, &p, version)
		rp.LeaderEpoch = int32(p.LeaderEpoch)
		rp.Replicas, rp.ISR, rp.OfflineReplicas = kafka.Int32s(p.Replicas), kafka.Int32s(p.ISR), offline(image, listener, &p)
		// Version 0 has no field for offline replicas. Unreachable replicas are left out and
		// indicated by an error code.
		if version == 0 {
			rp.Replicas, rp.ISR = reachable(image, listener, rp.Replicas), reachable(image, listener, rp.ISR)
			if rp.ErrorCode == 0 && (len(rp.Replicas) < len(p.Replicas) || len(rp.ISR) < len(p.ISR)) {
				rp.ErrorCode = kerr.ReplicaNotAvailable.Code
			}
		}
		rt.Partitions = append(rt.Partitions, rp)
	}
	return rt
}

// reachable removes the brokers that a listener's clients can't reach.
func reachable(image *metadata.Image, listener string, ids []int32) []int32 {
	return slices.DeleteFunc(ids, func(id int32) bool {
		b := image.Broker(kafka.BrokerID(id))
		if b == nil || b.Fenced {
			return true
		}
		_, ok := b.Endpoint(listener)
		return !ok
	})
}

// leaderFor returns the leader as seen by a listener's clients. If they can't reach it, it returns
// -1 and an error code.
func leaderFor(image *metadata.Image, listener string, p *metadata.Partition, version int16) (int32, int16) {
	l := image.Broker(p.Leader)
	if l == nil || l.Fenced {
		return -1, kerr.LeaderNotAvailable.Code
	}
	if _, ok := l.Endpoint(listener); !ok {
		if version >= 6 {
			return -1, kerr.ListenerNotFound.Code
		}
		return -1, kerr.LeaderNotAvailable.Code
	}
	return int32(p.Leader), 0
}
