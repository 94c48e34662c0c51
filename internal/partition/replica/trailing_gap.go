package replica

// A log ends with a gap once its last records are given up. A follower passes a gap only by copying
// the batch after it, so it stays out of the ISR until the next write. Below min.insync.replicas,
// that write never comes. A standby and the readers of __remote_log_metadata wait there too. So the
// leader appends a batch without records, like those that compaction leaves.

import (
	"time"

	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/record"
)

// closeTrailingGap appends that batch if a broker needs it. After an error, that broker's next
// fetch asks for it again.
func (r *Replica) closeTrailingGap(now time.Time) {
	if !r.starved.Swap(false) {
		return
	}
	log := r.Log()
	end := log.EndOffset()
	last, err := log.ReadToCopy(disk.Upkeep, end-1, 1, true, end)
	gap := err == nil && last.Len() == 0
	last.Release()
	if !gap || r.checkHold() != nil {
		return
	}
	_ = r.step(func(a *after) error {
		ro := r.role.Load()
		if r.leader == nil || ro.mode != open || r.CheckRestored() != nil || r.Log() != log || log.EndOffset() != end {
			return nil
		}
		o := record.DefaultBatchOptions(end)
		o.LeaderEpoch = ro.epoch
		b := record.NewBuilder(o)
		b.SetLastOffset(end)
		empty, err := b.AppendTo(nil)
		if err != nil {
			return err
		}
		v, err := record.Validate(empty, &record.Options{Partition: r.partition, Origin: record.Replica, LeaderEpoch: ro.epoch})
		if err != nil {
			return err
		}
		defer v.Release()
		// A producer's batch must have records. This one counts as a part of the gap.
		if _, err := log.AppendCopy(v, border.Source{Sent: true, Deletions: border.Deletions{Sent: true}}, now); err != nil {
			return r.logErrorLocked(err)
		}
		r.set.opts.Note("appended an empty batch, so that other brokers pass the gap at the end of the log", r.partition, nil)
		r.grownLocked(a, now)
		return nil
	})
}
