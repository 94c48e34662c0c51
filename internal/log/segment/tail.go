package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// LastBatchEnd returns the offset after the last batch of a sealed segment. It doesn't load the
// indexes, because a start calls it for many segments.
func (s *Segment) LastBatchEnd() (kafka.Offset, error) {
	from, err := s.LastIndexed()
	if err != nil {
		return 0, err
	}
	f, err := s.File.Use()
	if err != nil {
		return 0, err
	}
	defer s.File.Release()
	scan := ScanHeaders(f, from, s.Size())
	defer scan.Close()
	for next := s.Base; ; {
		h, _, _, ok, err := scan.Next()
		if err != nil || !ok {
			return next, err
		}
		next = h.NextOffset()
	}
}

// LastIndexed returns the position of the last batch in the offset index, or 0 if the index is
// empty or unusable.
func (s *Segment) LastIndexed() (int64, error) {
	if s.Size() <= sectorSize {
		return 0, nil // one read has all headers
	}
	e := entryFile{file: s.owner.Files().File(s.Path(logfile.IndexSuffix)), width: logfile.OffsetEntrySize}
	defer e.file.Forget(ErrClosed) //nolint:errcheck // only read
	err := e.load(func(e []byte) bool { return logfile.DecodeOffsetEntry(e).Position != 0 })
	var c *logfile.CorruptError
	if errors.As(err, &c) || logfile.IsNotExist(err) || (err == nil && e.count == 0) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	last, err := e.at(e.count - 1)
	if err != nil {
		return 0, err
	}
	entry := logfile.DecodeOffsetEntry(last[:])
	if int64(entry.Position) >= s.Size() {
		return 0, nil
	}
	f, err := s.File.Use()
	if err != nil {
		return 0, err
	}
	defer s.File.Release()
	scan := ScanHeaders(f, int64(entry.Position), s.Size())
	defer scan.Close()
	h, _, _, ok, err := scan.Next()
	// Older followers of Kafka index the last offset of a whole fetch, so the batch may be lower.
	if errors.As(err, &c) || (err == nil && (!ok || h.BaseOffset() > s.Base+int64(entry.Relative) || h.BaseOffset() <= s.Base)) {
		return 0, nil // the entry doesn't match a batch, so read from the start
	}
	return int64(entry.Position), err
}

// Contiguous reports whether the segment's batches have no gaps, starting from its base offset.
// That proves that it was never compacted.
func (s *Segment) Contiguous() bool {
	f, err := s.File.Use()
	if err != nil {
		return false
	}
	defer s.File.Release()
	scan := ScanHeaders(f, 0, s.Size())
	defer scan.Close()
	for next := s.Base; ; {
		h, _, _, ok, err := scan.Next()
		if err != nil || (ok && h.BaseOffset() != next) {
			return false
		}
		if !ok {
			return true
		}
		next = h.NextOffset()
	}
}

// OnlyZeros reports whether a preallocated file contains only zeros between two positions. It stops
// at the first page with other data.
func OnlyZeros(f vfs.File, from, to int64) (bool, error) {
	page := pages.Get().(*[4096]byte)
	defer pages.Put(page)
	for from < to {
		b := page[:min(int64(len(page)), to-from)]
		if err := ReadFull(f, b, from); err != nil {
			return false, err
		}
		if len(bytes.Trim(b, "\x00")) > 0 {
			return false, nil
		}
		from += int64(len(b))
	}
	return true, nil
}

// EndsInsideBatch reports whether the file merely ends inside the batch at pos, which should begin
// with the offset next. The log has then lost its end, and the tail has no record that can be read.
// A damaged length looks alike, but leaves that batch or a later one intact.
func (s *Segment) EndsInsideBatch(f vfs.File, next kafka.Offset, pos, size int64) (bool, error) {
	h := record.Batch(make([]byte, min(record.HeaderSize, size-pos)))
	if err := ReadFull(f, h, pos); err != nil {
		return false, err
	}
	n, whole, bad := record.PeekSize(h)
	fitsInFile := whole && pos+int64(n) <= size
	wrongOffset := whole && (h.BaseOffset() < next || !s.Fits(h.BaseOffset()))
	if bad != nil || fitsInFile || wrongOffset {
		return false, nil //nolint:nilerr // a damaged header is an answer
	}
	if !headerWhole(h) {
		return true, nil
	}
	if at, err := s.NextIntact(f, next, pos, size); err != nil || at < size {
		return false, err
	}
	intact, err := RestIsOneBatch(f, pos, size)
	return !intact, err
}

// RestIsOneBatch reports whether the bytes from pos to size have the checksum that the header at
// pos names. The length in that header doesn't matter.
func RestIsOneBatch(f vfs.File, pos, size int64) (bool, error) {
	h := record.Batch(make([]byte, min(record.HeaderSize, size-pos)))
	if err := ReadFull(f, h, pos); err != nil || !headerWhole(h) {
		return false, err
	}
	start, table := h.Checksummed()
	sum := crc32.New(table)
	_, err := io.Copy(sum, io.NewSectionReader(f, pos+int64(start), size-pos-int64(start)))
	return sum.Sum32() == h.CRC(), err
}

// maxFalseHeaders limits the checksums that NextIntact computes, because records can contain
// anything. The value is a guess.
const maxFalseHeaders = 16

// NextIntact returns the position of the first intact batch after the bad one at pos, which should
// have begun with the offset next. It returns size if there is none, and the position at which it
// has given up if there may be one. The bad batch's length can't be trusted, so it tries each
// position.
func (s *Segment) NextIntact(f vfs.File, next kafka.Offset, pos, size int64) (int64, error) {
	pooled := chunks.Get().(*[]byte)
	defer chunks.Put(pooled)
	tried := 0
	for pos++; pos+record.PeekHeader <= size; {
		b := (*pooled)[:min(ChunkSize, size-pos)]
		if err := ReadFull(f, b, pos); err != nil {
			return pos, err
		}
		for ; len(b) >= record.PeekHeader; b, pos = b[1:], pos+1 {
			if offset := int64(binary.BigEndian.Uint64(b)); offset <= next || !s.Fits(offset) {
				continue
			}
			if n, _, err := record.PeekSize(b); err != nil || pos+int64(n) > size {
				continue
			}
			scan := ScanBatches(f, pos, size)
			batch, _, ok, err := scan.Next()
			intact := ok && batch.Check() == nil
			scan.Close()
			tried++
			if logfile.UnlessCorrupt(err) != nil || intact || tried > maxFalseHeaders {
				return pos, logfile.UnlessCorrupt(err)
			}
		}
	}
	return size, nil
}

// TruncateTail removes the tail of s from its file.
func (s *Segment) TruncateTail() error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	if err = f.Truncate(s.Size()); err == nil {
		// Without this sync, newly appended bytes could complete the bad batch after another power
		// failure.
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("truncate %s: %w", s.File.Path(), err)
	}
	return nil
}
