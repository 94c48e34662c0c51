package fetchloop

// These tests run a follower's fetchers against a fake leader that is as strict as Kafka's. It
// reads one request at a time from a connection, maintains sessions, and holds a request until
// there is new data.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// batch returns a batch with these values as records, with the given base offset and leader epoch.
func batch(t testing.TB, offset kafka.Offset, epoch kafka.LeaderEpoch, values ...string) []byte {
	b := recordtest.Batch(t, recordtest.Plain(), 1000, values...)
	binary.BigEndian.PutUint64(b, uint64(offset))
	binary.BigEndian.PutUint32(b[12:], uint32(epoch))
	return b
}

// log is the leader's log of a partition.
type log struct {
	batches    [][]byte
	start, end kafka.Offset
	fail       []int16 // error codes of the next responses
	diverging  *wire.FetchPartitionResponse
}

func (l *log) add(b []byte) {
	l.batches = append(l.batches, b)
	l.end = record.Batch(b).NextOffset()
}

type key struct {
	topic     kafka.TopicID
	partition int32
}

// leader is broker 1.
type leader struct {
	t    testing.TB
	at   peer.Endpoint
	wait sync.WaitGroup
	// beforeResponse, if not nil, can hold up the response to a fetch.
	beforeResponse func(session map[key]wire.FetchPartition)

	mu       sync.Mutex
	logs     map[key]*log
	conns    []net.Conn
	sessions int32 // number of sessions opened
	asked    []*wire.FetchRequest
	news     chan struct{} // closed and replaced when a log grows
}

func newLeader(t testing.TB) *leader {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &leader{t: t, at: peer.Endpoint{Host: "127.0.0.1", Port: uint16(l.Addr().(*net.TCPAddr).Port)}, logs: map[key]*log{}, news: make(chan struct{})}
	b.wait.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			b.mu.Lock()
			b.conns = append(b.conns, c)
			b.mu.Unlock()
			b.wait.Go(func() { b.serve(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		b.drop()
		b.change(func() {})
		b.wait.Wait()
	})
	return b
}

// drop closes all connections.
func (b *leader) drop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.conns {
		c.Close()
	}
	b.conns = nil
}

// change modifies the logs and wakes up waiting requests.
func (b *leader) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
	close(b.news)
	b.news = make(chan struct{})
}

func (b *leader) serve(c net.Conn) {
	defer c.Close()
	var session map[key]wire.FetchPartition
	var id, epoch int32
	for {
		var size [4]byte
		if _, err := io.ReadFull(c, size[:]); err != nil {
			return
		}
		frame := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(c, frame); err != nil {
			return
		}
		api, version := int16(binary.BigEndian.Uint16(frame)), int16(binary.BigEndian.Uint16(frame[2:]))
		body := frame[10+binary.BigEndian.Uint16(frame[8:]):]
		out := append(make([]byte, 4), frame[4:8]...)
		if api != 18 {
			body, out = body[1:], append(out, 0)
		} else {
			body = nil
		}
		if api == 1 {
			req := new(wire.FetchRequest)
			if !req.Decode(body, version, nil) {
				b.t.Error("a malformed Fetch")
				return
			}
			b.mu.Lock()
			b.asked = append(b.asked, req)
			switch {
			case req.SessionEpoch == 0:
				b.sessions++
				session, id, epoch = map[key]wire.FetchPartition{}, b.sessions, 1
			case req.SessionEpoch == -1 && req.SessionID == id:
				clear(session)
			case req.SessionID != id || req.SessionEpoch != epoch:
				b.t.Errorf("session %d epoch %d, want %d and %d", req.SessionID, req.SessionEpoch, id, epoch)
			default:
				epoch++
			}
			b.mu.Unlock()
			for _, t := range req.Topics {
				for _, p := range t.Partitions {
					session[key{t.ID, p.Partition}] = p
				}
			}
			for _, t := range req.Forgotten {
				for _, p := range t.Partitions {
					delete(session, key{t.ID, p})
				}
			}
			out = b.fetch(out, version, req, id, session)
			if b.beforeResponse != nil {
				b.beforeResponse(session)
			}
		} else {
			out = b.other(out, api, version, body)
		}
		binary.BigEndian.PutUint32(out, uint32(len(out)-4))
		if _, err := c.Write(out); err != nil {
			return
		}
	}
}

