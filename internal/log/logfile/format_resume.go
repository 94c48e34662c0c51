package logfile

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/highwater/highwater/internal/kafka"
)

// ResumeFile has the state of a log at its last periodic sync; see
// docs/contributors/format/resume.md. Kafka and older releases remove it when they start, because
// of its suffix.
const ResumeFile = "highwater-resume" + DeletedSuffix

// ResumePoint is the content of ResumeFile.
type ResumePoint struct {
	Segment kafka.Offset // the base offset of the active segment
	End     kafka.Offset // the log end offset
	// Position and Digest identify the last batch, and with it the history before it.
	Position     int64
	Digest       uint64
	MaxTimestamp int64 // of the segment up to End
	// Producers has an entry for each batch that the log remembers, oldest first.
	Producers []SnapshotEntry
}

// resumeHeader is followed by a producer snapshot.
type resumeHeader struct {
	CRC                    uint32 // of the rest of the header, and the snapshot
	Version                int16
	Segment, End, Position int64
	Digest                 uint64
	MaxTimestamp           int64
	SnapshotSize           uint32
}

const resumeVersion = 1

// EncodeResumePoint returns the content of ResumeFile.
func EncodeResumePoint(p *ResumePoint) []byte {
	snapshot := EncodeSnapshot(p.Producers)
	h := resumeHeader{0, resumeVersion, p.Segment, p.End, p.Position, p.Digest, p.MaxTimestamp, uint32(len(snapshot))}
	b, _ := binary.Append(nil, binary.BigEndian, h) // never fails for fields of a fixed size
	b = append(b, snapshot...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	return b
}

// DecodeResumePoint reads ResumeFile. It ignores what is left of a longer, earlier content.
func DecodeResumePoint(b []byte) (*ResumePoint, error) {
	var h resumeHeader
	n, err := binary.Decode(b, binary.BigEndian, &h)
	if err != nil || int64(h.SnapshotSize) > int64(len(b)-n) {
		return nil, errors.New("it is incomplete")
	}
	b = b[:n+int(h.SnapshotSize)]
	if h.Version != resumeVersion || h.CRC != crc32.Checksum(b[4:], castagnoli) {
		return nil, errors.New("its version or its checksum is wrong")
	}
	producers, err := DecodeSnapshot(b[n:])
	if err != nil {
		return nil, err
	}
	return &ResumePoint{h.Segment, h.End, h.Position, h.Digest, h.MaxTimestamp, producers}, nil
}
