package storage

// With tiered storage, the log start offset may lie below the first segment. The leader epoch
// history still reaches back to it, because remote segments are found by epoch and offset.
//
// That looks like the loss of the first segments. The configuration can't tell the two apart: the
// topic may have been deleted, or its tiering switched off, while the broker was down. So an empty
// file says that the log has remote records. Kafka ignores it.
//
// The leader deletes remote segments below its log start offset. So nothing here may raise that
// offset only because a record isn't on this disk.

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// TierConfig has a topic's settings for tiered storage. In the limits, -1 means none.
type TierConfig struct {
	Mode         TierMode
	CopyDisabled bool          // remote.log.copy.disable
	LocalTime    time.Duration // local.retention.ms
	LocalBytes   int64         // local.retention.bytes
	LagTime      time.Duration // remote.copy.lag.ms
	LagBytes     int64         // remote.copy.lag.bytes
	// WasOn is set if tiering is off, and only the catalogue can say whether objects are left.
	WasOn bool
}

// Copies reports whether segments are uploaded, and local retention applies.
func (c TierConfig) Copies() bool { return c.Mode == TierOn && !c.CopyDisabled }

// TierMode says whether a log uses remote storage.
type TierMode int8

// The modes.
const (
	TierOff     TierMode = iota
	TierOn               // remote.storage.enable
	TierDeleted          // off, with remote.log.delete.on.disable
	TierUnknown          // the metadata may be too old, so remote records stay until they expire
)

// Tier is a view of a log, and not one of its parts: it has no state. It groups the operations on
// the whole log that remote storage needs. They take the log's locks, and combine its parts. The
// embedded part adds SetUploaded.
type Tier struct {
	log *Log
	*uploadProgress
}

// Tier returns the operations for the log's remote records.
func (l *Log) Tier() Tier { return Tier{l, &l.uploaded} }

// ErrRemote is the answer to a read between the log start and the local start.
var ErrRemote = errors.New("the offset is only in remote storage")

// On reports whether the log is tiered. Whatever the metadata says, it is for as long as it has
// records that are only remote.
func (t Tier) On() bool {
	return t.log.config.Load().Tier.Mode == TierOn || (t.log.view.Load() != nil && t.HasRemoteOnly())
}

// HasRemoteOnly reports whether the log starts with records that aren't on this disk.
func (t Tier) HasRemoteOnly() bool {
	return t.log.tier.marked.Load() && t.log.view.Load().segments[0].Base > t.log.start.Load()
}

// mayBeTiered reports whether the records below the first segment may have been uploaded.
func (l *opening) mayBeTiered() bool {
	mode := l.config.Load().Tier.Mode
	return l.tier.marked.Load() || mode == TierOn || mode == TierDeleted
}

// uploadsExplainStart reports whether the log may have dropped uploaded segments above the start of
// its history. If it hasn't, it lacks its first segments like any other log. A list of segments
// shows that only this code has written the log, which would have left a mark.
func (l *opening) uploadsExplainStart() bool {
	if l.tier.localStart > 0 {
		return l.tier.localStart > l.epochs.stored[0].Start
	}
	return l.mayBeTiered() && (l.tier.marked.Load() || !l.hasList)
}

// withLocalStart adds the marked local start to ascending bases, if its segment is gone.
func (l *opening) withLocalStart(bases []kafka.Offset) []kafka.Offset {
	if start := l.tier.localStart; start > 0 && start < l.segments[0].Base {
		return slices.Sorted(slices.Values(append(bases, start)))
	}
	return bases
}

// findStart returns the log start offset. The history is written before segments are deleted, so
// it is more recent than the checkpoint. But one that was rebuilt from the segments says nothing.
func (l *opening) findStart(names []string) (kafka.Offset, error) {
	first, history := l.segments[0].Base, l.epochs.stored
	if !l.mayBeTiered() || l.startOffset >= first {
		return max(l.startOffset, first), nil
	}
	startIsCheckpointed := l.startListed && l.segments[0].Size() > 0
	lost := len(history) == 0 && (l.tier.marked.Load() || startIsCheckpointed)
	switch {
	case lost || slices.Contains(names, logfile.LostEpochsFile):
		return l.startOffset, errors.Join(l.tier.mark(), l.tier.markLostEpochs())
	case len(history) == 0 || history[0].Start >= first:
		return first, nil
	}
	return max(l.startOffset, history[0].Start), l.tier.mark()
}

