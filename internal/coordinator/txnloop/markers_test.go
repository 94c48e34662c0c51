package txnloop

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/txn"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/peer"
)

// world contains a shard and holds requests to other brokers until the test responds to them.
type world struct {
	*coordinatortest.Runner[*txn.Shard]
	t     *testing.T
	image *metadata.Image
	opts  Options
	sent  []sent
	late  bool // responses of the shard are delayed
}

type sent struct {
	to   uint16 // port, 9000 + broker
	req  kmsg.Request
	done func(kmsg.Response, error)
}

func newWorld(t *testing.T) *world {
	t.Helper()
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker", "node.id": "1", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "9@127.0.0.1:9093", "log.dirs": "/tmp/x",
	}))
	if err != nil {
		t.Fatal(err)
	}
	d := metadatatest.NewDelta(t)
	level := schema.NewFeatureLevelRecord()
	level.Name, level.FeatureLevel = metadata.TransactionVersionFeature, 2
	none := metadatatest.Partition(1, 2, 3)
	none.Leader = -1
	metadatatest.Replay(t, d, level, metadatatest.Topic(1, "a"), metadatatest.Partition(1, 0, 1), metadatatest.Partition(1, 1, 2), none,
		metadatatest.Topic(2, kafka.TransactionStateTopic), metadatatest.Partition(2, 0, 3))
	w := &world{t: t}
	w.image, _ = d.Apply()
	w.Runner = coordinatortest.New(t, schema.LogTransaction, w.image, func() *txn.Shard {
		return txn.New(txn.Options{Config: func() *config.Broker { return conf }, Epoch: 4})
	})
	w.opts = Options{
		Shards: w, Image: func() *metadata.Image { return w.image }, Timeout: time.Second,
		Endpoint: func(id kafka.BrokerID) (peer.Endpoint, bool) {
			e, ok := w.image.Broker(id).Endpoint("PLAINTEXT")
			return peer.Endpoint{Host: e.Host, Port: e.Port}, ok
		},
		Send: func(to peer.Endpoint, req kmsg.Request, versions peer.Range, _ time.Duration, done func(kmsg.Response, error)) {
			req.(interface{ SetVersion(int16) }).SetVersion(versions.Max)
			w.sent = append(w.sent, sent{to.Port, req, done})
		},
	}
	return w
}

func (w *world) Partition(string) int32 { return 0 }

func (w *world) Do(_ int32, op func(*txn.Shard, time.Time, coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	c := w.Runner.Do(op)
	if w.late {
		c.Err = kerr.CoordinatorNotAvailable
	}
	done(c.Response, c.Err)
}

// take returns the requests sent since the last call, sorted by broker.
func (w *world) take() []sent {
	all := w.sent
	w.sent = nil
	slices.SortFunc(all, func(a, b sent) int { return int(a.to) - int(b.to) })
	return all
}

func (w *world) transaction(partitions ...int32) {
	w.t.Helper()
	id := "x"
	init := new(schema.InitProducerIDRequest)
	init.Default()
	init.Version, init.TransactionalID, init.TransactionTimeoutMillis = 5, &id, 60000
	end := kmsg.NewPtrEndTxnRequest()
	end.Version, end.TransactionalID, end.ProducerID, end.Commit = 5, id, 77, true
	var add []kafka.TopicPartition
	for _, p := range partitions {
		add = append(add, kafka.TopicPartition{Topic: "a", Partition: p})
	}
	for _, op := range []func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result{
		func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.InitProducerID(now, call, init, 77)
		},
		func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.Add(now, call, txn.Producer{TransactionalID: id, ID: 77}, add, 2)
		},
		func(s *txn.Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.End(now, call, end, -1)
		},
	} {
		if c := w.Runner.Do(op); c.Err != nil {
			w.t.Fatal(c.Err)
		}
	}
}

func (w *world) state() string {
	c := w.Runner.Do(func(s *txn.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.Describe(call, "x")
	})
	if c.Err != nil {
		w.t.Fatal(c.Err)
	}
	return c.Response.(*kmsg.DescribeTransactionsResponse).TransactionStates[0].State
}

// markersAnswer returns a response with the same error for each partition.
func markersAnswer(req kmsg.Request, err error) kmsg.Response {
	return schema.ErrorResponse(req, err)
}

func TestMarkers(t *testing.T) {
	w := newWorld(t)
	m := NewMarkers(w.opts)
	w.transaction(0, 1, 2, 9) // partition 2 has no leader, and partition 9 doesn't exist
	m.Turn(0, w.Shard)
	all := w.take()
	if len(all) != 2 || all[0].to != 9001 || all[1].to != 9002 {
		t.Fatalf("%+v", all)
	}
	q := all[0].req.(*kmsg.WriteTxnMarkersRequest).Markers[0]
	if q.ProducerID != 77 || q.ProducerEpoch != 1 || !q.Committed || q.CoordinatorEpoch != 4 || q.TransactionVersion != 2 || q.Topics[0].Partitions[0] != 0 {
		t.Errorf("%+v", q)
	}
	all[0].done(markersAnswer(all[0].req, nil), nil)
	all[1].done(nil, errors.New("disconnected"))
	w.Wait(time.Second)
	m.Turn(0, w.Shard)
	all = w.take()
	if len(all) != 1 || all[0].to != 9002 {
		t.Fatalf("after an error: %+v", all)
	}
	all[0].done(markersAnswer(all[0].req, nil), nil)
	if got := w.state(); got != "PrepareCommit" {
		t.Errorf("the state is %s, but partition 2 has no marker", got)
	}

	d := metadata.NewDelta(w.image)
	change := schema.NewPartitionChangeRecord()
	change.TopicID, change.PartitionID, change.Leader = metadatatest.TopicID(1), 2, 3
	metadatatest.Replay(t, d, change)
	w.image, _ = d.Apply()
	w.Wait(time.Second)
	m.Turn(0, w.Shard)
	all = w.take()
	if len(all) != 1 || all[0].to != 9003 {
		t.Fatalf("with a leader: %+v", all)
	}
	all[0].done(markersAnswer(all[0].req, nil), nil)
	if got := w.state(); got != "CompleteCommit" {
		t.Errorf("the state is %s", got)
	}
}

