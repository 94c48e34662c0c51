package replication

// These tables specify where a follower truncates its log and how it limits the high watermark.

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestTruncation(t *testing.T) {
	const end = 25
	f := func(leader, own EpochEnd, want kafka.Offset) {
		t.Helper()
		if got := Truncation(leader, own, end); got != want {
			t.Errorf("Truncation(%v, %v) = %d, want %d", leader, own, got, want)
		}
	}
	f(EpochEnd{3, 15}, EpochEnd{3, 20}, 15)
	f(EpochEnd{3, 40}, EpochEnd{3, 20}, 20)
	f(EpochEnd{4, 22}, EpochEnd{3, 20}, 20)                   // the follower has never seen epoch 4
	f(EpochEnd{0, 9}, EpochEnd{0, 12}, 9)                     // below the follower's log start
	f(EpochEnd{2, 18}, EpochEnd{kafka.NoLeaderEpoch, -1}, 18) // a log that predates leader epochs
	f(EpochEnd{2, 30}, EpochEnd{kafka.NoLeaderEpoch, -1}, 25)
}

func TestFollowerHighWatermark(t *testing.T) {
	f := func(reported, start, end, want kafka.Offset) {
		t.Helper()
		if got := FollowerHighWatermark(reported, start, end); got != want {
			t.Errorf("FollowerHighWatermark(%d, %d, %d) = %d, want %d", reported, start, end, got, want)
		}
	}
	f(10, 0, 20, 10)
	f(30, 0, 20, 20)  // the leader is ahead
	f(3, 5, 20, 5)    // a new leader's high watermark is below this log's start
	f(-1, 0, 20, 0)   // the leader's high watermark is still unknown
	f(10, 12, 12, 12) // an empty log
}

func TestOutOfRange(t *testing.T) {
	f := func(end, leaderStart, leaderEnd, wantTruncate, wantStart int64) {
		t.Helper()
		if tr, st := OutOfRange(end, leaderStart, leaderEnd); tr != wantTruncate || st != wantStart {
			t.Errorf("OutOfRange(%d, %d, %d) = %d, %d", end, leaderStart, leaderEnd, tr, st)
		}
	}
	f(100, 0, 90, 90, -1)
	f(100, 0, 105, -1, -1) // the leader's log has grown since: nothing is truncated
	f(100, 150, 200, -1, 150)
}