// RestoreEpochs extends a history that doesn't reach back to the log start offset, unless the log
// has changed since it had a revision. older must end where the history begins.
func (t Tier) RestoreEpochs(older []logfile.EpochStart, revision uint64) error {
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := t.unchangedLocked(revision); err != nil {
		return err
	}
	l.epochs.prepend(older)
	l.epochs.truncateStart(l.start.Load())
	err := l.epochs.write(l.fs, l.path, math.MaxInt64)
	if _, whole := l.epochs.at(l.start.Load()); err == nil && whole {
		err = l.tier.unmarkLostEpochs()
	}
	return err
}

// AddEpochs adds starts of leader epochs that the history has missed, unless the log has changed
// since it had a revision.
func (t Tier) AddEpochs(missed []logfile.EpochStart, revision uint64) error {
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := t.unchangedLocked(revision); err != nil {
		return err
	}
	for _, e := range missed {
		l.epochs.insert(e)
	}
	return l.epochs.write(l.fs, l.path, math.MaxInt64)
}

// LacksProducers reports whether the producer snapshot that stands for the remote records is lost.
func (t Tier) LacksProducers() (bool, error) {
	l := t.log
	if l.snapshots.firstIntact.Load() || !t.HasRemoteOnly() {
		return false, nil
	}
	l.flushing.Lock()
	defer l.flushing.Unlock()
	return l.snapshots.checkFirst(l.view.Load().segments[0].Base)
}

// RestoreProducers writes the snapshot of the first segment, unless the log has changed since it
// had a revision. It corrects the state and the files that were made without it.
func (t Tier) RestoreProducers(base kafka.Offset, entries []logfile.SnapshotEntry, revision uint64, now time.Time) error {
	if err := t.replaceSnapshots(base, entries, revision, now); err != nil {
		return err
	}
	return t.checkCarried(base)
}

func (t Tier) replaceSnapshots(base kafka.Offset, entries []logfile.SnapshotEntry, revision uint64, now time.Time) error {
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := t.unchangedLocked(revision); err != nil {
		return err
	}
	if l.view.Load().segments[0].Base != base {
		return ErrChanged
	}
	l.generation.Add(1)
	if err := l.snapshots.replaceAllLocked(base, entries); err != nil {
		return err
	}
	return l.loadProducersLocked(l.EndOffset(), now, true, new(Recovery))
}

func (t Tier) unchangedLocked(revision uint64) error {
	if t.log.generation.Load() != revision || !t.On() {
		return ErrChanged
	}
	return t.log.writableLocked()
}

// Prefix is what a log must know about the records in [Start, End), if they are only remote.
type Prefix struct {
	Start, End kafka.Offset
	Epochs     []logfile.EpochStart
	Producers  []logfile.SnapshotEntry // at End

	lacksProducers bool
}

// StartAfter empties the log, and lets it continue a prefix. A crash leaves that, or a part of the
// old log.
func (t Tier) StartAfter(p *Prefix, now time.Time) error {
	l := t.log
	return l.truncate(p.End, func() error {
		if err := l.restartLocked(p, true, now); err != nil {
			return fmt.Errorf("start %v after its remote records: %w", l.partition, err)
		}
		l.hw.Store(p.End)
		return nil
	})
}

// storeLocked writes a prefix into a directory without segments, where a start would ignore it.
func (t Tier) storeLocked(p *Prefix) error {
	l := t.log
	l.epochs.inherit(slices.Clone(p.Epochs))
	l.epochs.truncateStart(p.Start)
	err := errors.Join(l.tier.mark(), l.tier.markLocalStart(p.End), l.epochs.write(l.fs, l.path, math.MaxInt64))
	l.snapshots.firstIntact.Store(!p.lacksProducers)
	if err == nil && !p.lacksProducers {
		err = l.snapshots.save(p.End, p.Producers)
	}
	if _, whole := l.epochs.at(p.Start); err == nil && !whole {
		err = l.tier.markLostEpochs()
	}
	l.snapshots.offsets = []kafka.Offset{p.End}
	return err
}

// prefix describes the records below the first segment.
func (t Tier) prefix() (p *Prefix, err error) {
	lacks, err := t.LacksProducers()
	if err != nil {
		return nil, err
	}
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	p = &Prefix{Start: l.start.Load(), End: l.LocalStartOffset(), lacksProducers: lacks}
	p.Epochs = below(l.epochs.list(), p.End)
	p.Producers, err = l.snapshots.producersAt(l.view.Load(), 0)
	return p, err
}