func (b *leader) fetch(out []byte, version int16, req *wire.FetchRequest, id int32, session map[key]wire.FetchPartition) []byte {
	deadline := time.After(time.Duration(req.MaxWaitMs) * time.Millisecond)
	resp := wire.GetFetchResponse()
	defer resp.Put()
	for late := false; ; {
		resp.Reset()
		resp.SessionID = id
		news := req.SessionEpoch == 0 || len(session) == 0 // nothing to wait for
		b.mu.Lock()
		for k, p := range session {
			l := b.logs[k]
			q := wire.FetchPartitionResponse{Partition: k.partition, HighWatermark: l.end, LastStableOffset: l.end, LogStartOffset: l.start, DivergingEpoch: -1, DivergingEndOffset: -1,
				LeaderID: -1, LeaderEpoch: -1, SnapshotEndOffset: -1, SnapshotEpoch: -1, PreferredReadReplica: -1}
			switch {
			case len(l.fail) > 0:
				q.ErrorCode, l.fail = l.fail[0], l.fail[1:]
			case l.diverging != nil:
				q.DivergingEpoch, q.DivergingEndOffset, l.diverging = l.diverging.DivergingEpoch, l.diverging.DivergingEndOffset, nil
			case p.FetchOffset < l.start || p.FetchOffset > l.end:
				q.ErrorCode = kerr.OffsetOutOfRange.Code
			default:
				for _, x := range l.batches {
					if record.Batch(x).NextOffset() > p.FetchOffset {
						q.Records = append(q.Records, x...)
					}
				}
			}
			has := len(q.Records) > 0 || q.ErrorCode != 0 || q.DivergingEpoch != -1
			if has || req.SessionEpoch == 0 {
				news = news || has
				*resp.Add("", k.topic, k.partition) = q
			}
		}
		changed := b.news
		b.mu.Unlock()
		if news || late || req.MaxWaitMs == 0 {
			var r rpc.Response
			r.Buf = out
			resp.AppendTo(&r, version)
			return r.Buf
		}
		select {
		case <-changed:
		case <-deadline:
			late = true
		}
	}
}

func (b *leader) other(out []byte, api, version int16, body []byte) []byte {
	req := kmsg.RequestForKey(api)
	req.SetVersion(version)
	resp := req.ResponseKind()
	resp.SetVersion(version)
	switch m := resp.(type) {
	case *kmsg.ApiVersionsResponse:
		m.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: 1, MinVersion: 4, MaxVersion: 18}, {ApiKey: 2, MinVersion: 1, MaxVersion: 11}}
	case *kmsg.ListOffsetsResponse:
		q := req.(*kmsg.ListOffsetsRequest)
		if err := schema.ReadRequest(q, body); err != nil {
			b.t.Error(err)
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, t := range q.Topics {
			rt := kmsg.NewListOffsetsResponseTopic()
			rt.Topic = t.Topic
			for _, p := range t.Partitions {
				l := b.logs[key{metadatatest.TopicID(1), p.Partition}]
				rp := kmsg.NewListOffsetsResponseTopicPartition()
				rp.Partition, rp.Offset = p.Partition, l.end
				if p.Timestamp == earliest {
					rp.Offset = l.start
				}
				rt.Partitions = append(rt.Partitions, rp)
			}
			m.Topics = append(m.Topics, rt)
		}
	}
	return resp.AppendTo(out)
}

