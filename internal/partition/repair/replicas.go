package repair

import "github.com/highwater/highwater/internal/kafka"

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
	// WasCompacted asks a replica whether compaction may have changed its log. Kafka and Highwater
	// 0.3.0 never say so.
	WasCompacted func(kafka.BrokerID) (bool, error)
	// DoubtsOffsets reports whether a replica says that it may serve a batch with a wrong offset.
	// Kafka and Highwater 0.4.0 never do.
	DoubtsOffsets func(kafka.BrokerID) bool
	// NextAborts asks a replica for each producer's next abort from the start of a span on, if
	// its transaction begins before the span's end. Kafka and Highwater 0.4.0 name none.
	NextAborts func(kafka.BrokerID, Span) ([]ListedAbort, error)

	Start, HighWatermark kafka.Offset
	// Leads is set for the leader. Followers may stand at its damage, where they learn no high
	// watermark. So it also takes uncommitted batches of its own epochs. So does the end of a copy
	// that the ISR is waiting for.
	Leads bool
	// CannotAppend is set for a follower that waits for its repair. It takes such batches too,
	// because its leader may be unable to commit anything without it.
	CannotAppend bool
	// Lagging is set if the rest of the log will come from Leader, which may have dropped the
	// tombstones for another replica's records.
	Lagging   bool
	Compacted bool
	Cleaned   kafka.Offset // compaction may have rewritten the batches below it
	EpochAt   func(kafka.Offset) (kafka.LeaderEpoch, bool)
	// HasGaps reads the log from the segment with an offset on, and reports whether it lacks
	// records outside its damage.
	HasGaps func(from kafka.Offset) (bool, error)
	// OwnBatch returns the log's first intact batch with records from an offset on, or nil.
	OwnBatch func(kafka.Offset) (*Batch, error)
	// Keys returns the keys of a batch's records. A marker has none.
	Keys   func(batch []byte) []Key
	Memory *Memory

	planned    Range // of the current plan
	sawPartial bool  // a replica has sent a batch that lacks records, which only a cleaner makes
}

// TakesUncommitted reports whether the log may use uncommitted batches of its own leader epochs.
func (r *Replicas) TakesUncommitted() bool { return r.Leads || r.CannotAppend }

// Key stands for a record with a key.
type Key struct {
	Hash      uint64
	Tombstone bool
}

// Memory has the answers for which a whole log was read. The caller resets it when the damage
// changes, or a copy fails.
type Memory struct {
	hasGaps map[kafka.Offset]bool
	sources map[kafka.BrokerID]comparison
}

// Range is a damaged range of the log.
type Range struct {
	Span
	// SegmentEnd is where its segment ends.
	SegmentEnd kafka.Offset
	// Size and Digest describe the batches that the range had. They are 0 if they aren't known.
	Size   int64
	Digest uint64
	// Missing is set if no byte of the range is left.
	Missing bool
	// Torn is set if a power failure explains the damage.
	Torn bool
	// MayBeIntact is set if the range may have no damage. LocalDigest is the digest of its batches.
	MayBeIntact bool
	LocalDigest uint64
	// Suspected is set if such a range may be as it should be: a gap, or a file of another size.
	Suspected bool
	// Overlaps is set if the range has the offsets of a later segment.
	Overlaps bool
	// Skip has the offsets that an operator gives up, if they are lost.
	Skip Span
	// Bytes returns n of the damaged bytes, or nil if they can't be read.
	Bytes func(at int64, n int) []byte
}

// Span is the offsets from First up to, but not including, End.
type Span struct{ First, End kafka.Offset }
