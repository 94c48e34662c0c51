package api

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Pair is a broker's part in a pair of clusters. Its methods don't block, and call done once.
type Pair interface {
	State() pair.State
	Ask(listener, principal string, q standby.Query, done func(*standby.Answer))
	// Point passes the body of the primary's response to done, or nil.
	Point(c *standby.ClientRequest, done func([]byte))
	// NoteArrival reports whether a client is new since a recent change of roles.
	NoteArrival(client string) bool
}

// standbyQuery answers calls.Standby.
func (b *Broker) standbyQuery(r *rpc.Request, q standby.Query, finish finisher[*standby.Answer]) *rpc.Pending {
	p, reply := finish.whenDone()
	changed := changesOf(b.Journal, r)
	done := func(a *standby.Answer) {
		changed.order(&q, a)
		reply(a, nil)
	}
	switch {
	case q.Kind == standby.AskSignpost:
		done(b.answerSignpost(r, q.Client))
	case q.Kind.OfRestore():
		b.restoreQuery(r, q, done)
	default:
		b.Pair.Ask(r.Conn.Listener, r.Conn.Principal, q, done)
	}
	return p
}

// restoreBuffers has the memory for a restore's batches, which outlive the request's body.
var restoreBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (b *Broker) restoreQuery(r *rpc.Request, q standby.Query, done func(*standby.Answer)) {
	r.TimeQuota = nil // the restored quotas are for the applications
	buffer := restoreBuffers.Get().(*[]byte)
	*buffer = append((*buffer)[:0], q.Restore.Appends...)
	q.Restore.Appends = *buffer
	q.Restore.Sender = standby.Login{Principal: r.Conn.Principal, Host: r.Conn.Remote.Addr()}
	b.Pair.Ask(r.Conn.Listener, r.Conn.Principal, q, func(a *standby.Answer) {
		restoreBuffers.Put(buffer)
		done(a)
	})
}

// answerSignpost handles a request as if the signpost's client had sent it here.
func (b *Broker) answerSignpost(r *rpc.Request, c *standby.ClientRequest) *standby.Answer {
	refusal, self := standby.Failed(errors.New("this broker can't answer the client")), b.Image().Broker(b.ID)
	if c == nil || self == nil || !b.Replicas().Serving() {
		return refusal
	}
	handle := map[kmsg.Key]rpc.Handler{kmsg.Metadata: b.Metadata, kmsg.FindCoordinator: b.FindCoordinator, kmsg.DescribeTopicPartitions: b.DescribeTopicPartitions}[kmsg.Key(c.APIKey)]
	remote, err := netip.ParseAddrPort(c.RemoteAddress)
	if _, ok := self.Endpoint(c.Listener); !ok || err != nil || handle == nil || c.APIVersion < 0 || c.APIVersion > schema.LookupAPI(c.APIKey).Max {
		return refusal
	}
	inner := &rpc.Request{Key: c.APIKey, Version: c.APIVersion, Body: c.Body, ClientID: c.ClientID, HasClientID: true, Received: r.Received, Now: r.Now, Conn: &rpc.Conn{
		LogCause: r.Conn.LogCause,
		ID:       r.Conn.ID, Listener: c.Listener, Local: r.Conn.Local, Remote: remote, Principal: c.Principal, Token: c.UsedToken, Protocol: r.Conn.Protocol,
	}}
	if p := handle(inner); p != nil {
		// A wait for a new topic would hold up the signpost's other clients, who share this link.
		p.Finish(inner, true)
	}
	if inner.Response.Fail != nil {
		return refusal
	}
	return &standby.Answer{Response: inner.Response.Joined()}
}

// Signposted makes routes send clients away while this broker doesn't serve. The coordinators'
// other requests need nothing, because no shard is loaded then.
func (b *Broker) Signposted(routes []Route) []Route {
	for i, route := range routes {
		var away func(*rpc.Request, rpc.Handler) *rpc.Pending
		switch kmsg.Key(route.Key) {
		case kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeTopicPartitions:
			away = b.point
		case kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.DeleteRecords:
			away = b.notLeader
		case kmsg.InitProducerID, kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.AddPartitionsToTxn, kmsg.ListTransactions:
			away = notCoordinator
		default:
			continue
		}
		routes[i].Handle = func(r *rpc.Request) *rpc.Pending {
			if b.Replicas().Serving() {
				return route.Handle(r)
			}
			return away(r, route.Handle)
		}
	}
	return routes
}

