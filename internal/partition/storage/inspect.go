package storage

import (
	"fmt"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// This file is for tools such as fsck, which examine the files of a directory without opening them
// as logs. It exports the decoders of this package and rebuilds the producer state from batches in
// the same way as a log does. It never writes to disk.

// Names of the files in a log directory and in a partition directory.
const (
	MetaFile              = metaName
	LockFile              = lockName
	CleanShutdownFile     = cleanShutdownName
	RecoveryPointsFile    = recoveryPointsName
	HighWatermarksFile    = highWatermarksName
	StartOffsetsFile      = startOffsetsName
	CleanerOffsetsFile    = cleanerOffsetsName
	EpochsFile            = epochsName
	PartitionMetadataFile = partitionMetadataName
	RemoteIndexCacheDir   = remoteIndexCacheName
	LostAndFoundDir       = lostAndFoundName
)

// Suffixes of segment files.
const (
	LogSuffix       = logSuffix
	IndexSuffix     = indexSuffix
	TimeIndexSuffix = timeIndexSuffix
	TxnIndexSuffix  = txnIndexSuffix
	SnapshotSuffix  = snapshotSuffix
	DeletedSuffix   = deletedSuffix
	CleanedSuffix   = cleanedSuffix
	SwapSuffix      = swapSuffix
	AsideSuffix     = asideSuffix
)

// Sizes of the index entries in bytes.
const (
	OffsetIndexEntrySize = offsetEntrySize
	TimeIndexEntrySize   = timeEntrySize
	TxnIndexEntrySize    = abortedEntrySize
)

// Maximum sizes of the small files in bytes. Larger files are rejected.
const (
	MaxMetaSize       = maxMetaSize
	MaxCheckpointSize = maxCheckpointSize
	MaxSnapshotSize   = maxSnapshotSize
)

// SegmentFileName returns the name of a file of the segment that starts at base: 20 digits and the
// suffix.
func SegmentFileName(base kafka.Offset, suffix string) string { return segmentName(base, suffix) }

// ParseSegmentFileName is the inverse of SegmentFileName. suffix is everything after the digits. ok
// is false for names that don't have this form.
func ParseSegmentFileName(name string) (base kafka.Offset, suffix string, ok bool) {
	return parseSegmentName(name)
}

// ParsePartitionDirName splits the name of a partition directory.
func ParsePartitionDirName(name string) (PartitionDir, bool) { return parseDirName(name) }

// ParseMeta reads the content of meta.properties.
func ParseMeta(b []byte) (Meta, error) { return decodeMeta(b) }

// ParseCleanShutdown returns the broker epoch in a clean-shutdown mark, or -1 if it has none.
func ParseCleanShutdown(b []byte) kafka.BrokerEpoch { return decodeCleanShutdown(b) }

// ParsePartitionMetadata reads the content of partition.metadata.
func ParsePartitionMetadata(b []byte) (kafka.TopicID, error) { return decodePartitionMetadata(b) }

// ParseOffsets reads an offset checkpoint: recovery points, high watermarks, log start offsets or
// the cleaner's offsets. If a partition has multiple lines, the last one takes precedence. lines is
// the number of lines with offsets.
func ParseOffsets(b []byte) (offsets map[kafka.TopicPartition]kafka.Offset, lines int, err error) {
	if len(b) > 0 {
		err = decodeCheckpoint(b, 3, func([][]byte) error { lines++; return nil })
	}
	if err == nil {
		offsets, err = decodeOffsets(b)
	}
	return offsets, lines, err
}

// ParseEpochs reads leader-epoch-checkpoint.
func ParseEpochs(b []byte) ([]EpochStart, error) { return decodeEpochs(b) }

// ParseOffsetIndexEntry decodes one complete entry of an offset index. relative is the offset minus
// the segment's base offset, and position is the position in the .log file.
func ParseOffsetIndexEntry(b []byte) (relative, position uint32) {
	e := decodeOffsetEntry(b)
	return e.relative, e.position
}

// ParseTimeIndexEntry decodes one complete entry of a time index. timestamp is in ms, and relative
// is the offset minus the segment's base offset.
func ParseTimeIndexEntry(b []byte) (timestamp int64, relative uint32) {
	e := decodeTimeEntry(b)
	return e.timestamp, e.relative
}

// AbortedIndexEntry is an entry of a transaction index. LastOffset is the offset of the marker.
type AbortedIndexEntry struct {
	ProducerID                                kafka.ProducerID
	FirstOffset, LastOffset, LastStableOffset kafka.Offset
}

// ParseAborted reads the transaction index of a segment that starts at base. On error it also
// returns the valid entries before the bad one.
func ParseAborted(b []byte, base kafka.Offset) ([]AbortedIndexEntry, error) {
	all, err := decodeAborted(b, base)
	if err != nil {
		bad := sort.Search(len(b)/abortedEntrySize, func(n int) bool {
			_, err := decodeAborted(b[:(n+1)*abortedEntrySize], base)
			return err != nil
		})
		if all, _ = decodeAborted(b[:bad*abortedEntrySize], base); all == nil {
			return nil, err
		}
	}
	out := make([]AbortedIndexEntry, len(all))
	for i, e := range all {
		out[i] = AbortedIndexEntry{e.producerID, e.firstOffset, e.lastOffset, e.lastStableOffset}
	}
	return out, err
}

// ProducerEntry is an entry of a producer snapshot. Timestamp is in ms. LastSequence and LastOffset
// are -1 if there is no batch, TxnFirstOffset is -1 if no transaction is open, and CoordinatorEpoch
// is -1 before the first marker.
type ProducerEntry struct {
	ProducerID       kafka.ProducerID
	ProducerEpoch    kafka.ProducerEpoch
	LastSequence     int32
	LastOffset       kafka.Offset
	OffsetDelta      int32
	Timestamp        int64
	CoordinatorEpoch int32
	TxnFirstOffset   kafka.Offset
}

// ParseProducerSnapshot reads a producer snapshot.
func ParseProducerSnapshot(b []byte) ([]ProducerEntry, error) {
	entries, err := decodeSnapshot(b)
	if err != nil {
		return nil, err
	}
	return producerEntries(entries), nil
}

func producerEntries(entries []snapshotEntry) []ProducerEntry {
	out := make([]ProducerEntry, len(entries))
	for i, e := range entries {
		out[i] = ProducerEntry{
			e.producerID, e.producerEpoch, e.lastSequence, e.lastOffset, e.offsetDelta, e.timestamp, e.coordinatorEpoch, e.txnFirstOffset,
		}
	}
	return out
}

// ProducerReplay rebuilds the producer state of a log from its batches, as recovery does.
type ProducerReplay struct{ ps *producers }

// NewProducerReplay starts at offset with the entries of the snapshot there. snapshot may be empty.
func NewProducerReplay(offset kafka.Offset, snapshot []ProducerEntry) *ProducerReplay {
	entries := make([]snapshotEntry, len(snapshot))
	for i, e := range snapshot {
		entries[i] = snapshotEntry{
			producerID: e.ProducerID, producerEpoch: e.ProducerEpoch, lastSequence: e.LastSequence, lastOffset: e.LastOffset, offsetDelta: e.OffsetDelta,
			timestamp: e.Timestamp, coordinatorEpoch: e.CoordinatorEpoch, txnFirstOffset: e.TxnFirstOffset,
		}
	}
	return &ProducerReplay{producersFrom(entries, offset)}
}

// Apply processes the next batch, which must be complete and already verified. If the batch
// contains a marker that aborts a transaction, Apply returns that transaction. An error means that
// a control record is malformed.
func (r *ProducerReplay) Apply(b record.Batch) (aborted AbortedIndexEntry, ok bool, err error) {
	if !b.HasProducerID() {
		return aborted, false, nil
	}
	f, err := factsOf(b, 0)
	if err != nil {
		return aborted, false, fmt.Errorf("control batch at offset %d: %w", b.BaseOffset(), err)
	}
	e, ok := r.ps.apply(&f)
	aborted = AbortedIndexEntry{e.producerID, e.firstOffset, e.lastOffset, e.lastStableOffset}
	r.ps.replicated(b.LastOffset() + 1) // drop transactions that have ended
	return aborted, ok, nil
}

// Len returns the number of producers.
func (r *ProducerReplay) Len() int { return r.ps.Len() }

// Open returns the number of open transactions.
func (r *ProducerReplay) Open() int { return len(r.ps.Ongoing()) }

// Entry returns the snapshot entry of a producer.
func (r *ProducerReplay) Entry(id kafka.ProducerID) (ProducerEntry, bool) {
	p := r.ps.get(id)
	if p == nil {
		return ProducerEntry{}, false
	}
	one := producers{byID: map[kafka.ProducerID]*producer{id: p}}
	return producerEntries(one.entries())[0], true
}

// Entries returns the entries of all producers, sorted by id.
func (r *ProducerReplay) Entries() []ProducerEntry { return producerEntries(r.ps.entries()) }
