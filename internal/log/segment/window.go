package segment

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Window reads a file in chunks. Unlike BatchScan, it needs no memory for a whole batch, whose
// length may be wrong. After an error it returns zeros.
type Window struct {
	Source io.ReaderAt
	Size   int64
	pace   func(int) error // may be nil
	Err    error

	wanted int64 // the position beyond which it reads only what it needs

	buf       *[]byte
	from, end int64 // the range of the file that is in buf
}

// IntactBatch is a batch with the right checksum.
type IntactBatch struct {
	Pos, To     int64
	First, Next kafka.Offset
	Epoch       kafka.LeaderEpoch
	CRC         uint32
	Digest      uint64
	timestamp   int64 // the largest
	Legacy      bool  // of magic 0 or 1, so first may be too high
	Full        bool  // it is known to have a record for each of its offsets

	Before      kafka.Offset // the offset after the previous intact batch
	AfterDamage bool
	Confirmed   bool // its offset is known to be right
	Doubted     bool // its only fault is a leader epoch that may be right; see Judge.Listed
}

// placeOf returns the fields of a header that a Judge needs.
func placeOf(h record.Batch, pos int64, size int) IntactBatch {
	return IntactBatch{Pos: pos, To: pos + int64(size), First: h.BaseOffset(), Next: h.NextOffset(), Epoch: h.PartitionLeaderEpoch(), CRC: h.CRC(), Legacy: h.Magic() < 2}
}

// AfterGap reports whether offsets are missing before the batch.
func (b *IntactBatch) AfterGap() bool { return b.First > b.Before && !b.Legacy }

// NewWindow reads the first size bytes of f. pace gets the size of each read. The caller must close
// the result.
func NewWindow(f io.ReaderAt, size int64, pace func(int) error) *Window {
	return &Window{Source: f, Size: size, pace: pace, wanted: size, buf: chunks.Get().(*[]byte)}
}

// Close frees the buffer.
func (w *Window) Close() { chunks.Put(w.buf) }

// Bytes returns n bytes from pos on, or those up to the end of the file. n is at most ChunkSize.
func (w *Window) Bytes(pos, n int64) []byte {
	n = min(n, w.Size-pos)
	if pos < w.from || pos+n > w.end {
		b := (*w.buf)[:min(ChunkSize, w.Size-pos, max(n, w.wanted-pos)+sectorSize)]
		if w.Err == nil {
			w.Err = ReadSectors(w.Source, b, pos)
		}
		if w.Err == nil && w.pace != nil {
			w.Err = w.pace(len(b))
		}
		if w.Err != nil {
			clear(b)
		}
		w.from, w.end = pos, pos+int64(len(b))
	}
	return (*w.buf)[pos-w.from:][:n]
}

// Peek returns the unchecked header at a position, or nil if there is none.
func (w *Window) Peek(pos int64) record.Batch {
	if pos >= w.Size {
		return nil
	}
	return plausibleHeader(w.Bytes(pos, record.HeaderSize))
}

// Batch reads the batch at pos. If it is damaged, fault says how, and at most b.to is set.
func (w *Window) Batch(pos int64) (b IntactBatch, fault string) {
	h := record.Batch(w.Bytes(pos, record.HeaderSize))
	size, whole, err := record.PeekSize(h)
	switch {
	case err != nil:
		return b, err.Error()
	case !whole || pos+int64(size) > w.Size:
		return b, "the file ends within the batch"
	case !headerWhole(h[:min(len(h), size)]):
		return b, fmt.Sprintf("the batch of %d bytes is smaller than a header", size)
	}
	b = placeOf(h, pos, size)
	b.Digest, b.timestamp = h.Digest(), h.MaxTimestamp()
	b.Full = !b.Legacy && int64(h.Count()) == b.Next-b.First
	start, table := h.Checksummed()
	if sum := w.checksum(0, table, pos+int64(start), b.To); sum != b.CRC {
		return IntactBatch{To: b.To}, fmt.Sprintf("the batch has checksum %d, but its bytes have %d", b.CRC, sum)
	}
	return b, ""
}

// checksum adds the bytes between two positions to a checksum.
func (w *Window) checksum(sum uint32, table *crc32.Table, from, to int64) uint32 {
	for at := from; at < to && w.Err == nil; {
		n := to - at
		if at < w.end {
			n = min(n, w.end-at) // uses up the chunk before the next one is read
		}
		part := w.Bytes(at, min(n, ChunkSize))
		sum, at = crc32.Update(sum, table, part), at+int64(len(part))
	}
	return sum
}

// sectorSize is the unit in which a disk loses data.
const sectorSize = 4096

// ReadSectors fills p. It takes zeros for sectors that the disk can't read, and for bytes beyond
// the end of the file. These are damage like any other, and no reason to give up the directory.
func ReadSectors(f io.ReaderAt, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if first := sectorSize - off%sectorSize; errors.Is(err, vfs.ErrUnreadable) && int64(len(p)) > first {
		for err = nil; len(p) > 0 && err == nil; first = sectorSize {
			n := min(first, int64(len(p)))
			err = ReadSectors(f, p[:n], off)
			p, off = p[n:], off+n
		}
		return err
	}
	if err != nil && err != io.EOF && !errors.Is(err, vfs.ErrUnreadable) {
		return err
	}
	clear(p[n:])
	return nil
}
