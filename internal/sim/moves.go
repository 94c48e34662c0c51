package sim

// This file moves replicas between the two log directories of a broker.

import (
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
)

// moveReplica asks a broker to put a replica into one of its directories. If it is there already,
// that cancels its move.
func (d *partitions) moveReplica(r *rand.Rand) {
	n, id, dir := d.c.anyNode(r), int32(r.IntN(d.cfg.Partitions)), r.IntN(2)
	if !n.serves() || n.logOf(id) == nil {
		return
	}
	b := n.broker
	n.perform(n.life, func() {
		err := b.replicas.AlterDir(n.clock(), ownPartition(id), b.dirs[dir].Name)
		d.c.w.Log("n%d is asked to keep partition %d in %s: %v", n.id, id, b.dirs[dir].Name, err)
	})
}

// copyState is what a move has left in its copy after a step.
type copyState struct {
	log        *storage.Log
	start, end kafka.Offset
	size       int64
}

func stateOfCopy(l *storage.Log) copyState {
	if l == nil {
		return copyState{}
	}
	return copyState{l, l.LocalStartOffset(), l.EndOffset(), l.Size()}
}

// copyOf returns the future log of a partition, or nil.
func (b *broker) copyOf(tp kafka.TopicPartition) *storage.Log {
	for _, d := range b.onlineDirs() {
		if l := d.Future(tp); l != nil {
			return l
		}
	}
	return nil
}

// Moving does the work of storageloop.Mover. A script performs the steps itself.
func (b *broker) Moving(r *replica.Replica) {
	if b.n.c.data.cfg.Operations.MoveDirEvery == 0 || b.moving[r] {
		return
	}
	b.moving[r] = true
	b.planMove(r, copyState{})
}

// planMove plans the next step of a move. Only the move may change its copy, and without a fault
// that copy never fails (D28).
func (b *broker) planMove(r *replica.Replica, left copyState) {
	c, tp := b.n.c, r.Partition()
	random := c.w.Rand("steps of moves")
	pause, limit := upTo(random, 200*time.Millisecond), 500+random.IntN(3000)
	if c.calm { // it must outrun the producers
		limit = 1 << 20
	}
	b.later(pause, func() {
		before, source := stateOfCopy(b.copyOf(tp)), r.Log()
		if before.log == left.log && before != left {
			c.w.Fail("D28", "node %d: the copy of %v has changed between two steps of its move, from %+v to %+v", b.n.id, tp, left, before)
		}
		delete(b.moving, r)
		state, _, _ := r.Move(b.n.clock(), limit, nil)
		if l := before.log; l != nil && l.Err() != nil && l.Dir().Err() == nil && !b.n.hadFault(tp) {
			c.w.Fail("D28", "node %d: the move of %v fails without a fault: %v", b.n.id, tp, l.Err())
		}
		if moved := r.Log(); moved != source {
			b.countMove(moved)
		}
		if state == replica.MoveMore && !b.moving[r] {
			b.moving[r] = true
			b.planMove(r, stateOfCopy(b.copyOf(tp)))
		}
	})
}

func (b *broker) countMove(moved *storage.Log) {
	c := b.n.c
	c.w.Log("n%d has moved %v to %s", b.n.id, moved.Partition(), moved.Dir().Path())
	c.Stats["replicas moved between directories"]++
	c.countIf(moved.CleanedTo() > 0, "compacted replicas moved")
	c.countIf(moved.LogStartOffset() > 0, "replicas moved after deletions")
	b.moved[moved] = true
}

// unfinishedMove returns a copy, or a log whose compaction is paused for a move, or nil.
func (b *broker) unfinishedMove() *storage.Log {
	if b.n.c.data.cfg.Operations.MoveDirEvery == 0 {
		return nil
	}
	for _, d := range b.onlineDirs() {
		for _, l := range d.LogsAndFutures() {
			if l.Moving() || l == d.Future(l.Partition()) {
				return l
			}
		}
	}
	return nil
}

// checkMovesEnded checks at the end of a run that each move has ended (D28).
func (b *broker) checkMovesEnded() {
	if l := b.unfinishedMove(); l != nil {
		b.n.c.w.Fail("D28", "node %d is still moving %s after healing", b.n.id, l.Path())
	}
}
