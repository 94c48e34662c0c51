package scrub

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// headerFlip is a bit of a batch that no checksum covers.
type headerFlip struct {
	what    string
	at, bit int
}

var headerFlips = []headerFlip{
	{"offset", 7, 0}, {"offset", 7, 2}, {"offset", 7, 7}, {"offset", 5, 3},
	{"epoch", 15, 1}, {"epoch", 15, 2}, {"epoch", 13, 0}, {"epoch", 12, 7},
}

// eachHeaderFlip damages one batch of the leader in each world, and calls f before any scrub.
func eachHeaderFlip(t *testing.T, f func(w *world, leader *node)) {
	const batches = 30
	for _, compact := range []bool{false, true} {
		for _, flip := range headerFlips {
			for i := range batches {
				w := newWorld(t, 1, compact)
				err := w.try(func() {
					leader := w.nodes[1]
					leader.config.SegmentBytes = 1000
					leader.restart()
					w.plain, w.epoch = true, 4 // the epochs 4 and 5 can flip into no neighbor's
					w.writeRange(batches)
					b := leader.batches()[i]
					if endsSegment := i == batches-1 || leader.batches()[i+1].file != b.file; !endsSegment && !effort.Full() && i%5 > 0 {
						return
					}
					leader.flip(b, flip.at, flip.bit)
					f(w, leader)
				})
				if err != nil {
					t.Fatalf("compacted %v, %+v in batch %d: %v", compact, flip, i, err)
				}
			}
		}
	}
}

// writeRange commits batches of several sizes in two leader epochs.
func (w *world) writeRange(batches int) {
	for i := range batches {
		b := w.data(0)
		b.SetBaseOffset(w.end())
		b.SetPartitionLeaderEpoch(w.epoch + kafka.LeaderEpoch(2*i/batches))
		w.history = append(w.history, b)
		for _, n := range w.nodes {
			n.append(b)
		}
	}
	for _, n := range w.nodes {
		n.sync()
	}
	w.raiseLeaderEpoch(w.epoch + 10) // the nodes restart, and forget their recent writes
}

// fetch does what a follower's fetcher does with one response.
func (n *node) fetch(leader *node, maxBytes int) {
	p := position(n)
	var out replica.Read
	err := leader.replica().Read(n.now, replica.Reader{Follower: n.id, FollowerEpoch: -1},
		replica.ReadRequest{Offset: p.Offset, MaxBytes: maxBytes, MinOneBatch: true, LeaderEpoch: p.LeaderEpoch, LastFetchedEpoch: p.LastEpoch}, &out)
	defer out.Records.Release()
	switch {
	case err != nil:
	case out.Diverging:
		_, err = n.replica().TruncateDiverging(n.now, p, replication.EpochEnd{Epoch: out.DivergingEpoch, End: out.DivergingEnd})
	default:
		records := make([]byte, out.Records.Len())
		_, _ = out.Records.ReadAt(records, 0)
		err = n.replica().AppendFetched(n.now, p, replica.Fetched{Records: records, HighWatermark: out.HighWatermark, Border: out.Border})
	}
	if err != nil {
		fmt.Fprintf(&n.output, "node %d at offset %d: %v\n", n.id, p.Offset, err)
	}
}

// A new follower gets the batches as they were written, because the leader finds its damage and
// repairs it from the third replica.
func TestFlippedHeaderDoesNotSpread(t *testing.T) {
	eachHeaderFlip(t, func(w *world, leader *node) {
		n := w.nodes[0]
		w.must(n.log().TruncateFullyAndStartAt(0, 0, w.now))
		for range 60 {
			n.fetch(leader, 600)
			for i, b := range n.batches() {
				if !bytes.Equal(b.Batch, w.history[i]) {
					w.failf("the follower has copied offset %d in leader epoch %d as its batch %d", b.BaseOffset(), b.PartitionLeaderEpoch(), i)
				}
			}
			if n.log().EndOffset() == w.end() {
				return
			}
			leader.steps(1)
		}
		w.failf("the follower is stuck at offset %d", n.log().EndOffset())
	})
}

// In a log that a cleaner has left with gaps, the leader must not take a jump for one of them, even
// if no batch follows it in the response.
func TestFlippedOffsetAmongGaps(t *testing.T) {
	for i := range 40 {
		inWorld(t, true, func(w *world, n *node) {
			leader := w.nodes[1]
			leader.config.SegmentBytes = 1000
			leader.restart()
			w.plain = true
			w.writeRange(150)
			leader.clean()
			b := leader.batches()[i]
			leader.flip(b, 5, 3)
			w.must(n.log().TruncateFullyAndStartAt(0, 0, w.now))
			for range i + 2 {
				n.fetch(leader, 1)
			}
			if end := n.log().EndOffset(); end > b.BaseOffset() {
				w.failf("the follower has passed the damaged offset %d, and ends at %d", b.BaseOffset(), end)
			}
		})
	}
}

// A move to another directory ends. It either refuses the damage, or its copy has every batch at
// the right offset, and the scrub can still find a wrong epoch there.
func TestFlippedHeaderDuringMove(t *testing.T) {
	eachHeaderFlip(t, func(w *world, n *node) {
		w.must(n.disk.MkdirAll("/e"))
		d, err := storage.OpenDir("/e", storage.Options{FS: n.disk, Files: storage.NewFiles(n.disk, 100)})
		w.must(err)
		w.must(d.Begin())
		d.Loaded()
		future, err := d.CreateFuture(partition, n.log().TopicID(), [16]byte{1}, n.config, w.now)
		w.must(err)
		n.log().SetMoving(true)
		c, done := logmove.NewCopy(future), false
		for steps := 0; !done && err == nil; steps++ {
			_, done, _, err = c.CopyFrom(n.log(), 600, nil, w.now)
			if steps > 100 {
				w.failf("the move is stuck at offset %d", future.EndOffset())
			}
		}
		if err != nil {
			// Otherwise the move would blame the other disk.
			if !errors.As(err, new(*logfile.CorruptError)) || future.Err() != nil {
				w.failf("the move ends with %v", err)
			}
			return
		}
		w.must(future.TakeOver(n.log()))
		r := future.BatchesFrom(0)
		defer r.Close()
		for _, want := range w.history {
			if b, err := r.Next(); b == nil || b.BaseOffset() != want.BaseOffset() {
				w.failf("the copy lacks offset %d (%v)", want.BaseOffset(), err)
			}
		}
		if !slices.Equal(future.Epochs(), n.log().Epochs()) {
			w.failf("the copy has the leader epochs %v, not %v", future.Epochs(), n.log().Epochs())
		}
	})
}
