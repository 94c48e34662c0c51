package logfile

import "encoding/binary"

// The time index (.timeindex) is a list of 12-byte entries, sorted by both fields:
//
//	int64 timestamp                              the largest in the segment up to here, ms
//	int32 offset - base offset of the segment    the last offset of the batch that has it
//
// An entry is added together with an entry of the offset index, if its timestamp is larger than the
// previous one. A final entry is added when the segment rolls or closes, ensuring that the last
// entry always contains the segment's largest timestamp.

// TimeEntrySize is the size of an entry in bytes.
const TimeEntrySize = 12

// TimeEntry is an entry of the time index.
type TimeEntry struct {
	Timestamp int64
	Relative  uint32
}

// Append appends the entry's bytes to dst.
func (e TimeEntry) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.Timestamp))
	return binary.BigEndian.AppendUint32(dst, e.Relative)
}

// DecodeTimeEntry decodes the first entry in b, which must have at least TimeEntrySize bytes.
func DecodeTimeEntry(b []byte) TimeEntry {
	return TimeEntry{int64(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint32(b[8:])}
}
