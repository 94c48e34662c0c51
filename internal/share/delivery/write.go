package delivery

import (
	"math"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
)

// set changes a span's status and queues it for the next write.
func (p *Partition) set(s *span, status share.Status) {
	s.Status, s.write, p.changed = status, queued, true
}

// TakeWrite returns the changes to send to the coordinator, without the epochs. Only one write is
// in flight at a time. The changes of all members collect until Written is called.
func (p *Partition) TakeWrite() (change share.State, ok bool) {
	if p.writing || !p.changed {
		return change, false
	}
	p.writing, p.changed = true, false
	var finished int64
	for i := range p.spans {
		s := &p.spans[i]
		if s.write == queued {
			s.write, change.Batches = inFlight, share.Append(change.Batches, s.Batch)
		}
		if s.Status.Finished() {
			finished += s.size()
		}
	}
	change.StartOffset, change.Finished = p.start, int32(min(finished, math.MaxInt32))
	return change, true
}

// Writing reports whether a write is in flight.
func (p *Partition) Writing() bool { return p.writing }

// Written reports the result of the write in flight. After a failure, members hold their records
// again and may repeat their acknowledgements. The other changes remain in memory. Losing them in a
// crash only causes more deliveries.
func (p *Partition) Written(ok bool) {
	p.writing = false
	for i := range p.spans {
		s := &p.spans[i]
		if s.write != inFlight {
			continue
		}
		s.write = written
		if !ok && s.member != "" {
			s.Status = share.Acquired
		} else {
			s.member, s.expires = "", time.Time{}
		}
	}
	p.advance()
}

// DeadLetter is a range of records for the dead letter queue.
type DeadLetter struct {
	share.Batch
	Rejected bool // by a member; otherwise they reached the delivery limit
}

// DeadLetters returns the records that wait for the dead letter queue, in order.
func (p *Partition) DeadLetters() (letters []DeadLetter) {
	for i := range p.spans {
		if s := &p.spans[i]; s.Status == share.Archiving && s.write == written {
			letters = append(letters, DeadLetter{s.Batch, s.rejected})
		}
	}
	return letters
}

// Archive finishes records that DeadLetters has returned.
func (p *Partition) Archive(letters []DeadLetter) {
	for _, l := range letters {
		p.change(l.First, l.Last, func(s *span) { p.set(s, share.Archived) })
	}
	p.advance()
}
