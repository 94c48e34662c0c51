package api

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// reservations records which budgets a request has asked for.
type reservations [rpc.Uses]bool

func (s *reservations) Reserve(use rpc.Use, _ int) (time.Time, error) {
	s[use] = true
	return time.Time{}, nil
}

// memoryOf returns the budgets that a request uses, or "refused".
func (w *world) memoryOf(h rpc.Handler, req kmsg.Request) string {
	var got reservations
	w.conn.Budgets = &got
	r, p := w.begin(h, req)
	finish(r, p)
	if err := r.Response.Fail; err != nil {
		if !strings.Contains(err.Error(), "give the node more memory") {
			w.t.Errorf("%T fails with: %v", req, err)
		}
		return "refused"
	}
	sent(w.t, &r.Response)
	return map[reservations]string{{}: "none", {true, false}: "decoded", {false, true}: "answer", {true, true}: "both"}[got]
}

func newConfiguredWorld(t *testing.T) *world {
	w := newWorld(t)
	c := combinedConfig(t)
	w.Config = func() *config.Broker { return c }
	return w
}

func wideFetch(replica int32, topic string, partitions int) *kmsg.FetchRequest {
	q := kmsg.NewPtrFetchRequest()
	q.Version, q.ReplicaID, q.Topics = 12, replica, []kmsg.FetchRequestTopic{{Topic: topic}}
	for i := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = int32(i)
		q.Topics[0].Partitions = append(q.Topics[0].Partitions, p)
	}
	return q
}

func configsOf(n int) *kmsg.DescribeConfigsRequest {
	q := &kmsg.DescribeConfigsRequest{Version: 4}
	for i := range n {
		q.Resources = append(q.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: 32, ResourceName: fmt.Sprint("group-", i)})
	}
	return q
}

func TestRequestsReserveMemory(t *testing.T) {
	w := newConfiguredWorld(t)
	w.conn.MaxMemory = 4 << 20
	f := func(want string, h rpc.Handler, req kmsg.Request) {
		t.Helper()
		if got := w.memoryOf(h, req); got != want {
			t.Errorf("%T: %s, want %s", req, got, want)
		}
	}
	decodes := func(r *rpc.Request) *rpc.Pending {
		decode(r, kmsg.RequestForKey(r.Key))
		return nil
	}
	produce := func(n int) kmsg.Request {
		return &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: make([]kmsg.ProduceRequestTopicPartition, n)}}}
	}
	deletion := func(n int) kmsg.Request { return &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: make([]string, n)} }
	for n, want := range map[int]string{100: "none", 3000: "decoded", 20_000: "refused"} {
		f(want, w.Fetch, wideFetch(-1, "t", n))
		f(want, w.Produce, produce(n))
		f(want, decodes, deletion(n))
	}
	f("refused", Forward(nil, 0), deletion(20_000))
	noController := Forward(func(_ kmsg.Request, _ time.Time, done func(kmsg.Response, error)) { done(nil, kerr.RequestTimedOut) }, 0)
	f("none", noController, createTopics(7, "t"))
	f("answer", noController, createTopics(7, slices.Repeat([]string{"t"}, 500)...))
	f("refused", w.Fetch, wideFetch(2, "t", 20_000)) // no follower has so many here
	f("none", w.DescribeConfigs, configsOf(1))
	f("answer", w.DescribeConfigs, configsOf(200))
	f("answer", decodes, &kmsg.ListGroupsRequest{})
	f("answer", decodes, &kmsg.OffsetFetchRequest{Version: 7})
	f("none", decodes, &kmsg.OffsetFetchRequest{Version: 7, Topics: []kmsg.OffsetFetchRequestTopic{{Partitions: []int32{0}}}})

	f("none", w.Metadata, &kmsg.MetadataRequest{Version: 12})
	w.topic(1, "elsewhere", 5000, 2)
	w.topic(2, "last", 1, 2)
	w.topic(3, "zz", 1, 2)
	f("answer", w.Metadata, &kmsg.MetadataRequest{Version: 12})
	named := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: new("elsewhere")}, {Topic: new("last")}}}
	f("answer", w.Metadata, named)
	w.conn.MaxMemory = 50_000
	f("refused", w.Metadata, named)

	w.conn.Controller, w.conn.MaxMemory = true, 4<<20
	f("none", decodes, &kmsg.AlterPartitionRequest{Version: 2, Topics: make([]kmsg.AlterPartitionRequestTopic, 20_000)})
}

