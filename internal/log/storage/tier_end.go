package storage

// When tiering is off, a log gets back the records below its first segment. It copies them from the
// store, one segment at a time and the newest first:
//
//  1. The files are written and synced with the suffix .cleaned. A start removes those.
//  2. The producer snapshot at the new base offset is saved, and the indexes get their names. A
//     start removes such files below the first segment of a tiered log.
//  3. The .log gets its name. It is now the first segment.
//  4. The mark of the local start and the list of segments follow. A start adopts an unlisted
//     segment.

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Prepend writes the segment that comes before a log's first one.
type Prepend struct {
	rw        *Rewrite
	w         *segment.Writer         // nil before the first batch
	producers []logfile.SnapshotEntry // before the first batch
	next, end kafka.Offset
	border    kafka.Offset // the end of the last gap, or 0
	buf       []byte       // batches that haven't been written yet
}

// keptFreePercent of the disk must remain for writes. Below it, HighwaterDiskAlmostFull fires.
const keptFreePercent = 10

var errMoving = errors.New("the replica is moving to another log directory")

// BeginPrepend begins a segment of about size bytes, with the batches from an offset up to the
// first segment that the log had at a revision. The caller must close the result.
func (t Tier) BeginPrepend(from kafka.Offset, producers []logfile.SnapshotEntry, size int64, revision uint64) (*Prepend, error) {
	l := t.log
	if l.Moving() {
		return nil, errMoving
	}
	total, free, err := l.dir.space.Stat()
	if needed := size + l.dir.space.Usage().Reserve + total/100*keptFreePercent; err == nil && total > 0 && free < needed {
		return nil, fmt.Errorf("%w: the next segment needs %d free bytes in %s", vfs.ErrNoSpace, needed, l.dir.Path())
	}
	rw, err := l.BeginRewrite()
	if err != nil {
		return nil, err
	}
	p := &Prepend{rw: rw, producers: producers, next: from, end: rw.view.segments[0].Base}
	if rw.generation != revision || from >= p.end {
		p.Close()
		return nil, ErrChanged
	}
	return p, nil
}

// Close removes what Commit hasn't put into the log.
func (p *Prepend) Close() { p.rw.Close() }

// Add adds the next batch, which the caller has checked. The first one may begin below from.
func (p *Prepend) Add(b record.Batch) error {
	if p.w == nil {
		p.next = min(p.next, b.BaseOffset())
	}
	if b.BaseOffset() < p.next || b.LastOffset() >= p.end {
		return fmt.Errorf("the batch at offset %d is not between %d and %d", b.BaseOffset(), p.next, p.end-1)
	}
	if err := p.create(); err != nil {
		return err
	}
	if err := p.w.Add(record.Filtered{Size: len(b), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp()}); err != nil {
		return err
	}
	if b.Magic() < 2 || b.NextOffset()-p.next > int64(b.Count()) { // it was compacted before it was tiered
		p.border = b.NextOffset()
	}
	p.next, p.buf = b.NextOffset(), append(p.buf, b...)
	if len(p.buf) < segment.ChunkSize {
		return nil
	}
	return p.write()
}

func (p *Prepend) create() (err error) {
	if p.w == nil {
		p.w, err = p.rw.NewSegment(p.next)
	}
	return err
}

func (p *Prepend) write() error {
	err := p.w.Write(p.buf)
	p.buf = p.buf[:0]
	return err
}

// Commit makes the segment the log's first. modified is the time for records without one, in ms.
func (p *Prepend) Commit(modified int64) error {
	if err := p.finish(modified); err != nil {
		return err
	}
	// A start must not take the beginning of the first batch for the log start.
	if err := p.rw.log.dir.checkpoints.WriteStartOffsets(); err != nil {
		return err
	}
	if err := p.install(); err != nil {
		return err
	}
	return p.rw.makeDirty()
}

// finish is step 1. It makes the transaction index from the batches.
func (p *Prepend) finish(modified int64) error {
	if err := p.create(); err != nil {
		return err
	}
	if err := p.write(); err != nil {
		return err
	}
	if p.next < p.end {
		p.border = p.end
	}
	s := p.w.Segment
	s.SetEnd(min(p.end, s.Base+math.MaxInt32+1), p.w.Size())
	replayed, err := s.Replay(producer.FromSnapshot(p.producers, s.Base), 0, math.MaxInt64)
	if err != nil {
		return err
	}
	p.w.Aborted, p.w.Modified = replayed.Aborted, modified
	return p.w.Finish()
}

