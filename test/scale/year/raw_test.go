//go:build integration

package year

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// rawConn is a client that costs little, and does nothing by itself.
type rawConn struct {
	net.Conn
	t *testing.T
}

func dial(t *testing.T, address string) rawConn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	must(t, err)
	return rawConn{conn, t}
}

// dialLeader connects to the leader of the partition that rawConn writes and reads.
func (s *site) dialLeader() rawConn {
	return dial(s.t, s.members[s.describe(rawPartition.number).Leader-s.members[0].id].plain)
}

// rawPartition never moves, so it is as old as its cluster.
var rawPartition = partition{orders, 2}

func encode(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

func (c rawConn) call(req kmsg.Request) kmsg.Response {
	resp, err := c.exchange(req)
	if err != nil {
		c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp
}

func (c rawConn) exchange(req kmsg.Request) (kmsg.Response, error) {
	var size uint32
	err := c.SetDeadline(time.Now().Add(wait.Patience))
	_, sendErr := c.Write(encode(req))
	if err := errors.Join(err, sendErr, binary.Read(c, binary.BigEndian, &size)); err != nil {
		return nil, err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	header, resp := 4, req.ResponseKind()
	if resp.IsFlexible() {
		header++
	}
	return resp, resp.ReadFrom(body[header:])
}

func (c rawConn) check(code int16) {
	if code != 0 {
		c.t.Helper()
		must(c.t, kerr.ErrorForCode(code))
	}
}

// rawProducer is an idempotent producer for one partition.
type rawProducer struct {
	conn     rawConn
	id       int64
	sequence int32
}

func (c rawConn) newProducer() *rawProducer {
	p := &rawProducer{conn: c}
	wait.For(c.t, "a producer id", func() error {
		resp := c.call(&kmsg.InitProducerIDRequest{Version: 1}).(*kmsg.InitProducerIDResponse)
		p.id = resp.ProducerID
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	return p
}

// write returns the record with its offset and time.
func (p *rawProducer) write(r *kgo.Record) *kgo.Record {
	result := p.conn.call(p.request(r)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	p.conn.check(result.ErrorCode)
	p.sequence++
	r.Offset = result.BaseOffset
	return r
}

func (p *rawProducer) request(r *kgo.Record) *kmsg.ProduceRequest {
	r.Timestamp = time.Now()
	record, now := kmsg.Record{Key: r.Key, Value: r.Value}, r.Timestamp.UnixMilli()
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := (&kmsg.RecordBatch{Magic: 2, FirstTimestamp: now, MaxTimestamp: now, ProducerID: p.id, FirstSequence: p.sequence,
		NumRecords: 1, Records: record.AppendTo(nil)}).AppendTo(nil)
	binary.BigEndian.PutUint32(batch[8:], uint32(len(batch)-12))
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	return &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: int32(wait.Patience.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: r.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: r.Partition, Records: batch}}}}}
}

// Session epochs with a meaning.
const (
	noSession  = -1
	newSession = 0
)

// fetch reads one batch.
func (c rawConn) fetch(p partition, offset int64, session, epoch int32) *kmsg.FetchResponse {
	resp := c.call(&kmsg.FetchRequest{Version: 8, ReplicaID: -1, MaxBytes: 1, IsolationLevel: 1, SessionID: session, SessionEpoch: epoch,
		Topics: []kmsg.FetchRequestTopic{{Topic: p.topic, Partitions: []kmsg.FetchRequestTopicPartition{{Partition: p.number, FetchOffset: offset, PartitionMaxBytes: 1}}}},
	}).(*kmsg.FetchResponse)
	for _, topic := range resp.Topics {
		c.check(topic.Partitions[0].ErrorCode)
	}
	return resp
}

// runJobs stands for short programs. Each writes one record as a new producer. Some also read it,
// and end without closing their fetch session.
func (s *site) runJobs() {
	conn := s.dialLeader()
	defer conn.Close()
	for i := range 500 {
		r := conn.newProducer().write(s.newRecord(rawPartition))
		s.ledger.add(r)
		if i%25 == 0 {
			// Only the second fetch makes the session watch its partition.
			session := conn.fetch(rawPartition, r.Offset, 0, newSession).SessionID
			conn.check(conn.fetch(rawPartition, r.Offset+1, session, 1).ErrorCode)
		}
	}
}

// stall leaves connections behind that have stopped at different points.
func (s *site) stall(m *member) {
	stopAfter := func(conn net.Conn, sent []byte) {
		must(s.t, conn.SetDeadline(time.Now().Add(wait.Patience)))
		_, err := conn.Write(sent)
		must(s.t, err)
		s.abandoned = append(s.abandoned, conn)
	}
	write := encode(new(rawProducer).request(&kgo.Record{Topic: orders, Value: make([]byte, 10_000)}))
	stopAfter(dial(s.t, m.plain), nil)
	stopAfter(dial(s.t, m.plain), write[:2])
	stopAfter(dial(s.t, m.plain), write[:len(write)-1])
	stopAfter(dial(s.t, m.plain), encode(&kmsg.MetadataRequest{Version: 8}))
	stopAfter(dial(s.t, m.secure), []byte{22, 3, 1}) // the start of a TLS handshake
	stopAfter(tls.Client(dial(s.t, m.secure), s.clientTLS()), encode(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "SCRAM-SHA-256"}))
}

// checkAbandoned checks that the nodes have closed the connections of stalled and vanished clients.
func (s *site) checkAbandoned() {
	for i, conn := range s.abandoned {
		must(s.t, conn.SetDeadline(time.Now().Add(wait.Patience)))
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			s.t.Fatalf("abandoned connection %d of %d is still open: %v", i+1, len(s.abandoned), err)
		}
		conn.Close()
	}
	s.abandoned = nil
}