// wakeLibrdkafka closes the connection after a producer's first successful AddOffsetsToTxn in a new
// term. librdkafka has cached the group's coordinator in the other cluster, and has dropped that
// broker. It only looks for another one when the state of some connection changes.
func (b *Broker) wakeLibrdkafka(r *rpc.Request, req *kmsg.AddOffsetsToTxnRequest, p *rpc.Pending) {
	if b.Pair == nil || pair.Text(b.Image()) == "" {
		return
	}
	if name := r.Conn.Software + r.Conn.SoftwareVersion; !strings.Contains(name, "rdkafka") && !strings.HasPrefix(name, "confluent-kafka") {
		return
	}
	finish := p.Finish
	p.Finish = func(r *rpc.Request, expired bool) {
		start, resp := len(r.Response.Buf), kmsg.AddOffsetsToTxnResponse{Version: req.Version}
		finish(r, expired)
		if resp.ReadFrom(r.Response.Buf[start:]) == nil && resp.ErrorCode == 0 {
			r.Response.Close = b.Pair.NoteArrival(req.TransactionalID + "\x00" + req.Group)
		}
	}
}

// wantsLocal reports whether a client is an operator's, which reads this cluster whatever its role.
func wantsLocal(r *rpc.Request) bool { return extension.IsLocalClient(r.ClientID) }

// point responds as the primary does. Without one it resets the connection. Most responses would
// keep the client here, although it may be able to reach the primary.
func (b *Broker) point(r *rpc.Request, local rpc.Handler) *rpc.Pending {
	if wantsLocal(r) {
		return local(r)
	}
	c := &standby.ClientRequest{
		Listener: r.Conn.Listener, Principal: r.Conn.Principal, UsedToken: r.Conn.Token, RemoteAddress: r.Conn.Remote.String(),
		ClientID: strings.Clone(r.ClientID), APIKey: r.Key, APIVersion: r.Version,
	}
	req := kmsg.RequestForKey(r.Key)
	if len(r.Body) > calls.MaxStandbyQuery/2 || !decode(r, req) {
		r.Response.None, r.Response.Close = true, true
		return nil
	}
	c.Body = slices.Clone(r.Body)
	var body []byte
	p := &rpc.Pending{Resume: func(r *rpc.Request, _ bool) *rpc.Pending {
		switch {
		case b.Replicas().Serving() || (body == nil && b.Pair.State().Role == pair.Frozen):
			r.Body = c.Body
			return local(r)
		case body != nil && b.HidesRefusal(r):
			r.Response.Buf = append(r.Response.Buf, withoutRefusals(c.APIKey, c.APIVersion, body)...)
		case body != nil:
			r.Response.Buf = append(r.Response.Buf, body...)
		case canBeSentBack(r.Conn, req):
			respond(r, backToBootstrap())
			r.Response.Close = true
		default: // franz-go takes an orderly close for a missing login, and fails its records
			r.Response.None, r.Response.Close, r.Response.Reset = true, true, true
		}
		return nil
	}}
	b.Pair.Point(c, func(response []byte) { body = response; p.Complete() })
	return p
}

// canBeSentBack reports whether a request may get backToBootstrap. A Java client that has missed a
// switch knows only the old primary's brokers. While they accept its connections, it asks nobody
// else for five minutes.
//
// Producers and consumers name the broker in ApiVersions, unless it is a bootstrap server. The
// admin client never does. It heeds the error only when it refreshes its list of brokers, and would
// otherwise see a cluster without topics.
func canBeSentBack(c *rpc.Conn, req kmsg.Request) bool {
	const firstWithError = 13
	m, ok := req.(*kmsg.MetadataRequest)
	if !ok || m.Version < firstWithError || c.Software != javaClient {
		return false
	}
	asksOnlyForBrokers := m.Topics != nil && len(m.Topics) == 0
	return c.NamesBroker || asksOnlyForBrokers
}