// follower is broker 2. It has replicas of topic 1, "t", whose partitions are led by broker 1.
type follower struct {
	throttled replica.Throttled
	t         testing.TB
	set       *replica.Set
	loop      *Loop
	delta     *metadata.Delta

	holdStarts atomic.Bool // no start is stored
}

func newFollower(t testing.TB, l *leader, edit func(*Options)) *follower {
	f := &follower{t: t, delta: metadatatest.NewDelta(t)}
	client := peer.New(peer.Config{Backoff: time.Millisecond}, slog.New(slog.DiscardHandler))
	o := Options{
		ID: 2, Client: client, Log: slog.New(slog.DiscardHandler), Fetchers: 1, MaxWait: 300 * time.Millisecond, MinBytes: 1, MaxBytes: 1 << 20,
		PartitionBytes: 1 << 20, Backoff: 50 * time.Millisecond, Timeout: 10 * time.Second,
		Endpoint:    func(id kafka.BrokerID) (peer.Endpoint, bool) { return l.at, id == 1 },
		BrokerEpoch: func() kafka.BrokerEpoch { return 102 },
		Version:     func() int16 { return 17 },
	}
	if edit != nil {
		edit(&o)
	}
	f.loop = New(o)
	replicas := replicatest.Options(t, 2)
	replicas.LagMax, replicas.Following = time.Minute, f.loop.Update
	store := replicas.StoreStart
	replicas.StoreStart = func(r *replica.Replica) {
		if !f.holdStarts.Load() {
			store(r)
		}
	}
	fail := replicas.Note
	replicas.Note = func(msg string, p kafka.TopicPartition, err error) {
		if !strings.HasPrefix(msg, "saved records") { // tests truncate below the high watermark
			fail(msg, p, err)
		}
	}
	config := replicas.Config
	replicas.Config = func(image *metadata.Image, topic string) replica.TopicConfig {
		c := config(image, topic)
		c.FollowerThrottled = f.throttled
		return c
	}
	f.set = replica.NewSet(replicas)
	t.Cleanup(func() { f.loop.Stop(); client.Close() })
	f.apply(metadatatest.Topic(1, "t"))
	return f
}

func (f *follower) apply(records ...schema.Record) {
	metadatatest.Replay(f.t, f.delta, records...)
	image, changes := f.delta.Apply()
	f.set.Apply(time.Now(), image, changes)
}

