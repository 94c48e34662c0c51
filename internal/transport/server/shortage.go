package server

// This file keeps the record of a budget's waits, for metrics, the log and doctor.

import (
	"container/list"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

// These values are guesses.
const (
	// A shortage is reported if one connection has waited for longWait, or if some have been
	// waiting for all of longShortage.
	longWait     = 2 * time.Second
	longShortage = 10 * time.Second
	// reportTime is the pause between two warnings, and how long closed connections are reported.
	reportTime = time.Minute
	// clearingTime covers the next round of stalled connections, after one round has been closed.
	clearingTime = 2 * slowLooks * defaultLookEvery
)

// shortage is the part of a budget that changes only when it is short. The budget's mu guards it.
type shortage struct {
	watched   bool      // its goroutine is running
	missed    bool      // somebody has found the budget empty since the last look
	since     time.Time // somebody was waiting at every look since then; zero if nobody was
	warned    time.Time
	calmLooks int // since the budget was last short

	closedAt     time.Time // when the last stalled connection was closed
	closedLately int       // with less than reportTime between them

	totals MemoryWaits
}

// MemoryWaits counts what has happened for lack of QueuedBytes.
type MemoryWaits struct {
	Waits  int64
	Waited time.Duration // the sum of the waits that have ended
	Closed int64         // connections that had stalled
}

// miss records that somebody has found the budget empty, and doesn't wait for it.
func (b *budget) miss() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.missLocked()
}

func (b *budget) missLocked() {
	b.missed = true
	if !b.watched && b.watch != nil {
		b.watched = true
		b.watch()
	}
}

// noteLook reports whether the budget has been short since the last look, and whether the watch
// must go on. Otherwise the next miss starts a new one.
func (b *budget) noteLook() (short, watched bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiting := b.waitingLocked() > 0
	if !waiting {
		b.since = time.Time{}
	} else if b.since.IsZero() {
		b.since = time.Now()
	}
	short, b.missed = waiting || b.missed, false
	b.calmLooks++
	if short {
		b.calmLooks = 0
	}
	b.watched = b.calmLooks < lingerLooks
	return short, b.watched
}

func (b *budget) waitingLocked() int { return b.waiting.Len() + b.waitingHuge.Len() }

func (b *budget) countClosed(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.closedAt) >= reportTime {
		b.closedLately = 0
	}
	b.closedAt = now
	b.closedLately++
	b.totals.Closed++
}

// waitsLocked describes the waits, and reports whether they are long.
func (b *budget) waitsLocked(now time.Time) (_ admission.MemoryShortage, long bool) {
	var oldest time.Duration
	for _, first := range []*list.Element{b.waiting.Front(), b.waitingHuge.Front()} {
		if first != nil {
			oldest = max(oldest, now.Sub(first.Value.(*claim).since))
		}
	}
	lasts := b.waitingLocked() > 0 && !b.since.IsZero() && now.Sub(b.since) >= longShortage
	return admission.MemoryShortage{Waiting: b.waitingLocked(), OldestMs: oldest.Milliseconds()}, oldest >= longWait || lasts
}

// takeWarning returns the waits if they are long, at most once in reportTime.
func (b *budget) takeWarning(now time.Time) (admission.MemoryShortage, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	report, long := b.waitsLocked(now)
	if !long || now.Sub(b.warned) < reportTime {
		return report, false
	}
	b.warned = now
	return report, true
}

func (b *budget) report(now time.Time) (admission.MemoryShortage, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	report, long := b.waitsLocked(now)
	if now.Sub(b.closedAt) < reportTime {
		report.Closed = b.closedLately
	}
	return report, long || report.Closed > 0
}

// MemoryShortage describes the waits of the broker's clients for QueuedBytes. It returns false
// unless an operator should look at them.
func (s *Server) MemoryShortage() (admission.MemoryShortage, bool) {
	report, ok := s.budget.report(time.Now())
	report.LimitBytes = s.cfg.QueuedBytes
	return report, ok
}

// WaitingForMemory returns the number of the broker's clients that wait for QueuedBytes.
func (s *Server) WaitingForMemory() int {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.budget.waitingLocked()
}

// MemoryWaits returns the totals of the broker's clients.
func (s *Server) MemoryWaits() MemoryWaits {
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	return s.budget.totals
}

// ConversionShortage is MemoryShortage for the memory of conversions for old consumers.
func (s *Server) ConversionShortage() (admission.MemoryShortage, bool) {
	report, ok := s.conversions.budget.report(time.Now())
	report.LimitBytes = s.conversions.limit
	return report, ok
}

// ConversionWaits returns how many old consumers wait for that memory now, and their totals.
func (s *Server) ConversionWaits() (waiting int, totals MemoryWaits) {
	return s.conversions.budget.waits()
}

func (b *budget) waits() (waiting int, totals MemoryWaits) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.waitingLocked(), b.totals
}
