package storage

// A start after a kill reads everything above the recovery point. To keep that short, each log that
// is written to gets a sync from time to time. That has three steps:
//
//  1. Sync notes the state of the producers, and syncs the log up to there.
//  2. Save writes the checkpoint of the recovery points, once for many logs.
//  3. Save then writes each state to logfile.ResumeFile. Without it, recovery would have to read
//     the header of every batch in the active segment.
//
// That file is only a shortcut. It is overwritten in place and never synced. Recovery uses it if
// its checksum is right, it isn't above the recovery point, and its last batch is still in its
// place. So nothing needs to remove it when the log rolls, or is truncated or repaired.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// PeriodicSync is one sync of one log.
type PeriodicSync struct {
	Log *Log
	// Spares is about how many bytes a start need not read once the resume point is saved.
	Spares int64

	since time.Time            // of the log's first append after its previous sync
	point *logfile.ResumePoint // nil if there is nothing to save
	at    resumePlace
}

// resumeIntervals is the size of the active segment, in index intervals, from which a resume point
// saves more reads than it costs.
const resumeIntervals = 4

// resumeRatio is how many times the size of its producers a segment must grow by before a log gets
// another resume point. Without it, each sync would write all producers of the last day, however
// little has changed. A start reads the headers in at most that many bytes more. The value is a
// guess.
const resumeRatio = 8

// resumePlace is the state of a log at a sync.
type resumePlace struct {
	segment    kafka.Offset
	size       int64 // of that segment
	generation uint64
}

// bytesAfter returns how many bytes lie between an earlier resume point and p. If a start can't use
// that point, usable is false, and they count from the beginning of the segment.
func (p resumePlace) bytesAfter(last *resumePlace) (bytes int64, usable bool) {
	if last == nil || last.segment != p.segment || last.generation != p.generation {
		return p.size, false
	}
	return p.size - last.size, true
}

// noteWritten puts the log in line for a periodic sync. The caller holds mu.
func (l *Log) noteWritten(now time.Time) {
	if !l.written.Load() {
		l.dir.pendingWork.syncs.pushBack(l, now)
	}
}

// SyncsDue returns a sync for up to limit logs that were first written to at least age ago, oldest
// first. written is the number of all logs that are in line.
func (c *PendingWork) SyncsDue(now time.Time, age time.Duration, limit int) (due []*PeriodicSync, written int) {
	for l, since := range c.syncs.waiting() {
		if len(due) == limit || now.Sub(since).Abs() < age {
			break
		}
		due = append(due, &PeriodicSync{Log: l, since: since})
	}
	slices.SortFunc(due, func(a, b *PeriodicSync) int { // logs are opened in any order
		return cmp.Or(a.since.Compare(b.since), comparePartitions(a.Log.partition, b.Log.partition))
	})
	return due, c.syncs.len()
}

// OldestUnsynced returns an upper bound for the age of the oldest record that isn't synced, or 0.
func (c *PendingWork) OldestUnsynced(now time.Time) time.Duration {
	for l, since := range c.syncs.waiting() {
		if l.EndOffset() > l.recovery.Load() {
			return max(now.Sub(since), 0)
		}
	}
	return 0
}

// Sync syncs the log. Appends go on meanwhile.
func (y *PeriodicSync) Sync(now time.Time) error {
	l := y.Log
	active, end, err := y.begin()
	if err == nil {
		err = l.Flush(end)
	}
	if err != nil {
		y.point = nil
		return err
	}
	y.end(now, end)
	if y.point != nil {
		if ok, _ := active.Anchor(y.point); !ok { // readers and the scrub deal with errors
			y.point = nil
		}
	}
	return nil
}

// begin notes the log's state.
func (y *PeriodicSync) begin() (active *segment.Segment, end kafka.Offset, err error) {
	l := y.Log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return nil, 0, err
	}
	active = l.view.Load().active()
	end, y.at = active.Next(), resumePlace{active.Base, active.Size(), l.generation.Load()}
	appended, hasPoint := y.at.bytesAfter(l.lastResume.Load())
	pointPays := !hasPoint || appended >= resumeRatio*logfile.SnapshotEntrySize*int64(l.producers.Len())
	small := active.Size() <= resumeIntervals*int64(l.config.Load().IndexIntervalBytes)
	producersKnown := !l.suspension.active() && l.producers.End == end && !l.producers.PassesDamage
	if small || !producersKnown || !active.Loaded() || active.Damages() != nil {
		return active, end, nil
	}
	// If the indexes can't be written, recovery reads more, and the next append reports why.
	if summary, err := active.Summary(); err == nil && active.WriteIndexes() == nil && pointPays {
		y.point = &logfile.ResumePoint{Segment: active.Base, End: end, MaxTimestamp: summary.MaxTimestamp, Producers: l.producers.AllEntries()}
		y.Spares = appended
	}
	return active, end, nil
}

// end takes the log out of the line, or puts it at the back if it has changed since began.
func (y *PeriodicSync) end(began time.Time, synced kafka.Offset) {
	l := y.Log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.EndOffset() != synced || l.generation.Load() != y.at.generation {
		l.dir.pendingWork.syncs.pushBack(l, began)
	} else {
		l.dir.pendingWork.syncs.synced(l)
	}
}

// Save makes the results of some syncs count at the next start.
func (c *PendingWork) Save(syncs []*PeriodicSync) error {
	if len(syncs) == 0 {
		return nil
	}
	if err := c.dir.checkpoints.WriteRecoveryPoints(); err != nil {
		return err
	}
	var errs []error
	for _, y := range syncs {
		if err := y.save(); err != nil && !vfs.NoSpace(err) {
			errs = append(errs, fmt.Errorf("write the resume point of %v: %w", y.Log.partition, err))
		}
	}
	return errors.Join(errs...)
}

func (y *PeriodicSync) save() error {
	l := y.Log
	if y.point == nil || l.dir.Space().Full() {
		return nil
	}
	content := logfile.EncodeResumePoint(y.point)
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if l.isClosed() || l.Err() != nil || l.generation.Load() != y.at.generation {
		return nil
	}
	name := l.Path() + "/" + logfile.ResumeFile
	f, err := l.fs.Open(name, vfs.ReadWrite)
	if logfile.IsNotExist(err) {
		f, err = l.fs.Create(name)
	}
	if err != nil {
		return logfile.UnlessNotExist(err) // the partition may just have been deleted
	}
	_, err = f.WriteAt(content, 0)
	if err = errors.Join(err, f.Close()); err != nil {
		l.lastResume.Store(nil) // it may be damaged
		return err
	}
	l.lastResume.Store(new(y.at))
	return nil
}

// readResumePoint returns the resume point in a partition's directory, or nil if there is no intact
// one at or below the recovery point.
func readResumePoint(fsys vfs.FS, path string, recoveryPoint kafka.Offset) *logfile.ResumePoint {
	b, err := fsys.ReadFile(path+"/"+logfile.ResumeFile, logfile.MaxSnapshotSize)
	if err != nil {
		return nil
	}
	p, err := logfile.DecodeResumePoint(b)
	if err != nil || p.End > recoveryPoint {
		return nil
	}
	return p
}
