package storage

// Neither the leader epoch of a batch nor leader-epoch-checkpoint has a checksum, and a crash can
// leave the file behind the log. This file decides which of them recovery believes.

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// rebuildEpochs rebuilds the leader epoch history from all readable batches below end.
func (l *opening) rebuildEpochs(end kafka.Offset) error {
	l.epochs.entries = nil
	for _, s := range l.segments {
		if s.size() == 0 || s.base >= end {
			continue
		}
		if err := l.learnEpochs(s, end); err != nil {
			return err
		}
	}
	return nil
}

// learnEpochs adds the epochs of a segment's batches below end to the history.
func (l *opening) learnEpochs(s *segment, end kafka.Offset) error {
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	scan := scanHeaders(f, 0, s.size())
	defer scan.close()
	for next := s.base; ; {
		h, pos, _, ok, err := scan.next()
		// Above the recovery point, recovery will end the log before the bad batch.
		if errors.As(err, new(*CorruptError)) && next < l.recoveryPoint {
			if scan.pos, ok, err = s.nextIntact(f, next, pos, s.size()); ok {
				continue
			}
		}
		if !ok || h.BaseOffset() >= end {
			return unlessCorrupt(err)
		}
		l.learnEpoch(h.PartitionLeaderEpoch(), h.BaseOffset(), h.LastOffset())
		next = h.NextOffset()
	}
}

// learnEpoch updates the history with the epoch of a batch in the log. If they contradict each
// other, the batch takes precedence: the file wasn't written before the crash, or still contains an
// epoch that was truncated. Otherwise the history is more accurate about the start of an epoch.
//
// A contradiction also removes all later epochs, so the caller must go on to the end of the log.
func (l *Log) learnEpoch(epoch kafka.LeaderEpoch, first, last kafka.Offset) {
	atFirst, _ := l.epochs.at(first)
	atLast, _ := l.epochs.at(last)
	if atFirst != epoch || atLast != epoch {
		l.epochs.assign(epoch, first)
	}
}

// restoreEpoch gives b, a copy of a batch of s, the leader epoch that was synced with it. No
// checksum covers that field, so below the recovery point the history takes precedence. The check
// of s then finds the batch, as it would after a clean start.
//
// The metadata log's recovery point may lie above what is synced; see checkpoints.lostUpTo.
func (l *opening) restoreEpoch(s *segment, b record.Batch) {
	if b.Magic() < 2 || b.PartitionLeaderEpoch() == kafka.NoLeaderEpoch || b.LastOffset() >= l.recoveryPoint || !l.hasCheckpoints() {
		return
	}
	if synced, ok := epochAt(l.epochs.stored, b.LastOffset()); ok && synced != b.PartitionLeaderEpoch() {
		b.SetPartitionLeaderEpoch(synced)
		l.dir.trouble(l.Log, s.base)
	}
}

// checkRaised verifies the leader epoch of a batch that has a higher one than the batch before it.
// It is damaged if the history doesn't know it, and the following batch goes back. Recovery would
// blame that one, and no leader could tell where a log with an unknown epoch diverges.
func (l *opening) checkRaised(f vfs.File, pos, size int64, before kafka.LeaderEpoch, b *record.Facts) error {
	if known, _ := l.epochs.at(b.LastOffset); known == b.LeaderEpoch {
		return nil
	}
	scan := scanHeaders(f, pos+int64(b.Size), size)
	defer scan.close()
	h, _, _, ok, err := scan.next()
	if ok && h.BaseOffset() == b.LastOffset+1 && h.PartitionLeaderEpoch() >= max(before, 0) && h.PartitionLeaderEpoch() < b.LeaderEpoch {
		return corrupt(f.Name(), pos, "its leader epoch is %d, but the next batch has %d", b.LeaderEpoch, h.PartitionLeaderEpoch())
	}
	return unlessCorrupt(err)
}
