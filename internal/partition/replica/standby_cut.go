package replica

// A promotion's cut changes batches that the replicas already have. The leader saves the end of its
// log, truncates it, and appends it again with the changes, under its own leader epoch. So an epoch
// and an offset still name one record, and all other replicas of both clusters find the fork as
// usual.
//
// Meanwhile some records are only in files. Two rules keep them:
//  1. During the cut, no replica truncates what it hasn't saved.
//  2. A leader first appends what its files have beyond the end of its log.

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/record"
)

// rewriteBytes is how much a rewrite appends before it releases the replica's lock.
const rewriteBytes = 1 << 20

// cutFiles returns the log's files for the cut that is being made, if there is one.
func (r *Replica) cutFiles() (_ storage.CutFiles, cutting bool) {
	p := r.set.pairing.Load()
	return storage.CutFiles{Log: r.Log(), Epoch: p.Promotion.FirstLeaderEpoch}, p.CutPending()
}

// Cut makes the log at p obey the promotion's cut. If it has to change the log, the replica
// resigns, and done is false. Call it again in the next leader epoch.
func (c Copy) Cut(now time.Time, p Position) (done bool, _ error) {
	files, cutting := c.cutFiles()
	if !cutting || !c.leadsAt(p, closed) {
		return false, ErrSuperseded
	}
	rest, err := files.Rest()
	if err != nil {
		return false, err
	}
	if rest != "" {
		return false, c.rewrite(now, p, rest, p.Offset, func(b record.Batch) (record.Batch, error) { return b, nil })
	}
	edit, err := cutlog.Reader{Log: c.Log(), Now: func() time.Time { return now }}.Plan(&c.set.pairing.Load().cut)
	if err != nil {
		return false, err
	}
	first := max(edit.FirstAffected(), c.Log().LocalStartOffset())
	unchanged, savedBefore := edit.From == p.Offset, p.LastEpoch >= files.Epoch
	if unchanged && (first == p.Offset || savedBefore) {
		return true, nil
	}
	if err := c.repairableFrom(edit.From); err != nil {
		return false, fmt.Errorf("its last records can't be saved: %w", err)
	}
	path, err := files.SaveSome(first, edit.From, edit.Aborts)
	switch {
	case err != nil && unchanged: // the records stay in the log, so this is no reason to wait
		c.set.opts.Note("could not save the open transactions that the promotion aborts", c.partition, err)
		return true, nil
	case err != nil:
		return false, err
	}
	c.set.opts.Note("saved records that the promotion takes back", c.partition, fmt.Errorf("they are in %s", path))
	if unchanged {
		return true, nil
	}
	return false, c.rewrite(now, p, path, edit.From, edit.Apply)
}

// rewrite replaces the log from an offset on with the changed batches of a saved file.
func (c Copy) rewrite(now time.Time, p Position, path string, from kafka.Offset, change func(record.Batch) (record.Batch, error)) error {
	if err := c.resetIn(closed, p, func(log *storage.Log) error { return log.TruncateTo(from, now) }); err != nil {
		return err
	}
	files, _ := c.cutFiles()
	return appendSaved(files, path, from, p.LeaderEpoch, change, func(batches []byte) error { return c.appendResigned(now, p.LeaderEpoch, batches) })
}

// appendSaved passes the changed batches of a saved file to write, from an offset on and under a
// new leader epoch. Then it syncs the log.
func appendSaved(files storage.CutFiles, path string, from kafka.Offset, epoch kafka.LeaderEpoch, change func(record.Batch) (record.Batch, error), write func([]byte) error) error {
	var pending []byte
	err := files.Read(path, func(b record.Batch) error {
		if b.LastOffset() < from {
			return nil
		}
		b, err := change(b)
		if err != nil {
			return err
		}
		pending = append(pending, b...)
		record.Batch(pending[len(pending)-len(b):]).SetPartitionLeaderEpoch(epoch)
		if len(pending) >= rewriteBytes {
			err = write(pending)
			pending = pending[:0]
		}
		return err
	})
	if err == nil && len(pending) > 0 {
		err = write(pending)
	}
	if err != nil {
		return err
	}
	return files.Log.Flush(files.Log.EndOffset())
}

// appendResigned appends batches to the log of a replica that has resigned from an epoch, and has
// no new role yet.
func (c Copy) appendResigned(now time.Time, epoch kafka.LeaderEpoch, batches []byte) error {
	return c.step(func(*after) error {
		if ro := c.role.Load(); !ro.resigned || ro.epoch != epoch+1 {
			return ErrSuperseded
		}
		files, _ := c.cutFiles()
		if err := files.Append(batches, epoch, now); err != nil {
			return c.logErrorLocked(err)
		}
		return nil
	})
}

// appendRestLocked is rule 2 for a partition that the promotion has given up, as when it was
// offline. Its records come back as they were saved, before the leader's epoch begins.
func (r *Replica) appendRestLocked(now time.Time, p *pairing, epoch kafka.LeaderEpoch) {
	if p.Promotion.Term != p.Term || !slices.Contains(p.cut.Uncut, r.partition) {
		return
	}
	// Each leader has another free epoch, because their logs may differ.
	log, freeEpoch := r.Log(), min(epoch-pair.FreeEpochs, p.Promotion.FirstLeaderEpoch-1)
	if latest, _ := log.LatestEpoch(); latest > freeEpoch {
		return
	}
	files := storage.CutFiles{Log: log, Epoch: p.Promotion.CutEpoch}
	if err := files.AppendRest(freeEpoch, now); err != nil {
		r.set.opts.Note("could not append the records that a promotion has saved; see highwater recover-records", r.partition, err)
	}
}
