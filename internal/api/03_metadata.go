package api

// Metadata, versions 0 to 13 (KIP-4 auto creation, 112 offline replicas, 320 epochs, 430
// operations, 516 topic IDs, 1102).

import (
	"slices"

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
	image, listener := b.Image(), r.Conn.Listener
	resp := kmsg.NewPtrMetadataResponse()
	resp.Version = r.Version
	resp.ClusterID = &b.ClusterID
	alive := b.alive(image)
	resp.ControllerID = b.anyBroker(alive)
	resp.AuthorizedOperations = noOperations
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = b.Authorize.clusterOperations(r)
	}
	for _, n := range b.listed(r, &req, image, alive) {
		if e, ok := n.Endpoint(listener); ok {
			rb := kmsg.NewMetadataResponseBroker()
			rb.NodeID, rb.Host, rb.Port, rb.Rack = int32(n.ID), e.Host, int32(e.Port), n.Rack
			resp.Brokers = append(resp.Brokers, rb)
		}
	}

	visible := func(name string) bool { return b.Authorize.topic(r, kmsg.ACLOperationDescribe, name) == nil }
	describe := func(t *metadata.Topic) kmsg.MetadataResponseTopic {
		ops := int32(noOperations)
		if req.IncludeTopicAuthorizedOperations {
			ops = b.Authorize.operations(r, topicOperations, kmsg.ACLResourceTypeTopic, t.Name)
		}
		return describeTopic(image, listener, t, ops, r.Version)
	}
	if req.Topics == nil || (r.Version == 0 && len(req.Topics) == 0) {
		for t := range image.Topics() {
			if b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Name) {
				resp.Topics = append(resp.Topics, describe(t))
			}
		}
		b.omitSilent(r, &req, resp)
		respond(r, resp)
		return nil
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
	var create []string
	seen := make(map[string]bool, len(req.Topics))
	for i := range req.Topics {
		q := &req.Topics[i]
		if byID { // names are then ignored
			id := kafka.TopicID(q.TopicID)
			switch t := image.TopicByID(id); {
			case id.IsZero():
			case t == nil:
				resp.Topics = append(resp.Topics, refuseTopicID(id, kerr.UnknownTopicID))
			case !visible(t.Name):
				resp.Topics = append(resp.Topics, refuseTopicID(id, kerr.TopicAuthorizationFailed))
			default:
				resp.Topics = append(resp.Topics, describe(t))
			}
			continue
		}
		name := *q.Topic
		if seen[name] {
			continue
		}
		seen[name] = true
		allowed := visible(name)
		if t := image.Topic(name); t != nil && allowed {
			resp.Topics = append(resp.Topics, describe(t))
			continue
		}
		err := kerr.UnknownTopicOrPartition
		creates := b.Limits.AutoCreateTopicsEnable && (req.AllowAutoTopicCreation || r.Version < 4)
		switch {
		case !allowed, creates && !b.mayCreate(r, name):
			err = kerr.TopicAuthorizationFailed
		case kafka.CheckTopicName(name) != "":
			err = kerr.InvalidTopicException
		case creates && !safeguard.HoldsName(image, name):
			create = append(create, name)
		}
		rt := kmsg.NewMetadataResponseTopic()
		rt.Topic, rt.ErrorCode, rt.IsInternal = &name, err.Code, allowed && kafka.IsInternalTopic(name)
		rt.AuthorizedOperations = noOperations
		if req.IncludeTopicAuthorizedOperations && err != kerr.TopicAuthorizationFailed {
			rt.AuthorizedOperations = b.Authorize.operations(r, topicOperations, kmsg.ACLResourceTypeTopic, name)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	if len(create) > 0 {
		b.AutoCreate(r, create)
	}
	b.addDigest(r, &req, image, resp)
	b.omitSilent(r, &req, resp)
	respond(r, resp)
	return nil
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
