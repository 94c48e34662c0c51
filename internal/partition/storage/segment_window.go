package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// window reads a file in chunks. Unlike batchScan, it needs no memory for a whole batch, whose
// length may be wrong. After an error it returns zeros.
type window struct {
	f    io.ReaderAt
	size int64
	pace func(int) error // may be nil
	err  error

	buf       *[]byte
	from, end int64 // the range of the file that is in buf
}

// placed is a batch with the right checksum.
type placed struct {
	pos, to     int64
	first, next kafka.Offset
	epoch       kafka.LeaderEpoch
	timestamp   int64 // the largest
	legacy      bool  // of magic 0 or 1, so first may be too high
	full        bool  // it is known to have a record for each of its offsets

	before      kafka.Offset // the offset after the previous intact batch
	afterDamage bool
}

// afterGap reports whether offsets are missing before the batch.
func (b *placed) afterGap() bool { return b.first > b.before && !b.legacy }

// newWindow reads the first size bytes of f. pace gets the size of each read. The caller must close
// the result.
func newWindow(f io.ReaderAt, size int64, pace func(int) error) *window {
	return &window{f: f, size: size, pace: pace, buf: chunks.Get().(*[]byte)}
}

// close frees the buffer.
func (w *window) close() { chunks.Put(w.buf) }

// read returns n bytes from pos on, or those up to the end of the file. n is at most chunkSize.
func (w *window) read(pos, n int64) []byte {
	n = min(n, w.size-pos)
	if pos < w.from || pos+n > w.end {
		b := (*w.buf)[:min(chunkSize, w.size-pos)]
		if w.err == nil {
			w.err = readSectors(w.f, b, pos)
		}
		if w.err == nil && w.pace != nil {
			w.err = w.pace(len(b))
		}
		if w.err != nil {
			clear(b)
		}
		w.from, w.end = pos, pos+int64(len(b))
	}
	return (*w.buf)[pos-w.from:][:n]
}

// batch reads the batch at pos. If it is damaged, fault says how, and at most b.to is set.
func (w *window) batch(pos int64) (b placed, fault string) {
	h := record.Batch(w.read(pos, record.HeaderSize))
	size, whole, err := record.PeekSize(h)
	switch {
	case err != nil:
		return b, err.Error()
	case !whole || pos+int64(size) > w.size:
		return b, "the file ends within the batch"
	case !headerWhole(h[:min(len(h), size)]):
		return b, fmt.Sprintf("the batch of %d bytes is smaller than a header", size)
	}
	b = placed{pos: pos, to: pos + int64(size), first: h.BaseOffset(), next: h.NextOffset(), epoch: h.PartitionLeaderEpoch(), legacy: h.Magic() < 2}
	b.full, b.timestamp = !b.legacy && int64(h.Count()) == b.next-b.first, h.MaxTimestamp()
	stored, sum := h.CRC(), uint32(0)
	start, table := h.Checksummed()
	for at := pos + int64(start); at < b.to && w.err == nil; {
		n := b.to - at
		if at < w.end {
			n = min(n, w.end-at) // uses up the chunk before the next one is read
		}
		part := w.read(at, min(n, chunkSize))
		sum, at = crc32.Update(sum, table, part), at+int64(len(part))
	}
	if sum != stored {
		return placed{to: b.to}, fmt.Sprintf("the batch has checksum %d, but its bytes have %d", stored, sum)
	}
	return b, ""
}

// sectorSize is the unit in which a disk loses data.
const sectorSize = 4096

// readSectors fills p. It takes zeros for sectors that the disk can't read, and for bytes beyond
// the end of the file. These are damage like any other, and no reason to give up the directory.
func readSectors(f io.ReaderAt, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if first := sectorSize - off%sectorSize; errors.Is(err, vfs.ErrUnreadable) && int64(len(p)) > first {
		for err = nil; len(p) > 0 && err == nil; first = sectorSize {
			n := min(first, int64(len(p)))
			err = readSectors(f, p[:n], off)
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
