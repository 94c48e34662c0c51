package storage

// Open refuses a log if recovery meets damage below the recovery point. Such a log has no readers,
// and its indexes and producers aren't known. So only the .log file is repaired, and recovery then
// derives the rest from it.

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"path"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/record"
)

// Refused returns the partitions whose logs Open has refused because of a damaged segment.
func (d *Dir) Refused() []kafka.TopicPartition {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.SortedFunc(maps.Keys(d.refused), comparePartitions), func(p kafka.TopicPartition) bool {
		c, ok := errors.AsType[*logfile.CorruptError](d.refused[p])
		return !ok || path.Ext(c.File) != logfile.LogSuffix
	})
}

// RefusedLog is a log that Open has refused, with the damage of the segment that was the reason. Of
// the methods of Log, only DamagedBytes and those that describe it may be called.
type RefusedLog struct {
	*Log
	// DropsTail is set if the damage reaches beyond the recovery point. Nothing says where it ends,
	// so the repaired segment ends at that point, as it could have after a power failure.
	DropsTail bool

	seg *segment.Segment
	// tail is the position of the first damage above the recovery point, or else the file's size.
	// What follows is left to recovery.
	tail int64
}

// Examine surveys the segment because of which a log was refused. The caller must close the result.
// See CheckSegment for pace.
func (d *Dir) Examine(p kafka.TopicPartition, c Config, pace func(int) error) (*RefusedLog, error) {
	d.mu.Lock()
	why, ok := errors.AsType[*logfile.CorruptError](d.refused[p])
	d.mu.Unlock()
	if !ok {
		return nil, ErrChanged
	}
	l := d.newLog(p, d.path+"/"+p.String(), c)
	o := opening{Log: l, openOptions: d.checkpoints.restore(l)}
	entries, err := l.fs.List(l.path)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if err == nil {
		err = o.findSegments(names)
	}
	if err == nil && len(o.segments) == 0 {
		err = why
	}
	if err != nil {
		return nil, err
	}
	v := &view{o.segments}
	l.view.Store(v)
	base, _, _ := logfile.ParseSegmentName(path.Base(why.File))
	r := &RefusedLog{Log: l, seg: v.segments[v.floor(base)]}
	v.active().SetEnd(v.active().Base+math.MaxInt32+1, v.active().Size())
	l.start.Store(max(o.startOffset, v.segments[0].Base))
	l.hw.Store(o.highWatermark)
	l.recovery.Store(o.recoveryPoint)
	var result surveyResult
	if err = o.loadSmallFiles(names); err == nil {
		result, err = l.survey(r.seg, false, pace)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	found := result.found
	r.tail = r.seg.Size()
	if i := slices.IndexFunc(found, func(d segment.Damage) bool { return d.End > o.recoveryPoint }); i >= 0 && found[i].First >= o.recoveryPoint {
		found, r.tail = found[:i], found[i].From
	} else if i >= 0 {
		found[i].End, found[i].To = o.recoveryPoint, r.tail
		found, r.DropsTail = found[:i+1], true
	}
	r.seg.SetDamages(found)
	return r, nil
}

// Close closes the files without changing them.
func (r *RefusedLog) Close() {
	_ = r.shutLocked(ErrClosed) // nothing was written through them
}

// Patch is like Log.Patch, but the log only changes when commit is called.
func (r *RefusedLog) Patch(fills []Fill, pace func(int) error) (commit func() error, aside []string, err error) {
	s, name := r.seg, r.seg.File.Path()
	if err := r.dir.RoomToRepair(s.Size()); err != nil {
		return nil, nil, err
	}
	modified, err := s.LastWritten()
	if err != nil {
		return nil, nil, err
	}
	fresh := name + ".repaired.tmp" // the next start removes it
	defer func() {
		if err != nil {
			_, _ = r.fs.Remove(fresh), r.fs.Remove(fresh+".tmp")
		}
	}()
	err = r.saveFile(r.path, fresh, func(w io.Writer) error {
		size := s.Size() - r.tail
		err := splice(s, s.Damages(), fills, r.tail, func(b record.Batch) error {
			if err := b.Check(); err != nil {
				return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
			}
			if size += int64(len(b)); size > math.MaxInt32 || !s.Fits(b.LastOffset()) {
				return fmt.Errorf("segments after %s are missing, and their records don't fit into it", name)
			}
			_, err := w.Write(b)
			return err
		}, pace)
		if err != nil {
			return err
		}
		return s.CopyBytes(w, r.tail, s.Size())
	})
	if err == nil {
		err = r.fs.SetModTime(fresh, time.UnixMilli(modified))
	}
	if err == nil {
		aside, err = r.keepDamaged(nil, s, s.Damages())
	}
	return func() error {
		// Without its offset index, Kafka and Highwater rebuild all indexes of a segment.
		err := errors.Join(logfile.UnlessNotExist(r.fs.Remove(s.Path(logfile.IndexSuffix))), r.fs.SyncDir(r.path))
		if err == nil {
			err = r.fs.Rename(fresh, name)
		}
		if err == nil {
			err = r.fs.SyncDir(r.path)
		}
		return err
	}, aside, err
}

// Reopen recovers a log that was refused. After an error it remains refused.
func (d *Dir) Reopen(p kafka.TopicPartition, c Config, now time.Time) (*Log, Recovery, error) {
	l, r, err := d.open(logfile.PartitionDir{Name: p.String(), Partition: p}, c, now, false)
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.refused, p)
	}
	return l, r, err
}

// Refuse closes a log that has met damage, and treats it as if Open had refused it for that reason.
func (d *Dir) Refuse(l *Log, why error) {
	_ = d.Withhold(l) // a new error takes the directory offline
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused[l.partition] = why
}
