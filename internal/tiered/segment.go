package tiered

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// Segment is the catalogue's entry for one upload. A published value never changes.
type Segment struct {
	Partition Partition
	ID        kafka.UUID // drawn for each attempt
	Start     kafka.Offset
	Last      kafka.Offset // the base offset of the next local segment, minus 1
	Epochs    []Epoch      // ascending; the first one begins at Start, or at the log start
	Size      int32        // of the segment file
	State     State

	MaxTimestamp  int64 // milliseconds
	EventTime     int64 // milliseconds
	Broker        kafka.BrokerID
	Custom        []byte // what the store returned for the upload, or nil
	TxnIndexEmpty bool   // false if unknown
	// Doomed is set if a sweep was announced after the upload began. The segment can be read, but
	// may go at any moment.
	Doomed bool
	// Missing is set if this broker's store lacks the objects, or they can't be used. No record
	// says that: see Catalog.SetMissing.
	Missing bool
	// Doubted is an offset from which on this broker has read damaged bytes, or nil. The store
	// can't notice those, so each verification reads from there again.
	Doubted *kafka.Offset
	Fork    Fork
}

// SweepID is the id in a record with the state DeleteStarted that dooms all segments of its
// partition. No segment has it, so Kafka ignores the record with a warning.
var SweepID = kafka.UUID([]byte("highwater: sweep"))

// Partition names a partition. A topic that is created again has another id.
type Partition struct {
	Topic   string
	TopicID kafka.UUID
	Index   int32
}

func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Index) }

// Epoch is a leader epoch with its first offset.
type Epoch struct {
	Epoch kafka.LeaderEpoch
	Start kafka.Offset
}

// State says how far the upload or the deletion of a segment has come. The numbers are Kafka's.
type State int8

// The states of a segment.
const (
	CopyStarted State = iota
	CopyFinished
	DeleteStarted
	DeleteFinished
)
