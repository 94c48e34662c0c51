package api

// This file estimates the memory that a request needs, before anything is allocated for it. The
// request waits for its share of a budget (rpc.Request.Reserve), or is refused if no share can be
// that large. decode does so for every API except Produce and Fetch.

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// What a request needs for one of its elements, with the handler's maps and its part of the
// response. The values are rounded up from the sizes of the structs.
const (
	perEntry  = 512 // a struct or a string
	perNumber = 192 // such as a partition's number

	perFetched  = 768 // a topic or a partition of a Fetch
	perProduced = 384 // the same for a Produce
)

// A body up to these sizes is decoded without an estimate, because it can't need much. Produce and
// Fetch decode into few arrays, and reserve afterwards.
const (
	smallBody       = 512
	smallRecordBody = 64 << 10
)

// ofTheCluster lists the APIs of a controller that never wait for memory. An Envelope has a share
// on its broker, which may be this node.
var ofTheCluster = []kmsg.Key{
	kmsg.Fetch, kmsg.FetchSnapshot, kmsg.Vote, kmsg.BeginQuorumEpoch, kmsg.EndQuorumEpoch, kmsg.UpdateRaftVoter,
	kmsg.BrokerRegistration, kmsg.BrokerHeartbeat, kmsg.ControllerRegistration, kmsg.AllocateProducerIDs,
	kmsg.AlterPartition, kmsg.AssignReplicasToDirs, kmsg.Envelope,
}

// betweenBrokers lists the APIs with which brokers serve each other. They need no share up to
// maxBetweenBrokers, because the requests that have the shares may be waiting for them.
var betweenBrokers = []kmsg.Key{
	kmsg.AddPartitionsToTxn, kmsg.WriteTxnMarkers, kmsg.OffsetForLeaderEpoch, kmsg.InitializeShareGroupState,
	kmsg.ReadShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary,
}

// maxBetweenBrokers is enough for 20,000 partitions of a transaction. The value is a guess.
const maxBetweenBrokers = 4 << 20

// reserveDecoded waits for the memory to decode and handle a body. If it returns false, the request
// has failed.
func reserveDecoded(r *rpc.Request, body []byte) bool {
	if len(body) <= smallBody || r.Conn == nil {
		return true
	}
	size, ok := sizeOf(r, body)
	if !ok {
		return false
	}
	bytes := size.Decoded + len(body) // many handlers keep a copy
	if r.Conn.Controller && slices.Contains(ofTheCluster, kmsg.Key(r.Key)) {
		return fits(r, bytes)
	}
	bytes += size.Entries*perEntry + size.Numbers*perNumber
	if bytes <= maxBetweenBrokers && slices.Contains(betweenBrokers, kmsg.Key(r.Key)) {
		r.Needs[rpc.Decoded] = bytes // it still counts for its connection
		return true
	}
	return reserveWithin(r, bytes)
}

// perCreated is a topic in the answer to CreateTopics, which lists all of its configs.
const perCreated = 2 << 10

// reserveForwarded waits for the memory of a controller's answer that is far larger than its
// request.
func reserveForwarded(r *rpc.Request, size schema.Size) bool {
	return kmsg.Key(r.Key) != kmsg.CreateTopics || r.Reserve(rpc.Answer, size.Entries*perCreated)
}

func sizeOf(r *rpc.Request, body []byte) (_ schema.Size, ok bool) {
	size, err := schema.SizeOfRequest(r.Key, r.Version, body)
	if err != nil {
		r.Response.Fail = err
	}
	return size, err == nil
}

func reserveWithin(r *rpc.Request, bytes int) bool {
	return fits(r, bytes) && r.Reserve(rpc.Decoded, bytes)
}

// fits fails a request that needs more than the node ever gives to one.
func fits(r *rpc.Request, bytes int) bool {
	if exceeds(r, bytes) {
		r.Response.Fail = fmt.Errorf("%s request would need %d MiB, but %s", schema.APIs[r.Key].Name, bytes>>20+1, limitAndFix(r))
		return false
	}
	return true
}

func exceeds(r *rpc.Request, bytes int) bool { return r.Conn.MaxMemory > 0 && bytes > r.Conn.MaxMemory }

func limitAndFix(r *rpc.Request) string {
	return fmt.Sprintf("one request or answer may take %d MiB of this node's memory; ask for less at a time, or give the node more memory", r.Conn.MaxMemory>>20)
}

