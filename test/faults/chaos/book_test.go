//go:build integration || system

package chaos

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	brokerFlag = flag.String("broker", "highwater", "who is tried: highwater or kafka")
	seed       = flag.Uint64("seed", 1, "for the moments of the kills; 0: a new one")
	serveIn    = flag.Duration("serve", 0, "how soon a started node must acknowledge a record; 0: no limit")
	timed      = flag.Bool("timed", false, "fail if a stop, a refusal or a recovery takes longer than its goal; needs a quiet machine")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if peer.Software(*brokerFlag) == peer.Kafka {
		wait.Patience = 5 * time.Minute // three JVMs share the machine with the clients
	}
	m.Run()
}

// sized returns full, or short with -short.
func sized[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

const (
	topic      = "chaos"
	partitions = 6
	steady     = 2 // producers that run throughout all rounds; each round adds one more
)

// ack is an acknowledged record.
type ack struct {
	session, partition int32
	// n numbers the records of a session in a partition and is part of the record's value.
	n           int64
	offset      int64
	sent, acked time.Time
}

// read is a record that a consumer received while the producers were writing.
type read struct {
	session, partition int32
	n, offset          int64
}

// book tracks the sent, received and acknowledged records of a topic's clients.
type book struct {
	topic   string
	burst   int32 // a producer sends the records of this many milliseconds at once
	acked   atomic.Int64
	counts  [partitions]atomic.Int64 // acknowledged records per partition
	mu      sync.Mutex               // guards the fields below
	acks    []ack
	reads   []read
	sent    map[[2]int32]int64 // session, partition → records passed to the client
	errs    []error
	slowest time.Duration // maximum time between sending a record and its acknowledgement
}

func newBook(topic string) *book { return &book{topic: topic, burst: 1, sent: map[[2]int32]int64{}} }

// newLightBook is for a load in the background. With -short, it has as many records in a tenth of
// the requests, which leaves the CPU to other tests.
func newLightBook(topic string) *book {
	b := newBook(topic)
	b.burst = sized[int32](1, 10)
	return b
}

func (b *book) take(a ack) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acks = append(b.acks, a)
	if !a.sent.IsZero() {
		b.slowest = max(b.slowest, a.acked.Sub(a.sent))
	}
	b.acked.Add(1)
	b.counts[a.partition].Add(1)
}

func (b *book) fail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.errs = append(b.errs, err)
}

// report fails the test for each error reported by a client and prints the first ten.
func (b *book) report(t *testing.T) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, err := range b.errs {
		if i == 10 {
			t.Errorf("… %d errors in all", len(b.errs))
			break
		}
		t.Error(err)
	}
}

// impatient returns the options for a producer that finds a new leader as soon as there is one.
func impatient() []kgo.Opt {
	return []kgo.Opt{
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }), kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.DialTimeout(time.Second),
		// Otherwise the client mistakes a node that was killed just after accepting a connection
		// for one requiring SASL.
		kgo.AlwaysRetryEOF(),
	}
}

// producer writes to all partitions in turn until ctx ends and then waits for all outstanding
// responses.
func (b *book) producer(ctx context.Context, addrs []string, session int32, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.DefaultProduceTopic(b.topic), kgo.MaxBufferedRecords(500), kgo.ProducerLinger(time.Millisecond), kgo.ClientID(fmt.Sprintf("session-%d", session)))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	tick := time.NewTicker(time.Duration(b.burst) * time.Millisecond)
	defer tick.Stop()
	var next [partitions]int64
	for i := int32(0); ; i++ {
		p := i % partitions
		n := next[p]
		next[p]++
		value := fmt.Appendf(nil, "%d/%d/%d/%s", session, p, n, strings.Repeat("v", int(n*37%700)))
		// Never give up on a record. Without a response, we wouldn't know whether it is in the log.
		sent := time.Now()
		cl.Produce(context.Background(), &kgo.Record{Partition: p, Value: value}, func(r *kgo.Record, err error) {
			if err != nil {
				b.fail(fmt.Errorf("session %d, partition %d, record %d: %w", session, p, n, err))
				return
			}
			b.take(ack{session, p, n, r.Offset, sent, time.Now()})
		})
		if (i+1)%(5*b.burst) != 0 {
			continue
		}
		select {
		case <-ctx.Done():
			if err := cl.Flush(context.Background()); err != nil {
				return err
			}
			b.mu.Lock()
			defer b.mu.Unlock()
			for p, n := range next {
				b.sent[[2]int32{session, int32(p)}] = n
			}
			return nil
		case <-tick.C:
		}
	}
}

// pause sleeps. These tests need real time because they act at random moments.
func pause(d time.Duration) { <-time.After(d) }

