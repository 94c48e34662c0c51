package replica

import (
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
)

// Acks tracks what a Produce request or a DeleteRecords request is waiting for,
// with one Ack per partition. Call Reset before the first use. An Acks must not be reused until
// Seal has returned true or wake was called, because replicas refer to it until then.
type Acks struct {
	wake      func()
	remaining atomic.Int32
	acks      []Ack
}

// Ack is the part of an Acks for one partition.
type Ack struct {
	// FailFast ends the wait as soon as fewer than min.insync.replicas replicas are in sync. The
	// Acks must not be reused then, because the partition still refers to it.
	FailFast bool

	// end is the offset that the high watermark must reach, which is one past the last record of
	// the append. For a deletion it is the offset that the low watermark must reach.
	end        kafka.Offset
	leaderOnly bool  // acks=1
	err        error // written before settled is set
	settled    atomic.Bool
	of         *Acks
}

// Reset prepares a for up to n partitions. wake is called once, when the last of them has been
// settled after Seal. It is called with a replica's lock held, so it must only signal. Until Seal,
// remaining includes an extra count to prevent wake from being called while partitions are still
// being added.
func (a *Acks) Reset(n int, wake func()) {
	a.wake = wake
	if cap(a.acks) < n {
		a.acks = make([]Ack, 0, n)
	}
	clear(a.acks[:cap(a.acks)])
	a.acks = a.acks[:0]
	a.remaining.Store(1)
}

// Add returns the Ack for the next partition, to be passed to Replica.Append. It may be called at
// most n times, where n is the argument of Reset.
func (a *Acks) Add() *Ack {
	a.acks = a.acks[:len(a.acks)+1]
	k := &a.acks[len(a.acks)-1]
	k.of = a
	a.remaining.Add(1)
	return k
}

// Drop stops waiting for an Ack after its append has failed.
func (a *Acks) Drop(k *Ack) { k.settle(nil) }

// Outstanding returns the number of partitions that aren't settled yet. It is valid only before
// Seal.
func (a *Acks) Outstanding() int { return int(a.remaining.Load()) - 1 }

// Seal must be called after the last Add. It reports whether everything is already settled, in
// which case wake won't be called.
func (a *Acks) Seal() (settled bool) { return a.remaining.Add(-1) == 0 }

// Result reports whether the partition is settled, and its error. After a timeout, some partitions
// aren't settled.
func (a *Ack) Result() (settled bool, err error) {
	if !a.settled.Load() {
		return false, nil
	}
	return true, a.err
}

// settle may be called with the replica's lock held, or by the owner of a.
func (a *Ack) settle(err error) {
	if a.settled.Load() {
		return
	}
	a.err = err
	a.settled.Store(true)
	if a.of.remaining.Add(-1) == 0 {
		a.of.wake()
	}
}

// ackQueue contains a partition's pending appends, ordered by end offset, so the high watermark
// always settles the front of the queue. A new append is almost always added to the back. The
// exception is a duplicate of an append still pending.
type ackQueue struct {
	ring []*Ack // power of two
	head int
	n    int
	// impatient is set if an Ack with FailFast may be in the queue.
	impatient bool
}

// failImpatient settles the Acks with FailFast.
func (q *ackQueue) failImpatient(err error) {
	for i := range q.n {
		if a := q.ring[(q.head+i)&(len(q.ring)-1)]; a.FailFast {
			a.settle(err)
		}
	}
	q.impatient = false
}

func (q *ackQueue) push(a *Ack) {
	q.impatient = q.impatient || a.FailFast
	if q.n == len(q.ring) {
		bigger := make([]*Ack, max(8, 2*len(q.ring)))
		for i := range q.n {
			bigger[i] = q.ring[(q.head+i)&(len(q.ring)-1)]
		}
		q.ring, q.head = bigger, 0
	}
	mask := len(q.ring) - 1
	at := q.n
	for ; at > 0 && q.ring[(q.head+at-1)&mask].end > a.end; at-- {
		q.ring[(q.head+at)&mask] = q.ring[(q.head+at-1)&mask]
	}
	q.ring[(q.head+at)&mask] = a
	q.n++
}

// settle removes all entries with an end at or below highWatermark, and settles each with the
// result of check.
func (q *ackQueue) settle(highWatermark kafka.Offset, check func() error) {
	for q.n > 0 && q.ring[q.head].end <= highWatermark {
		q.pop().settle(check())
	}
}

// fail removes all entries and settles them with err.
func (q *ackQueue) fail(err error) {
	for q.n > 0 {
		q.pop().settle(err)
	}
}

func (q *ackQueue) pop() *Ack {
	a := q.ring[q.head]
	q.ring[q.head] = nil
	q.head = (q.head + 1) & (len(q.ring) - 1)
	q.n--
	return a
}
