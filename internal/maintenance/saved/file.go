package saved

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// File is a .diverged or an .aside file.
type File struct {
	Path    string
	Content io.ReaderAt
	Size    int64

	// NewPartition sets these.
	Damaged int64        // bytes outside of intact batches
	End     kafka.Offset // after the last intact batch
}

// IsFile reports whether a name is that of a finished file with saved records.
func IsFile(name string) bool {
	_, suffix, ok := logfile.ParseSegmentName(name)
	saves := strings.HasSuffix(suffix, storage.DivergedSuffix) || strings.HasPrefix(suffix, logfile.LogSuffix+logfile.AsideSuffix)
	return ok && saves && !strings.HasSuffix(suffix, ".tmp")
}

func (f *File) isAside() bool { return !strings.HasSuffix(f.Path, storage.DivergedSuffix) }

func (f *File) name() (first kafka.Offset, suffix string) {
	first, suffix, _ = logfile.ParseSegmentName(filepath.Base(f.Path))
	return first, suffix
}

// fileBatch is an intact batch of a file.
type fileBatch struct {
	record.Batch
	afterDamage bool
	// doubtful is set if its offset may be wrong, which no checksum covers, or if it may be only
	// the content of a damaged record.
	doubtful bool
}

// fileReader returns the intact batches of a file, with ascending offsets.
type fileReader struct {
	*File
	pos      int64
	next     kafka.Offset // after the last batch
	intact   int64        // bytes so far
	searched bool         // the lengths of the batches haven't led here
}

func (f *File) reader() *fileReader {
	first, _ := f.name()
	return &fileReader{File: f, next: first}
}

// read returns a nil batch at the end of the file.
func (r *fileReader) read() (out fileBatch, _ error) {
	for r.pos < r.Size {
		b, size, err := r.batchAt(r.pos)
		if err == nil && b == nil {
			err = r.passDamage(size)
		} else if err == nil {
			r.pos += size
			if fits, confirmed := r.place(b); fits {
				out.Batch, out.doubtful = b, r.searched || (r.isAside() && !confirmed)
				r.next, r.intact = b.NextOffset(), r.intact+size
				return out, nil
			}
		}
		if err != nil {
			return out, fmt.Errorf("read %s: %w", r.Path, err)
		}
		out.afterDamage = true
	}
	return out, nil
}

// place compares the offsets of the batch that ends at r.pos with those of its neighbors.
func (r *fileReader) place(b record.Batch) (fits, confirmed bool) {
	first, err := b.FirstOffset()
	containsNamedOffset := r.intact == 0 && first <= r.next && r.next <= b.LastOffset()
	switch {
	case err != nil:
		return false, false
	case first == r.next, containsNamedOffset:
		return true, true
	case first < r.next, b.NextOffset() <= first:
		return false, false
	}
	following, _, _ := r.batchAt(r.pos) // the next read returns the error
	if following == nil {
		return true, false
	}
	return following.BaseOffset() >= b.NextOffset(), following.BaseOffset() == b.NextOffset()
}

// uncheckedBytes is the most that a length makes us allocate before the checksum has confirmed it.
const uncheckedBytes = 2 << 20

// batchAt returns the batch at a position, or nil if it is damaged. size is what its header claims,
// or 0 if that is impossible.
func (f *File) batchAt(pos int64) (b record.Batch, size int64, _ error) {
	header := make(record.Batch, record.HeaderSize)
	n, err := f.Content.ReadAt(header, pos)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, err
	}
	claimed, ok, _ := record.PeekSize(header[:n])
	size = int64(claimed)
	if !ok || size > f.Size-pos {
		return nil, 0, nil
	}
	if size > uncheckedBytes {
		start, table := header.Checksummed()
		sum := crc32.New(table)
		if _, err := io.Copy(sum, io.NewSectionReader(f.Content, pos+int64(start), size-int64(start))); err != nil || sum.Sum32() != header.CRC() {
			return nil, size, err
		}
	}
	b = make(record.Batch, size)
	if _, err := io.ReadFull(io.NewSectionReader(f.Content, pos, size), b); err != nil || b.Check() != nil {
		return nil, size, err
	}
	return b, size, nil
}

// passDamage moves to the next intact batch, or to the end. size is that of batchAt.
func (r *fileReader) passDamage(size int64) error {
	for pos := r.pos + size; size > 0; pos += size {
		b, claimed, err := r.batchAt(pos)
		if err != nil || b != nil || pos == r.Size {
			r.pos = pos
			return err
		}
		size = claimed
	}
	r.searched = true
	for rest := bufio.NewReader(io.NewSectionReader(r.Content, r.pos, r.Size-r.pos)); ; r.pos++ {
		header, err := rest.Peek(record.PeekHeader)
		if errors.Is(err, io.EOF) {
			r.pos = r.Size
			return nil
		} else if err != nil {
			return err
		}
		if r.mayBeginBatch(header) {
			if b, _, err := r.batchAt(r.pos); err != nil || b != nil {
				return err
			}
		}
		_, _ = rest.Discard(1) // Peek has buffered it
	}
}

func (r *fileReader) mayBeginBatch(header record.Batch) bool {
	offset := int64(binary.BigEndian.Uint64(header))
	return header.Magic() == 2 && offset >= r.next && offset-r.next <= math.MaxInt32
}
