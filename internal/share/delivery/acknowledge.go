package delivery

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// The types of acknowledgement, with Kafka's numbers.
const (
	Gap int8 = iota // there was no record at the offset
	Accept
	Release
	Reject
	Renew // extends the lock (KIP-1222)
)

// Ack acknowledges a range of offsets. It has one type for all of them, or one for each.
type Ack struct {
	First, Last kafka.Offset
	Types       []int8
}

// Valid reports whether acks are well formed and in order. highest is the highest type allowed.
func Valid(acks []Ack, highest int8) bool {
	previous := kafka.NoOffset
	for _, a := range acks {
		n := int64(len(a.Types))
		if a.First > a.Last || a.First < previous || n == 0 || (n > 1 && a.Last-a.First != n-1) {
			return false
		}
		if slices.Min(a.Types) < Gap || slices.Max(a.Types) > highest {
			return false
		}
		previous = a.Last
	}
	return true
}

// Runs calls f for each range of offsets with the same type.
func (a Ack) Runs(f func(first, last kafka.Offset, kind int8)) {
	first := a.First
	for i := 1; i < len(a.Types); i++ {
		if a.Types[i] != a.Types[i-1] {
			f(first, a.First+int64(i)-1, a.Types[i-1])
			first = a.First + int64(i)
		}
	}
	f(first, a.Last, a.Types[len(a.Types)-1])
}

// Acknowledge applies all of a member's acks, or none. They must be Valid. If wait is set, their
// result is that of the next write that TakeWrite returns.
func (p *Partition) Acknowledge(now time.Time, rules Rules, member string, acks []Ack) (wait bool, err error) {
	for i, a := range acks {
		if a.Last < p.start {
			continue
		}
		if i > 0 && a.First == acks[i-1].Last {
			return false, errOffsetNotAcquired
		}
		if err := p.checkHolder(member, a); err != nil {
			return false, err
		}
		if !rules.Renew && slices.Contains(a.Types, Renew) {
			return false, kerr.InvalidRecordState.With("Renewing acquisition locks is not enabled for the group.")
		}
	}
	for _, a := range acks {
		a.Runs(func(first, last kafka.Offset, kind int8) {
			p.change(first, last, func(s *span) {
				if kind == Renew {
					s.expires = now.Add(rules.LockDuration)
					return
				}
				p.settle(s, rules, kind)
				wait = true
			})
		})
	}
	return wait, nil
}

// ErrNothingAcquired is the error for an acknowledgement while no records are in flight.
var ErrNothingAcquired = kerr.InvalidRecordState.With("Batch record not found. The request batch offsets are not found in the cache.")

var errOffsetNotAcquired = kerr.InvalidRecordState.With("The offset cannot be acknowledged. The offset is not acquired.")

// checkHolder returns Kafka's error unless the member holds all unfinished offsets of a.
func (p *Partition) checkHolder(member string, a Ack) error {
	switch {
	case len(p.spans) == 0:
		return ErrNothingAcquired
	case a.First >= p.end:
		return kerr.InvalidRequest.With("Batch record not found. The first offset in request is past acquired records.")
	case a.Last >= p.end:
		return kerr.InvalidRequest.With("Batch record not found. The last offset in request is past acquired records.")
	}
	for i := p.find(a.First); i < len(p.spans) && p.spans[i].First <= a.Last; i++ {
		s := &p.spans[i]
		switch whole := s.lot != nil && s.lot.size == s.size(); {
		case s.Status != share.Acquired && whole:
			return kerr.InvalidRecordState.With("The batch cannot be acknowledged. The batch is not in the acquired state.")
		case s.Status != share.Acquired:
			return errOffsetNotAcquired
		case s.member != member && whole:
			return kerr.InvalidRecordState.With("Member is not the owner of batch record")
		case s.member != member:
			return kerr.InvalidRecordState.With("Member is not the owner of offset")
		}
	}
	return nil
}

// settle ends a delivery.
func (p *Partition) settle(s *span, rules Rules, kind int8) {
	switch {
	case kind == Accept:
		p.set(s, share.Acknowledged)
	case kind == Release && s.Count < rules.DeliveryLimit:
		p.set(s, share.Available)
	case kind != Gap && rules.DeadLetters:
		p.set(s, share.Archiving)
		s.rejected = kind == Reject
	case kind == Release:
		p.set(s, share.Archived)
		p.dropped = append(p.dropped, s.Batch)
	default:
		p.set(s, share.Archived)
	}
}

// TakeDropped returns the records that have reached the delivery limit without a dead letter queue,
// and forgets them. It doesn't wait for their write, which can succeed without an answer.
func (p *Partition) TakeDropped() (dropped []share.Batch) {
	dropped, p.dropped = p.dropped, nil
	return dropped
}

// ReleaseMember releases the records of a member whose session has ended.
func (p *Partition) ReleaseMember(now time.Time, rules Rules, member string) {
	for i := range p.spans {
		if s := &p.spans[i]; s.member == member {
			s.expires = now // also ends a lock that a failed write restores later
		}
	}
	p.Tick(now, rules)
}

// Tick releases the records whose locks have expired.
func (p *Partition) Tick(now time.Time, rules Rules) {
	for i := range p.spans {
		if s := &p.spans[i]; s.Status == share.Acquired && !s.expires.After(now) {
			s.member, s.expires = "", time.Time{}
			p.settle(s, rules, Release)
		}
	}
	p.advance()
}

// Deadline returns the time at which Tick must be called. The zero value means never.
func (p *Partition) Deadline() (due time.Time) {
	for i := range p.spans {
		if s := &p.spans[i]; s.Status == share.Acquired && (due.IsZero() || s.expires.Before(due)) {
			due = s.expires
		}
	}
	return due
}