// A request that waits for the lock of a log on a stalled disk must hold no share.
func TestProducersAreCountedBeforeTheirShare(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	describe := (&Transactions{Broker: w.Broker}).DescribeProducers
	q := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "a", Partitions: []int32{0}}}}
	if got := w.memoryOf(describe, q); got != "none" {
		t.Errorf("without producers: %s", got)
	}
	for id := range int64(2000) {
		w.take(9, producerBatch(t, id, 0, false, "x"))
	}
	if got := w.memoryOf(describe, q); got != "answer" {
		t.Errorf("with many producers: %s", got)
	}

	// The request arrives while an append holds the lock.
	var got reservations
	var request sync.WaitGroup
	w.conn.Budgets = &got
	r := w.request(q)
	arrive := sync.OnceFunc(func() {
		request.Go(func() { describe(r) })
		wait.Until(t, "the request waits for the lock", func() bool { return waitsForMutex(").DescribeProducers") })
		if got[rpc.Answer] {
			t.Error("it waits with a share")
		}
	})
	w.fsys.SetFault(func(memfs.Op) error { arrive(); return nil })
	w.take(9, producerBatch(t, 2000, 0, false, "x"))
	request.Wait()
	if !got[rpc.Answer] {
		t.Error("after the stall, it has taken no share")
	}
}

// waitsForMutex reports whether a goroutine does so below a function. synctest can't await that.
func waitsForMutex(function string) bool {
	b := make([]byte, 1<<20)
	return slices.ContainsFunc(strings.Split(string(b[:runtime.Stack(b, true)]), "\n\n"), func(stack string) bool {
		return strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, function)
	})
}

// A Produce can have a share while it waits for such a request.
func TestBrokersDoNotWaitForClients(t *testing.T) {
	w := newWorld(t)
	decodes := func(r *rpc.Request) *rpc.Pending {
		decode(r, kmsg.RequestForKey(r.Key))
		return nil
	}
	f := func(want string, h rpc.Handler, req kmsg.Request) {
		t.Helper()
		if got := w.memoryOf(h, req); got != want {
			t.Errorf("%T: %s, want %s", req, got, want)
		}
	}
	for n, want := range map[int]string{5000: "none", 20_000: "decoded"} {
		f(want, decodes, &kmsg.AddPartitionsToTxnRequest{Version: 4, Transactions: make([]kmsg.AddPartitionsToTxnRequestTransaction, n)})
		f(want, decodes, &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: make([]kmsg.WriteTxnMarkersRequestMarker, n)})
		f(want, decodes, &kmsg.OffsetForLeaderEpochRequest{Version: 4, Topics: make([]kmsg.OffsetForLeaderEpochRequestTopic, n)})
		f(want, decodes, &kmsg.WriteShareGroupStateRequest{Topics: make([]kmsg.WriteShareGroupStateRequestTopic, n)})
	}
	ofStandby := wideFetch(extension.RepairReplicaID, "t", 1000)
	ofStandby.SessionEpoch = 0
	f("none", w.Fetch, ofStandby)
}

func TestOwnPartitionsFitIntoFollowersFetches(t *testing.T) {
	w := newWorld(t)
	const partitions = 1100 // as a follower names them, they exceed smallRecordBody
	w.topic(1, "t", partitions, 1, 2)
	w.conn.MaxMemory = 1
	q := wideFetch(2, "t", partitions)
	for i := range q.Topics[0].Partitions {
		q.Topics[0].Partitions[i].UnknownTags.Set(99, make([]byte, smallRecordBody/partitions))
	}
	if got := w.memoryOf(w.Fetch, q); got != "none" {
		t.Errorf("the follower's memory: %s", got)
	}
}

func TestFullAnswerRefusesTheRemainingConfigs(t *testing.T) {
	w := newConfiguredWorld(t)
	w.conn.MaxMemory = 2 << 20
	q := configsOf(3000)
	q.IncludeDocumentation = true
	got := call(w, w.DescribeConfigs, q, kmsg.NewPtrDescribeConfigsResponse()).Resources
	first, last := got[0], got[len(got)-1]
	if len(got) != 3000 || len(first.Configs) == 0 || last.ErrorCode != kerr.InvalidRequest.Code || !strings.Contains(*last.ErrorMessage, "may take 2 MiB") {
		t.Errorf("%d results; the first has %d configs, and the last is %+v", len(got), len(first.Configs), last)
	}
}

func TestErrorMessagesDoNotMultiply(t *testing.T) {
	w := newWorld(t)
	topic := kmsg.DescribeProducersRequestTopic{Topic: strings.Repeat("?", 3000)}
	for i := range int32(10_000) {
		topic.Partitions = append(topic.Partitions, i)
	}
	r, _ := w.begin((&Transactions{Broker: w.Broker}).DescribeProducers, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{topic}})
	size := r.Response.Len()
	got := answer(t, r, kmsg.NewPtrDescribeProducersResponse()).Topics[0].Partitions
	if size > 2*maxMessages || got[0].ErrorMessage == nil || got[len(got)-1].ErrorCode != kerr.InvalidTopicException.Code {
		t.Errorf("%d bytes, and the last partition is %+v", size, got[len(got)-1])
	}
}

