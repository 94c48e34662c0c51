package logfile

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/highwater/highwater/internal/kafka"
)

// Checkpoint files are text files that are replaced atomically. The first line contains the version
// (0), the second the number of entries, and each of the following lines one entry.
//
// The lines of a log directory's offset checkpoints have the form "topic partition offset". Those
// of a partition's leader-epoch-checkpoint have the form "epoch start-offset", sorted by
// both fields.

// MaxCheckpointSize limits the size of a checkpoint that is read. It is sufficient for a million
// partitions with 250-byte names.
const MaxCheckpointSize = 300 << 20

// decodeCheckpoint checks version and count, and calls entry with the fields of each line.
func decodeCheckpoint(b []byte, fields int, entry func(f [][]byte) error) error {
	line := func() ([]byte, bool) {
		if len(b) == 0 {
			return nil, false
		}
		l, rest, _ := bytes.Cut(b, []byte{'\n'})
		b = rest
		return l, true
	}
	l, ok := line()
	if !ok {
		return fmt.Errorf("no version line")
	}
	if v, err := strconv.Atoi(string(l)); err != nil || v != 0 {
		return fmt.Errorf("unrecognized version %q", clip(l))
	}
	l, _ = line()
	n, err := strconv.Atoi(string(l))
	if err != nil || n < 0 {
		return fmt.Errorf("malformed number of entries %q", clip(l))
	}
	var parts [3][]byte
	for i := range n {
		l, ok := line()
		if !ok {
			return fmt.Errorf("expected %d entries, found %d", n, i)
		}
		// Kafka splits at runs of white space.
		f := bytes.Fields(l)
		if len(f) != fields {
			return fmt.Errorf("malformed line %q", clip(l))
		}
		copy(parts[:], f)
		if err := entry(parts[:fields]); err != nil {
			return fmt.Errorf("malformed line %q: %w", clip(l), err)
		}
	}
	if len(bytes.TrimSpace(b)) > 0 {
		return fmt.Errorf("more than the %d entries announced", n)
	}
	return nil
}

func number(b []byte, bits int) (int64, error) {
	n, err := strconv.ParseInt(string(b), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%q is not a %d-bit number", clip(b), bits)
	}
	return n, nil
}

func clip(b []byte) []byte { return b[:min(len(b), 80)] }

func appendCheckpointHeader(dst []byte, n int) []byte {
	dst = append(dst, "0\n"...)
	dst = strconv.AppendInt(dst, int64(n), 10)
	return append(dst, '\n')
}

// CheckpointEntry is a line of an offset checkpoint.
type CheckpointEntry struct {
	Partition kafka.TopicPartition
	Offset    kafka.Offset
}

// EncodeOffsets returns the content of an offset checkpoint.
func EncodeOffsets(entries []CheckpointEntry) []byte {
	b := appendCheckpointHeader(make([]byte, 0, 16+32*len(entries)), len(entries))
	for _, e := range entries {
		b = append(b, e.Partition.Topic...)
		b = append(b, ' ')
		b = strconv.AppendInt(b, int64(e.Partition.Partition), 10)
		b = append(b, ' ')
		b = strconv.AppendInt(b, e.Offset, 10)
		b = append(b, '\n')
	}
	return b
}

// DecodeOffsets reads an offset checkpoint. An empty file is valid and has no entries, because
// Kafka creates such files in a new directory.
func DecodeOffsets(b []byte) (map[kafka.TopicPartition]kafka.Offset, error) {
	out := map[kafka.TopicPartition]kafka.Offset{}
	if len(b) == 0 {
		return out, nil
	}
	err := decodeCheckpoint(b, 3, func(f [][]byte) error {
		p, err := number(f[1], 32)
		if err != nil {
			return err
		}
		o, err := number(f[2], 64)
		if err != nil {
			return err
		}
		out[kafka.TopicPartition{Topic: string(f[0]), Partition: int32(p)}] = o
		return nil
	})
	return out, err
}

// EncodeEpochs returns the content of leader-epoch-checkpoint.
func EncodeEpochs(entries []EpochStart) []byte {
	b := appendCheckpointHeader(make([]byte, 0, 16+16*len(entries)), len(entries))
	for _, e := range entries {
		b = strconv.AppendInt(b, int64(e.Epoch), 10)
		b = append(b, ' ')
		b = strconv.AppendInt(b, e.Start, 10)
		b = append(b, '\n')
	}
	return b
}

// DecodeEpochs reads leader-epoch-checkpoint. It rejects entries that are out of order because
// later epochs never start at lower offsets.
func DecodeEpochs(b []byte) ([]EpochStart, error) {
	var out []EpochStart
	if len(b) == 0 {
		return nil, nil
	}
	err := decodeCheckpoint(b, 2, func(f [][]byte) error {
		epoch, err := number(f[0], 32)
		if err != nil {
			return err
		}
		start, err := number(f[1], 64)
		if err != nil {
			return err
		}
		e := EpochStart{kafka.LeaderEpoch(epoch), start}
		if n := len(out); epoch < 0 || start < 0 || (n > 0 && (e.Epoch <= out[n-1].Epoch || e.Start < out[n-1].Start)) {
			return fmt.Errorf("out of order")
		}
		out = append(out, e)
		return nil
	})
	return out, err
}

// EndsInsideLine reports whether a checkpoint lacks its last line break. Its last number may then
// have lost digits.
func EndsInsideLine(b []byte) bool { return len(b) > 0 && b[len(b)-1] != '\n' }

// DropLastLine removes the entry of an offset checkpoint's last line from its decoded offsets.
func DropLastLine(b []byte, offsets map[kafka.TopicPartition]kafka.Offset) {
	last, _ := DecodeOffsets(append([]byte("0\n1\n"), b[bytes.LastIndexByte(b, '\n')+1:]...))
	for p := range last {
		delete(offsets, p)
	}
}

// DecodeOffsetLines reads an offset checkpoint: recovery points, high watermarks, log start offsets
// or the cleaner's offsets. If a partition has multiple lines, the last one takes precedence. lines
// is the number of lines with offsets.
func DecodeOffsetLines(b []byte) (offsets map[kafka.TopicPartition]kafka.Offset, lines int, err error) {
	if len(b) > 0 {
		err = decodeCheckpoint(b, 3, func([][]byte) error { lines++; return nil })
	}
	if err == nil {
		offsets, err = DecodeOffsets(b)
	}
	return offsets, lines, err
}

// EpochStart is one entry of the leader epoch history: an epoch and its first offset.
type EpochStart struct {
	Epoch kafka.LeaderEpoch
	Start kafka.Offset
}
