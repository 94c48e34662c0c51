package wire

// This file encodes and decodes Produce (API 0), versions 0 to 13. Version 9 added the flexible
// encoding, version 10 the tagged fields of the response (KIP-951), and version 13 topic IDs.

import (
	"sync"

	"github.com/highwater/highwater/internal/kafka"
)

// Produce is a Produce request and its response. Each partition is stored next to its response. A
// Produce comes from a pool and keeps its memory, so decoding doesn't allocate once it has
// processed a request of the same size.
type Produce struct {
	TransactionalID    string
	HasTransactionalID bool // not null
	Acks               int16
	TimeoutMs          int32
	Topics             []ProduceTopic

	// The response.
	ThrottleTimeMs int32
	NodeEndpoints  []NodeEndpoint // the addresses of the leaders in the response; version 10

	partitions []ProducePartition // of all topics
	ends       []int              // end of each topic's partitions
}

// ProduceTopic is a topic, identified by name below version 13 and by ID from then on.
type ProduceTopic struct {
	Name       string // the handler may set it at version 13, where it isn't sent
	ID         kafka.TopicID
	Partitions []ProducePartition
}

// ProducePartition contains the records to append to a partition, and the response for it.
type ProducePartition struct {
	Index int32
	// Records is a subslice of the request's body; nil means null. It is only valid until the
	// handler returns.
	Records []byte

	ErrorCode      int16
	BaseOffset     kafka.Offset
	LogAppendTime  int64         // -1 with CreateTime
	LogStartOffset kafka.Offset  // version 5
	RecordErrors   []RecordError // version 8
	ErrorMessage   *string       // version 8
	// LeaderID and LeaderEpoch identify the leader that the client should use instead, in version
	// 10 and later. They are not sent if both are -1.
	LeaderID    kafka.BrokerID
	LeaderEpoch kafka.LeaderEpoch
}

// RecordError identifies a record that was refused and caused its batch to fail.
type RecordError struct {
	BatchIndex int32
	Message    *string
}

// NodeEndpoint is the address of a broker. Responses contain the addresses of the leaders that
// clients should use instead (KIP-951).
type NodeEndpoint struct {
	NodeID kafka.BrokerID
	Host   string
	Port   int32
	Rack   *string
}

var produces = sync.Pool{New: func() any { return new(Produce) }}

// GetProduce takes a Produce from the pool.
func GetProduce() *Produce { return produces.Get().(*Produce) }

// Put returns p to the pool. p must not be used afterwards. If p has grown very large, it is left
// to the garbage collector instead.
func (p *Produce) Put() {
	clear(p.partitions)
	if cap(p.partitions) <= KeptPartitions && cap(p.Topics) <= KeptPartitions {
		produces.Put(p)
	}
}

// Entries returns the number of topics and partitions in the request.
func (p *Produce) Entries() int { return len(p.Topics) + len(p.partitions) }

// KeptPartitions limits the memory of pooled messages. Messages with room for more partitions are
// not returned to the pool.
const KeptPartitions = 4096

// Decode decodes the body of a request and returns false if Kafka would reject the request. intern
// returns the string for a topic name, to avoid allocating known names again. If intern is nil,
// every name is a new string.
func (p *Produce) Decode(body []byte, version int16, intern func([]byte) string) bool {
	flexible, byID := version >= 9, version >= 13
	d := Decoder{src: body}
	var id []byte
	if version >= 3 {
		id = d.String(flexible, true)
	}
	p.HasTransactionalID = id != nil
	if p.TransactionalID != string(id) {
		p.TransactionalID = string(id)
	}
	p.Acks, p.TimeoutMs = d.Int16(), d.Int32()
	p.ThrottleTimeMs, p.NodeEndpoints = 0, p.NodeEndpoints[:0]

	topicSize, partitionSize := 2+4, 4+4
	if flexible {
		topicSize, partitionSize = 1+1+1, 4+1+1
		if byID {
			topicSize = 16 + 1 + 1
		}
	}
	n := d.ArrayLen(flexible, topicSize)
	p.Topics, p.partitions, p.ends = p.Topics[:0], p.partitions[:0], p.ends[:0]
	for ; n > 0 && !d.failed; n-- {
		t := Extend(&p.Topics)
		t.ID = kafka.TopicID{}
		if byID {
			t.ID = d.UUID()
			t.Name = ""
		} else if name := d.String(flexible, false); t.Name != string(name) {
			t.Name = text(name, intern)
		}
		for m := d.ArrayLen(flexible, partitionSize); m > 0 && !d.failed; m-- {
			q := Extend(&p.partitions)
			*q = ProducePartition{
				Index: d.Int32(), Records: d.Records(flexible),
				BaseOffset: -1, LogAppendTime: -1, LogStartOffset: -1, LeaderID: -1, LeaderEpoch: -1,
				RecordErrors: q.RecordErrors[:0],
			}
			if flexible {
				d.SkipTags()
			}
		}
		if flexible {
			d.SkipTags()
		}
		p.ends = append(p.ends, len(p.partitions))
	}
	if flexible {
		d.SkipTags()
	}
	// Set these slices only now, because p.partitions may have been reallocated while it grew.
	start := 0
	for i, end := range p.ends {
		p.Topics[i].Partitions = p.partitions[start:end:end]
		start = end
	}
	return !d.failed
}

