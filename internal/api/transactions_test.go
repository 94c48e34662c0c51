package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// alone is a coordinator with one shard.
type alone[S coordinator.Shard] struct {
	*coordinatortest.Runner[S]
	failure error
}

func (*alone[S]) Partition(string) int32 { return 0 }
func (*alone[S]) Led() []int32           { return []int32{0} }

func (a *alone[S]) Do(_ int32, op func(s S, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	if a.failure != nil {
		done(nil, a.failure)
		return
	}
	c := a.Runner.Do(op)
	done(c.Response, c.Err)
}

// bank is a world with a transaction coordinator and the topics a and __consumer_offsets.
type bank struct {
	*world
	*Transactions
	txns   *alone[*txn.Shard]
	groups *alone[*group.Shard]
	asked  int
}

func newBank(t *testing.T) *bank {
	w := newWorld(t)
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker", "node.id": "1", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "9@127.0.0.1:9093", "log.dirs": "/tmp/x",
	}))
	if err != nil {
		t.Fatal(err)
	}
	w.Config = func() *config.Broker { return c }
	level := schema.NewFeatureLevelRecord()
	level.Name, level.FeatureLevel = metadata.TransactionVersionFeature, 2
	w.apply(level)
	w.topic(1, "a", 2, 1)
	w.topic(2, kafka.ConsumerOffsetsTopic, 1, 1)
	id := kafka.ProducerID(1000)
	w.ProducerID = func(done func(kafka.ProducerID, error)) { id++; done(id, nil) }
	b := &bank{world: w}
	b.txns = &alone[*txn.Shard]{Runner: coordinatortest.New(t, schema.LogTransaction, w.set.Image(), func() *txn.Shard { return txn.New(txn.Options{Config: w.Config}) })}
	b.groups = &alone[*group.Shard]{Runner: coordinatortest.New(t, schema.LogGroup, w.set.Image(), func() *group.Shard {
		return group.New(group.Options{Config: w.Config, NewID: func() kafka.UUID { return kafka.UUID{1} }})
	})}
	b.Transactions = &Transactions{Broker: w.Broker, Shards: b.txns, Groups: b.groups}
	w.AskTransaction = func(q kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction, error)) {
		b.asked++
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.Version, req.Transactions = 5, []kmsg.AddPartitionsToTxnRequestTransaction{q}
		done(call(w, b.AddPartitionsToTxn, req, kmsg.NewPtrAddPartitionsToTxnResponse()).Transactions[0], nil)
	}
	rep, err := w.set.Lookup("a", 0)
	if err != nil {
		t.Fatal(err)
	}
	rep.Log().Dir().Settings().SetVerification(true)
	return b
}

func (b *bank) init(id string) *kmsg.InitProducerIDResponse {
	b.t.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 5, &id, 60000
	return call(b.world, b.InitProducerID, req, kmsg.NewPtrInitProducerIDResponse())
}

func (b *bank) produceIn(id string, p kafka.ProducerID, epoch kafka.ProducerEpoch, sequence int32, version int16) *kmsg.ProduceRequest {
	o := recordtest.Sequenced(p, sequence)
	o.ProducerEpoch, o.Transactional = epoch, true
	req := produceOf(version, -1, to{1, "a", 0, recordtest.Batch(b.t, o, start.UnixMilli(), "x")})
	req.TransactionID = &id
	return req
}

func (b *bank) produced(req *kmsg.ProduceRequest, want *kerr.Error) {
	b.t.Helper()
	if got := b.produce(req).Topics[0].Partitions[0]; got.ErrorCode != code(want) {
		b.t.Errorf("produce: %v, want %v", kerr.ForCode(got.ErrorCode), want)
	}
}

func (b *bank) end(id string, p kafka.ProducerID, epoch kafka.ProducerEpoch) *kmsg.EndTxnResponse {
	b.t.Helper()
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 5, id, p, epoch, true
	return call(b.world, b.EndTxn, req, kmsg.NewPtrEndTxnResponse())
}

