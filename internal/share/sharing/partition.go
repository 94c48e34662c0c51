package sharing

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/share/delivery"
)

// Partition is a share partition during one leadership of this broker.
type Partition struct {
	set   *Set
	group string
	id    kafka.TopicIDPartition
	at    *replica.Replica
	// since identifies the leadership. epoch is the leader epoch that the coordinator knows.
	since, epoch kafka.LeaderEpoch
	// reading makes fetches take turns. They would otherwise all read the same records.
	reading sync.Mutex

	mu         sync.Mutex
	ended      error               // why the partition can't be used anymore
	state      *delivery.Partition // nil while it is being loaded
	stateEpoch int32
	progress   progress
	watch      *replica.Watch
	fetches    []Waiter
	acks       []func(error) // wait for the next write
	copying    bool          // dead letters are being written
	due        time.Time     // of the timer; zero if there is none
	stopTimer  func() bool
}

// Waiter is a fetch that waits for records. Complete is called with a lock held.
type Waiter interface{ Complete() }

func newPartition(s *Set, name string, id kafka.TopicIDPartition, at *replica.Replica, since kafka.LeaderEpoch) *Partition {
	_, epoch := at.LeaderAndEpoch()
	return &Partition{set: s, group: name, id: id, at: at, since: since, epoch: epoch}
}

// Replica returns the replica whose records the partition delivers.
func (p *Partition) Replica() *replica.Replica { return p.at }

func (p *Partition) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// Wait completes w when there may be records or an error. Call it before Acquire, so that no change
// is missed.
func (p *Partition) Wait(w Waiter) { p.locked(func() { p.fetches = append(p.fetches, w) }) }

// Forget undoes Wait.
func (p *Partition) Forget(w Waiter) {
	p.locked(func() { p.fetches = slices.DeleteFunc(p.fetches, func(x Waiter) bool { return x == w }) })
}

func (p *Partition) wakeLocked() {
	for _, w := range p.fetches {
		w.Complete()
	}
	p.fetches = slices.Delete(p.fetches, 0, len(p.fetches))
}

// check ends the partition if the leadership is over. It returns an error if it has ended.
func (p *Partition) check() (err error) {
	if leads, since := p.at.LeadsSince(); !leads || since != p.since {
		p.end(kerr.NotLeaderOrFollower)
	}
	p.locked(func() { err = p.ended })
	return err
}

// end discards the partition. The next fetch loads it again.
func (p *Partition) end(why error) {
	p.set.remove(p, false)
	var acks []func(error)
	var watch *replica.Watch
	p.locked(func() {
		p.ended = cmp.Or(p.ended, why)
		acks, watch, p.acks, p.watch = p.acks, p.watch, nil, nil
		if p.stopTimer != nil {
			p.stopTimer()
		}
		p.wakeLocked()
	})
	if watch != nil {
		watch.Unwatch()
	}
	for _, done := range acks {
		done(why)
	}
}

// step calls f with the lock held, and then starts the work that the new state requires. It does
// nothing and returns false if the partition isn't loaded or has ended.
func (p *Partition) step(f func(now time.Time)) (ran bool) {
	var (
		change      share.State
		write, idle bool
		acks        []func(error)
		letters     []delivery.DeadLetter
		dropped     []share.Batch
	)
	p.locked(func() {
		ran = p.ended == nil && p.state != nil
		if !ran {
			return
		}
		now := p.set.opts.Now()
		f(now)
		dropped = p.state.TakeDropped()
		p.progress.note(now, p.state.StartOffset())
		if change, write = p.state.TakeWrite(); write {
			change.StateEpoch, acks, p.acks = p.stateEpoch, p.acks, nil
		}
		if !p.copying {
			letters = p.state.DeadLetters()
			p.copying = len(letters) > 0
		}
		idle = !p.scheduleLocked(now) && !p.copying && !p.state.Writing()
	})
	if len(dropped) > 0 {
		p.set.drops.add(p.group, p.at.Partition(), dropped)
	}
	if write {
		p.write(change, acks)
	}
	if len(letters) > 0 {
		p.copyDeadLetters(letters)
	}
	if idle && p.set.remove(p, true) {
		p.end(kerr.NotLeaderOrFollower)
	}
	return ran
}

// scheduleLocked makes sure that the timer fires no later than the first lock expires. It reports
// whether there are locks.
func (p *Partition) scheduleLocked(now time.Time) bool {
	due := p.state.Deadline()
	if !due.IsZero() && (p.due.IsZero() || due.Before(p.due)) {
		if p.stopTimer != nil {
			p.stopTimer()
		}
		p.due, p.stopTimer = due, p.set.opts.After(due.Sub(now), p.tick)
	}
	return !due.IsZero()
}

func (p *Partition) tick() {
	rules := p.set.Settings(p.group).Rules
	p.step(func(now time.Time) {
		p.due = time.Time{}
		p.state.Tick(now, rules)
	})
}

func (p *Partition) acknowledge(member string, rules delivery.Rules, acks []delivery.Ack, done func(error)) {
	var wait bool
	var err error
	ran := p.step(func(now time.Time) {
		if wait, err = p.state.Acknowledge(now, rules, member, acks); wait {
			p.acks = append(p.acks, done)
		}
	})
	if !ran {
		err = cmp.Or[error](p.check(), delivery.ErrNothingAcquired)
	}
	if !wait {
		done(err)
	}
}

func (p *Partition) copyDeadLetters(letters []delivery.DeadLetter) {
	p.set.opts.DeadLetters(p.group, p.at, letters, func() {
		p.step(func(time.Time) {
			p.copying = false
			p.state.Archive(letters)
		})
	})
}