// verify reads all records and checks them against the book.
func (b *book) verify(t *testing.T, addrs ...string) {
	t.Helper()
	type place struct {
		session, partition int32
		n                  int64
	}
	at := map[[2]int64]place{} // by partition and offset
	next := map[[2]int32]int64{}
	ends := ends(t, b.topic, addrs...)
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumePartitions(func() map[string]map[int32]kgo.Offset {
		m := map[int32]kgo.Offset{}
		for p := range int32(partitions) {
			m[p] = kgo.NewOffset().At(0)
		}
		return map[string]map[int32]kgo.Offset{b.topic: m}
	}()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var read, total int64
	for _, e := range ends {
		total += e
	}
	bad := 0
	for read < total {
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			t.Fatalf("read back: %v; %d of %d records", err, read, total)
		}
		fs.EachRecord(func(r *kgo.Record) {
			read++
			var p place
			if _, err := fmt.Sscanf(string(r.Value), "%d/%d/%d/", &p.session, &p.partition, &p.n); err != nil || p.partition != r.Partition {
				t.Errorf("partition %d, offset %d: a foreign record %.50q", r.Partition, r.Offset, r.Value)
			}
			key := [2]int32{p.session, p.partition}
			if p.n != next[key] {
				bad++
				if bad <= 10 {
					t.Errorf("partition %d, offset %d: record %d of session %d, want %d: %s", r.Partition, r.Offset, p.n, p.session, next[key],
						map[bool]string{true: "a duplicate or out of order", false: "one is missing"}[p.n < next[key]])
				}
			}
			next[key] = p.n + 1
			at[[2]int64{int64(r.Partition), r.Offset}] = p
		})
	}
	for _, a := range b.acks {
		if got, ok := at[[2]int64{int64(a.partition), a.offset}]; !ok || got != (place{a.session, a.partition, a.n}) {
			bad++
			if bad <= 10 {
				t.Errorf("partition %d, offset %d: record %d of session %d was acknowledged, %+v is there (%v)", a.partition, a.offset, a.n, a.session, got, ok)
			}
		}
	}
	for _, r := range b.reads {
		if got, ok := at[[2]int64{int64(r.partition), r.offset}]; !ok || got != (place{r.session, r.partition, r.n}) {
			bad++
			if bad <= 10 {
				t.Errorf("partition %d, offset %d: a consumer got record %d of session %d, %+v is there (%v)", r.partition, r.offset, r.n, r.session, got, ok)
			}
		}
	}
	if len(b.errs) == 0 { // every record was acknowledged
		for key, n := range b.sent {
			if next[key] != n {
				t.Errorf("session %d, partition %d: %d records in the log, %d were sent", key[0], key[1], next[key], n)
			}
		}
	}
	if bad > 10 {
		t.Errorf("… %d faults in all", bad)
	}
}

// call sends one request on its own connection.
func call(addr string, q kmsg.Request, version int16) (kmsg.Response, error) {
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := sendRequest(c, q, version); err != nil {
		return nil, err
	}
	return readResponse(c, q)
}

// localClient is the client id that a standby answers itself.
const localClient = "highwater-local"

func sendRequest(c net.Conn, q kmsg.Request, version int16) error {
	c.SetDeadline(time.Now().Add(10 * time.Second))
	q.SetVersion(version)
	_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID(localClient)).AppendRequest(nil, q, 1))
	return err
}

func readResponse(c net.Conn, q kmsg.Request) (kmsg.Response, error) {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, min(binary.BigEndian.Uint32(size[:]), 64<<20))
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	a := q.ResponseKind()
	body = body[4:]
	if a.IsFlexible() {
		body = body[1:]
	}
	return a, a.ReadFrom(body)
}

func create(t *testing.T, addr, name string, n int32, configs ...string) {
	t.Helper()
	createReplicated(t, addr, name, n, 1, configs...)
}

func createReplicated(t *testing.T, addr, name string, n int32, replicas int16, configs ...string) {
	t.Helper()
	a, err := call(addr, peer.CreateTopics(peer.NewTopic(name, n, replicas, configs...)), 4)
	if err != nil {
		t.Fatal(err)
	}
	if c := a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; c != 0 {
		t.Fatalf("create %s: code %d", name, c)
	}
}

// acknowledges writes one record to the topic probe, and retries until the node acknowledges it.
func acknowledges(addr string) error {
	return wait.Poll(func() error { _, err := produce(addr, "probe", 0, acksAll); return err })
}

// probe returns a batch with one record.
var probe = func() []byte {
	b := []byte{
		0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
		0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1,
		14, 0, 0, 0, 1, 2, 'p', 0,
	}
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[17:], crc(b[21:]))
	return b
}()

// ends returns the log end offsets of the topic's partitions.
func ends(t *testing.T, topic string, addrs ...string) []int64 {
	t.Helper()
	q := kmsg.NewPtrListOffsetsRequest()
	q.ReplicaID = -1
	qt := kmsg.NewListOffsetsRequestTopic()
	qt.Topic = topic
	for p := range int32(partitions) {
		x := kmsg.NewListOffsetsRequestTopicPartition()
		x.Partition, x.Timestamp = p, -1
		qt.Partitions = append(qt.Partitions, x)
	}
	q.Topics = append(q.Topics, qt)
	var out []int64
	wait.For(t, "the log ends of "+topic, func() error {
		out = slices.Repeat([]int64{-1}, partitions)
		var err error
		for _, addr := range addrs {
			a, failed := call(addr, q, 4)
			if failed != nil {
				err = failed
				continue
			}
			for _, p := range a.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
				if p.ErrorCode == 0 { // only the partition's leader responds
					out[p.Partition] = p.Offset
				}
			}
		}
		if slices.Contains(out, -1) {
			return errors.Join(fmt.Errorf("they are %v", out), err)
		}
		return nil
	})
	return out
}

func crc(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
