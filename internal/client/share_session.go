package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ackGap acknowledges an acquired offset that has no record, or only a transaction's marker.
const ackGap kgo.AckStatus = 0

// closeEpoch ends a session. The broker then releases the records that the member still holds.
const closeEpoch = -1

type sharePartition struct {
	topic     [16]byte
	partition int32
}

type ackRange = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// shareAcks contains acknowledgements that go to a broker together.
type shareAcks map[sharePartition][]ackRange

func (a shareAcks) add(p sharePartition, first, last int64, kind kgo.AckStatus) {
	if n := len(a[p]); n > 0 {
		if previous := &a[p][n-1]; previous.LastOffset+1 == first && previous.AcknowledgeTypes[0] == int8(kind) {
			previous.LastOffset = last
			return
		}
	}
	a[p] = append(a[p], ackRange{FirstOffset: first, LastOffset: last, AcknowledgeTypes: []int8{int8(kind)}})
}

// sorted returns a partition's ranges in the order that brokers require.
func (a shareAcks) sorted(p sharePartition) []ackRange {
	slices.SortFunc(a[p], func(x, y ackRange) int { return cmp.Compare(x.FirstOffset, y.FirstOffset) })
	return a[p]
}

func (a shareAcks) renew() bool {
	for _, ranges := range a {
		if slices.ContainsFunc(ranges, func(r ackRange) bool { return r.AcknowledgeTypes[0] == int8(kgo.AckRenew) }) {
			return true
		}
	}
	return false
}

// shareSession is a member's session with one broker. It has one request at a time.
type shareSession struct {
	broker *kgo.Broker
	epoch  int32            // of the next request; 0 opens the session
	wanted []sharePartition // assigned to the member, and led by this broker
	known  []sharePartition // the partitions that the broker has in the session
	acks   shareAcks        // not sent yet

	busy    bool      // a request is in flight
	retryAt time.Time // no fetch starts earlier
	// failures counts the fetches in a row that brought only errors.
	failures int
}

// takeAcks returns the acknowledgements for the next request.
func (s *shareSession) takeAcks() (acks shareAcks) {
	acks, s.acks = s.acks, shareAcks{}
	return acks
}

// acksFitFetch reports whether a fetch can carry the acknowledgements. A fetch would add their
// partitions to the session, and one with a renewal must not ask for records.
func (s *shareSession) acksFitFetch() bool {
	for p := range s.acks {
		if !slices.Contains(s.wanted, p) {
			return false
		}
	}
	return len(s.acks) == 0 || (s.epoch > 0 && !s.acks.renew())
}

// fill adds the session's part to a fetch, and returns the acknowledgements in it.
func (s *shareSession) fill(req *kmsg.ShareFetchRequest) shareAcks {
	acks, t := s.takeAcks(), kmsg.ShareFetchRequestTopic{TopicID: s.wanted[0].topic}
	for _, p := range s.wanted {
		part := kmsg.ShareFetchRequestTopicPartition{Partition: p.partition}
		for _, r := range acks.sorted(p) {
			part.AcknowledgementBatches = append(part.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(r))
		}
		if acks[p] != nil || !slices.Contains(s.known, p) {
			t.Partitions = append(t.Partitions, part)
		}
	}
	if t.Partitions != nil {
		req.Topics = append(req.Topics, t)
	}
	for _, p := range s.known {
		if !slices.Contains(s.wanted, p) {
			req.ForgottenTopicsData = append(req.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: p.topic, Partitions: []int32{p.partition}})
		}
	}
	req.ShareSessionEpoch, s.known = s.epoch, s.wanted
	return acks
}

func acknowledgeRequest(m *shareMember, epoch int32, acks shareAcks) *kmsg.ShareAcknowledgeRequest {
	req := &kmsg.ShareAcknowledgeRequest{GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: epoch, IsRenewAck: acks.renew()}
	for p := range acks {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != p.topic {
			req.Topics = append(req.Topics, kmsg.ShareAcknowledgeRequestTopic{TopicID: p.topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.partition, AcknowledgementBatches: acks.sorted(p)})
	}
	return req
}

// answered ends a request. After an error of the whole request, the broker may have lost the
// session, so the next fetch opens a new one.
func (s *shareSession) answered(err error) {
	s.busy, s.epoch = false, max(s.epoch+1, 1) // 1 follows the largest number
	if err != nil {
		s.epoch, s.known = 0, nil
	}
}

// acquisition is the Context of the records in one acquired range.
type acquisition struct {
	context.Context
	session *shareSession
	from    sharePartition
	count   int16
}

// DeliveryCount returns how often a share group has delivered a record, or 0 outside of one.
func DeliveryCount(r *kgo.Record) int {
	if a, ok := r.Context.(*acquisition); ok {
		return int(a.count)
	}
	return 0
}

// fetchedPartition is the decoded part of a response for one partition.
type fetchedPartition struct {
	sharePartition
	records []*kgo.Record
	gaps    []ackRange
	// largest is the number of records in the largest batch.
	largest     int
	err, ackErr error
	// later has the batches that were over the budget, or is nil.
	later *encodedPartition
}

// encodedPartition is the part of a response for one partition that has not been decoded yet.
type encodedPartition struct {
	sharePartition
	options kgo.ProcessFetchPartitionOpts // the offsets before its Offset are decoded
	rest    kmsg.ShareFetchResponseTopicPartition
}

// postponedFetch is the rest of a response that was too large to decompress at once. Fetching it
// again would bring its records closer to their limit of deliveries.
type postponedFetch struct {
	session *shareSession
	asked   int64 // what the fetch still holds of the allowance
	parts   []*encodedPartition
}

// decode keeps the acquired records of the batches. An acquired offset is only a gap if it lies in
// the part that could be read, because the broker never delivers a gap again.
func (e encodedPartition) decode(s *shareSession, d *responseBudget) fetchedPartition {
	f, o, p := fetchedPartition{sharePartition: e.sharePartition}, e.options, &e.rest
	raw := kmsg.FetchResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode, RecordBatches: p.Records}
	read, end := kgo.ProcessFetchPartition(o, &raw, d, func(b kgo.FetchBatchMetrics) {
		f.largest = max(f.largest, b.NumRecords)
		d.OnFetchBatchRead(kgo.BrokerMetadata{}, o.Topic, o.Partition, b)
		if d.refusal == nil { // franz-go has checked the batch's length
			const lengthAt, lengthEnd = 8, 12
			p.Records = p.Records[lengthEnd+binary.BigEndian.Uint32(p.Records[lengthAt:]):]
		}
	})
	f.records, f.err = read.Records[:0], cmp.Or(read.Err, d.refusal)
	if errors.Is(d.refusal, ErrOverBudget) {
		later := e
		later.options.Offset = end
		f.later, f.err = &later, nil
	}
	d.refusal = nil
	rest := read.Records
	for _, r := range p.AcquiredRecords {
		a, next := &acquisition{context.Background(), s, f.sharePartition, r.DeliveryCount}, max(r.FirstOffset, o.Offset)
		gapUntil := func(offset int64) {
			if offset > next {
				f.gaps = append(f.gaps, ackRange{FirstOffset: next, LastOffset: offset - 1})
			}
		}
		for ; len(rest) > 0 && rest[0].Offset <= r.LastOffset; rest = rest[1:] {
			if record := rest[0]; record.Offset >= next {
				gapUntil(record.Offset)
				record.Context, next = a, record.Offset+1
				f.records = append(f.records, record)
			}
		}
		gapUntil(min(r.LastOffset+1, end))
	}
	return f
}