// mark writes the transaction markers, in place of package txnloop.
func (b *bank) mark() {
	b.t.Helper()
	for _, m := range b.txns.Shard.TakeMarkers() {
		r := kmsg.NewWriteTxnMarkersRequestMarker()
		r.ProducerID, r.ProducerEpoch, r.Committed, r.TransactionVersion = m.Producer, m.Epoch, m.Committed, int8(m.Version)
		for _, p := range m.Partitions {
			r.Topics = append(r.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: p.Topic, Partitions: []int32{p.Partition}})
		}
		req := kmsg.NewPtrWriteTxnMarkersRequest()
		req.Version, req.Markers = 2, []kmsg.WriteTxnMarkersRequestMarker{r}
		resp := call(b.world, b.WriteTxnMarkers, req, kmsg.NewPtrWriteTxnMarkersResponse())
		written := 0
		for _, t := range resp.Markers[0].Topics {
			for _, p := range t.Partitions {
				written++
				if p.ErrorCode != 0 {
					b.t.Fatalf("marker in %s-%d: %v", t.Topic, p.Partition, kerr.ForCode(p.ErrorCode))
				}
			}
		}
		if len(resp.Markers) != 1 || written != len(m.Partitions) {
			b.t.Fatalf("%+v", resp)
		}
		b.txns.Runner.Do(func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.MarkersWritten(now, call, &m, make([]error, len(m.Partitions)))
		})
	}
}

func (b *bank) lastStable() int64 {
	rep, err := b.set.Lookup("a", 0)
	if err != nil {
		b.t.Fatal(err)
	}
	return rep.Log().LastStableOffset(rep.HighWatermark())
}

// TestTransaction runs two transactions of a new client.
func TestTransaction(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), nil)
	b.produced(b.produceIn("x", p.ProducerID, 0, 1, 12), nil)
	if b.asked != 1 || b.lastStable() != 0 {
		t.Errorf("the coordinator was asked %d times, and the last stable offset is %d", b.asked, b.lastStable())
	}
	end := b.end("x", p.ProducerID, 0)
	if end.ErrorCode != 0 || end.ProducerID != p.ProducerID || end.ProducerEpoch != 1 {
		t.Fatalf("%+v", end)
	}

	// While the markers are being written, the next batch blocks the connection.
	r, pending := b.begin(b.Produce, b.produceIn("x", p.ProducerID, 1, 0, 12))
	if pending == nil || pending.Resume == nil {
		t.Fatalf("%+v", pending)
	}
	again := pending.Resume(r, false)
	if again == nil || again.Resume == nil || again.Deadline != r.Now.Add(20*time.Millisecond) {
		t.Fatalf("%+v", again)
	}
	b.mark()
	if b.lastStable() != 3 {
		t.Errorf("the last stable offset is %d", b.lastStable())
	}
	finish(r, again)
	if got := answer(t, r, kmsg.NewPtrProduceResponse()).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.BaseOffset != 3 {
		t.Errorf("%+v", got)
	}
	b.produced(b.produceIn("x", p.ProducerID, 0, 2, 12), kerr.InvalidProducerEpoch) // late
	if late := b.end("x", p.ProducerID, 0); late.ErrorCode != kerr.ProducerFenced.Code {
		t.Errorf("a late end: %+v", late)
	}

	req := kmsg.NewPtrDescribeProducersRequest()
	req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: "a", Partitions: []int32{0}}, {Topic: "b", Partitions: []int32{0}}, {Topic: "?", Partitions: []int32{0}}}
	producers := call(b.world, b.DescribeProducers, req, kmsg.NewPtrDescribeProducersResponse()).Topics
	if got := producers[0].Partitions[0].ActiveProducers; len(got) != 1 || got[0].ProducerEpoch != 1 || got[0].CurrentTxnStartOffset != 3 {
		t.Errorf("%+v", got)
	}
	if producers[1].Partitions[0].ErrorCode != kerr.UnknownTopicOrPartition.Code || producers[2].Partitions[0].ErrorCode != kerr.InvalidTopicException.Code {
		t.Errorf("%+v", producers)
	}
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	describe.TransactionalIDs = []string{"x", "", "y"}
	states := call(b.world, b.DescribeTransactions, describe, kmsg.NewPtrDescribeTransactionsResponse()).TransactionStates
	if states[0].State != "Ongoing" || len(states[0].Topics) != 1 || states[1].ErrorCode != kerr.InvalidRequest.Code || states[2].ErrorCode != kerr.TransactionalIDNotFound.Code {
		t.Errorf("%+v", states)
	}
}

