package repair

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
)

// Replicas describes a damaged log, and the way to the other replicas of its partition.
type Replicas struct {
	Others       []kafka.BrokerID // in the order in which to ask them
	ISR          []kafka.BrokerID
	Self, Leader kafka.BrokerID
	// Fetch reads a replica's batches from an offset on. Unless TakesUncommitted holds,
	// committed ones are enough.
	Fetch func(from kafka.BrokerID, offset kafka.Offset) Answer
	// StartOf returns a replica's log start offset.
	StartOf func(kafka.BrokerID) (kafka.Offset, error)
	// BorderOf returns a replica's border. Kafka sends none. Its border is above all offsets
	// if the partition is known to be compacted, and otherwise 0.
	BorderOf func(kafka.BrokerID) (b border.Border, sent bool, _ error)
	// NextAborts asks a replica for each producer's next abort from the start of a span on, if
	// its transaction begins before the span's end. Kafka names none.
	NextAborts func(kafka.BrokerID, Span) ([]ListedAbort, error)
	Refused    Refusals

	Start, HighWatermark, End kafka.Offset
	// Leads is set for the leader. Followers may stand at its damage, where they learn no high
	// watermark. So it also takes uncommitted batches of its own epochs.
	Leads bool
	// CannotAppend is set for a follower that waits for its repair. It takes such batches too,
	// because its leader may be unable to commit anything without it.
	CannotAppend bool
	// Lagging is set if the rest of the log will come from Leader.
	Lagging bool
	Border  border.Border
	// CheckBorder returns the border once the log's unchecked offsets are read from a range on.
	CheckBorder func(Span) (border.Border, error)
	// EpochAt returns the leader epoch of an offset in this log's history, and EpochAfter the next
	// one there.
	EpochAt, EpochAfter func(kafka.Offset) (kafka.LeaderEpoch, bool)

	planned Range // of the current plan
}

// TakesUncommitted reports whether the log may use uncommitted batches of its own leader epochs.
func (r *Replicas) TakesUncommitted() bool { return r.Leads || r.CannotAppend }

// Range is a damaged range of the log.
type Range struct {
	Span
	Kind Kind
	// SegmentEnd is where its segment ends.
	SegmentEnd kafka.Offset
	// Size and Digest describe the batches that the range had. They are 0 if they aren't known.
	Size   int64
	Digest uint64
	// Doubt is one of its batches that is intact, but has a higher leader epoch than the history.
	Doubt Doubt
	// Skip has the offsets that an operator gives up, if they are lost.
	Skip Span
	// SkipCanWait is set while that order is new. Another replica may then carry it out first.
	SkipCanWait bool
	// Bytes returns n of the damaged bytes, or nil if they can't be read.
	Bytes func(at int64, n int) []byte
}

// Doubt names a batch by its first offset and its digest. The zero value stands for none.
type Doubt struct {
	Offset kafka.Offset
	Digest uint64
	CRC    uint32
	Full   bool // see Batch
}

// Kind is what is wrong with a Range.
type Kind int8

// The kinds of ranges.
const (
	Corrupt     Kind = iota // its bytes are wrong
	Torn                    // like Corrupt, but a power failure explains that
	Missing                 // no byte of it is left
	Overlapping             // its batches have the offsets of a later segment
	OldGap                  // it is a gap between two unchecked segments, which may be no fault
	Differing               // it is a segment with intact batches, but not the listed ones
	Replaced                // like Differing, with another size; an operator may have restored it
)

// readable reports whether consumers are served as if nothing were wrong.
func (k Kind) readable() bool { return k >= OldGap }

// Span is the offsets from First up to, but not including, End.
type Span = border.Span
