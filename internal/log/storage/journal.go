package storage

// The records of a durable log count only once a start after a power failure would find them. They
// get there in one of two ways: through the directory's journal, or by a sync in place. This file
// connects the logs to the journal, and journal_replay.go brings the records back.
//
// The journal knows a log by its name. So before a log loses records, it is synced in place and its
// entries are voided. They are also voided before another log gets its name.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/journal"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// A journal takes at most maxJournalBytes, and one of journalShare parts of its disk.
const (
	maxJournalBytes = 1 << 30
	journalShare    = 32
)

// Journal is the journal of a log directory.
type Journal struct {
	dir    *Dir
	frames *journal.Journal
	wake   atomic.Pointer[func()]

	// wanted is set if any log is durable. It is outdated if recount is set.
	wanted, recount atomic.Bool
	loaded          atomic.Bool // see Dir.Loaded
	crashLeft       atomic.Bool // the last process has left files, and didn't stop cleanly
	removed         atomic.Bool // by a clean stop
	syncsInPlace    atomic.Int64

	naming sync.Mutex // held while no new log may get a name; taken after a Log's locks

	// The first call of read sets these.
	reading sync.Once
	readErr error
	names   []string // of its files; Dir.Partitions may have set them, and listed
	listed  bool
	damage  error

	// The same for begin.
	beginning sync.Once
	beginErr  error

	found atomic.Pointer[journal.Found] // nil after Loaded
}

// Journal returns the directory's journal.
func (d *Dir) Journal() *Journal { return &d.journal }

func (j *Journal) init(d *Dir) {
	limit := d.o.JournalBytes
	if limit == 0 {
		limit = maxJournalBytes
		if total, _, err := d.space.LastStat(); err == nil && total > 0 {
			limit = min(limit, total/journalShare)
		}
	}
	j.dir = d
	j.frames = journal.New(journal.Options{
		FS: d.o.FS, Dir: d.path, Disk: d.space, MaxBytes: limit, Wake: j.wakeUp,
		Salt:  func() uint32 { return uint32(d.randomJitter(math.MaxUint32)) },
		Write: j.write,
	})
}

// write first makes the names of new logs durable. A replay can bring back all that such a
// directory contains, so a new log needs no sync of its own.
func (j *Journal) write(frame func() error) error {
	d := j.dir
	d.waits.beginSync()
	defer d.waits.endSync()
	defer d.timeFlush()()
	defer d.timeAwaitedSync()()
	if err := d.syncNames(); err != nil {
		return err
	}
	return frame()
}

// Notify registers a function that is called when Tend has work. It must not block.
func (j *Journal) Notify(f func()) { j.wake.Store(&f) }

func (j *Journal) wakeUp() {
	if f := j.wake.Load(); f != nil {
		(*f)()
	}
}

// logChanged must be called when a log was added, or Config.Durable has changed.
func (j *Journal) logChanged(durable bool) {
	j.recount.Store(true)
	if durable != j.wanted.Load() {
		j.wakeUp()
	}
}

// read reads what a crash has left. After a clean stop, another program has used the directory
// since the files were written, so they mean nothing.
func (j *Journal) read() error {
	j.reading.Do(func() {
		d := j.dir
		if !j.listed {
			entries, err := d.o.FS.List(d.path)
			if err != nil {
				j.readErr = err
				return
			}
			j.noteNames(entries)
		}
		if d.clean || len(j.names) == 0 {
			return
		}
		found, err := journal.Read(d.o.FS, d.path, j.names)
		if err != nil {
			j.readErr = err
			return
		}
		j.damage = found.Damage
		j.found.Store(found)
	})
	return j.readErr
}

// noteNames saves read a second listing of the directory.
func (j *Journal) noteNames(entries []fs.DirEntry) {
	if j.listed {
		return
	}
	j.listed = true
	for _, e := range entries {
		if journal.IsFile(e.Name()) {
			j.names = append(j.names, e.Name())
			j.crashLeft.Store(!j.dir.clean)
		}
	}
}

// Intact reports whether the last process didn't stop cleanly, and has left an undamaged journal.
func (j *Journal) Intact() bool { return j.read() == nil && j.crashLeft.Load() && j.damage == nil }

// Damage returns why records may be missing from the journal that the last process has left, or
// nil.
func (j *Journal) Damage() error { return cmp.Or(j.read(), j.damage) }

