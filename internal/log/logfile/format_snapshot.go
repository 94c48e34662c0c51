package logfile

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/highwater/highwater/internal/kafka"
)

// A producer snapshot (<offset>.snapshot) contains the state of the log's producers before offset:
//
//	int16 version = 1
//	int32 CRC-32C of what follows
//	int32 number of entries; each
//	  int64 producer id, int16 epoch
//	  int32 last sequence, int64 last offset, int32 last offset - first offset
//	    (of the last batch; -1, -1, 0 without one)
//	  int64 timestamp of the last batch or marker, int32 epoch of the transaction coordinator (-1)
//	  int64 first offset of the open transaction (-1)
//
// The snapshot contains only the last batch of each producer, so after a clean restart only that
// one is recognised as a duplicate. After a crash, recallBatches reads older ones from the log.

const (
	snapshotVersion   = 1
	SnapshotHeader    = 10
	SnapshotEntrySize = 46
	// MaxSnapshotSize limits the size of a snapshot that is read. It is sufficient for 20 million
	// producers.
	MaxSnapshotSize = 1 << 30
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// SnapshotEntry is an entry of a producer snapshot. Timestamp is in ms. LastSequence and LastOffset
// are -1 if there is no batch, TxnFirstOffset is -1 if no transaction is open, and CoordinatorEpoch
// is -1 before the first marker.
type SnapshotEntry struct {
	ProducerID       kafka.ProducerID
	ProducerEpoch    kafka.ProducerEpoch
	LastSequence     int32
	LastOffset       kafka.Offset
	OffsetDelta      int32
	Timestamp        int64
	CoordinatorEpoch int32
	TxnFirstOffset   kafka.Offset
}

// EncodeSnapshot returns the content of a producer snapshot.
func EncodeSnapshot(entries []SnapshotEntry) []byte {
	b := make([]byte, 0, SnapshotHeader+len(entries)*SnapshotEntrySize)
	b = binary.BigEndian.AppendUint16(b, snapshotVersion)
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(entries)))
	for i := range entries {
		e := &entries[i]
		b = binary.BigEndian.AppendUint64(b, uint64(e.ProducerID))
		b = binary.BigEndian.AppendUint16(b, uint16(e.ProducerEpoch))
		b = binary.BigEndian.AppendUint32(b, uint32(e.LastSequence))
		b = binary.BigEndian.AppendUint64(b, uint64(e.LastOffset))
		b = binary.BigEndian.AppendUint32(b, uint32(e.OffsetDelta))
		b = binary.BigEndian.AppendUint64(b, uint64(e.Timestamp))
		b = binary.BigEndian.AppendUint32(b, uint32(e.CoordinatorEpoch))
		b = binary.BigEndian.AppendUint64(b, uint64(e.TxnFirstOffset))
	}
	binary.BigEndian.PutUint32(b[2:], crc32.Checksum(b[6:], castagnoli))
	return b
}

// DecodeSnapshot reads a producer snapshot.
func DecodeSnapshot(b []byte) ([]SnapshotEntry, error) {
	if len(b) < SnapshotHeader {
		return nil, fmt.Errorf("%d bytes are not enough for a header", len(b))
	}
	if v := binary.BigEndian.Uint16(b); v != snapshotVersion {
		return nil, fmt.Errorf("unknown version %d", v)
	}
	if stored, computed := binary.BigEndian.Uint32(b[2:]), crc32.Checksum(b[6:], castagnoli); stored != computed {
		return nil, fmt.Errorf("stored CRC %d differs from the computed CRC %d", stored, computed)
	}
	count := int64(int32(binary.BigEndian.Uint32(b[6:])))
	b = b[SnapshotHeader:]
	if count < 0 || count*SnapshotEntrySize != int64(len(b)) {
		return nil, fmt.Errorf("%d entries don't match the size of %d bytes", count, len(b))
	}
	out := make([]SnapshotEntry, count)
	for i := range out {
		out[i] = SnapshotEntry{
			ProducerID:       int64(binary.BigEndian.Uint64(b)),
			ProducerEpoch:    int16(binary.BigEndian.Uint16(b[8:])),
			LastSequence:     int32(binary.BigEndian.Uint32(b[10:])),
			LastOffset:       int64(binary.BigEndian.Uint64(b[14:])),
			OffsetDelta:      int32(binary.BigEndian.Uint32(b[22:])),
			Timestamp:        int64(binary.BigEndian.Uint64(b[26:])),
			CoordinatorEpoch: int32(binary.BigEndian.Uint32(b[34:])),
			TxnFirstOffset:   int64(binary.BigEndian.Uint64(b[38:])),
		}
		b = b[SnapshotEntrySize:]
	}
	return out, nil
}
