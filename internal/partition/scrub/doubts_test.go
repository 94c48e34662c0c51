package scrub

import (
	"errors"
	"math"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/vfs"
)

// These tests have intact logs with a single batch whose epoch has fallen, and no header index.

// A follower that ends with the doubted batch must not truncate it.
func TestFollowerEndsWithDoubtedBatch(t *testing.T) {
	for _, epochs := range [][]kafka.LeaderEpoch{{0, 4, 1}, {0, 3, 4, 1}} {
		inWorld(t, false, func(w *world, _ *node) {
			w.writeEpochs(epochs...)
			w.raiseLeaderEpoch(2)
			w.asked = func(*node) error { return errors.New("timeout") }
			leader := w.nodes[1]
			leader.restartWithoutHeaders()
			for _, when := range []string{"before", "after"} {
				var out replica.Read
				q := replica.ReadRequest{Offset: w.end() - 1, MaxBytes: 1 << 20, LeaderEpoch: 2, LastFetchedEpoch: 4}
				w.must(leader.replica().Read(w.now, replica.Reader{Follower: 1, FollowerEpoch: -1}, q, &out))
				if out.Records.Len() == 0 {
					t.Errorf("%v: %s the scan, the follower gets no records: %+v", epochs, when, out)
				}
				out.Records.Release()
				leader.check()
			}
		})
	}
}

// Another record at the same offset doesn't show that the epoch has flipped.
func TestDoubtedBatchAndDivergedReplica(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.writeEpochs(0)
		all, diverged := w.nodes, w.batchOf("diverged", nil)
		diverged.SetPartitionLeaderEpoch(0)
		all[2].append(diverged)
		w.nodes = all[:2]
		w.writeEpochs(4, 1)
		w.nodes = all
		n.restartWithoutHeaders()
		all[1].restartWithoutHeaders()
		w.settle()
		n.verify()
		all[1].verify()
	})
}

// Clients give up after CORRUPT_MESSAGE, but even an only replica soon ends its doubt.
func TestOnlyReplicaDoubts(t *testing.T) {
	inWorld(t, false, func(w *world, n *node) {
		w.writeEpochs(0, 4, 1)
		delta, p := metadatatest.NewDelta(t), metadatatest.Partition(1, 0, 1)
		p.Leader, p.ISR, p.LeaderEpoch = 1, []int32{1}, 2
		metadatatest.Replay(t, delta, metadatatest.Topic(1, partition.Topic), p)
		w.image, _ = delta.Apply()
		n.sync()
		n.removeAll(logfile.HeaderIndexSuffix)
		n.kill()
		var out replica.Read
		q := replica.ReadRequest{Offset: 1, MaxBytes: 1 << 20, LeaderEpoch: -1, LastFetchedEpoch: -1}
		if err := n.replica().Read(w.now, replica.Reader{Follower: -1}, q, &out); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("a consumer gets %v", err)
		}
		n.steps(1)
		n.verify()
	})
}

// Recovery rebuilds no transaction index from a doubted batch on, and no patch does so later.
func TestDoubtAndLostTransactionIndexes(t *testing.T) {
	for seed := range uint64(5) {
		w := newWorld(t, seed, false)
		n := w.nodes[0]
		w.run(func() {
			w.writeEpochs(0, 400, 1)
			w.epoch = 1
			n.restart()
			points, err := n.disk.ReadFile("/d/"+logfile.RecoveryPointsFile, math.MaxInt32)
			w.must(err)
			w.write(60)
			w.must(vfs.WriteFileAtomic(n.disk, "/d", logfile.RecoveryPointsFile, points))
			n.removeAll(logfile.TxnIndexSuffix)
			n.removeAll(logfile.HeaderIndexSuffix)
			n.kill()
			n.steps(1)
			n.verify()
		})
	}
}

// The range stays damaged while the scan that ends a doubt is running, and after it has failed.
func TestFollowerFetchesWhileDoubtEnds(t *testing.T) {
	inWorld(t, false, func(w *world, _ *node) {
		w.writeEpochs(0, 4, 1)
		w.raiseLeaderEpoch(2)
		leader := w.nodes[1]
		leader.restartWithoutHeaders()
		leader.check()
		w.must(leader.log().Health().TrustEpochs(leader.log().Damage()[0], w.now, func(int) error {
			var out replica.Read
			q := replica.ReadRequest{Offset: 2, MaxBytes: 1 << 20, LeaderEpoch: 2, LastFetchedEpoch: 4}
			err := leader.replica().Read(w.now, replica.Reader{Follower: 1, FollowerEpoch: -1}, q, &out)
			out.Records.Release()
			if err != nil || out.Diverging {
				t.Errorf("the follower gets %v, and must truncate: %v, to %d", err, out.Diverging, out.DivergingEnd)
			}
			return nil
		}))
	})
}