// partitions returns those of which the last process has left records. Call it before Dir.Loaded.
func (j *Journal) partitions() []kafka.TopicPartition {
	if j.read() != nil || j.found.Load() == nil {
		return nil
	}
	return j.found.Load().Partitions()
}

// has reports whether the last process has left records of a partition. Call it before Dir.Loaded.
func (j *Journal) has(p kafka.TopicPartition) bool {
	return j.read() == nil && j.found.Load() != nil && !j.found.Load().Of(p).Empty()
}

// begin must precede the first change of a log. An error takes the directory offline.
func (j *Journal) begin() error {
	j.beginning.Do(func() {
		d, err := j.dir, j.read()
		if found := j.found.Load(); found != nil {
			err = j.frames.Continue(found)
		} else if err == nil && len(j.names) > 0 {
			d.note("removing the journal of a crash, because another program has used the directory since; records that only it had are lost", "dir", d.path)
			for _, name := range j.names {
				err = errors.Join(err, logfile.UnlessNotExist(d.o.FS.Remove(d.path+"/"+name)))
			}
			err = cmp.Or(err, d.o.FS.SyncDir(d.path))
		}
		if j.damage != nil {
			d.note("the journal is damaged, so the replicas in its directory count as incomplete until they have caught up; check the disk", "error", j.damage)
		}
		j.beginErr = j.failOn(err)
	})
	return j.beginErr
}

// endLoading lets Tend begin.
func (j *Journal) endLoading() {
	j.forgetFound()
	if j.begin() == nil {
		j.loaded.Store(true)
	}
}

func (j *Journal) forgetFound() {
	if found := j.found.Swap(nil); found != nil {
		found.Close()
	}
}

func (j *Journal) close() {
	if j.frames != nil { // otherwise OpenDir has failed
		j.frames.Close()
	}
	j.forgetFound()
}

// failOn takes the directory offline after an error of the journal.
func (j *Journal) failOn(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, journal.ErrClosed):
		return ErrClosed
	}
	return j.dir.fail(err)
}

// Commit writes the journal's entries. Afterwards, each log of the directory is durable up to the
// end that it had before the call, unless it NeedsSyncInPlace. Concurrent calls share a write.
func (j *Journal) Commit() error {
	if err := j.dir.Err(); err != nil {
		return err
	}
	return j.failOn(j.frames.Commit())
}

// void takes back the entries of a partition.
func (j *Journal) void(p kafka.TopicPartition) error { return j.failOn(j.frames.Void(p)) }

// freeName takes back the entries of an earlier log, before another one gets its name.
func (j *Journal) freeName(p kafka.TopicPartition) error {
	j.naming.Lock()
	defer j.naming.Unlock()
	return j.void(p)
}

// keep moves the entries of a log that can't be synced into its own directory, for its next Open. A
// lack of space leaves them where they are, and the directory online.
func (j *Journal) keep(p kafka.TopicPartition) error {
	err := j.frames.Keep(p, j.dir.path+"/"+p.String())
	if vfs.NoSpace(err) {
		return err
	}
	return j.failOn(err)
}

// release ends the entries of a closed log. A repair may change its files before the next Open.
func (j *Journal) release(l *Log) error {
	if l.RecoveryPoint() >= l.EndOffset() {
		return j.void(l.partition)
	}
	return j.failOn(j.keep(l.partition))
}

// logs describes the directory's logs to the journal. A name without a log has been given up,
// unless that log was refused.
func (j *Journal) logs() journal.Logs {
	d := j.dir
	if j.recount.Swap(false) {
		j.wanted.Store(slices.ContainsFunc(d.LogsAndFutures(), func(l *Log) bool { return l.config.Load().Durable }))
	}
	return journal.Logs{Wanted: j.wanted.Load(), Synced: func(p kafka.TopicPartition, end kafka.Offset) bool {
		if l := d.Log(p); l != nil {
			return l.recovery.Load() >= end
		}
		_, refused := d.stateOf(p)
		return j.loaded.Load() && !refused
	}}
}

// Tend does the journal's upkeep; see journal.Journal.Tend. The caller must Flush the logs that it
// returns. urgent means that appends will soon have to be synced in place.
func (j *Journal) Tend(now time.Time, pause func() bool) (due []*Log, urgent bool, _ error) {
	if err := j.dir.Err(); err != nil || !j.loaded.Load() {
		return nil, false, err
	}
	found, err := j.frames.Tend(now, j.logs(), pause)
	if err != nil {
		return nil, false, j.failOn(err)
	}
	for _, p := range found.Logs {
		if l := j.dir.Log(p); l == nil || l.Err() != nil {
			j.keepIfStuck(p)
		} else if l.RecoveryPoint() < l.EndOffset() {
			due = append(due, l)
		}
	}
	return due, found.Urgent, j.dir.Err()
}

