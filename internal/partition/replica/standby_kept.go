package replica

// This file applies what a change of roles has decided, also to a log that had no leader then.

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/vfs"
)

// DeletedBelow returns up to which offset a deletion applies to a log. Records that have replaced
// the deleted ones have a later epoch.
func DeletedBelow(log *storage.Log, d pair.Deletion) kafka.Offset {
	if _, end := log.EndOffsetForEpoch(d.LastEpoch); end != kafka.NoOffset {
		return min(d.LogStartOffset, end)
	}
	return min(d.LogStartOffset, log.EndOffset())
}

// applyDeletionsLocked deletes the records that the former primary had deleted before the cut. Each
// leader does that, because its predecessor may not have passed the start on.
func (r *Replica) applyDeletionsLocked(p *pairing) error {
	log := r.Log()
	for _, d := range p.deletions[r.key()] {
		if d.ObservedAt != 0 { // undecided, in a promotion that 0.5.0 has stored
			continue
		}
		if _, err := log.AdvanceStartOffset(min(DeletedBelow(log, d), log.HighWatermark())); err != nil {
			return err
		}
	}
	return nil
}

// keptCut returns the cut that a restored topic has yet to obey, or nil.
func keptCut(image *metadata.Image, t undelete.Topic) *cut.Kept {
	var cuts []cut.Kept
	pair.KeptCuts.Decode(image, &cuts)
	return cut.KeptFor(cuts, t.Epoch)
}

// keeps reports whether the cut keeps a commit that a former primary has saved in a topic's entry.
func (l *restoredLog) keeps(o undelete.Outcome, partition int32) bool {
	if l.cut == nil {
		return true
	}
	at := cut.Stamp{Epoch: int32(o.Epoch), Time: cmp.Or(o.Time, l.from.Deleted)} // 0.5.0 has saved no time
	return l.cut.MarkersOf(kafka.TopicPartition{Topic: l.from.Name, Partition: partition}).Keeps(o.Producer, at)
}

// cutKept applies a promotion's cut to the log of a topic that was deleted at that time. It must
// precede the leader's epoch. Like Copy.Cut, it can be repeated after a crash.
func (r *Replica) cutKept(now time.Time, l *restoredLog, epoch kafka.LeaderEpoch) {
	c := l.cut
	if c == nil {
		return
	}
	files := storage.CutFiles{Log: r.Log(), Epoch: c.Epoch}
	path, edit, err := r.saveKept(now, files, c, l.from.Name, epoch)
	if path != "" {
		r.set.opts.Note("saved records that the promotion takes back", r.partition, fmt.Errorf("they are in %s", path))
		err = r.step(func(*after) error {
			err := r.Log().TruncateTo(edit.From, now)
			r.followHighWatermarkLocked(r.Log(), r.highWatermark.Load())
			return err
		})
		if err == nil {
			err = appendSaved(files, path, edit.From, epoch, edit.Apply, func(batches []byte) error { return files.Append(batches, epoch, now) })
		}
	}
	switch {
	case err == nil:
	case path != "" || vfs.NoSpace(err) || errors.Is(err, storage.ErrFull):
		r.Fail(fmt.Errorf("apply a promotion's cut to the restored log; if the disk is full, free some space and restart the broker: %w", err))
	default: // nothing repairs a replica that is offline
		r.set.opts.Note("restored partition may keep commits that a promotion has aborted in the others", r.partition, err)
	}
}

// saveKept saves the end of a restored log, and returns how it changes. path is empty if it
// doesn't.
func (r *Replica) saveKept(now time.Time, files storage.CutFiles, c *cut.Kept, name string, epoch kafka.LeaderEpoch) (path string, _ *cutlog.Edit, _ error) {
	log, savedEnd := r.Log(), kafka.NoOffset
	err := storage.SavedTails(log, func(path string, _, last kafka.Offset) {
		if files.Includes(path) {
			savedEnd = max(savedEnd, last+1)
		}
	})
	// The cut must not judge the transactions that have followed the restoration.
	last, _ := log.EpochAt(log.EndOffset() - 1)
	if hasGoneOn := last >= c.Epoch && log.EndOffset() > savedEnd; hasGoneOn || err != nil {
		return "", nil, err
	}
	if err := files.AppendRest(epoch, now); err != nil {
		return "", nil, err
	}
	edit, err := cutlog.Reader{Log: log, Now: func() time.Time { return now }, FormerName: name}.Plan(&c.Cut)
	if err != nil || edit.From == log.EndOffset() {
		return "", nil, cmp.Or(err, log.Flush(log.EndOffset()))
	}
	path, err = files.SaveSome(max(edit.FirstAffected(), log.LocalStartOffset()), edit.From, edit.Aborts)
	return path, edit, err
}
