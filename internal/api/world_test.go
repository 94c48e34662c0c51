package api

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var start = time.UnixMilli(1_700_000_000_000)

// world contains the handlers of broker 1 in a cluster of three, with a set of replicas on an
// in-memory disk. There are no sockets: a request is just a body, and the test controls when a
// Pending expires.
type world struct {
	*Broker
	t      testing.TB
	fsys   *memfs.FS
	set    *replica.Set
	delta  *metadata.Delta
	config replica.TopicConfig
	now    time.Time
	conn   *rpc.Conn
	alters []*replication.ISRChange

	replaceable bool // broker 1 is cut off
}

func newWorld(t testing.TB, changes ...func(*replica.Options)) *world {
	t.Helper()
	w := &world{t: t, fsys: memfs.New(), config: replica.TopicConfig{Log: storage.DefaultConfig(), MinISR: 1}, now: start}
	w.conn = &rpc.Conn{ID: "test", Listener: "PLAINTEXT", Principal: "User:ANONYMOUS", Remote: netip.MustParseAddrPort("192.0.2.7:5000")}
	o := replicatest.Options(t, 1)
	o.Dirs = []*replica.Dir{replicatest.Dir(t, w.fsys, "/d", metadatatest.Directory)}
	o.Config = func(*metadata.Image, string) replica.TopicConfig { return w.config }
	o.Alter = func(_ *replica.Replica, c *replication.ISRChange) { w.alters = append(w.alters, c) }
	o.Replaceable = func(*replication.Leader) bool { return w.replaceable }
	o.Count = true
	for _, change := range changes {
		change(&o)
	}
	w.set = replica.NewSet(o)
	w.Broker = &Broker{
		CoordinatorPartition: func(t *metadata.Topic, key string) int32 { return kafka.CoordinatorPartition(key, int32(t.Len())) },
		ID:                   1, ClusterID: "cluster", Replicas: func() *replica.Set { return w.set }, Image: w.set.Image,
		Random:   func(n int) int { return n - 1 },
		Sessions: NewSessions(10, metadata.Empty, rand.New(rand.NewPCG(1, 2))),
		Limits:   Limits{FetchMaxBytes: 55 << 20, MaxRequestPartitionSize: 2000, RequestTimeout: 30 * time.Second},
	}
	w.delta = metadatatest.NewDelta(t)
	w.apply()
	return w
}

func (w *world) apply(records ...schema.Record) {
	w.t.Helper()
	metadatatest.Replay(w.t, w.delta, records...)
	image, changes := w.delta.Apply()
	w.set.Apply(w.now, image, changes)
}

var topicID = metadatatest.TopicID

// topic creates topic number n. All its partitions have these replicas, and the first one is the
// leader.
func (w *world) topic(n int, name string, partitions int, replicas ...int32) {
	w.t.Helper()
	records := []schema.Record{metadatatest.Topic(n, name)}
	for i := range partitions {
		p := metadatatest.Partition(n, int32(i), replicas...)
		p.Directories = make([]kafka.UUID, len(replicas))
		for j := range p.Directories {
			p.Directories[j] = metadatatest.Directory
		}
		records = append(records, p)
	}
	w.apply(records...)
}

func (w *world) lead(n int, partition, leader int32) {
	w.t.Helper()
	c := schema.NewPartitionChangeRecord()
	c.TopicID, c.PartitionID, c.Leader = topicID(n), partition, leader
	w.apply(c)
}

func (w *world) remove(n int) {
	w.t.Helper()
	r := schema.NewRemoveTopicRecord()
	r.TopicID = topicID(n)
	w.apply(r)
}

