package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Authorize reports whether a client may perform an operation on a resource. Every permission
// check goes through it. It may be called from any goroutine.
type Authorize func(client *rpc.Conn, action auth.Action) bool

const clusterName = auth.ClusterName

// may reports whether the client that sent r is allowed to perform an operation. Without an
// authorizer, everything is allowed.
func (b *Broker) may(r *rpc.Request, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return b.Authorize.may(r, op, kind, name)
}

func (a Authorize) may(r *rpc.Request, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return a == nil || a(r.Conn, auth.Action{Operation: op, Type: kind, Name: name})
}

// quietly is like may, for checks that routinely fail: those that filter a list, and those for
// which another permission will do. By default their denials are not logged.
func (a Authorize) quietly(r *rpc.Request, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
	return a == nil || a(r.Conn, auth.Action{Operation: op, Type: kind, Name: name, Quiet: true})
}

// isBroker reports whether the client may send the requests that nodes send to each other.
func (a Authorize) isBroker(r *rpc.Request) bool {
	return a.quietly(r, kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster, clusterName)
}

// later returns a function that checks an action for any name, or nil if there is no authorizer.
// The function remains valid after the request has ended.
func (a Authorize) later(r *rpc.Request, action auth.Action) func(name string) bool {
	if a == nil {
		return nil
	}
	client := *r.Conn
	return func(name string) bool {
		named := action
		named.Name = name
		return a(&client, named)
	}
}

// cluster returns an error unless the client may perform op on the cluster.
func (a Authorize) cluster(r *rpc.Request, op kmsg.ACLOperation) error {
	if !a.may(r, op, kmsg.ACLResourceTypeCluster, clusterName) {
		return kerr.ClusterAuthorizationFailed
	}
	return nil
}

// topic returns an error unless the client may perform op on a topic, which need not exist.
func (a Authorize) topic(r *rpc.Request, op kmsg.ACLOperation, name string) error {
	if !a.may(r, op, kmsg.ACLResourceTypeTopic, name) {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

// config returns an error unless the client may perform op on the configuration of a resource.
func (a Authorize) config(r *rpc.Request, op kmsg.ACLOperation, kind kmsg.ConfigResourceType, name string) error {
	switch metadata.ResourceType(kind) {
	case metadata.ResourceTopic:
		return a.topic(r, op, name)
	case metadata.ResourceGroup:
		if !a.may(r, op, kmsg.ACLResourceTypeGroup, name) {
			return kerr.GroupAuthorizationFailed
		}
		return nil
	}
	return a.cluster(r, op)
}

// authorizeRecords checks a Produce request or a consumer's Fetch request for one topic. Both name
// topics by ID from version 13 on. rep is a replica of the topic or nil. It saves looking up the
// ID.
func (b *Broker) authorizeRecords(r *rpc.Request, op kmsg.ACLOperation, rep *replica.Replica, name string, id kafka.TopicID) error {
	switch {
	case b.Authorize == nil:
		return nil
	case rep != nil:
		name = rep.Partition().Topic
		if rep.Stopped() && r.Version >= 13 { // its topic may have been undeleted under another name
			if t := b.Replicas().Image().TopicByID(id); t != nil {
				name = t.Name
			}
		}
	case r.Version >= 13:
		t := b.Replicas().Image().TopicByID(id)
		if t == nil {
			return kerr.UnknownTopicID
		}
		name = t.Name
	}
	return b.Authorize.topic(r, op, name)
}

// clusterOperations returns the operations that the client may perform on the cluster. They are
// hidden from a client that may not describe it.
func (a Authorize) clusterOperations(r *rpc.Request) int32 {
	if a.cluster(r, kmsg.ACLOperationDescribe) != nil {
		return 0
	}
	return a.operations(r, clusterOperations, kmsg.ACLResourceTypeCluster, clusterName)
}

// operations returns the operations that the client may perform on a resource, as a bit set.
// existing contains those that exist for this resource type.
func (a Authorize) operations(r *rpc.Request, existing int32, kind kmsg.ACLResourceType, name string) (out int32) {
	for op := range 31 {
		if bit := int32(1) << op; existing&bit != 0 && a.quietly(r, kmsg.ACLOperation(op), kind, name) {
			out |= bit
		}
	}
	return out
}
