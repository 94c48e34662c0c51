package logfile

import (
	"encoding/binary"
)

// The offset index (.index) is a list of 8-byte entries, sorted by both fields, without a header or
// a checksum:
//
//	int32 offset - base offset of the segment    the last offset of a batch
//	int32 position                               of that batch in the .log file
//
// An entry is added when the segment has grown by more than index.interval.bytes since the previous
// entry. Kafka preallocates the active segment's index with segment.index.bytes, filled with zeros,
// and truncates it when the segment rolls or closes. Our file is never longer than its content,
// which Kafka can read as well.

// OffsetEntrySize is the size of an entry in bytes.
const OffsetEntrySize = 8

// OffsetEntry is an entry of the offset index.
type OffsetEntry struct{ Relative, Position uint32 }

// Append appends the entry's bytes to dst.
func (e OffsetEntry) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, e.Relative)
	return binary.BigEndian.AppendUint32(dst, e.Position)
}

// DecodeOffsetEntry decodes the first entry in b, which must have at least OffsetEntrySize bytes.
func DecodeOffsetEntry(b []byte) OffsetEntry {
	return OffsetEntry{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}
