package storage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// snapshotFiles are the producer snapshots in a log's directory. Log.mu guards the lists.
type snapshotFiles struct {
	*folder
	offsets  []kafka.Offset // of the existing files, ascending
	unsynced []kafka.Offset // of those that aren't synced
	// firstIntact is set once the snapshot of a tiered log's first segment was found intact. It
	// stands for the remote records.
	firstIntact atomic.Bool
}

// takeLocked writes a producer snapshot at ps.End if that has advanced since the
// last one. It doesn't sync the file. If a crash leaves a partial file, its checksum doesn't match
// and recovery ignores it.
func (p *snapshotFiles) takeLocked(ps *producer.State) error {
	if ps.End <= ps.Snapshot {
		return nil
	}
	name, content := p.path+"/"+logfile.SegmentName(ps.End, logfile.SnapshotSuffix), logfile.EncodeSnapshot(ps.Entries())
	_, found := slices.BinarySearch(p.offsets, ps.End)
	if found {
		b, err := p.fs.ReadFile(name, logfile.MaxSnapshotSize)
		found = err == nil && bytes.Equal(b, content)
	}
	if !found {
		if err := p.write(name, content); err != nil {
			return err
		}
	}
	ps.Snapshot = ps.End
	p.addLocked(ps.End)
	p.unsynced = append(p.unsynced, ps.End)
	p.namesDirty.Store(true)
	return nil
}

// addLocked notes that a snapshot exists.
func (p *snapshotFiles) addLocked(offset kafka.Offset) {
	if i, found := slices.BinarySearch(p.offsets, offset); !found {
		p.offsets = slices.Insert(p.offsets, i, offset)
	}
}

// write writes a file, replacing any old one of the same name.
func (p *snapshotFiles) write(name string, content []byte) error {
	if err := p.fs.Remove(name); err != nil && !logfile.IsNotExist(err) {
		return fmt.Errorf("replace producer snapshot: %w", err)
	}
	f, err := p.fs.Create(name)
	if err != nil {
		return fmt.Errorf("create producer snapshot: %w", err)
	}
	_, err = f.WriteAt(content, 0)
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write producer snapshot %s: %w", name, err)
	}
	return nil
}

// save writes a snapshot atomically and durably. It doesn't change the lists.
func (p *snapshotFiles) save(offset kafka.Offset, entries []logfile.SnapshotEntry) error {
	return vfs.WriteFileAtomic(p.fs, p.path, logfile.SegmentName(offset, logfile.SnapshotSuffix), logfile.EncodeSnapshot(entries))
}

// replaceAllLocked durably removes all snapshots, and then saves one.
func (p *snapshotFiles) replaceAllLocked(offset kafka.Offset, entries []logfile.SnapshotEntry) error {
	if err := errors.Join(p.dropLocked(func(kafka.Offset) bool { return true }), p.fs.SyncDir(p.path)); err != nil {
		return err
	}
	p.offsets = []kafka.Offset{offset}
	return p.save(offset, entries)
}

// read reads a producer snapshot.
func (p *snapshotFiles) read(offset kafka.Offset) ([]logfile.SnapshotEntry, error) {
	name := p.path + "/" + logfile.SegmentName(offset, logfile.SnapshotSuffix)
	b, err := p.fs.ReadFile(name, logfile.MaxSnapshotSize)
	if err != nil {
		return nil, err
	}
	entries, err := logfile.DecodeSnapshot(b)
	if err != nil {
		return nil, logfile.CorruptAt(name, -1, "%v", err)
	}
	return entries, nil
}

// checkFirst reports whether the snapshot of the first segment, which begins at base, is missing or
// damaged. The caller holds Log.flushing.
func (p *snapshotFiles) checkFirst(base kafka.Offset) (lost bool, _ error) {
	_, err := p.read(base)
	if logfile.UnlessNotExist(logfile.UnlessCorrupt(err)) != nil {
		return false, err
	}
	p.firstIntact.Store(err == nil)
	return err != nil, nil
}

// producersAt returns the producers at the base offset of segment i. If its snapshot is missing or
// damaged, it reads the log from an earlier one. The caller holds Log.flushing.
func (p *snapshotFiles) producersAt(v *view, i int) ([]logfile.SnapshotEntry, error) {
	for from := i; ; from-- {
		base := v.segments[from].Base
		entries, err := p.read(base)
		readFailed := logfile.UnlessNotExist(logfile.UnlessCorrupt(err)) != nil
		hasOwnSnapshot := err == nil && from == i
		if readFailed || hasOwnSnapshot {
			return entries, err
		}
		if err == nil || from == 0 {
			ps := producer.FromSnapshot(entries, base)
			_, err := v.replayProducers(ps, v.segments[i].Base)
			return ps.Entries(), err
		}
	}
}

// sync syncs a producer snapshot. It does nothing if the snapshot has already been removed.
func (p *snapshotFiles) sync(path string, offset kafka.Offset) error {
	f, err := p.fs.Open(path+"/"+logfile.SegmentName(offset, logfile.SnapshotSuffix), vfs.ReadWrite)
	if logfile.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// writeAgain writes a producer snapshot to the same place, unless it has been removed.
func (p *snapshotFiles) writeAgain(offset kafka.Offset) error {
	f, err := p.fs.Open(p.path+"/"+logfile.SegmentName(offset, logfile.SnapshotSuffix), vfs.ReadWrite)
	if err != nil {
		return logfile.UnlessNotExist(err)
	}
	return errors.Join(segment.WriteFileAgain(f), f.Close())
}

// dropLocked removes the producer snapshots for which drop returns true.
func (p *snapshotFiles) dropLocked(drop func(o kafka.Offset) bool) error {
	if !slices.ContainsFunc(p.offsets, drop) {
		return nil
	}
	kept := p.offsets[:0:0]
	for _, o := range p.offsets {
		if !drop(o) {
			kept = append(kept, o)
			continue
		}
		if err := p.fs.Remove(p.path + "/" + logfile.SegmentName(o, logfile.SnapshotSuffix)); err != nil && !logfile.IsNotExist(err) {
			return fmt.Errorf("remove producer snapshot: %w", err)
		}
		p.namesDirty.Store(true)
	}
	p.offsets = kept
	return nil
}

// dropStraysLocked removes snapshots above the log end offset and snapshots without a
// segment. It keeps the newest one if it is above the last segment's base offset because the last
// clean shutdown wrote it.
func (p *snapshotFiles) dropStraysLocked(segments []*segment.Segment, end kafka.Offset) error {
	if err := p.dropLocked(func(o kafka.Offset) bool { return o > end }); err != nil {
		return err
	}
	if len(segments) == 0 || len(p.offsets) == 0 {
		return nil
	}
	newest := p.offsets[len(p.offsets)-1]
	return p.dropLocked(func(o kafka.Offset) bool {
		if o == newest && o > segments[len(segments)-1].Base {
			return false
		}
		_, found := findBase(segments, o)
		return !found
	})
}
