package logfile

import (
	"encoding/binary"
	"fmt"
	"sort"

	"github.com/highwater/highwater/internal/kafka"
)

// The transaction index (.txnindex) lists the aborted transactions whose markers are in the
// segment, in the order of the markers. The file is created with its first entry. Each entry has 34
// bytes:
//
//	int16 version = 0
//	int64 producer id
//	int64 first offset of the transaction, which may lie in an earlier segment
//	int64 last offset: the marker's
//	int64 last stable offset when the marker was appended: all transactions below it were decided

const (
	AbortedEntrySize  = 34
	maxAbortedVersion = 0
)

// AbortedEntry is an entry of a transaction index. LastOffset is the offset of the marker.
type AbortedEntry struct {
	ProducerID       kafka.ProducerID
	FirstOffset      kafka.Offset
	LastOffset       kafka.Offset
	LastStableOffset kafka.Offset
}

// Append appends the entry's bytes to dst.
func (e AbortedEntry) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, maxAbortedVersion)
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.ProducerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.FirstOffset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.LastOffset))
	return binary.BigEndian.AppendUint64(dst, uint64(e.LastStableOffset))
}

// EncodeAborted returns the content of a transaction index.
func EncodeAborted(entries []AbortedEntry) []byte {
	b := make([]byte, 0, len(entries)*AbortedEntrySize)
	for _, e := range entries {
		b = e.Append(b)
	}
	return b
}

// DecodeAborted decodes the complete transaction index of a segment that starts at base.
func DecodeAborted(b []byte, base kafka.Offset) ([]AbortedEntry, error) {
	if len(b)%AbortedEntrySize != 0 {
		return nil, fmt.Errorf("size %d is not a multiple of %d", len(b), AbortedEntrySize)
	}
	out := make([]AbortedEntry, 0, len(b)/AbortedEntrySize)
	for ; len(b) > 0; b = b[AbortedEntrySize:] {
		if v := int16(binary.BigEndian.Uint16(b)); v != maxAbortedVersion {
			return nil, fmt.Errorf("entry %d has version %d, not %d", len(out), v, maxAbortedVersion)
		}
		e := AbortedEntry{
			ProducerID:       int64(binary.BigEndian.Uint64(b[2:])),
			FirstOffset:      int64(binary.BigEndian.Uint64(b[10:])),
			LastOffset:       int64(binary.BigEndian.Uint64(b[18:])),
			LastStableOffset: int64(binary.BigEndian.Uint64(b[26:])),
		}
		if e.LastOffset < base {
			return nil, fmt.Errorf("last offset %d of entry %d is less than the segment's first offset %d", e.LastOffset, len(out), base)
		}
		if e.ProducerID < 0 || e.FirstOffset < 0 || e.LastOffset <= e.FirstOffset {
			return nil, fmt.Errorf("entry %d is impossible: a transaction of producer %d that begins at offset %d and has its marker at %d", len(out), e.ProducerID, e.FirstOffset, e.LastOffset)
		}
		if n := len(out); n > 0 && out[n-1].LastOffset >= e.LastOffset {
			return nil, fmt.Errorf("last offset %d of entry %d is not larger than that of the previous entry", e.LastOffset, n)
		}
		out = append(out, e)
	}
	return out, nil
}

// DecodeAbortedPrefix reads the transaction index of a segment that starts at base. On error it
// also returns the valid entries before the bad one.
func DecodeAbortedPrefix(b []byte, base kafka.Offset) ([]AbortedEntry, error) {
	all, err := DecodeAborted(b, base)
	if err != nil {
		bad := sort.Search(len(b)/AbortedEntrySize, func(n int) bool {
			_, err := DecodeAborted(b[:(n+1)*AbortedEntrySize], base)
			return err != nil
		})
		if all, _ = DecodeAborted(b[:bad*AbortedEntrySize], base); all == nil {
			return nil, err
		}
	}
	return all, err
}