// The pieces must add up to the bytes of the whole response, in every version.
func TestListing(t *testing.T) {
	for version := int16(0); version <= 13; version++ {
		for _, n := range []int{0, 1, 128, 129, 256, 20_000} {
			whole := &kmsg.MetadataResponse{Version: version, Brokers: []kmsg.MetadataResponseBroker{{Host: "h"}}, AuthorizedOperations: 7}
			pieced := *whole
			r := &rpc.Request{Version: version, Conn: new(rpc.Conn)}
			l := listing[kmsg.MetadataResponseTopic]{r: r, resp: &pieced, list: &pieced.Topics}
			for i := range n {
				topic := kmsg.MetadataResponseTopic{Topic: new(fmt.Sprint(i))}
				whole.Topics = append(whole.Topics, topic)
				l.add(topic, structsPerPiece/128-1)
			}
			whole.Brokers, pieced.Brokers = nil, nil // as omitSilent may do
			l.respond()
			if pieces := len(r.Response.Parts); pieces != max(n-1, 0)/128 || !bytes.Equal(sent(t, &r.Response), schema.AppendMessage(nil, whole)) {
				t.Fatalf("version %d, %d topics in %d pieces: wrong bytes or pieces", version, n, pieces)
			}
		}
	}
}

func TestMetadataDropsRepeatedIDs(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "t", 1, 1)
	one := []kmsg.MetadataRequestTopic{{TopicID: w.Image().Topic("t").ID}}
	q := &kmsg.MetadataRequest{Version: 12, Topics: slices.Repeat(one, 50)}
	if got := len(call(w, w.Metadata, q, kmsg.NewPtrMetadataResponse()).Topics); got != answeredRepeats+1 {
		t.Errorf("the topic is described %d times", got)
	}
}

func TestSessionsStayWithinTheirMemory(t *testing.T) {
	w := newWorld(t)
	m := &SessionMemory{Limit: 10 * perSessionPartition, Followed: func() int { return 5 }}
	w.Sessions.Memory = m
	fetch := func(replica, id, epoch int32, partitions int) *kmsg.FetchResponse {
		q := wideFetch(replica, "t", partitions)
		q.SessionID, q.SessionEpoch = id, epoch
		return call(w, w.Fetch, q, kmsg.NewPtrFetchResponse())
	}
	opens := func(want bool, replica int32, partitions int) int32 {
		t.Helper()
		id := fetch(replica, 0, 0, partitions).SessionID
		if (id != 0) != want {
			t.Fatalf("replica %d got session %d for %d partitions", replica, id, partitions)
		}
		return id
	}
	id := opens(true, -1, 6)
	opens(false, -1, 5)
	opens(false, 2, 16)
	opens(true, 2, 15)
	if got := fetch(-1, id, 1, 10).ErrorCode; got != 0 {
		t.Errorf("a session that fits: error %d", got)
	}
	if got := fetch(-1, id, 2, 11).ErrorCode; got != kerr.FetchSessionIDNotFound.Code {
		t.Errorf("a session that has outgrown the memory: error %d", got)
	}
	opens(true, -1, 10)
	w.Sessions.Expire(w.now.Add(evictionTime + 1)) // that is enough while the memory is short
	if left := m.consumers.Load() + m.followers.Load(); left != 0 {
		t.Errorf("%d bytes are still taken", left)
	}
}

func TestDeletedTopicEndsUnusedSessions(t *testing.T) {
	w := newWorld(t)
	w.Sessions.image = w.Image
	for n, topic := range []string{"deleted", "kept"} {
		w.topic(n+1, topic, 1, 1)
		for fetches := range 2 { // the second fetch makes a session watch its replicas
			q := wideFetch(-1, topic, 1)
			q.SessionEpoch = 0
			for range fetches + 1 {
				q.SessionID, q.SessionEpoch = call(w, w.Fetch, q, kmsg.NewPtrFetchResponse()).SessionID, 1
			}
		}
	}
	w.remove(1)
	f := func(after time.Duration, want int) {
		t.Helper()
		w.Sessions.Expire(w.now.Add(after))
		if got := w.Sessions.Stats().Sessions; got != want {
			t.Errorf("%d sessions after %v, want %d", got, after, want)
		}
	}
	f(orphanExpiry, 4) // a live consumer must hear of the deletion
	f(orphanExpiry+1, 2)
}