// TestOldClient tests that an old client must add its partitions itself.
func TestOldClient(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 11), kerr.TransactionAbortable)
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 10), kerr.InvalidTxnState)
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.Version, add.TransactionalID, add.ProducerID = 3, "x", p.ProducerID
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "a", Partitions: []int32{0, 7}}}
	f := func(want ...*kerr.Error) {
		t.Helper()
		got := call(b.world, b.AddPartitionsToTxn, add, kmsg.NewPtrAddPartitionsToTxnResponse()).Topics[0].Partitions
		for i, w := range want {
			if got[i].ErrorCode != code(w) {
				t.Errorf("partition %d: %v, want %v", i, kerr.ForCode(got[i].ErrorCode), w)
			}
		}
	}
	f(kerr.OperationNotAttempted, kerr.UnknownTopicOrPartition)
	add.Topics[0].Partitions = []int32{0}
	f(nil)
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 10), nil)
	add.ProducerEpoch = 1
	f(kerr.ProducerFenced)
	add.Version = 1
	f(kerr.InvalidProducerEpoch)
	b.txns.failure = kerr.NotCoordinator
	f(kerr.NotCoordinator)
	b.produced(b.produceIn("x", p.ProducerID, 0, 1, 10), nil) // no longer needs verification

	other := b.produceIn("x", p.ProducerID, 0, 0, 10)
	other.Topics[0].Partitions[0].Partition = 1
	b.produced(other, kerr.NotEnoughReplicas)
}

// If Kafka ended such a transaction, it would write a marker that it can't load again.
func TestTransactionLogJoinsNoTransaction(t *testing.T) {
	b := newBank(t)
	b.topic(3, kafka.TransactionStateTopic, 1, 1)
	add := &kmsg.AddPartitionsToTxnRequest{Version: 5, Transactions: []kmsg.AddPartitionsToTxnRequestTransaction{{
		TransactionalID: "x", ProducerID: b.init("x").ProducerID,
		Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: kafka.TransactionStateTopic, Partitions: []int32{0}}},
	}}}
	resp := call(b.world, b.AddPartitionsToTxn, add, kmsg.NewPtrAddPartitionsToTxnResponse())
	if got := resp.Transactions[0].Topics[0].Partitions[0].ErrorCode; got != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("got the error %v", kerr.ForCode(got))
	}
}

// A coordinator that doesn't know one topic yet attempts none of a request's partitions. Producers
// must get an error after which they retry.
func TestCoordinatorLacksAnotherTopic(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	ask := b.AskTransaction
	b.AskTransaction = func(q kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction, error)) {
		q.Topics = append(q.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: "new", Partitions: []int32{0}})
		ask(q, done)
	}
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), kerr.NotEnoughReplicas)
	b.AskTransaction = ask
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), nil)
}

// TestLeaderDuringVerification checks the response for a partition whose leadership moves to this
// broker while it is waiting for the coordinator. It should not be INVALID_TXN_STATE because
// producers give up on that error.
func TestLeaderDuringVerification(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	b.lead(1, 1, 2)
	ask := b.AskTransaction
	b.AskTransaction = func(q kmsg.AddPartitionsToTxnRequestTransaction, done func(kmsg.AddPartitionsToTxnResponseTransaction, error)) {
		b.lead(1, 1, 1)
		ask(q, done)
	}
	req := b.produceIn("x", p.ProducerID, 0, 0, 12)
	second := req.Topics[0].Partitions[0]
	second.Partition = 1
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
	got := b.produce(req).Topics[0].Partitions
	if got[0].ErrorCode != 0 || got[1].ErrorCode != kerr.NotLeaderOrFollower.Code {
		t.Errorf("got %v and %v", kerr.ForCode(got[0].ErrorCode), kerr.ForCode(got[1].ErrorCode))
	}
}

