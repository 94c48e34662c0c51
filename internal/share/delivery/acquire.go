package delivery

import (
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
)

// Demand describes the records that a member asks for.
type Demand struct {
	Member     string
	MaxRecords int64
	// Exact makes MaxRecords a strict limit (KIP-1206). Otherwise, the last batch is completed.
	Exact bool
	// BatchSize is the preferred size of the ranges in the response.
	BatchSize int64
}

// LogBatch is a record batch in the log.
type LogBatch struct {
	First, Last kafka.Offset
	Aborted     bool // the group must not see it
}

// Next returns the range of the log to read in order to acquire up to maxRecords records. length is
// 0 if nothing can be acquired.
func (p *Partition) Next(rules Rules, maxRecords int64) (from kafka.Offset, length int64) {
	from = p.end
	for i := 0; i < len(p.spans) && maxRecords > 0; i++ {
		if s := &p.spans[i]; s.available() {
			n := min(s.size(), maxRecords)
			from = min(from, s.First)
			length, maxRecords = s.First+n-from, maxRecords-n
		}
	}
	if n := min(maxRecords, p.capacity(rules)); n > 0 {
		length = p.end - from + n
	}
	return from, length
}

// capacity returns the number of new records that fit within the lock limit.
func (p *Partition) capacity(rules Rules) int64 { return rules.MaxLocks - (p.end - p.start) }

// Acquire locks records for a member and returns them. batches is the result of reading the log at
// from. Offsets between the batches were removed by compaction.
func (p *Partition) Acquire(now time.Time, rules Rules, d Demand, from kafka.Offset, batches []LogBatch) []share.Batch {
	a := acquisition{Demand: d, rules: rules, expires: now.Add(rules.LockDuration)}
	for _, b := range batches {
		if a.count >= a.MaxRecords {
			break
		}
		if b.Aborted {
			p.skip(from, b.Last)
		} else {
			p.skip(from, b.First-1)
			if !p.acquireBatch(&a, max(from, b.First), b.Last) {
				break
			}
		}
		from = max(from, b.Last+1)
	}
	return a.acquired
}

// skip finishes offsets that have no record for the group.
func (p *Partition) skip(first, last kafka.Offset) {
	if first > last {
		return
	}
	p.extend(last + 1)
	p.change(first, last, func(s *span) {
		if s.available() {
			p.set(s, share.Archived)
		}
	})
	p.advance()
}

// acquisition is the progress of one call of Acquire.
type acquisition struct {
	Demand
	rules   Rules
	expires time.Time

	acquired []share.Batch
	count    int64
	lot      *lot // of the last range in acquired
	suspect  bool // acquired contains records that have failed repeatedly
}

// acquireBatch acquires the available records of one batch. It reports whether more may follow.
func (p *Partition) acquireBatch(a *acquisition, at, last kafka.Offset) bool {
	for at = max(at, p.start); at <= last; {
		if at >= p.end {
			if p.capacity(a.rules) <= 0 || a.suspect {
				return false
			}
			p.extend(last + 1)
		}
		s := &p.spans[p.find(at)]
		n := min(s.Last, last) - at + 1
		if s.available() {
			n = min(n, a.allowance(s))
			if n <= 0 {
				return false
			}
			p.change(at, at+n-1, a.lock)
		}
		at += n
	}
	return true
}

// allowance returns how many records of s may be added. One bad record can make a consumer fail on
// a whole lot. So from half the delivery limit on, each attempt delivers half as many records, and
// the last attempt delivers a record alone. This keeps good records from reaching the limit.
func (a *acquisition) allowance(s *span) int64 {
	limit := a.rules.DeliveryLimit
	halvings := s.Count - max(2, (limit+1)/2) + 1
	if (halvings > 0 || a.suspect) && a.count > 0 && s.lot != a.lot {
		return 0
	}
	if halvings > 0 {
		a.suspect, a.MaxRecords = true, min(a.MaxRecords, max(1, s.lot.size>>halvings))
		if s.Count >= limit-1 {
			a.MaxRecords = 1
		}
	}
	if a.Exact || a.suspect {
		return a.MaxRecords - a.count
	}
	return s.size()
}

func (a *acquisition) lock(s *span) {
	s.Status, s.member, s.expires = share.Acquired, a.Member, a.expires
	s.Count++
	if s.lot == nil {
		n := len(a.acquired)
		s.lot = a.lot
		if n == 0 || a.acquired[n-1].Count > 1 || (!a.Exact && a.lot.size >= a.BatchSize) {
			s.lot = new(lot)
		}
		s.lot.size += s.size()
	}
	if s.lot == a.lot {
		a.acquired = share.Append(a.acquired, s.Batch)
	} else {
		a.acquired = append(a.acquired, s.Batch)
	}
	a.count, a.lot = a.count+s.size(), s.lot
}