// A result should only be processed once, even if the shard's response is delayed. Otherwise the
// marker would be sent twice, and the second one could end an old client's next transaction.
func TestLateAnswer(t *testing.T) {
	w := newWorld(t)
	m := NewMarkers(w.opts)
	w.transaction(0)
	m.Turn(0, w.Shard)
	w.late = true
	w.take()[0].done(nil, errors.New("disconnected"))
	w.late = false
	w.Wait(time.Second)
	m.Turn(0, w.Shard)
	if p := w.take()[0].req.(*kmsg.WriteTxnMarkersRequest).Markers[0].Topics[0].Partitions; len(p) != 1 {
		t.Errorf("markers for the partitions %v", p)
	}
}

func TestVerifier(t *testing.T) {
	w := newWorld(t)
	v := NewVerifier(w.opts)
	got := map[string]error{}
	ask := func(name, id string) {
		q := kmsg.NewAddPartitionsToTxnRequestTransaction()
		q.TransactionalID = id
		v.Ask(q, func(_ kmsg.AddPartitionsToTxnResponseTransaction, err error) {
			if _, twice := got[name]; twice {
				t.Errorf("%s is answered twice", name)
			}
			got[name] = err
		})
	}
	reply := func(ids ...string) {
		t.Helper()
		all := w.take()
		if len(all) != 1 || all[0].to != 9003 {
			t.Fatalf("%+v", all)
		}
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		var asked []string
		for _, q := range all[0].req.(*kmsg.AddPartitionsToTxnRequest).Transactions {
			asked = append(asked, q.TransactionalID)
			resp.Transactions = append(resp.Transactions, kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: q.TransactionalID})
		}
		if !slices.Equal(asked, ids) {
			t.Errorf("asked about %v, want %v", asked, ids)
		}
		all[0].done(resp, nil)
	}
	ask("1", "x")
	ask("2", "x")
	ask("3", "y")
	ask("4", "x")
	reply("x")
	reply("x", "y") // sent while the first was in flight; a request only contains each transaction once
	ask("5", "z")
	reply("x")
	w.take()[0].done(nil, errors.New("disconnected"))
	for name, want := range map[string]*kerr.Error{"1": nil, "2": nil, "3": nil, "4": nil, "5": kerr.NetworkException} {
		if err, ok := got[name]; !ok || (want == nil && err != nil) || (want != nil && !errors.Is(err, want)) {
			t.Errorf("question %s: %v, want %v", name, err, want)
		}
	}
	w.image = metadata.Empty()
	ask("6", "x")
	if !errors.Is(got["6"], kerr.CoordinatorNotAvailable) {
		t.Errorf("without a coordinator: %v", got["6"])
	}
}

// move gives a partition to another broker.
func (w *world) move(topic kafka.TopicID, partition, to int32) {
	d, change := metadata.NewDelta(w.image), schema.NewPartitionChangeRecord()
	change.TopicID, change.PartitionID, change.Leader = topic, partition, to
	metadatatest.Replay(w.t, d, change)
	w.image, _ = d.Apply()
}

// takeOne returns the only request since the last call, which must have gone to a port.
func (w *world) takeOne(port uint16) sent {
	w.t.Helper()
	all := w.take()
	if len(all) != 1 || all[0].to != port {
		w.t.Fatalf("want one request to %d: %+v", port, all)
	}
	return all[0]
}

func TestQueuedMarkerFollowsLeader(t *testing.T) {
	w := newWorld(t)
	m := NewMarkers(w.opts)
	m.lanes.add(1, marker{})
	w.takeOne(9001) // gets no response
	w.transaction(0)
	m.Turn(0, w.Shard)
	m.MetadataChanged()
	w.move(metadatatest.TopicID(1), 0, 2)
	m.MetadataChanged()
	s := w.takeOne(9002)
	s.done(markersAnswer(s.req, nil), nil)
	if got := w.state(); got != "CompleteCommit" {
		t.Errorf("the state is %s", got)
	}
}

func TestVerifierFollowsCoordinator(t *testing.T) {
	w := newWorld(t)
	v := NewVerifier(w.opts)
	var results []error
	for range 2 {
		v.Ask(kmsg.AddPartitionsToTxnRequestTransaction{}, func(_ kmsg.AddPartitionsToTxnResponseTransaction, err error) {
			results = append(results, err)
		})
	}
	silent := w.takeOne(9003)
	answer := &kmsg.AddPartitionsToTxnResponse{Transactions: make([]kmsg.AddPartitionsToTxnResponseTransaction, 1)}
	w.move(metadatatest.TopicID(2), 0, 2)
	v.MetadataChanged()
	w.takeOne(9002).done(answer, nil)
	silent.done(nil, peer.ErrReplaced)
	w.takeOne(9002).done(answer, nil)
	if !slices.Equal(results, []error{nil, nil}) {
		t.Errorf("results: %v", results)
	}
}