// follow adds a partition that the broker follows.
func (f *follower) follow(partition int32) *replica.Replica {
	f.apply(metadatatest.Partition(1, partition, 1, 2))
	r, err := f.set.Lookup("t", partition)
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

// catchUp waits until a partition has caught up with its leader.
func (f *follower) catchUp(l *leader, r *replica.Replica) {
	f.t.Helper()
	wait.For(f.t, fmt.Sprint(r.Partition(), " to catch up"), func() error {
		l.mu.Lock()
		x := l.logs[key{r.TopicID(), r.Partition().Partition}]
		want := slices.Concat(x.batches...)
		last := x.end
		l.mu.Unlock()
		if r.Log().EndOffset() != last || r.HighWatermark() != last {
			return fmt.Errorf("it ends at %d with high watermark %d, want %d", r.Log().EndOffset(), r.HighWatermark(), last)
		}
		got := make([]byte, r.Log().Size())
		if len(got) > 0 {
			s, err := r.Log().Read(r.Log().LogStartOffset(), len(got), true, last)
			if err != nil {
				f.t.Fatal(err)
			}
			if _, err := s.ReadAt(got, 0); err != nil {
				f.t.Fatal(err)
			}
			s.Release()
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("its %d bytes differ from the leader's %d", len(got), len(want))
		}
		return nil
	})
}

func TestCopies(t *testing.T) {
	l := newLeader(t)
	f := newFollower(t, l, nil)
	for p := range int32(3) {
		l.logs[key{metadatatest.TopicID(1), p}] = new(log)
	}
	one := l.logs[key{metadatatest.TopicID(1), 0}]
	one.add(batch(t, 0, 0, "a", "b"))
	r := f.follow(0)
	f.catchUp(l, r)
	l.change(func() { one.add(batch(t, 2, 0, "c")) })
	f.catchUp(l, r)

	// Another partition is added while the leader is holding the request.
	second := f.follow(1)
	l.change(func() { l.logs[key{metadatatest.TopicID(1), 1}].add(batch(t, 0, 0, "x")) })
	f.catchUp(l, second)
	if l.sessions != 1 {
		t.Errorf("%d sessions", l.sessions)
	}

	// After a lost connection, the follower should start a new session and close the old one.
	l.drop()
	l.change(func() { one.add(batch(t, 3, 0, "d")) })
	f.catchUp(l, r)
	l.mu.Lock()
	i := slices.IndexFunc(l.asked[1:], func(q *wire.FetchRequest) bool { return q.SessionEpoch == 0 })
	if i < 0 || l.asked[i+1].SessionID != 1 || len(l.asked[i+1].Topics) != 1 || len(l.asked[i+1].Topics[0].Partitions) != 2 {
		t.Errorf("no full fetch with the old session's id after the connection was lost")
	}
	l.mu.Unlock()
}

// These are the possible responses of a leader without records.
func TestAnswers(t *testing.T) {
	l := newLeader(t)
	f := newFollower(t, l, nil)
	one := new(log)
	l.logs[key{metadatatest.TopicID(1), 0}] = one
	one.add(batch(t, 0, 0, "a", "b"))
	one.add(batch(t, 2, 0, "c"))
	one.add(batch(t, 3, 0, "d"))
	r := f.follow(0)
	f.catchUp(l, r)

	l.change(func() { // another leader's history, from offset 2 onward
		one.batches = one.batches[:1]
		one.add(batch(t, 2, 0, "other"))
		one.diverging = &wire.FetchPartitionResponse{DivergingEpoch: 0, DivergingEndOffset: 2}
	})
	f.catchUp(l, r)

	l.change(func() { // transient errors
		one.fail = []int16{kerr.NotLeaderOrFollower.Code, kerr.UnknownLeaderEpoch.Code, kerr.KafkaStorageError.Code, kerr.FencedLeaderEpoch.Code}
		one.add(batch(t, 3, 0, "e"))
	})
	f.catchUp(l, r)

	l.change(func() { // a corrupt batch is fetched again
		bad := batch(t, 4, 0, "f")
		bad[len(bad)-2] ^= 1
		one.batches = append(one.batches, bad)
		one.end = 5
	})
	<-time.After(20 * time.Millisecond)
	if r.Log().EndOffset() != 4 {
		t.Fatalf("a damaged batch was taken: the log ends at %d", r.Log().EndOffset())
	}
	l.change(func() { one.batches[len(one.batches)-1] = batch(t, 4, 0, "f") })
	f.catchUp(l, r)

	l.change(func() { // retention has removed everything that the follower has
		one.batches, one.start = nil, 100
		one.add(batch(t, 100, 0, "z"))
	})
	f.catchUp(l, r)
	if r.Log().LogStartOffset() != 100 {
		t.Errorf("the log starts at %d", r.Log().LogStartOffset())
	}
}

func TestDefaultFetchers(t *testing.T) {
	f := func(processors, brokers, logDirs, want int) {
		t.Helper()
		if got := DefaultFetchers(processors, brokers, logDirs); got != want {
			t.Errorf("%d processors, %d brokers, %d directories: %d, want %d", processors, brokers, logDirs, got, want)
		}
	}
	f(1, 0, 0, 1)
	f(4, 3, 1, 1)
	f(8, 3, 1, 2)
	f(16, 3, 1, 4)
	f(128, 3, 1, 4)
	f(16, 3, 4, 1)
	f(64, 100, 1, 1)
}
