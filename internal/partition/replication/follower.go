package replication

import (
	"github.com/highwater/highwater/internal/kafka"
)

// EpochEnd is a leader epoch and its end offset in one replica's log. That is the start offset of
// the next epoch or, for the latest epoch, the log end offset.
type EpochEnd struct {
	Epoch kafka.LeaderEpoch // NoLeaderEpoch if the log has no epochs
	End   kafka.Offset
}

// Truncation returns the offset to which a follower truncates its log after the leader has reported
// a diverging epoch. leader is the latest epoch in the leader's log that is not above the
// follower's last one. own is the result of the same lookup in the follower's log: the latest epoch
// there that is not above leader.Epoch. end is the follower's log end offset.
//
// The follower then fetches again from the new end. If the epochs differ, the leader may report
// another diverging epoch, so it can take one round per epoch. Records that both logs contain are
// never truncated (KIP-101, KIP-279, KIP-595).
func Truncation(leader, own EpochEnd, end kafka.Offset) kafka.Offset {
	to := min(leader.End, end)
	if own.Epoch != kafka.NoLeaderEpoch {
		to = min(to, own.End)
	}
	return to
}

// FollowerHighWatermark limits the high watermark reported by the leader to the range of the
// follower's own log. The leader's high watermark may be beyond the follower's log end offset, and
// a new leader may report one below the follower's log start offset.
func FollowerHighWatermark(reported, start, end kafka.Offset) kafka.Offset {
	return min(max(reported, start), end)
}

// OutOfRange determines how a follower reacts to OFFSET_OUT_OF_RANGE. end is the follower's log end
// offset. leaderStart and leaderEnd are the range of the leader's log, which the follower has
// requested since.
//
// If the leader's log ends earlier, the follower truncates its log to that end. If the follower's
// log ends before the leader's log starts, the follower empties its log and restarts it at the
// leader's log start offset. Otherwise it changes nothing and fetches again, because the leader's
// log may just have grown (KAFKA-3410). A result of NoOffset means that the step isn't needed.
func OutOfRange(end, leaderStart, leaderEnd kafka.Offset) (truncateTo, startAnewAt kafka.Offset) {
	switch {
	case leaderEnd < end:
		return leaderEnd, kafka.NoOffset
	case end < leaderStart:
		return kafka.NoOffset, leaderStart
	}
	return kafka.NoOffset, kafka.NoOffset
}
