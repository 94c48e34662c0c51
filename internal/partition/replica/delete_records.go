package replica

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// ToHighWatermark makes DeleteRecords delete all committed records.
const ToHighWatermark kafka.Offset = -1

// DeleteRecords deletes all records below before by advancing the log start offset. before must not
// be above the high watermark. The result is the low watermark, which is the smallest log start
// offset of all live replicas. ack is settled when the low watermark has reached before. After an
// error ack isn't settled, so the caller must drop it.
//
// When DeleteRecords returns, the records are no longer visible to readers. Their segments are
// deleted by the next round of retention.
func (r *Replica) DeleteRecords(now time.Time, before kafka.Offset, ack *Ack) (low kafka.Offset, err error) {
	low = kafka.NoOffset
	// This ends a wait at the end of tiering, also if the topic has become compacted meanwhile.
	endsTiering := before > 0 && before <= r.set.Remote().Findings(r).UploadedEnd
	err = r.step(func(a *after) error {
		if _, err := r.serving(kafka.NoLeaderEpoch, true); err != nil {
			return err
		}
		log := r.Log()
		if c := log.Config(); !c.Delete && c.Compact && !endsTiering {
			return kerr.PolicyViolation.With("Records of partition %v can not be deleted due to the configured policy", r.partition)
		}
		if before == ToHighWatermark {
			before = log.HighWatermark()
		}
		if before < 0 {
			return kerr.OffsetOutOfRange.With("The offset %d for partition %v is not valid", before, r.partition)
		}
		if _, err := log.AdvanceStartOffset(before); err != nil {
			return r.logErrorLocked(err)
		}
		low = r.lowWatermarkLocked()
		ack.end = before
		if low >= before {
			ack.settle(nil)
		} else {
			r.deletions.push(ack)
			a.followers = true // they fetch immediately and learn the new log start
		}
		return nil
	})
	return low, err
}

// LowWatermark returns the smallest log start offset of the partition's live replicas, below which
// no live replica has records. It is -1 until all live followers have reported their log start
// offset. It can only be called on the leader.
func (r *Replica) LowWatermark() (kafka.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.serving(kafka.NoLeaderEpoch, true); err != nil {
		return kafka.NoOffset, err
	}
	return r.lowWatermarkLocked(), nil
}

// lowWatermarkLocked also takes into account the copy made by a move to another directory because
// the copy will replace this log.
func (r *Replica) lowWatermarkLocked() kafka.Offset {
	low := r.leader.LowWatermark(r.Log().LogStartOffset())
	if r.move != nil {
		low = min(low, r.move.log.LogStartOffset())
	}
	return low
}

// settleDeletionsLocked settles the deletions that every live replica has completed.
func (r *Replica) settleDeletionsLocked() {
	if r.deletions.n > 0 && r.leader != nil {
		r.deletions.settle(r.lowWatermarkLocked(), func() error { return nil })
	}
}