// reserveProduce precedes the decoding of a Produce.
func reserveProduce(r *rpc.Request) bool {
	if len(r.Body) <= smallRecordBody {
		return true
	}
	size, ok := sizeOf(r, r.Body)
	return ok && reserveWithin(r, size.Entries*perProduced)
}

// reserveFetch precedes the decoding of a Fetch. Only that tells whether it comes from a follower,
// which must neither wait nor be refused. So a request is let through if it could be a list of this
// broker's replicas, each with a topic of its own.
func (b *Broker) reserveFetch(r *rpc.Request) bool {
	if len(r.Body) <= smallRecordBody {
		return true
	}
	size, ok := sizeOf(r, r.Body)
	if !ok {
		return false
	}
	bytes := size.Entries*perFetched + size.Numbers*perForgotten
	return size.Entries+size.Numbers <= 2*len(b.Replicas().All()) || reserveWithin(r, bytes)
}

// perForgotten is a partition's number in an array that grows.
const perForgotten = 16

// A request can get an error for each of its elements, and a message can have 4,000 bytes. So the
// answer to a request that needs more than manyElements has at most maxMessages bytes of them.
const manyElements, maxMessages = 128 << 10, 4 << 20

// dropMessages removes the error messages in v that don't fit into left bytes. Their codes stay.
func dropMessages(v reflect.Value, left *int) {
	switch v.Kind() {
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Struct {
			for i := range v.Len() {
				dropMessages(v.Index(i), left)
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			switch f := v.Field(i); {
			case f.Kind() == reflect.Slice:
				dropMessages(f, left)
			case f.Type() == reflect.TypeFor[*string]() && !f.IsNil() && v.Type().Field(i).Name == "ErrorMessage":
				*left -= f.Elem().Len()
				if *left < 0 {
					f.SetZero()
				}
			}
		}
	}
}

// unknownAnswer is the share for an answer whose size only turns out when it has been built. It
// limits how many are built at a time. Each is in proportion to state that the node holds anyway,
// because repeated names are dropped. The value is a guess.
const unknownAnswer = 8 << 20

// The encoded sizes of what an answer lists, rounded up.
const (
	perTopic     = 128
	perPartition = 64
	perConfig    = 64
	perOffset    = 1 << 10 // its metadata may have 4 KB, but is usually empty
	perLog       = 256     // with the structs, because DescribeLogDirs builds them all
	perProducer  = 256     // the same for DescribeProducers
)

// expectedAnswer returns the memory for the answer to a request, or 0 if the entries of the request
// account for it. Metadata, DescribeLogDirs and DescribeProducers need the broker's state for that,
// and reserve for themselves.
func expectedAnswer(req kmsg.Request) int {
	switch q := req.(type) {
	case *kmsg.ListGroupsRequest, *kmsg.DescribeGroupsRequest, *kmsg.ConsumerGroupDescribeRequest,
		*kmsg.ShareGroupDescribeRequest, *kmsg.StreamsGroupDescribeRequest, *kmsg.DescribeShareGroupOffsetsRequest,
		*kmsg.ListTransactionsRequest, *kmsg.DescribeTransactionsRequest,
		*kmsg.DescribeACLsRequest, *kmsg.DescribeClientQuotasRequest, *kmsg.DescribeUserSCRAMCredentialsRequest,
		*kmsg.DescribeDelegationTokenRequest, *kmsg.ListConfigResourcesRequest:
		return unknownAnswer
	case *kmsg.OffsetFetchRequest:
		return expectedOffsets(q)
	case *kmsg.DescribeConfigsRequest:
		return expectedConfigs(q)
	}
	return 0
}

func expectedOffsets(req *kmsg.OffsetFetchRequest) int {
	all, named := req.Version < 8 && req.Topics == nil, 0
	for _, t := range req.Topics {
		named += len(t.Partitions)
	}
	for _, g := range req.Groups {
		all = all || g.Topics == nil
		for _, t := range g.Topics {
			named += len(t.Partitions)
		}
	}
	if all {
		return unknownAnswer
	}
	return min(named*perOffset, unknownAnswer)
}

func expectedConfigs(req *kmsg.DescribeConfigsRequest) int {
	const ofTopic = 40 // only a node has many more, and a request describes only one node
	each := perConfig
	if req.IncludeSynonyms {
		each += perConfig
	}
	if req.IncludeDocumentation {
		each += 4 * perConfig
	}
	configs := 0
	for _, q := range req.Resources {
		if n := len(q.ConfigNames); n > 0 {
			configs += min(n, ofTopic)
		} else {
			configs += ofTopic
		}
	}
	return configs * each
}