// Extend extends a slice by one element and returns a pointer to it. The element may still contain
// values from an earlier use.
func Extend[T any](s *[]T) *T {
	if len(*s) < cap(*s) {
		*s = (*s)[:len(*s)+1]
	} else {
		var zero T
		*s = append(*s, zero)
	}
	return &(*s)[len(*s)-1]
}

// text returns a topic name as a string.
func text(b []byte, intern func([]byte) string) string {
	if intern == nil {
		return string(b)
	}
	return intern(b)
}

// AppendResponse appends the body of the response.
func (p *Produce) AppendResponse(b []byte, version int16) []byte {
	flexible := version >= 9
	b = appendArrayLen(b, flexible, len(p.Topics))
	for i := range p.Topics {
		t := &p.Topics[i]
		if version >= 13 {
			b = append(b, t.ID[:]...)
		} else {
			b = AppendString(b, flexible, t.Name)
		}
		b = appendArrayLen(b, flexible, len(t.Partitions))
		for j := range t.Partitions {
			b = t.Partitions[j].appendResponse(b, version)
		}
		if flexible {
			b = append(b, 0)
		}
	}
	if version >= 1 {
		b = AppendInt32(b, p.ThrottleTimeMs)
	}
	if flexible {
		b = appendNodeEndpoints(b, version >= 10, p.NodeEndpoints)
	}
	return b
}

func (q *ProducePartition) appendResponse(b []byte, version int16) []byte {
	flexible := version >= 9
	b = AppendInt32(b, q.Index)
	b = appendInt16(b, q.ErrorCode)
	b = appendInt64(b, q.BaseOffset)
	if version >= 2 {
		b = appendInt64(b, q.LogAppendTime)
	}
	if version >= 5 {
		b = appendInt64(b, q.LogStartOffset)
	}
	if version >= 8 {
		b = appendArrayLen(b, flexible, len(q.RecordErrors))
		for _, e := range q.RecordErrors {
			b = AppendInt32(b, e.BatchIndex)
			b = appendNullable(b, flexible, e.Message)
			if flexible {
				b = append(b, 0)
			}
		}
		b = appendNullable(b, flexible, q.ErrorMessage)
	}
	switch {
	case !flexible:
	case version >= 10 && (q.LeaderID != -1 || q.LeaderEpoch != -1):
		b = append(b, 1)
		b = appendLeader(b, 0, q.LeaderID, q.LeaderEpoch)
	default:
		b = append(b, 0)
	}
	return b
}

// appendLeader appends a tagged LeaderIdAndEpoch.
func appendLeader(b []byte, tag byte, id kafka.BrokerID, epoch kafka.LeaderEpoch) []byte {
	b = append(b, tag, 4+4+1)
	b = AppendInt32(b, int32(id))
	b = AppendInt32(b, int32(epoch))
	return append(b, 0)
}

// appendNodeEndpoints appends the last tagged fields of a response: NodeEndpoints as tag 0, if
// there are any.
func appendNodeEndpoints(b []byte, known bool, nodes []NodeEndpoint) []byte {
	if !known || len(nodes) == 0 {
		return append(b, 0)
	}
	size := UvarintLen(uint32(len(nodes) + 1))
	for i := range nodes {
		size += 4 + CompactLen(len(nodes[i].Host)) + 4 + 1 + 1
		if r := nodes[i].Rack; r != nil {
			size += CompactLen(len(*r)) - 1
		}
	}
	b = append(b, 1, 0)
	b = AppendUvarint(b, uint32(size))
	b = AppendUvarint(b, uint32(len(nodes)+1))
	for i := range nodes {
		n := &nodes[i]
		b = AppendInt32(b, int32(n.NodeID))
		b = AppendCompact(b, n.Host)
		b = AppendInt32(b, n.Port)
		b = appendNullable(b, true, n.Rack)
		b = append(b, 0)
	}
	return b
}
