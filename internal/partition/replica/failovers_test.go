package replica

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// TestQuickFailovers lets two replicas lead in turns. Each writes alone, and the other rarely gets
// to fetch, so their epochs interleave. One truncation is then not enough (KIP-279). Once the
// follower has caught up, the logs must be identical.
func TestQuickFailovers(t *testing.T) {
	for seed := range effort.Seeds[uint64](100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			// In its own world, each is broker 1 and the other is broker 2.
			a, b := newWorld(t), newWorld(t)
			leader, follower := a.led(2), b.led(2)
			for range 2 + rng.IntN(8) {
				a, b, leader, follower = b, a, follower, leader
				a.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = self, []int32{self} }))
				b.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = 2, []int32{2} }))
				for range rng.IntN(4) {
					if s := appendTo(t, leader, 1, batch(t, 1+rng.IntN(3), t0.UnixMilli(), -1, 0)); s.err != nil {
						t.Fatal(s.err)
					}
					if rng.IntN(3) == 0 {
						fetchOneBatch(t, leader, follower)
					}
				}
			}
			for range 40 { // more than all batches and epochs
				fetchOneBatch(t, leader, follower)
			}
			if !bytes.Equal(wholeLog(t, leader), wholeLog(t, follower)) {
				t.Errorf("the logs differ; they end at %d and %d", leader.Log().EndOffset(), follower.Log().EndOffset())
			}
		})
	}
}

// fetchOneBatch carries out one fetch of a follower, which either truncates or appends.
func fetchOneBatch(t *testing.T, leader, follower *Replica) {
	t.Helper()
	at, _ := follower.Position()
	var out Read
	err := leader.Read(t0, Reader{Follower: 2, FollowerEpoch: 102},
		ReadRequest{Offset: at.Offset, MaxBytes: 1, MinOneBatch: true, LeaderEpoch: at.LeaderEpoch, LastFetchedEpoch: at.LastEpoch}, &out)
	if err != nil {
		t.Fatalf("fetch at %+v: %v", at, err)
	}
	defer out.Records.Release()
	records := make([]byte, out.Records.Len())
	if _, err := out.Records.ReadAt(records, 0); len(records) > 0 && err != nil {
		t.Fatal(err)
	}
	if out.Diverging {
		_, err = follower.TruncateDiverging(t0, at, replication.EpochEnd{Epoch: out.DivergingEpoch, End: out.DivergingEnd})
	} else {
		err = follower.AppendFetched(t0, at, Fetched{Records: records, HighWatermark: leader.HighWatermark()})
	}
	if err != nil {
		t.Fatalf("response to a fetch at %+v: %v", at, err)
	}
}

func wholeLog(t *testing.T, r *Replica) []byte {
	t.Helper()
	s, err := r.Log().Read(0, 1<<20, true, r.Log().EndOffset())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	b := make([]byte, r.Log().Size())
	if _, err := s.ReadAt(b, 0); len(b) > 0 && err != nil {
		t.Fatal(err)
	}
	return b
}
