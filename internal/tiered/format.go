package tiered

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// Record is a record of the catalogue. Only one with the state CopyStarted describes its segment.
// The others have its partition and id, the state, the broker, the time and the custom metadata.
type Record struct {
	Segment
	// WholePartition is set if State applies to the partition. Brokers never write that.
	WholePartition bool
}

// Encode returns the value of the record that gives a segment its state.
func Encode(s *Segment) ([]byte, error) {
	if s.State != CopyStarted {
		r := &schema.RemoteLogSegmentMetadataUpdateRecord{BrokerID: int32(s.Broker), EventTimestampMs: s.EventTime, CustomMetadata: s.Custom, RemoteLogSegmentState: int8(s.State)}
		p := &r.RemoteLogSegmentID.TopicIDPartition
		r.RemoteLogSegmentID.ID, p.Name, p.ID, p.Partition = s.ID, s.Partition.Topic, s.Partition.TopicID, s.Partition.Index
		return schema.AppendFrame(nil, r, 0)
	}
	r := &schema.RemoteLogSegmentMetadataRecord{
		StartOffset: s.Start, EndOffset: s.Last, BrokerID: int32(s.Broker), MaxTimestampMs: s.MaxTimestamp, EventTimestampMs: s.EventTime,
		SegmentSizeInBytes: s.Size, CustomMetadata: s.Custom, TxnIndexEmpty: s.TxnIndexEmpty,
	}
	p := &r.RemoteLogSegmentID.TopicIDPartition
	r.RemoteLogSegmentID.ID, p.Name, p.ID, p.Partition = s.ID, s.Partition.Topic, s.Partition.TopicID, s.Partition.Index
	for _, e := range s.Epochs {
		r.SegmentLeaderEpochs = append(r.SegmentLeaderEpochs, schema.RemoteLogSegmentMetadataRecordSegmentLeaderEpochEntry{LeaderEpoch: int32(e.Epoch), Offset: e.Start})
	}
	return schema.AppendFrame(nil, r, 0)
}

// Decode decodes and checks the value of a record. The result doesn't refer to value.
func Decode(value []byte) (r Record, _ error) {
	x, _, err := schema.ReadFramed(schema.LogRemote, value)
	if err != nil {
		return r, err
	}
	switch x := x.(type) {
	case *schema.RemoteLogSegmentMetadataRecord:
		p := x.RemoteLogSegmentID.TopicIDPartition
		r.Segment = Segment{
			Partition: Partition{p.Name, p.ID, p.Partition}, ID: x.RemoteLogSegmentID.ID, Start: x.StartOffset, Last: x.EndOffset, Size: x.SegmentSizeInBytes,
			State: State(x.RemoteLogSegmentState), MaxTimestamp: x.MaxTimestampMs, EventTime: x.EventTimestampMs, Broker: kafka.BrokerID(x.BrokerID),
			Custom: slices.Clone(x.CustomMetadata), TxnIndexEmpty: x.TxnIndexEmpty,
		}
		for _, e := range x.SegmentLeaderEpochs {
			r.Epochs = append(r.Epochs, Epoch{kafka.LeaderEpoch(e.LeaderEpoch), e.Offset})
		}
		slices.SortFunc(r.Epochs, func(a, b Epoch) int { return cmp.Compare(a.Epoch, b.Epoch) })
		return r, r.CheckNew()
	case *schema.RemoteLogSegmentMetadataUpdateRecord:
		p := x.RemoteLogSegmentID.TopicIDPartition
		r.Segment = Segment{
			Partition: Partition{p.Name, p.ID, p.Partition}, ID: x.RemoteLogSegmentID.ID, State: State(x.RemoteLogSegmentState),
			EventTime: x.EventTimestampMs, Broker: kafka.BrokerID(x.BrokerID), Custom: slices.Clone(x.CustomMetadata),
		}
		if r.State <= CopyStarted || r.State > DeleteFinished {
			return r, fmt.Errorf("an update has the state %d", r.State)
		}
		return r, nil
	case *schema.RemotePartitionDeleteMetadataRecord:
		const finished = 2
		p := x.TopicIDPartition
		r.Partition, r.WholePartition, r.State = Partition{p.Name, p.ID, p.Partition}, true, DeleteStarted
		if x.RemotePartitionDeleteState == finished {
			r.State = DeleteFinished
		}
		return r, nil
	}
	return r, fmt.Errorf("a record of type %d doesn't belong in the catalogue", x.Info().ID)
}

// CheckNew checks the fields of a segment whose upload begins.
func (s *Segment) CheckNew() error {
	switch {
	case s.State != CopyStarted:
		return fmt.Errorf("a new segment has the state %d", s.State)
	case kafka.CheckTopicName(s.Partition.Topic) != "" || s.Partition.Index < 0: // both become part of a path
		return fmt.Errorf("a segment belongs to the partition %.300q", s.Partition)
	case s.Start < 0 || s.Last < s.Start || s.Last == math.MaxInt64 || s.Size < 0:
		return fmt.Errorf("a segment has the offsets %d to %d, and %d bytes", s.Start, s.Last, s.Size)
	case len(s.Epochs) == 0 || !slices.IsSortedFunc(s.Epochs, func(a, b Epoch) int { return cmp.Compare(a.Start, b.Start) }):
		return fmt.Errorf("the leader epochs of the segment at offset %d are missing or out of order", s.Start)
	}
	return nil
}

// CatalogPartition returns which of count partitions of the catalogue lists the segments of p.
func CatalogPartition(p Partition, count int32) int32 {
	fold := func(b []byte) uint32 { return binary.BigEndian.Uint32(b) ^ binary.BigEndian.Uint32(b[4:]) }
	h := 31*(31*(31+fold(p.TopicID[8:]))+fold(p.TopicID[:8])) + uint32(p.Index)
	return int32(murmur2([4]byte(binary.BigEndian.AppendUint32(nil, h)))&math.MaxInt32) % count
}

// murmur2 is the hash of Kafka's partitioners, for a key of four bytes.
func murmur2(key [4]byte) uint32 {
	const m = 0x5bd1e995
	h, k := uint32(0x9747b28c^4), binary.LittleEndian.Uint32(key[:])*m
	h = h*m ^ (k^k>>24)*m
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
