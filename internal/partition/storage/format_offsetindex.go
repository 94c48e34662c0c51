package storage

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

const offsetEntrySize = 8

type offsetEntry struct{ relative, position uint32 }

func (e offsetEntry) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, e.relative)
	return binary.BigEndian.AppendUint32(dst, e.position)
}

// decodeOffsetEntry decodes the first entry in b, which must have at least offsetEntrySize bytes.
func decodeOffsetEntry(b []byte) offsetEntry {
	return offsetEntry{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}
