package replica

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// AppendOptions contains the parameters of an append by the leader.
type AppendOptions struct {
	Acks               int16         // 0, 1 or -1
	Origin             record.Origin // as given to record.Validate
	TransactionVersion int16         // of a transaction marker
	// Since is the epoch that LeadsSince returned to a coordinator when it read the log, or -1. If
	// this broker has lost the leadership since then, the append fails with NOT_LEADER_OR_FOLLOWER,
	// even if the broker has become leader again.
	Since kafka.LeaderEpoch
	// Wakeups, if not nil, collects the wake-ups for the caller to deliver.
	Wakeups *Wakeups
}

// Append appends the batches returned by record.Validate. ack may be nil. Otherwise it is settled
// when the high watermark passes the append, or immediately if it already has. A duplicate waits in
// the same way as the original append. With acks=1, it waits only if this leader may have been
// replaced, or is about to be: then only the followers can tell whether the records will last.
//
// After an error the caller must drop ack. In that case nothing was appended.
func (r *Replica) Append(now time.Time, v *record.Validated, o AppendOptions, ack *Ack) (a storage.Appended, err error) {
	// A follower may hold the lock for a long truncation, and the producer's connection would wait.
	if _, err := r.serving(kafka.NoLeaderEpoch, true); err != nil {
		return a, err
	}
	err = r.appendStep(o.Wakeups, func(s *after) error {
		if err = r.endInheritedLocked(s, now); err != nil {
			return err
		}
		if a, err = r.appendAfterMarkerLocked(now, v, o); err != nil {
			return err
		}
		r.appendedLocked(s, now, a, o.Acks, ack)
		return nil
	})
	if err == nil && a.Rolled {
		r.set.opts.Rolled(r.Log())
	}
	return a, err
}

// appendedLocked notifies the leader of an append and makes ack wait for the high watermark.
func (r *Replica) appendedLocked(s *after, now time.Time, a storage.Appended, acks int16, ack *Ack) {
	end := a.LastOffset + 1
	r.requireSyncLocked(s, end, a.MustFlush)
	if ack != nil {
		ack.end, ack.leaderOnly = end, acks == 1
		// With one replica, programs expect to read what was acknowledged, also with acks=1.
		readAtOnce := ack.leaderOnly && len(r.leader.Partition().Replicas) == 1 && r.Log().Config().Durable
		if syncPending := r.unsynced.end >= end; syncPending && (a.MustFlush || readAtOnce) {
			r.unsynced.acks.push(ack)
		} else {
			r.awaitCommitLocked(ack)
		}
	}
	r.applyLocked(s, r.leader.Appended(max(end, r.leader.LogEnd()), now))
	s.followers = s.followers || !a.Duplicate
}

// awaitCommitLocked makes an ack wait for the high watermark, if it has to.
func (r *Replica) awaitCommitLocked(ack *Ack) {
	switch {
	case ack.leaderOnly && !r.replaceableLocked() && r.mayAnswerEarlyLocked(ack.end):
		ack.settle(nil)
	case r.highWatermark.Load() >= ack.end:
		ack.settle(r.leader.CheckAck())
	case r.set.checkLost(r.leader) != nil: // since the append, during its sync
		ack.settle(kerr.NotEnoughReplicasAfterAppend)
	default:
		r.acks.push(ack)
	}
}

// admitLocked returns the leader's role, or the reason why it takes no append with these options.
func (r *Replica) admitLocked(o AppendOptions) (*role, error) {
	ro, err := r.serving(kafka.NoLeaderEpoch, true)
	if err != nil {
		return nil, err
	}
	if ro.mode != open {
		return nil, kerr.NotLeaderOrFollower
	}
	if o.Since != kafka.NoLeaderEpoch && o.Since != ro.since {
		return nil, kerr.NotLeaderOrFollower
	}
	if err := r.CheckRestored(); err != nil {
		return nil, err
	}
	r.countSessionsLocked()
	if err := r.leader.CheckAppend(o.Acks); err != nil {
		return nil, err
	}
	if err := r.set.checkLost(r.leader); err != nil && (o.Acks == -1 || (o.Acks == 1 && r.replaceableLocked())) {
		return nil, err
	}
	if o.Acks == 1 && r.leader.UnderMinISR() && r.handsOverLocked() {
		return nil, errHandsOver
	}
	return ro, nil
}

func (r *Replica) appendLocked(now time.Time, v *record.Validated, o AppendOptions) (storage.Appended, error) {
	ro, err := r.admitLocked(o)
	if err != nil {
		return storage.Appended{}, err
	}
	if err := r.checkHold(); err != nil {
		return storage.Appended{}, err
	}
	a, err := r.Log().AppendAsLeader(v, storage.LeaderAppend{
		Now: now, LeaderEpoch: ro.epoch, Origin: o.Origin, TransactionVersion: o.TransactionVersion, Fork: ro.fork, Inherited: ro.inherited,
	})
	if err != nil {
		return a, r.logErrorLocked(err)
	}
	if !a.Duplicate && a.FirstOffset >= 0 {
		r.Count(BytesIn, int64(v.InputBytes))
		r.countWritten(now, v.InputBytes)
		r.Count(MessagesIn, a.LastOffset-a.FirstOffset+1)
		if v.Rebuilt {
			r.Count(ConvertedMessagesIn, a.LastOffset-a.FirstOffset+1)
		}
	}
	return a, nil
}

// logErrorLocked converts an error of the log into one for the client. If the disk failed, it also
// takes the replica offline.
func (r *Replica) logErrorLocked(err error) error {
	var k *kerr.Error
	if errors.As(err, &k) {
		return err
	}
	r.failLocked(err)
	return r.offlineErr(r.role.Load().offline)
}
