package raftlooptest

import (
	"errors"
	"fmt"
	"sort"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// FileLog is a raftloop.Log in a single file.
//
// FileLog only has the properties that the protocol relies on: synced records survive a crash, and
// opening the log truncates it at the first incomplete batch. To change the log's start, it writes
// a new file under its own name before removing the old one.
type FileLog struct {
	fs   vfs.FS
	dir  string
	file vfs.File
	base kafka.Offset // first offset of the file
	size int64
	at   []batchAt // ascending
	end  kafka.Offset
}

type batchAt struct {
	base, last kafka.Offset
	epoch      kafka.LeaderEpoch
	pos        int64
	size       int
}

// OpenFileLog recovers the log in dir or creates an empty one.
func OpenFileLog(fsys vfs.FS, dir string) (*FileLog, error) {
	l := &FileLog{fs: fsys, dir: dir}
	entries, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	newest := kafka.Offset(-1)
	for _, e := range entries {
		var base kafka.Offset
		if strings.HasSuffix(e.Name(), ".log") {
			if _, err := fmt.Sscanf(e.Name(), "%020d.log", &base); err == nil && base > newest {
				newest = base
			}
		}
	}
	if newest < 0 {
		return l, l.startAt(0, nil)
	}
	for _, e := range entries {
		// A newer file is only renamed once it is complete, so the older ones can be removed.
		if name := e.Name(); (strings.HasSuffix(name, ".log") && name != FileName(newest)) || strings.HasSuffix(name, ".new") {
			if err := fsys.Remove(dir + "/" + name); err != nil {
				return nil, fmt.Errorf("remove %s: %w", name, err)
			}
		}
	}
	l.base, l.end = newest, newest
	if l.file, err = fsys.Open(dir+"/"+FileName(newest), vfs.ReadWrite); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	return l, l.recover()
}

// FileName returns the name of the file that starts at base.
func FileName(base kafka.Offset) string { return fmt.Sprintf("%020d.log", base) }

func (l *FileLog) recover() error {
	size, err := l.file.Size()
	if err != nil {
		return fmt.Errorf("stat log: %w", err)
	}
	buf := make([]byte, size)
	if size > 0 {
		if _, err := l.file.ReadAt(buf, 0); err != nil {
			return fmt.Errorf("read log: %w", err)
		}
	}
	for {
		b, rest, err := record.Next(buf)
		if err != nil || b == nil || b.Check() != nil || b.BaseOffset() != l.end {
			break
		}
		l.note(b)
		buf = rest
	}
	if l.size == size {
		return nil
	}
	if err := l.file.Truncate(l.size); err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	return l.Flush()
}

func (l *FileLog) note(b record.Batch) {
	l.at = append(l.at, batchAt{b.BaseOffset(), b.LastOffset(), b.PartitionLeaderEpoch(), l.size, len(b)})
	l.size += int64(len(b))
	l.end = b.NextOffset()
}

// startAt replaces the log's file with a new one that begins at base and has the given content.
func (l *FileLog) startAt(base kafka.Offset, content []byte) error {
	name := l.dir + "/" + FileName(base)
	if err := l.fs.RemoveAll(name + ".new"); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	f, err := l.fs.Create(name + ".new")
	if err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	if len(content) > 0 {
		_, err = f.WriteAt(content, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = l.fs.Rename(name+".new", name)
	}
	if err == nil {
		err = l.fs.SyncDir(l.dir)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", name, err), f.Close())
	}
	old, oldBase := l.file, l.base
	l.file, l.base, l.size, l.at, l.end = f, base, 0, nil, base
	for len(content) > 0 {
		b, rest, err := record.Next(content)
		if err != nil || b == nil {
			return fmt.Errorf("log contains an incomplete batch: %w", err)
		}
		l.note(b)
		content = rest
	}
	if old == nil || oldBase == base {
		return nil
	}
	if err := errors.Join(old.Close(), l.fs.Remove(l.dir+"/"+FileName(oldBase))); err != nil {
		return err
	}
	return l.fs.SyncDir(l.dir)
}

// StartOffset returns the offset of the first record.
func (l *FileLog) StartOffset() kafka.Offset { return l.base }

// EndOffset returns the offset of the next record.
func (l *FileLog) EndOffset() kafka.Offset { return l.end }

// Size returns the log's size in bytes.
func (l *FileLog) Size() int64 { return l.size }

// Epochs returns the start of each epoch, in ascending order.
func (l *FileLog) Epochs() []raft.EpochStart {
	var out []raft.EpochStart
	for _, b := range l.at {
		if n := len(out); n == 0 || out[n-1].Epoch < b.epoch {
			out = append(out, raft.EpochStart{Epoch: b.epoch, Offset: b.base})
		}
	}
	return out
}

// Append writes batches at the end.
func (l *FileLog) Append(_ time.Time, batches []byte) error {
	if _, err := l.file.WriteAt(batches, l.size); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	for len(batches) > 0 {
		b, rest, err := record.Next(batches)
		if err != nil || b == nil || b.BaseOffset() != l.end {
			return fmt.Errorf("append to log at offset %d: not a consecutive batch: %w", l.end, err)
		}
		l.note(b)
		batches = rest
	}
	return nil
}

// Truncate removes every batch that extends to end or beyond.
func (l *FileLog) Truncate(_ time.Time, end kafka.Offset) error {
	for n := len(l.at); n > 0 && l.at[n-1].last >= end; n-- {
		b := l.at[n-1]
		l.at, l.size, l.end = l.at[:n-1], b.pos, b.base
	}
	if err := l.file.Truncate(l.size); err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	return nil
}

// Reset empties the log, which then starts and ends at offset.
func (l *FileLog) Reset(_ time.Time, offset kafka.Offset) error {
	if offset == l.base {
		return l.Truncate(time.Time{}, offset)
	}
	return l.startAt(offset, nil)
}

// Flush syncs the file.
func (l *FileLog) Flush() error {
	if err := l.file.Sync(); err != nil {
		return fmt.Errorf("sync log: %w", err)
	}
	return nil
}

// Read returns whole batches starting at offset, up to maxBytes but at least one.
func (l *FileLog) Read(offset kafka.Offset, maxBytes int) ([]byte, error) {
	i := sort.Search(len(l.at), func(i int) bool { return l.at[i].last >= offset })
	if i == len(l.at) {
		return []byte{}, nil
	}
	size := l.at[i].size
	for j := i + 1; j < len(l.at) && size+l.at[j].size <= maxBytes; j++ {
		size += l.at[j].size
	}
	buf := make([]byte, size)
	if _, err := l.file.ReadAt(buf, l.at[i].pos); err != nil {
		return nil, fmt.Errorf("read log at offset %d: %w", offset, err)
	}
	return buf, nil
}

// DeletePrefix deletes the batches below offset.
func (l *FileLog) DeletePrefix(_ time.Time, offset kafka.Offset) error {
	if offset <= l.base {
		return nil
	}
	rest, err := l.Read(offset, int(l.size))
	if err != nil {
		return err
	}
	return l.startAt(offset, rest)
}

// Close closes the file.
func (l *FileLog) Close() error { return l.file.Close() }

// Storage returns nil, so the log gets no scrub.
func (l *FileLog) Storage() *storage.Log { return nil }