// keepIfStuck is keep for a log that has failed or was refused. A partition that is gone may get a
// new log at any time, whose entries must stay.
func (j *Journal) keepIfStuck(p kafka.TopicPartition) {
	j.naming.Lock()
	defer j.naming.Unlock()
	l := j.dir.Log(p)
	_, refused := j.dir.stateOf(p)
	if stuck := (l == nil && refused) || (l != nil && l.Err() != nil); stuck && !j.dir.space.Full() {
		_ = j.keep(p) // the next call tries again, or the directory is offline
	}
}

// remove removes the files at a clean stop.
func (j *Journal) remove() error {
	if err := j.begin(); err != nil {
		return err
	}
	waiting, err := j.frames.Remove(j.logs())
	j.removed.Store(len(waiting) == 0 && err == nil)
	if len(waiting) > 0 && j.dir.Corruption() == nil { // otherwise the stop isn't marked as clean
		return fmt.Errorf("the journal of %s still has records that %v lacks", j.dir.path, waiting[0])
	}
	return err
}

// Remains reports whether a closed directory still has a journal. It doesn't access the disk.
func (j *Journal) Remains() bool {
	return !j.removed.Load() && (j.crashLeft.Load() || j.frames.Stats().Bytes > 0)
}

// JournalStats describes a journal. The counts begin when the directory is opened.
type JournalStats struct {
	journal.Stats
	// SyncsInPlace counts the syncs of single logs that an acknowledgement has waited for.
	SyncsInPlace int64
}

// Stats returns the journal's size and counts. It doesn't wait for the disk.
func (j *Journal) Stats() JournalStats { return JournalStats{j.frames.Stats(), j.syncsInPlace.Load()} }

// DurableEnd returns the offset below which a start after a power failure finds every record.
func (l *Log) DurableEnd() kafka.Offset { return l.trail.End(l.recovery.Load()) }

// MustSync reports whether the log has records that don't count until they are durable.
func (l *Log) MustSync() bool {
	return l.MustFlush() || (l.config.Load().Durable && l.EndOffset() > l.DurableEnd())
}

// NeedsSyncInPlace reports whether Journal.Commit doesn't suffice for the log's records.
func (l *Log) NeedsSyncInPlace() bool { return l.MustFlush() || l.trail.NeedsSync(l.recovery.Load()) }

// journalLocked passes an append to the journal, if a replay could repeat it. The log must still
// have its old end.
func (l *Log) journalLocked(v *record.Validated, a LeaderAppend) {
	c, first, end := l.config.Load(), l.EndOffset(), v.LastOffset+1
	wanted := c.Durable && c.FlushMessages > 1 && l.journaled.Load() && !a.replayed
	continues := v.FirstOffset == first && isDense(v.Batches, first) && l.anchored.Load()
	if wanted && continues {
		e := journal.Entry{Partition: l.partition, TopicID: l.TopicID(), Durable: l.DurableEnd(), Before: l.epochBefore(first), Batches: v.Bytes}
		if l.dir.journal.frames.Add(&l.trail, &e, len(v.Batches), end) {
			return
		}
	}
	l.trail.Skip(end, l.recovery.Load())
}

// epochBefore returns the leader epoch of the record before an offset, or -1.
func (l *Log) epochBefore(offset kafka.Offset) kafka.LeaderEpoch {
	if epoch, ok := l.epochs.at(offset - 1); ok {
		return epoch
	}
	return kafka.NoLeaderEpoch
}

// leaveJournal syncs the log in place, and voids its entries. It must precede each change that
// takes the records from an offset on. No append may run until that change has ended.
//
// The recovery point stops at that offset. To lower it again would cost each truncation a write of
// the whole directory's checkpoint.
func (l *Log) leaveJournal(offset kafka.Offset) error {
	if !l.journaled.Load() || !l.dir.journal.frames.Has(l.partition) {
		return nil
	}
	if err := l.flush(l.EndOffset(), offset); err != nil {
		return err
	}
	if err := l.dir.journal.void(l.partition); err != nil {
		return l.fail(err)
	}
	return nil
}
