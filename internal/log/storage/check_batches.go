package storage

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// CheckBatches reads the whole log, and returns a *CorruptError for the first damaged batch. The
// checksum doesn't cover a batch's offset and leader epoch, so they are compared with the
// neighboring batches and the leader epoch history. The log must not change during the call.
func (l *Log) CheckBatches() error {
	next, epoch := l.view.Load().segments[0].Base, kafka.NoLeaderEpoch
	r := l.BatchesFrom(next)
	defer r.Close()
	for {
		b, err := r.Next()
		if err == nil && b != nil {
			b, err = r.Whole()
		}
		if err != nil || b == nil {
			return err
		}
		if err := b.Check(); err != nil {
			return logfile.CorruptAt(r.scan.Name(), r.pos, "%v", err)
		}
		first, end := max(next, r.seg.Base), l.EndOffset()
		if len(r.segments) > 0 {
			end = r.segments[0].Base
		}
		if b.BaseOffset() < first || b.LastOffset() >= end {
			return logfile.CorruptAt(r.scan.Name(), r.pos, "the batch has offsets %d to %d, but only %d to %d are possible there", b.BaseOffset(), b.LastOffset(), first, end-1)
		}
		next = b.NextOffset()
		if !b.HasLeaderEpoch() {
			continue
		}
		if want, ok := l.epochs.at(b.BaseOffset()); ok && b.PartitionLeaderEpoch() != want {
			return logfile.CorruptAt(r.scan.Name(), r.pos, "the batch has leader epoch %d, but %s has %d", b.PartitionLeaderEpoch(), logfile.EpochsFile, want)
		}
		if b.PartitionLeaderEpoch() < epoch { // recovery may have taken a damaged epoch into the history
			return logfile.CorruptAt(r.scan.Name(), r.pos, "the batch has leader epoch %d, but the one before it has %d", b.PartitionLeaderEpoch(), epoch)
		}
		epoch = b.PartitionLeaderEpoch()
	}
}