// backToBootstrap returns the response that sends Java's client to its bootstrap servers. The same
// error in ApiVersions would not do: Java 4.4 then closes connections whose responses it has yet to
// handle, and a consumer's poll throws an IllegalStateException.
//
// A consumer's listTopics and partitionsFor look only at the topics' errors. The one topic makes
// them ask again.
func backToBootstrap() *kmsg.MetadataResponse {
	topic := kmsg.NewMetadataResponseTopic()
	topic.Topic, topic.ErrorCode = new(kafka.ConsumerOffsetsTopic), kerr.LeaderNotAvailable.Code
	resp := kmsg.NewPtrMetadataResponse()
	resp.ErrorCode, resp.Topics = kerr.RebootstrapRequired.Code, append(resp.Topics, topic)
	return resp
}

func notCoordinator(r *rpc.Request, _ rpc.Handler) *rpc.Pending {
	if kmsg.Key(r.Key) != kmsg.InitProducerID {
		return deny(r, kerr.NotCoordinator)
	}
	req := new(schema.InitProducerIDRequest)
	if !decode(r, req) {
		return nil
	}
	// An idempotent producer has no coordinator. After that error, Java's fails in its I/O thread,
	// and others ask this broker again and again.
	if req.TransactionalID == nil {
		r.Response.None, r.Response.Close, r.Response.Reset = true, true, true
		return nil
	}
	return refuse(r, req, kerr.NotCoordinator)
}

// notLeader refuses each partition, also those that this cluster doesn't know yet.
func (b *Broker) notLeader(r *rpc.Request, local rpc.Handler) *rpc.Pending {
	req := kmsg.RequestForKey(r.Key)
	if _, isFetch := req.(*kmsg.FetchRequest); isFetch { // a follower must not wait for memory
		if !b.reserveFetch(r) || !read(r, req, r.Body) {
			return nil
		}
	} else if !decode(r, req) {
		return nil
	}
	own := false
	switch q := req.(type) {
	case *kmsg.ProduceRequest:
		if q.Acks == 0 {
			r.Response.None, r.Response.Close = true, true
			return nil
		}
	case *kmsg.FetchRequest:
		if r.Version >= 15 {
			q.ReplicaID = q.ReplicaState.ID
		}
		comparesCopies := extension.IsComparingFetch(q)
		own = q.ReplicaID != -1 || comparesCopies || wantsLocal(r)
	case *kmsg.ListOffsetsRequest:
		own = q.ReplicaID != -1 || wantsLocal(r)
	case *kmsg.OffsetForLeaderEpochRequest:
		own = (r.Version >= 3 && q.ReplicaID >= 0) || wantsLocal(r)
	}
	if own {
		return local(r)
	}
	respond(r, refusePartitions(req, kerr.NotLeaderOrFollower.Code))
	return nil
}

func refusePartitions(req kmsg.Request, code int16) kmsg.Response {
	m := req.ResponseKind()
	switch q := req.(type) {
	case *kmsg.ProduceRequest:
		resp := m.(*kmsg.ProduceResponse)
		for _, t := range q.Topics {
			rt := kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for _, p := range t.Partitions {
				rp := kmsg.NewProduceResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.BaseOffset = p.Partition, code, -1
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	case *kmsg.FetchRequest:
		resp := m.(*kmsg.FetchResponse)
		if q.SessionEpoch > 0 { // the next request names all partitions
			resp.ErrorCode, q.Topics = kerr.FetchSessionIDNotFound.Code, nil
		}
		for _, t := range q.Topics {
			rt := kmsg.FetchResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
			for _, p := range t.Partitions {
				rp := kmsg.NewFetchResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.HighWatermark, rp.RecordBatches = p.Partition, code, -1, []byte{}
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	case *kmsg.ListOffsetsRequest:
		resp := m.(*kmsg.ListOffsetsResponse)
		for _, t := range q.Topics {
			rt := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rp := kmsg.NewListOffsetsResponseTopicPartition()
				rp.Partition, rp.ErrorCode = p.Partition, code
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	case *kmsg.OffsetForLeaderEpochRequest:
		resp := m.(*kmsg.OffsetForLeaderEpochResponse)
		for _, t := range q.Topics {
			rt := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rp := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
				rp.Partition, rp.ErrorCode = p.Partition, code
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	case *kmsg.DeleteRecordsRequest:
		resp := m.(*kmsg.DeleteRecordsResponse)
		for _, t := range q.Topics {
			rt := kmsg.DeleteRecordsResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rp := kmsg.NewDeleteRecordsResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.LowWatermark = p.Partition, code, -1
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
	}
	return m
}
