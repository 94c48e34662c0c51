package storage

// Recovery ends a segment before its first bad batch. The rest of the file is its tail. Usually the
// tail is one write that a crash has torn. But a bad sector can damage any batch, and if the
// recovery point is lost, the tail may be the only copy of old records.

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// keepTail copies the tail of s to an .aside file, unless it is only the torn end of the log.
// followed is set if later segments have data.
func (l *opening) keepTail(s *segment, followed bool) error {
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	st, err := l.fs.Stat(s.log.path())
	if err != nil {
		return err
	}
	next, from := s.end()
	if !followed {
		if at, err := s.nextIntact(f, next, from, st.Size()); err != nil || at == st.Size() {
			return err
		}
	}
	// A full disk would stop the producers of all partitions in the directory.
	n := st.Size() - from
	free := l.dir.space.Free()
	noRoom := corrupt(l.path, -1, "the batch at offset %d is damaged, and there is no room to keep the %d bytes from there on. Free %d bytes on the disk, and restart",
		next, n, max(2*n+l.dir.space.Usage().Reserve-free, n))
	if n > max(free/2, l.dir.space.smallTail()) {
		return noRoom
	}
	name, err := l.asideName(next)
	if err != nil {
		return err
	}
	err = l.saveFile(l.path, name, func(w io.Writer) error {
		_, err := io.CopyN(w, io.NewSectionReader(f, from, n), n)
		return err
	})
	if vfs.NoSpace(err) {
		_ = l.fs.Remove(name + ".tmp") // otherwise the next start removes it
		return noRoom
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	l.found.note("kept the damaged batch and the rest of its segment", "file", name, "bytes", n)
	return nil
}

// cutInsideBatch reports whether the file merely ends inside the batch at pos, which should begin
// with the offset next. The log has then lost its end, and the tail has no record that can be read.
// A damaged length looks alike, but leaves that batch or a later one intact.
func (s *segment) cutInsideBatch(f vfs.File, next kafka.Offset, pos, size int64) (bool, error) {
	h := record.Batch(make([]byte, min(record.HeaderSize, size-pos)))
	if err := readFull(f, h, pos); err != nil {
		return false, err
	}
	n, whole, bad := record.PeekSize(h)
	if bad != nil || whole && (pos+int64(n) <= size || h.BaseOffset() < next || !s.fits(h.BaseOffset())) {
		return false, nil //nolint:nilerr // a damaged header is an answer
	}
	if !headerWhole(h) {
		return true, nil
	}
	if at, err := s.nextIntact(f, next, pos, size); err != nil || at < size {
		return false, err
	}
	start, table := h.Checksummed()
	sum := crc32.New(table)
	_, err := io.Copy(sum, io.NewSectionReader(f, pos+int64(start), size-pos-int64(start)))
	return sum.Sum32() != h.CRC(), err
}

// maxFalseHeaders limits the checksums that nextIntact computes, because records can contain
// anything. The value is a guess.
const maxFalseHeaders = 16

// nextIntact returns the position of the first intact batch after the bad one at pos, which should
// have begun with the offset next. It returns size if there is none, and the position at which it
// has given up if there may be one. The bad batch's length can't be trusted, so it tries each
// position.
func (s *segment) nextIntact(f vfs.File, next kafka.Offset, pos, size int64) (int64, error) {
	pooled := chunks.Get().(*[]byte)
	defer chunks.Put(pooled)
	tried := 0
	for pos++; pos+record.PeekHeader <= size; {
		b := (*pooled)[:min(chunkSize, size-pos)]
		if err := readFull(f, b, pos); err != nil {
			return pos, err
		}
		for ; len(b) >= record.PeekHeader; b, pos = b[1:], pos+1 {
			if offset := int64(binary.BigEndian.Uint64(b)); offset <= next || !s.fits(offset) {
				continue
			}
			if n, _, err := record.PeekSize(b); err != nil || pos+int64(n) > size {
				continue
			}
			scan := scanBatches(f, pos, size)
			batch, _, ok, err := scan.next()
			intact := ok && batch.Check() == nil
			scan.close()
			if tried++; unlessCorrupt(err) != nil || intact || tried > maxFalseHeaders {
				return pos, unlessCorrupt(err)
			}
		}
	}
	return size, nil
}

// cutTail removes the tail of s from its file.
func (s *segment) cutTail() error {
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	if err = f.Truncate(s.size()); err == nil {
		// Without this sync, newly appended bytes could complete the bad batch after another power
		// failure.
		err = f.Sync()
	}
	if err != nil {
		return fmt.Errorf("truncate %s: %w", s.log.path(), err)
	}
	return nil
}