// install has the steps 2 to 4.
func (p *Prepend) install() error {
	l, base := p.rw.log, p.w.Segment.Base
	l.flushing.Lock()
	defer l.flushing.Unlock()
	if err := p.prepare(); err != nil {
		return err
	}
	l.border.change(func(b border.Border) border.Border { return b.Raised(p.border) })
	if err := cmp.Or(l.border.update(), l.snapshots.save(base, p.producers)); err != nil {
		return p.rw.writeFailed(err)
	}
	if err := p.rename(); err != nil {
		return l.fail(fmt.Errorf("put segment %d back into %v: %w", base, l.partition, err))
	}
	p.show()
	var err error
	if l.Tier().HasRemoteOnly() {
		err = l.tier.markLocalStart(base)
	} else {
		err = l.tier.unmarkLocalStart()
	}
	if err = cmp.Or(err, l.list.tryWrite()); err != nil {
		return l.fail(err)
	}
	return nil
}

func (p *Prepend) prepare() error {
	l := p.rw.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Tier().unchangedLocked(p.rw.generation); err != nil {
		return err
	}
	if l.view.Load().segments[0].Base != p.end || !l.Tier().HasRemoteOnly() {
		return ErrChanged
	}
	return l.removeNowLocked([]*segment.Segment{p.w.Segment}) // local retention may have left these names
}

// rename takes the .log last. Without its transaction index, it would expose aborted records.
func (p *Prepend) rename() error {
	l, files := p.rw.log, p.w.Files()
	stem := l.path + "/" + logfile.SegmentName(p.w.Segment.Base, "")
	for i, f := range files[1:] {
		if err := f.Rename(stem + segment.Suffixes[i+1]); err != nil {
			return err
		}
	}
	if err := l.fs.SyncDir(l.path); err != nil {
		return err
	}
	if err := files[0].Rename(stem + logfile.LogSuffix); err != nil {
		return err
	}
	return l.fs.SyncDir(l.path)
}

func (p *Prepend) show() {
	l := p.rw.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.generation.Add(1)
	l.snapshots.addLocked(p.w.Segment.Base)
	l.snapshots.firstIntact.Store(true)
	p.w.Publish(p.end)
	l.view.Store(&view{slices.Concat([]*segment.Segment{p.w.Segment}, l.view.Load().segments)})
}

// isOff reports whether the metadata says for sure that the topic isn't tiered.
func (t Tier) isOff() bool {
	mode := t.log.config.Load().Tier.Mode
	return mode == TierOff || mode == TierDeleted
}

// Ending reports whether tiering is off, but the log still has records that are only remote.
func (t Tier) Ending() bool { return t.isOff() && t.HasRemoteOnly() }

// UnmarkIfEnded makes a log an ordinary one, if tiering is off and it has all its records. An error
// fails the log.
func (t Tier) UnmarkIfEnded() {
	l := t.log
	if !l.tier.marked.Load() || !t.isOff() || t.HasRemoteOnly() {
		return
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.writableLocked() != nil || t.HasRemoteOnly() {
		return
	}
	if err := t.unmarkLocked(); err != nil && !vfs.NoSpace(err) {
		_ = l.fail(err)
	}
}

// unmarkLocked first writes the history, which has the log start. With an older one, the records
// below the first segment would seem to be missing.
func (t Tier) unmarkLocked() error {
	l := t.log
	if err := l.epochs.write(l.fs, l.path, math.MaxInt64); err != nil {
		return err
	}
	return l.tier.unmark()
}

// DeclareMissing treats the remote records of a log that is Ending like lost segments (missing.go).
// A repair then takes them from the other replicas, or finds that none has them.
func (t Tier) DeclareMissing(now time.Time) error {
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if !t.Ending() || l.rewriting.Load() {
		return ErrChanged
	}
	v := l.view.Load()
	base, end := max(l.start.Load()-maxBatchOffsets, 0), v.segments[0].Base // the start may lie inside a batch
	name := l.path + "/" + logfile.SegmentName(base, logfile.LogSuffix)
	s := segment.New(l.owner(), base, name)
	if err := l.removeNowLocked([]*segment.Segment{s}); err != nil {
		return err
	}
	if err := t.createStandIn(name, base, now); err != nil {
		return l.fail(err)
	}
	s.SetEnd(min(end, base+math.MaxInt32+1), 0)
	s.Expect(logfile.ListedSegment{Size: -1})
	s.SetDamages(segment.Damages{{First: base, End: end, Segment: base, File: name, Reason: reasonMissing, Kind: segment.Absent}})
	l.generation.Add(1)
	l.view.Store(&view{slices.Concat([]*segment.Segment{s}, v.segments)})
	l.dir.repairQueue.add(l)
	if err := t.unmarkLocked(); err != nil && !vfs.NoSpace(err) {
		return l.fail(err)
	}
	return nil
}

// createStandIn dates the file now, because retention takes the age of an empty segment from it.
func (t Tier) createStandIn(name string, base kafka.Offset, now time.Time) error {
	l := t.log
	if err := l.writeMark(base, missingSegmentSuffix); err != nil {
		return err
	}
	if err := l.ensureFile(name); err != nil {
		return err
	}
	return errors.Join(l.fs.SetModTime(name, now), l.fs.SyncDir(l.path))
}
