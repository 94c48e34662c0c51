package storage

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// A shutdown can require a very large number of syncs. After a crash every file must be synced
// because it is unknown what has reached the disk. There is also much to sync after thousands of
// partitions were created or written to. Each log needs three or four syncs, and each sync takes a
// millisecond or more.
//
// Therefore, if the disk can be synced as a whole, the logs are closed unsynced (CloseUnsynced),
// and then one SyncAll syncs all of them (SyncClosed). Until then nothing is considered synced, and
// neither recovery points nor the clean-shutdown mark are written. leader-epoch-checkpoint must
// always be either the old or the new file, so it is renamed between two of these syncs.

// syncAllFrom is the number of logs that must need a sync before the whole disk is synced. It isn't
// lower because that also syncs data written by other programs. The value is a guess.
const syncAllFrom = 64

// unsettled is the work left for SyncClosed after a log was closed unsynced.
type unsettled struct {
	segments []*segment.Segment
	epochs   bool // leader-epoch-checkpoint.tmp must still be renamed
	list     bool // likewise the list of segments
}

// CanSyncAll reports whether the logs should be closed with CloseUnsynced and SyncClosed. It tries
// SyncAll because there is no other way to find out whether the disk supports it. An error is a
// disk error and takes the directory offline.
func (y *Syncer) CanSyncAll() (bool, error) {
	d := y.dir
	if !y.usable() {
		return false, nil
	}
	from := d.o.SyncAllFrom
	if from == 0 {
		from = syncAllFrom
	}
	waiting := 0
	for _, l := range d.LogsAndFutures() {
		if l.wantsSync() {
			waiting++
		}
	}
	if waiting < from {
		return false, nil
	}
	err := y.fs.SyncAll()
	if errors.Is(err, errors.ErrUnsupported) {
		return false, nil
	}
	if err != nil {
		return false, d.fail(fmt.Errorf("sync log directory %s: %w", d.path, err))
	}
	return true, nil
}

// wantsSync estimates whether Close would have anything to sync.
func (l *Log) wantsSync() bool {
	return l.newDir.Load() || l.namesDirty.Load() || l.EndOffset() > l.recovery.Load() || l.view.Load().sealedUnsynced() || l.view.Load().active().IndexUnsynced.Load()
}

// CloseUnsynced is like Close, but doesn't sync. The log isn't considered clean until SyncClosed.
func (l *Log) CloseUnsynced() error {
	return l.closeBy(func() (err error) {
		l.unsettled, err = l.writeAllLocked()
		return err
	})
}

// writeAllLocked writes everything that is only in memory to the files.
func (l *Log) writeAllLocked() (*unsettled, error) {
	segments, err := l.settleLocked()
	if err == nil && l.newDir.Load() {
		err = l.writeTopicIDAgain(l.path, false)
	}
	if err != nil {
		return nil, err
	}
	for _, s := range segments {
		if err := s.WriteIndexes(); err != nil && !(logfile.IsNotExist(err) && s.IsGone()) {
			return nil, err
		}
	}
	entries, ok := l.epochs.toWrite(l.EndOffset())
	if ok {
		if err := vfs.BeginAtomic(l.fs, l.path+"/"+logfile.EpochsFile, logfile.EncodeEpochs(entries)); err != nil {
			return nil, fmt.Errorf("write %s/%s: %w", l.path, logfile.EpochsFile, err)
		}
	}
	base := l.view.Load().active().Base
	grown := l.Segments() > 1 && l.list.synced < base
	l.list.synced = base
	if grown {
		err = vfs.BeginAtomic(l.fs, l.path+"/"+logfile.SegmentListFile, logfile.EncodeSegmentList(l.list.entries()))
	}
	return &unsettled{segments, ok, grown}, err
}

// SyncClosed syncs the logs closed by CloseUnsynced. An error takes the directory offline.
func (y *Syncer) SyncClosed() error {
	d := y.dir
	var waiting []*Log
	renames := false
	for _, l := range d.LogsAndFutures() {
		l.mu.Lock()
		if l.unsettled != nil {
			waiting = append(waiting, l)
			renames = renames || l.unsettled.epochs
		}
		l.mu.Unlock()
	}
	err := y.fs.SyncAll()
	if err == nil && renames {
		err = y.finishEpochs(waiting)
	}
	if err != nil {
		return d.fail(fmt.Errorf("sync log directory %s: %w", d.path, err))
	}
	for _, l := range waiting {
		l.mu.Lock()
		l.settled(l.unsettled.segments)
		if l.unsettled.list { // last, because it vouches for the rest; the old one is right too
			err = vfs.FinishAtomic(l.fs, l.path+"/"+logfile.SegmentListFile)
		}
		l.unsettled, l.snapshots.unsynced = nil, nil
		l.mu.Unlock()
		l.newDir.Store(false)
		l.namesDirty.Store(false)
		if err != nil {
			return l.fail(err)
		}
	}
	return nil
}

// finishEpochs renames the new leader epoch files, which have been written and synced, to their
// final names.
func (y *Syncer) finishEpochs(logs []*Log) error {
	for _, l := range logs {
		l.mu.Lock()
		path, epochs := l.path, l.unsettled.epochs
		l.mu.Unlock()
		if !epochs {
			continue
		}
		if err := vfs.FinishAtomic(y.dir.o.FS, path+"/"+logfile.EpochsFile); err != nil {
			return err
		}
	}
	return y.fs.SyncAll()
}

// closeAll closes the logs one at a time.
func (y *Syncer) closeAll(logs []*Log) error {
	all, err := y.CanSyncAll()
	if err != nil {
		y.dir.shut() // after a failed sync, a successful one would prove nothing
		return err
	}
	var errs []error
	for _, l := range logs {
		if all {
			errs = append(errs, l.CloseUnsynced())
		} else {
			errs = append(errs, l.Close())
		}
	}
	if all {
		errs = append(errs, y.SyncClosed())
	}
	return errors.Join(errs...)
}
