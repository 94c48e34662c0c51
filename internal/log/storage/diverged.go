package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// SaveTail copies the batches from offset on to a synced file in the log's directory, and returns
// its path. The caller is about to truncate them. The file has the format of a segment. Its name
// contains the first and the last offset and the last leader epoch. These determine the content, so
// a repetition after a crash keeps the file if it is intact.
//
// A failed write leaves no file behind, and the log remains usable.
func (l *Log) SaveTail(offset kafka.Offset) (string, error) {
	return l.saveTailAs(offset, "", func(dir, name string) error { return nil })
}

// saveTailAs is SaveTail with an infix for the name. admit may refuse the file.
func (l *Log) saveTailAs(offset kafka.Offset, infix string, admit func(dir, name string) error) (string, error) {
	l.dir.saving.Lock()
	defer l.dir.saving.Unlock()
	l.flushing.Lock() // keeps truncations and cleaners from changing the segments
	defer l.flushing.Unlock()
	l.mu.Lock()
	dir, end, err := l.path, l.EndOffset(), l.writableLocked()
	l.mu.Unlock()
	if err != nil {
		return "", err
	}
	epoch, _ := l.epochs.at(end - 1)
	name := dir + "/" + logfile.SegmentName(offset, "") + fmt.Sprintf(".to-%d.epoch-%d%s", end-1, epoch, infix+DivergedSuffix)
	if err = admit(dir, name); err == nil {
		err = l.saveTail(dir, name, offset)
	}
	if err != nil {
		_ = l.fs.Remove(name + ".tmp") // otherwise the next start removes it
		return "", fmt.Errorf("write %s: %w", name, err)
	}
	return name, nil
}

// CheckTail scans the segments from the one with an offset on. Log.Damage has the result.
func (h Health) CheckTail(offset kafka.Offset) error {
	v := h.log.view.Load()
	for _, s := range v.segments[v.floor(offset):] {
		if err := h.check(s, false, func(int) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}

// DivergedSuffix ends the names of SaveTail's files. Neither Kafka nor Highwater loads them.
const DivergedSuffix = ".diverged"

// MayHaveSavedRecords reports whether the log's directory has records outside the log, in a file of
// SaveTail or a segment that was set aside. It returns true if the directory can't be listed. The
// earlier attempts of a copy only count once ReviewEarlierCopy has renamed them. Files with
// CrashInfix don't count, because any power failure under load leaves them.
func (l *Log) MayHaveSavedRecords() bool {
	entries, err := l.fs.List(l.Path())
	return err != nil || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return isSaved(e.Name()) && !strings.Contains(e.Name(), CrashInfix)
	})
}

func isSaved(name string) bool {
	isAside := strings.Contains(name, logfile.LogSuffix+logfile.AsideSuffix) && !strings.Contains(name, EarlierCopyInfix)
	return isAside || strings.HasSuffix(name, DivergedSuffix)
}

// TakeOutSavedRecords durably moves the files with such records to a new …-stray directory, and
// returns its name. The log can then be deleted. After an error it may still have some, as it does
// if its directory is a link to another disk.
func (l *Log) TakeOutSavedRecords(unique [16]byte) (name string, _ error) {
	name = logfile.RenamedDir(l.partition, unique, logfile.StrayDirSuffix)
	from, to := l.Path(), l.dir.path+"/"+name
	entries, err := l.fs.List(from)
	if err == nil {
		err = l.fs.Mkdir(to)
	}
	if err != nil {
		return "", err
	}
	if err := l.fs.SyncDir(l.dir.path); err != nil {
		return "", l.dir.fail(err)
	}
	for _, e := range entries {
		if !isSaved(e.Name()) {
			continue
		}
		if err := l.fs.Rename(from+"/"+e.Name(), to+"/"+e.Name()); err != nil {
			_ = l.fs.Remove(to) // it stays unless it is empty
			return "", err
		}
	}
	if err := l.fs.SyncDir(to); err != nil {
		return "", l.dir.fail(err)
	}
	l.dir.losses.FilesMoved(from, to)
	return name, nil
}

func (l *Log) saveTail(dir, name string, from kafka.Offset) error {
	if next, err := segment.CheckFile(l.fs, name, from); err == nil && next == l.EndOffset() {
		return l.fs.SyncDir(dir) // the log may have been damaged since
	}
	return l.saveFile(dir, name, func(w io.Writer) error { return l.copyTail(w, from) })
}

// saveFile creates a file atomically and durably. It reads the file again before it names it.
func (l *Log) saveFile(dir, name string, write func(io.Writer) error) error {
	f, err := l.fs.Create(name + ".tmp")
	if err != nil {
		return err
	}
	written, read := crc32.New(checksums), crc32.New(checksums)
	if err = write(io.MultiWriter(io.NewOffsetWriter(l.dir.space.ForTruncatedRecords(f), 0), written)); err == nil {
		err = f.Sync()
	}
	if err == nil {
		_, err = io.Copy(read, io.NewSectionReader(f, 0, math.MaxInt64))
	}
	if err == nil && read.Sum32() != written.Sum32() {
		err = errors.New("the disk returns other bytes than were written")
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := l.fs.Rename(name+".tmp", name); err != nil {
		return err
	}
	return l.fs.SyncDir(dir)
}

// copyTail copies one segment after the other. It doesn't check the batches, because one damaged
// batch must not cost the others.
func (l *Log) copyTail(w io.Writer, from kafka.Offset) error {
	v := l.view.Load()
	segments := v.segments[max(v.floor(from), 0):]
	var later int64
	for _, s := range segments {
		_, size := s.End()
		later += size
	}
	for _, s := range segments {
		_, size := s.End()
		later -= size
		if err := l.copySegment(w, s, max(from, s.Base), later); err != nil {
			return err
		}
	}
	return nil
}

// copySegment copies nothing unless there is also free space for the bytes of the later segments.
func (l *Log) copySegment(w io.Writer, s *segment.Segment, from kafka.Offset, later int64) error {
	_, size := s.End()
	if size == 0 {
		return nil
	}
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	first, ok, err := s.Locate(f, from, size)
	if err != nil || !ok {
		return err
	}
	// A full disk would stop the producers of all partitions in the directory.
	n := size - first.Pos
	if n+later > max(l.dir.space.Free()/2, l.dir.space.SmallTail()) {
		return fmt.Errorf("%w: it needs %d MB of free space beyond the reserve", vfs.ErrNoSpace, 2*(n+later)/1e6+1)
	}
	_, err = io.Copy(w, io.NewSectionReader(f, first.Pos, n)) // the file may have lost its end
	return err
}

var checksums = crc32.MakeTable(crc32.Castagnoli)

// SavedTails calls f for each file of SaveTail.
func SavedTails(l *Log, f func(path string, first, last kafka.Offset)) error {
	entries, err := l.fs.List(l.Path())
	for _, e := range entries {
		var first, last kafka.Offset
		if n, _ := fmt.Sscanf(e.Name(), "%d.to-%d.", &first, &last); n == 2 && strings.HasSuffix(e.Name(), DivergedSuffix) {
			f(l.Path()+"/"+e.Name(), first, last)
		}
	}
	return err
}