// TestTransactionAuthorization tests which permissions each request needs.
func TestTransactionAuthorization(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	var denied kmsg.ACLResourceType
	b.world.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
		return a.Type != denied
	}
	denied = kmsg.ACLResourceTypeTransactionalId
	if got := b.init("x").ErrorCode; got != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("InitProducerId: %d", got)
	}
	if got := b.end("x", p.ProducerID, 0).ErrorCode; got != kerr.TransactionalIDAuthorizationFailed.Code {
		t.Errorf("EndTxn: %d", got)
	}
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), kerr.TransactionalIDAuthorizationFailed)
	list := kmsg.NewPtrListTransactionsRequest()
	list.Version = 2
	if got := call(b.world, b.ListTransactions, list, kmsg.NewPtrListTransactionsResponse()); len(got.TransactionStates) != 0 {
		t.Errorf("ListTransactions: %+v", got)
	}
	denied = kmsg.ACLResourceTypeGroup
	offsets := kmsg.NewPtrAddOffsetsToTxnRequest()
	offsets.Version, offsets.TransactionalID, offsets.ProducerID, offsets.Group = 4, "x", p.ProducerID, "g"
	if got := call(b.world, b.AddOffsetsToTxn, offsets, kmsg.NewPtrAddOffsetsToTxnResponse()).ErrorCode; got != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("AddOffsetsToTxn: %d", got)
	}
	if got := call(b.world, b.ListTransactions, list, kmsg.NewPtrListTransactionsResponse()); len(got.TransactionStates) != 1 {
		t.Errorf("ListTransactions: %+v", got)
	}
	denied = kmsg.ACLResourceTypeCluster
	markers := kmsg.NewPtrWriteTxnMarkersRequest()
	markers.Version = 2
	markers.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 5, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "a", Partitions: []int32{0}}}}}
	if got := call(b.world, b.WriteTxnMarkers, markers, kmsg.NewPtrWriteTxnMarkersResponse()); got.Markers[0].Topics[0].Partitions[0].ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("WriteTxnMarkers: %+v", got)
	}
}

// TestStableOffsets tests that a request for stable offsets is refused only until the transaction
// ends, even if the group rebalances, the producer disappears or the coordinators restart in the
// meantime.
func TestStableOffsets(t *testing.T) {
	b := newBank(t)
	g := &Groups{Broker: b.world.Broker, Shards: b.groups}
	check := func(what, want, stable string) {
		t.Helper()
		for _, requireStable := range []bool{false, true} {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.Group, req.RequireStable = 7, "g", requireStable
			req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "a", Partitions: []int32{0}}}
			r := call(b.world, g.OffsetFetch, req, kmsg.NewPtrOffsetFetchResponse())
			p := r.Topics[0].Partitions[0]
			got := fmt.Sprint(p.Offset)
			if p.ErrorCode != 0 {
				got = kerr.ForCode(p.ErrorCode).(*kerr.Error).Name
			}
			if want := map[bool]string{false: want, true: stable}[requireStable]; got != want {
				t.Errorf("%s, stable %v: %s, want %s", what, requireStable, got, want)
			}
		}
	}
	p := b.init("x")
	commit := func(offset int64) {
		t.Helper()
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Version, req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = 5, "x", "g", p.ProducerID, p.ProducerEpoch, -1
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "a", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
		if got := call(b.world, g.TxnOffsetCommit, req, kmsg.NewPtrTxnOffsetCommitResponse()).Topics[0].Partitions[0].ErrorCode; got != 0 {
			t.Fatalf("commit in a transaction: %v", kerr.ForCode(got))
		}
	}
	const unstable = "UNSTABLE_OFFSET_COMMIT"
	commit(10)
	check("open", "-1", unstable)
	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 3, "g", "consumer", 3_600_000, 3_600_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	b.groups.Runner.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.JoinGroup(now, call, group.Client{ID: "c"}, join)
	})
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"g"}
	if state := call(b.world, g.DescribeGroups, describe, kmsg.NewPtrDescribeGroupsResponse()).Groups[0].State; state != "PreparingRebalance" {
		t.Fatalf("the group is %s", state)
	}
	end := b.end("x", p.ProducerID, p.ProducerEpoch)
	p.ProducerEpoch = end.ProducerEpoch
	check("before the marker", "-1", unstable)
	b.mark()
	check("committed", "10", "10")

	commit(20)
	check("open again", "10", unstable)
	b.abort("x", p.ProducerID, p.ProducerEpoch)
	p.ProducerEpoch++
	check("aborted", "10", "10")

	commit(30)
	b.groups.Restart()
	check("after a restart of the group's coordinator", "10", unstable)
	end = b.end("x", p.ProducerID, p.ProducerEpoch)
	p.ProducerEpoch = end.ProducerEpoch
	b.txns.Restart()
	b.txns.Wait(0)
	b.mark()
	check("committed over a restart", "30", "30")

	commit(40)
	b.txns.Wait(2 * time.Minute) // the producer has disappeared
	b.mark()
	check("timed out", "30", "30")
}