// end returns the log end offset of partition 0.
func (w *world) end(topic string) int64 {
	rep, err := w.set.Lookup(topic, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	return rep.Log().EndOffset()
}

// replicate simulates a fetch by a follower at the given offset.
func (w *world) replicate(topic string, partition int32, follower kafka.BrokerID, offset kafka.Offset) {
	w.t.Helper()
	rep, err := w.set.Lookup(topic, partition)
	if err != nil {
		w.t.Fatal(err)
	}
	_, epoch := rep.Leads()
	var out replica.Read
	err = rep.Read(w.now, replica.Reader{Follower: follower, FollowerEpoch: 100 + kafka.BrokerEpoch(follower)},
		replica.ReadRequest{Offset: offset, MaxBytes: 1 << 20, LeaderEpoch: epoch, LastFetchedEpoch: -1}, &out)
	if err != nil {
		w.t.Fatal(err)
	}
	out.Records.Release()
}

// request returns a request with its encoded body.
func (w *world) request(req kmsg.Request) *rpc.Request {
	body := schema.AppendMessage(nil, req)
	return &rpc.Request{
		Key: req.Key(), Version: req.GetVersion(), CorrelationID: 5, ClientID: "client", HasClientID: true,
		Body: body, Size: len(body), Received: w.now, Now: w.now, Conn: w.conn,
	}
}

// begin calls a handler and then overwrites the body because a real connection reuses its buffer.
func (w *world) begin(h rpc.Handler, req kmsg.Request) (*rpc.Request, *rpc.Pending) {
	r := w.request(req)
	p := h(r)
	for i := range r.Body {
		r.Body[i] = 0xee
	}
	r.Body = nil
	return r, p
}

// finish completes a Pending, letting it expire if it isn't done yet.
func finish(r *rpc.Request, p *rpc.Pending) {
	for p != nil && p.Resume != nil {
		r.Response = rpc.Response{}
		done, _ := p.Done()
		p = p.Resume(r, !done)
	}
	if p == nil {
		return
	}
	done, expired := p.Done()
	if !done {
		p.Expire()
		expired = true
	}
	r.Response = rpc.Response{}
	p.Finish(r, expired)
}

// answer decodes a handler's response.
func answer[T kmsg.Response](t testing.TB, r *rpc.Request, into T) T {
	t.Helper()
	if r.Response.Fail != nil {
		t.Fatalf("the request ended its connection: %v", r.Response.Fail)
	}
	into.SetVersion(r.Version)
	if err := schema.ReadResponse(into, sent(t, &r.Response)); err != nil {
		t.Fatalf("answer of version %d: %v", r.Version, err)
	}
	return into
}

// sent returns a response's bytes as they would be sent and releases its file ranges.
func sent(t testing.TB, r *rpc.Response) []byte {
	t.Helper()
	var out []byte
	from := 0
	for _, p := range r.Parts {
		out = append(out, r.Buf[from:p.At]...)
		b := make([]byte, p.Len())
		if _, err := p.ReadAt(b, 0); err != nil && err != io.EOF {
			t.Fatal(err)
		}
		p.Release()
		out = append(out, b...)
		from = p.At
	}
	return append(out, r.Buf[from:]...)
}

// call sends a request to a handler, completes it, and decodes the response.
func call[T kmsg.Response](w *world, h rpc.Handler, req kmsg.Request, into T) T {
	w.t.Helper()
	r, p := w.begin(h, req)
	finish(r, p)
	return answer(w.t, r, into)
}

// batchOf returns a batch with one record for each value.
func batchOf(t testing.TB, values ...string) []byte {
	return producerBatch(t, kafka.NoProducerID, kafka.NoSequence, false, values...)
}

func producerBatch(t testing.TB, id kafka.ProducerID, sequence int32, transactional bool, values ...string) []byte {
	t.Helper()
	o := recordtest.Plain()
	if id >= 0 {
		o = recordtest.Sequenced(id, sequence)
		o.Transactional = transactional
	}
	return recordtest.Batch(t, o, start.UnixMilli(), values...)
}

// valuesOf returns the values of a fetched partition's records.
func valuesOf(t testing.TB, b []byte) (values []string) {
	t.Helper()
	for len(b) > 0 {
		batch, rest, err := record.Next(b)
		if err != nil {
			t.Fatalf("%d bytes are no batch: %v", len(b), err)
		}
		if batch == nil {
			break // the fetch limit truncated this batch
		}
		n := int(binary.BigEndian.Uint32(batch[57:]))
		// The records have no keys or headers. Each consists of its length, attributes, two deltas,
		// -1, the value's length, the value, and 0.
		body := bytes.NewReader(batch[61:])
		for range n {
			_, _ = binary.ReadVarint(body)
			_, _ = body.ReadByte()
			_, _ = binary.ReadVarint(body)
			_, _ = binary.ReadVarint(body)
			_, _ = binary.ReadVarint(body)
			size, _ := binary.ReadVarint(body)
			v := make([]byte, size)
			if _, err := io.ReadFull(body, v); err != nil {
				t.Fatal(err)
			}
			_, _ = binary.ReadVarint(body)
			values = append(values, string(v))
		}
		b = rest
	}
	return values
}

func code(e *kerr.Error) int16 {
	if e == nil {
		return 0
	}
	return e.Code
}
