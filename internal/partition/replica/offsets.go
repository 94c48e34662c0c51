package replica

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
)

// Special timestamps of ListOffsets.
const (
	LatestTimestamp        = -1
	EarliestTimestamp      = -2
	MaxTimestamp           = -3
	EarliestLocalTimestamp = -4
	LatestTieredTimestamp  = -5
	EarliestPendingUpload  = -6
)

// Offset implements ListOffsets for a consumer, or for the follower reader.Follower. found is false
// if Kafka responds with offset and timestamp -1 and no error.
func (r *Replica) Offset(reader Reader, asked kafka.LeaderEpoch, timestamp int64) (t segment.Timestamped, found bool, err error) {
	for {
		log := r.Log()
		t, found, err = r.offset(log, reader, asked, timestamp)
		err = r.refuseDamaged(reader, err)
		if err == nil || forClient(err) {
			return t, found, err
		}
		if r.Log() == log {
			return t, false, r.readFailed(err)
		}
	}
}

func (r *Replica) offset(log *storage.Log, reader Reader, asked kafka.LeaderEpoch, timestamp int64) (t segment.Timestamped, found bool, err error) {
	ro, err := r.serving(asked, !reader.AnyReplica)
	if err != nil {
		return t, false, err
	}
	hw := r.highWatermark.Load()
	limit := hw
	switch {
	case reader.Follower >= 0:
		limit = log.EndOffset()
	case reader.Committed:
		limit = log.LastStableOffset(hw)
	}
	// A new leader doesn't know yet which offsets its predecessor has returned to consumers
	// (KIP-207).
	settling := reader.Follower < 0 && ro.epochStart > hw
	switch timestamp {
	case LatestTimestamp:
		if settling {
			return t, false, kerr.OffsetNotAvailable
		}
		t = log.Latest(limit)
		t.Epoch = ro.epoch // as in Kafka, even if the latest record has an earlier epoch
		return t, true, nil
	case EarliestTimestamp:
		return log.Earliest(), true, nil
	case EarliestLocalTimestamp:
		t.Offset, t.Timestamp = log.LocalStartOffset(), -1
		t.Epoch, _ = log.EpochAt(t.Offset)
		return t, true, nil
	case LatestTieredTimestamp, EarliestPendingUpload:
		settling = settling && log.Tier().On()
	}
	if t, found, err = r.findOffset(log, timestamp, limit); err != nil {
		return t, false, err
	}
	if !found || t.Offset >= limit {
		if settling {
			return t, false, kerr.OffsetNotAvailable
		}
		return segment.Timestamped{Offset: kafka.NoOffset, Timestamp: -1, Epoch: kafka.NoLeaderEpoch}, false, nil
	}
	return t, true, nil
}

// EndOffsetForEpoch implements OffsetForLeaderEpoch.
func (r *Replica) EndOffsetForEpoch(current, asked kafka.LeaderEpoch) (kafka.LeaderEpoch, kafka.Offset, error) {
	if _, err := r.serving(current, true); err != nil {
		return kafka.NoLeaderEpoch, kafka.NoOffset, err
	}
	epoch, end := r.Log().EndOffsetForEpoch(asked)
	return epoch, end, nil
}
