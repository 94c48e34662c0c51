package replica

// A deletion of records counts once no crash can undo it:
//
//  1. The low watermark, for which DeleteRecords waits, has the leader's stored start.
//  2. A follower reports its stored start. It stores a new one at once, unless the leader says that
//     nobody waits for it, as after retention.
//  3. A follower joins the ISR only if it has stored the deletions that it wasn't asked to confirm.
//
// No step writes a start. Options.StoreStart collects the replicas, and one write of a directory's
// checkpoint serves all of them.

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
)

// starts is a replica's state for these rules.
type starts struct {
	// requested is set from the call of Options.StoreStart until that write begins.
	requested atomic.Bool
	// wanted is the start that somebody waits for. It changes under Replica.mu.
	wanted atomic.Int64
	// successor is the copy in another directory, from when a restart may take it for the log.
	successor atomic.Pointer[storage.Log]

	// required is a leader's start for rule 3. It is guarded by Replica.mu. It follows wanted only
	// when a deletion ends, so that a stream of them can't keep a follower out.
	required kafka.Offset
}

// ToHighWatermark makes DeleteRecords delete all committed records.
const ToHighWatermark kafka.Offset = -1

// DeleteRecords deletes all records below before by advancing the log start offset. before must not
// be above the high watermark. The result is the low watermark; see LowWatermark. ack is settled
// when that has reached before. After an error ack isn't settled, so the caller must drop it.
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
		r.wantStartLocked(max(before, r.starts.wanted.Load()))
		low, ack.end = r.lowWatermarkLocked(), before
		r.deletions.push(ack)
		r.settleDeletionsLocked()
		a.followers = low < before // they fetch immediately and learn the new log start
		return nil
	})
	return low, err
}

// Replicated reports whether the partition has other replicas.
func (r *Replica) Replicated() bool {
	p, _ := r.state()
	return len(p.Replicas) > 1
}

// LowWatermark returns the smallest stored start of the partition's live replicas, below which none
// of them has records, even after a crash. It is -1 until all live followers have reported their
// log start offset. It can only be called on the leader.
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
	low := r.leader.LowWatermark(r.StoredStart())
	if r.move != nil {
		low = min(low, r.move.log.LogStartOffset())
	}
	return low
}

// settleDeletionsLocked settles the deletions that every live replica has completed.
func (r *Replica) settleDeletionsLocked() {
	if r.deletions.n > 0 && r.leader != nil {
		low := r.lowWatermarkLocked()
		r.starts.required = max(r.starts.required, min(low, r.starts.wanted.Load()))
		r.deletions.settle(low, func() error { return nil })
	}
}

// StoredStart returns the offset below which this replica has no records, even after a crash.
func (r *Replica) StoredStart() kafka.Offset {
	successor := r.starts.successor.Load() // first, because a move clears it after the exchange
	start := r.Log().StoredStartOffset()
	if successor != nil {
		return min(start, successor.StoredStartOffset())
	}
	return start
}

// StoresStart reports whether StoredStart will soon move to a start that somebody waits for.
func (r *Replica) StoresStart() bool {
	return r.StoredStart() < min(r.starts.wanted.Load(), r.Log().LogStartOffset())
}

// wantStartLocked has a start stored soon. In a leader, it asks the followers for the same.
func (r *Replica) wantStartLocked(start kafka.Offset) {
	r.starts.wanted.Store(start)
	r.after.storeStart = r.after.storeStart || r.Log().StoredStartOffset() < start
}

// requireStartLocked treats a leader's start like that of a deletion that has ended.
func (r *Replica) requireStartLocked() {
	r.starts.required = r.Log().LogStartOffset()
	r.wantStartLocked(r.starts.required)
}

// StoreStarts stores the starts of the replicas that were passed to Options.StoreStart, with one
// write for each directory. A replica whose write fails goes offline.
func StoreStarts(replicas []*Replica) {
	logs := make([]*storage.Log, len(replicas))
	var dirs []*storage.Dir
	for i, r := range replicas {
		r.starts.requested.Store(false)
		logs[i] = r.Log()
		if dir := logs[i].Dir(); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		err := dir.Checkpoints().WriteStartOffsets()
		for i, r := range replicas {
			if logs[i].Dir() == dir {
				r.startStored(logs[i], err)
			}
		}
	}
}

func (r *Replica) startStored(log *storage.Log, err error) {
	_ = r.step(func(*after) error {
		if err != nil && r.Log() == log { // a move stores the start itself
			r.failLocked(err)
		}
		r.settleDeletionsLocked()
		return nil
	})
}
