package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// snapshotFiles are the producer snapshots in a log's directory. Log.mu guards the lists.
type snapshotFiles struct {
	*folder
	offsets  []kafka.Offset // of the existing files, ascending
	unsynced []kafka.Offset // of those that aren't synced
}

// takeLocked writes a producer snapshot at ps.End if that has advanced since the
// last one. It doesn't sync the file. If a crash leaves a partial file, its checksum doesn't match
// and recovery ignores it.
func (p *snapshotFiles) takeLocked(ps *producer.State) error {
	if ps.End <= ps.Snapshot {
		return nil
	}
	name, content := p.path+"/"+logfile.SegmentName(ps.End, logfile.SnapshotSuffix), logfile.EncodeSnapshot(ps.Entries())
	i, found := slices.BinarySearch(p.offsets, ps.End)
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
	if i == len(p.offsets) || p.offsets[i] != ps.End {
		p.offsets = slices.Insert(p.offsets, i, ps.End)
	}
	p.unsynced = append(p.unsynced, ps.End)
	p.namesDirty.Store(true)
	return nil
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
		_, found := slices.BinarySearchFunc(segments, o, func(s *segment.Segment, o kafka.Offset) int { return cmp.Compare(s.Base, o) })
		return !found
	})
}