// TestTimedOutTransaction tests that a producer is notified that its transaction has been aborted.
func TestTimedOutTransaction(t *testing.T) {
	b := newBank(t)
	p := b.init("x")
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), nil)
	b.txns.Wait(2 * time.Minute)
	b.mark()
	if got := b.lastStable(); got != 2 {
		t.Errorf("the last stable offset is %d", got)
	}
	data := b.fetch(fetchReq(12, from{1, "a", 0, 1, 0})).Topics[0].Partitions[0].RecordBatches
	if marker, _, err := record.Next(data); err != nil || !marker.Control() || marker.ProducerEpoch() != 1 {
		t.Errorf("the marker has epoch %d, %v", marker.ProducerEpoch(), err)
	}
	for _, version := range []int16{9, 11, 12} {
		b.produced(b.produceIn("x", p.ProducerID, 0, 1, version), kerr.InvalidProducerEpoch)
	}
	for version, want := range map[int16]int16{0: kerr.InvalidProducerEpoch.Code, 1: kerr.InvalidProducerEpoch.Code, 2: kerr.ProducerFenced.Code, 3: kerr.ProducerFenced.Code} {
		end := kmsg.NewPtrEndTxnRequest()
		end.Version, end.TransactionalID, end.ProducerID, end.Commit = version, "x", p.ProducerID, true
		if got := call(b.world, b.EndTxn, end, kmsg.NewPtrEndTxnResponse()).ErrorCode; got != want {
			t.Errorf("EndTxn version %d: %d, want %d", version, got, want)
		}
		add := kmsg.NewPtrAddPartitionsToTxnRequest()
		add.Version, add.TransactionalID, add.ProducerID = version, "x", p.ProducerID
		add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "a", Partitions: []int32{0}}}
		if got := call(b.world, b.AddPartitionsToTxn, add, kmsg.NewPtrAddPartitionsToTxnResponse()).Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("AddPartitionsToTxn version %d: %d, want %d", version, got, want)
		}
		offsets := kmsg.NewPtrTxnOffsetCommitRequest()
		offsets.Version, offsets.TransactionalID, offsets.Group, offsets.ProducerID, offsets.Generation = version, "x", "g", p.ProducerID, -1
		offsets.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "a", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}}
		g := &Groups{Broker: b.world.Broker, Shards: b.groups}
		if got := call(b.world, g.TxnOffsetCommit, offsets, kmsg.NewPtrTxnOffsetCommitResponse()).Topics[0].Partitions[0].ErrorCode; got != kerr.InvalidProducerEpoch.Code {
			t.Errorf("TxnOffsetCommit version %d: %d", version, got)
		}
	}
	if next := b.init("x"); next.ErrorCode != 0 || next.ProducerID != p.ProducerID || next.ProducerEpoch != 2 {
		t.Errorf("the next producer: %+v", next)
	}
}

