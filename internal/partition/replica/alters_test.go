package replica

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replication"
)

// TestAltersKeepNewest verifies that a change queued late doesn't replace a newer one. Leaders
// queue changes without holding their lock, and wait only for the response to the newest one.
func TestAltersKeepNewest(t *testing.T) {
	change := func(leader kafka.LeaderEpoch, partition kafka.PartitionEpoch) *replication.ISRChange {
		return &replication.ISRChange{LeaderEpoch: leader, PartitionEpoch: partition}
	}
	f := func(first, second *replication.ISRChange, wantLeader int32, wantPartition int32) {
		t.Helper()
		var a Alters
		r := &Replica{}
		a.Add(r, first)
		a.Add(r, second)
		p := a.Next().Topics[0].Partitions[0]
		if p.LeaderEpoch != wantLeader || p.PartitionEpoch != wantPartition {
			t.Errorf("sends the change of leader epoch %d and partition epoch %d, want %d and %d", p.LeaderEpoch, p.PartitionEpoch, wantLeader, wantPartition)
		}
	}
	f(change(3, 7), change(3, 8), 3, 8)
	f(change(3, 8), change(3, 7), 3, 8)
	f(change(4, 8), change(3, 7), 4, 8)
	f(change(3, 7), change(4, 8), 4, 8)
}
