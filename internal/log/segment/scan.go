package segment

import (
	"cmp"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Source has the bytes of a .log. An open file is one, but they need not be on a local disk.
type Source interface {
	io.ReaderAt
	Name() string // for errors
}

// Named makes a Source of any reader.
func Named(r io.ReaderAt, name string) Source { return named{r, name} }

type named struct {
	io.ReaderAt
	name string
}

func (n named) Name() string { return n.name }

// HeaderScan reads the batch headers of a segment from a given position onward and reads one page
// at a time, which is enough near the end of an index interval. Use ScanHeaders to create one; the
// zero value isn't valid.
type HeaderScan struct {
	f     io.ReaderAt
	name  string
	Pos   int64 // position of the next batch
	limit int64 // end of the range to read
	skip  Damages

	checksLengths bool // see CheckLengths
	endOffset     kafka.Offset
	last          passed

	page      *[4096]byte
	from, end int64 // range of the file that is in page
}

// ScanHeaders reads the headers between two positions. The caller must close the result.
func ScanHeaders(f Source, pos, limit int64) HeaderScan {
	return HeaderScan{f: f, name: f.Name(), Pos: pos, limit: limit, page: pages.Get().(*[4096]byte)}
}

// scanIntact is like ScanHeaders, but leaves out the ranges that are known to be damaged.
func (s *Segment) scanIntact(f Source, pos, limit int64) HeaderScan {
	scan := ScanHeaders(f, pos, limit)
	scan.skip = s.Damages()
	return scan
}

// Name returns the name of the file.
func (s *HeaderScan) Name() string { return s.name }

// Fill reads len(p) bytes at pos, such as the rest of a batch.
func (s *HeaderScan) Fill(p []byte, pos int64) error { return ReadFull(s.f, p, pos) }

// Close frees the buffer.
func (s *HeaderScan) Close() {
	pages.Put(s.page)
	s.page = nil
}

// Next returns the header of the next batch, its position and its size. ok is false at the limit.
// The error is a *CorruptError if there is no valid batch, or if the batch extends beyond the
// limit, because every append ends before the limit.
func (s *HeaderScan) Next() (header record.Batch, pos int64, size int, ok bool, err error) {
	if d := s.skip.at(s.Pos); d != nil {
		s.Pos = d.To
	}
	if s.Pos >= s.limit {
		return nil, s.Pos, 0, false, s.checkLength(s.endOffset)
	}
	if s.Pos < s.from || s.Pos+record.HeaderSize > s.end {
		n, err := s.f.ReadAt(s.page[:min(int64(len(s.page)), s.skip.next(s.Pos, s.limit)-s.Pos)], s.Pos)
		if errors.Is(err, vfs.ErrUnreadable) { // perhaps only a sector after this header is bad
			n, err = s.f.ReadAt(s.page[:min(record.HeaderSize, s.limit-s.Pos)], s.Pos)
		}
		if err != nil && err != io.EOF {
			return nil, s.Pos, 0, false, err
		}
		s.from, s.end = s.Pos, s.Pos+int64(n)
	}
	b := s.page[s.Pos-s.from : s.end-s.from]
	size, whole, err := record.PeekSize(b)
	switch {
	case err != nil:
		return nil, s.Pos, 0, false, logfile.CorruptAt(s.name, s.Pos, "%s", err.Error())
	case !whole:
		return nil, s.Pos, 0, false, logfile.CorruptAt(s.name, s.Pos, "the file ends within a batch's header")
	case s.Pos+int64(size) > s.limit:
		return nil, s.Pos, 0, false, logfile.CorruptAt(s.name, s.Pos, "the batch of %d bytes goes beyond the log's end at %d", size, s.limit)
	}
	b = b[:min(len(b), size)]
	if !headerWhole(b) {
		return nil, s.Pos, 0, false, logfile.CorruptAt(s.name, s.Pos, "the batch of %d bytes is smaller than a header", size)
	}
	header, pos = b, s.Pos
	if err := s.checkLength(header.BaseOffset()); err != nil {
		return nil, pos, 0, false, err
	}
	s.Pos += int64(size)
	s.last = passed{pos, s.Pos, header.NextOffset()}
	return header, pos, size, true, nil
}

// headerWhole reports whether b is long enough for the accessors of record.Batch.
func headerWhole(b []byte) bool {
	if len(b) < record.PeekHeader {
		return false
	}
	if record.Batch(b).Magic() >= 2 {
		return len(b) >= record.HeaderSize
	}
	return len(b) >= 26+8*int(record.Batch(b).Magic())
}

// BatchScan reads complete batches. It is used by recovery and other code that reads entire
// segments.
type BatchScan struct {
	f     io.ReaderAt
	name  string
	pos   int64
	limit int64

	buf       []byte
	pooled    *[]byte // the pooled buffer behind buf, or nil if buf was allocated
	from, end int64   // range of the file that is in buf
	peekErr   error   // of the first read of Peek that has failed
}

// ChunkSize is the number of bytes that BatchScan reads at a time. Larger batches get their own
// buffer.
const ChunkSize = 256 << 10

var chunks = sync.Pool{New: func() any { b := make([]byte, ChunkSize); return &b }}

// ScanBatches reads the batches between two positions. The caller must close the result.
func ScanBatches(f Source, pos, limit int64) *BatchScan {
	p := chunks.Get().(*[]byte)
	return &BatchScan{f: f, name: f.Name(), pos: pos, limit: limit, buf: *p, pooled: p}
}

// Close frees the buffer.
func (s *BatchScan) Close() {
	if s.pooled != nil {
		chunks.Put(s.pooled)
	}
	s.buf, s.pooled = nil, nil
}

// Next returns the next batch and its position. The batch is complete but not verified, and valid
// until the next call. ok is false at the limit. The error is a *CorruptError if there is no valid
// batch or if it extends beyond the limit. Other errors are disk errors.
func (s *BatchScan) Next() (b record.Batch, pos int64, ok bool, err error) {
	if s.pos >= s.limit {
		return nil, s.pos, false, nil
	}
	if s.pos+record.HeaderSize > s.end {
		if err := s.fill(record.HeaderSize); err != nil {
			return nil, s.pos, false, err
		}
	}
	size, whole, err := record.PeekSize(s.buf[s.pos-s.from : s.end-s.from])
	switch {
	case err != nil:
		return nil, s.pos, false, logfile.CorruptAt(s.name, s.pos, "%s", err.Error())
	case !whole:
		return nil, s.pos, false, logfile.CorruptAt(s.name, s.pos, "the file ends within a batch's header")
	case s.pos+int64(size) > s.limit:
		return nil, s.pos, false, logfile.CorruptAt(s.name, s.pos, "the file ends within a batch of %d bytes", size)
	}
	if s.pos+int64(size) > s.end {
		if err := s.fill(size); err != nil {
			return nil, s.pos, false, err
		}
		if s.pos+int64(size) > s.end {
			return nil, s.pos, false, logfile.CorruptAt(s.name, s.pos, "the file ends within a batch of %d bytes", size)
		}
	}
	b = record.Batch(s.buf[s.pos-s.from:][:size:size])
	if !headerWhole(b) {
		return nil, s.pos, false, logfile.CorruptAt(s.name, s.pos, "the batch of %d bytes is smaller than a header", size)
	}
	pos = s.pos
	s.pos += int64(size)
	return b, pos, true, nil
}

// Peek returns the unchecked header at a position after the last batch, or nil if there is none.
// That batch stays valid.
func (s *BatchScan) Peek(pos int64) record.Batch {
	end := min(pos+record.HeaderSize, s.limit)
	if pos >= end {
		return nil
	}
	if s.from <= pos && end <= s.end {
		return plausibleHeader(s.buf[pos-s.from : end-s.from])
	}
	b := make([]byte, end-pos)
	s.peekErr = cmp.Or(s.peekErr, ReadSectors(s.f, b, pos))
	return plausibleHeader(b)
}

// plausibleHeader returns b if it can be the beginning of a batch, or nil.
func plausibleHeader(b []byte) record.Batch {
	size, whole, err := record.PeekSize(b)
	if err != nil || !whole || !headerWhole(b[:min(len(b), size)]) {
		return nil
	}
	return b
}

// fill reads at least need bytes from s.pos on, unless the limit is closer. It never allocates more
// than the file's size, because next has checked that the batch ends within the file.
func (s *BatchScan) fill(need int) error {
	var have []byte // bytes already in memory
	if s.from <= s.pos && s.pos < s.end {
		have = s.buf[s.pos-s.from : s.end-s.from]
	}
	n := len(have)
	if need > len(s.buf) {
		buf := make([]byte, need+need/4)
		copy(buf, have)
		s.Close()
		s.buf = buf
	} else {
		copy(s.buf, have)
	}
	s.from, s.end = s.pos, s.pos+int64(n)
	// After a large batch read only the next header, because everything else would have to be moved
	// later.
	want := min(int64(max(need+record.HeaderSize, ChunkSize)), int64(len(s.buf)), s.limit-s.pos)
	m, err := s.f.ReadAt(s.buf[n:want], s.end)
	if err != nil && err != io.EOF {
		return err
	}
	s.end += int64(m)
	return nil
}

// CheckFile verifies the checksums of all batches in a file of the log's directory. It returns the
// offset after the last batch, or base if there is none.
func CheckFile(fsys vfs.FS, name string, base kafka.Offset) (next kafka.Offset, err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // only read
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	scan := ScanBatches(f, 0, size)
	defer scan.Close()
	for next = base; ; {
		b, pos, ok, err := scan.Next()
		if err != nil || !ok {
			return next, err
		}
		if err := b.Check(); err != nil {
			return next, logfile.CorruptAt(name, pos, "%v", err)
		}
		if b.LastOffset() < next || b.LastOffset()-base > math.MaxInt32 {
			return next, logfile.CorruptAt(name, pos, "offset %d after %d in a segment that begins at %d", b.LastOffset(), next-1, base)
		}
		next = b.NextOffset()
	}
}
