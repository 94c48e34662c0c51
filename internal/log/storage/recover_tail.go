package storage

// Recovery ends a segment before its first bad batch. The rest of the file is its tail. Usually the
// tail is one write that a crash has torn. But a bad sector can damage any batch, and if the
// recovery point is lost, the tail may be the only copy of old records.

import (
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// keepTail copies the tail of s to an .aside file, unless it is only an unfinished write.
// laterData is set if later segments have data.
func (l *opening) keepTail(s *segment.Segment, laterData bool) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	st, err := l.fs.Stat(s.File.Path())
	if err != nil {
		return err
	}
	next, from := s.End()
	if mayBeSynced := l.tornTail != nil || l.tears.has(next); !laterData && !mayBeSynced {
		if at, err := s.NextIntact(f, next, from, st.Size()); err != nil || at == st.Size() {
			return err
		}
	}
	to, err := endOfContent(f, from, st.Size())
	if err != nil {
		return err
	}
	// A full disk would stop the producers of all partitions in the directory.
	n := to - from
	free := l.dir.space.Free()
	noSpace := logfile.CorruptAt(l.path, -1, "the batch at offset %d is damaged, and there is no room to keep the %d bytes from there on. Free %d bytes on the disk, and restart",
		next, n, max(2*n+l.dir.space.Usage().Reserve-free, n))
	if n > max(free/2, l.dir.space.SmallTail()) {
		return noSpace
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
		return noSpace
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	l.found.note("kept the damaged batch and the rest of its segment", "file", name, "bytes", n)
	return nil
}

// endOfContent returns where a tail ends without the unused space of a preallocated file.
func endOfContent(f vfs.File, from, size int64) (int64, error) {
	for size-segment.ChunkSize > from {
		if unused, err := segment.OnlyZeros(f, size-segment.ChunkSize, size); err != nil || !unused {
			return size, err
		}
		size -= segment.ChunkSize
	}
	return size, nil
}