// TestLateBatch resends a batch after its transaction has ended. This should not start another
// transaction because nothing would ever end it.
func TestLateBatch(t *testing.T) {
	for version := int16(9); version <= 11; version++ {
		b := newBank(t)
		p := b.init("x")
		add := kmsg.NewPtrAddPartitionsToTxnRequest()
		add.Version, add.TransactionalID, add.ProducerID = 3, "x", p.ProducerID
		add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "a", Partitions: []int32{0, 1}}}
		call(b.world, b.AddPartitionsToTxn, add, kmsg.NewPtrAddPartitionsToTxnResponse())

		batch := func(sequence int32) []byte {
			o := recordtest.Sequenced(p.ProducerID, sequence)
			o.Transactional, o.Codec = true, codec.Gzip
			return recordtest.Batch(t, o, start.UnixMilli(), "x", "y")
		}
		send := func(sequence int32, want *kerr.Error) {
			t.Helper()
			req, id := produceOf(version, -1, to{1, "a", 0, batch(sequence)}, to{1, "a", 1, batch(sequence)}), "x"
			req.TransactionID = &id
			for _, got := range b.produce(req).Topics[0].Partitions {
				if got.ErrorCode != code(want) {
					t.Errorf("version %d, partition %d: %v, want %v", version, got.Partition, kerr.ForCode(got.ErrorCode), want)
				}
			}
		}
		send(0, nil)
		end := kmsg.NewPtrEndTxnRequest()
		end.Version, end.TransactionalID, end.ProducerID = 3, "x", p.ProducerID
		if got := call(b.world, b.EndTxn, end, kmsg.NewPtrEndTxnResponse()); got.ErrorCode != 0 {
			t.Fatalf("%+v", got)
		}
		b.mark()
		send(2, map[bool]*kerr.Error{false: kerr.InvalidTxnState, true: kerr.TransactionAbortable}[version >= 11])
		b.fill(to{1, "a", 0, nil}, "z")
		if got := b.lastStable(); got != 4 {
			t.Errorf("version %d: the last stable offset is %d", version, got)
		}
	}
}

// TestInitProducerIDErrors tests which errors InitProducerId returns in each version and how it
// responds to a producer without a transactional ID.
func TestInitProducerIDErrors(t *testing.T) {
	b := newBank(t)
	f := func(version int16, id *string, as kafka.ProducerID, epoch kafka.ProducerEpoch, want *kerr.Error) *kmsg.InitProducerIDResponse {
		t.Helper()
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = version, id, 60000, as, epoch
		got := call(b.world, b.InitProducerID, req, kmsg.NewPtrInitProducerIDResponse())
		if got.ErrorCode != code(want) {
			t.Errorf("version %d as %d/%d: %v, want %v", version, as, epoch, kerr.ForCode(got.ErrorCode), want)
		}
		return got
	}
	empty, x := "", "x"
	f(3, &empty, -1, -1, kerr.InvalidRequest)
	p := f(3, &x, -1, -1, nil)
	f(3, &x, p.ProducerID+1, 0, kerr.InvalidProducerEpoch)
	f(4, &x, p.ProducerID+1, 0, kerr.ProducerFenced)
	f(3, &x, p.ProducerID, 7, kerr.InvalidProducerEpoch)
	f(4, &x, p.ProducerID, 7, kerr.ProducerFenced)

	// The previous producer has an open transaction, and its partition doesn't accept the marker
	// yet.
	b.produced(b.produceIn("x", p.ProducerID, 0, 0, 12), nil)
	for range 3 {
		f(4, &x, -1, -1, kerr.ConcurrentTransactions)
	}
	b.mark()
	if next := f(4, &x, -1, -1, nil); next.ProducerID != p.ProducerID || next.ProducerEpoch != 2 || len(b.view(1, 0).aborted) != 1 {
		t.Errorf("%+v", next)
	}

	seen := map[int64]bool{}
	for _, as := range []kafka.ProducerID{-1, 5, -1} {
		next := f(3, nil, as, kafka.ProducerEpoch(min(as, 0)), nil)
		if seen[next.ProducerID] || next.ProducerEpoch != 0 || next.ProducerID == as {
			t.Errorf("a producer without a transactional id got %+v", next)
		}
		seen[next.ProducerID] = true
	}
}
