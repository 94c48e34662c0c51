package remote

// This file compares a leader's log with the uploads; replica/hold.go has the rules. The catalogue
// may have been lost together with the log, so an empty log is also compared with the store itself.

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
)

// comparison is what a task has found out for one replica.Hold. Manager.mu guards it.
type comparison struct {
	hold *replica.Hold

	failedReads int // of the catalogue
	catalogRead bool
	listed      bool         // the catalogue has segments of the partition
	end         kafka.Offset // of those that go on after the log, or 0

	storeAnswered bool
	storeFailed   bool // for the last question
	stored        bool // the store has segments of the partition
	asking        bool
	asked         time.Time
}

// unlisted reports whether only the store knows of the uploads.
func (c *comparison) unlisted(empty bool) bool { return empty && c.stored && !c.listed }

// comparisonLocked returns the comparison for a hold, or nil if the replica has another by now.
func (t *task) comparisonLocked(h *replica.Hold) *comparison {
	if h == nil || h != t.replica.Hold() {
		return nil
	}
	if t.comparison == nil || t.comparison.hold != h {
		t.comparison = &comparison{hold: h}
	}
	return t.comparison
}

// compareWithCatalog must get the hold that the replica had before the catalogue was read. It
// reports whether the leader may go on without the uploads that it lacks.
func (m *Manager) compareWithCatalog(t *task, h *replica.Hold) bool {
	epoch, _ := t.leading()
	k, err := m.look(t.replica.Log())
	if err != nil || h != t.replica.Hold() {
		m.Wake()
		return false
	}
	end, uploadedEpoch := k.EndAhead(k.epochs, epoch)
	repeatsEpoch := end > 0 && uploadedEpoch >= epoch
	h.SetElectionCounts(!repeatsEpoch)
	m.updateComparison(t, h, func(c *comparison) { c.catalogRead, c.listed, c.end = true, len(k.Segments) > 0, end })
	if end > 0 {
		t.replica.PassEpoch(m.o.Now(), h, uploadedEpoch)
	}
	return !h.Refuses()
}

// noteFailedRead lets an unclean election count if its leader can't get at the catalogue. Failures
// from before its time don't count, because the catalogue may have got a leader together with it.
func (m *Manager) noteFailedRead(t *task, h *replica.Hold) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := t.comparisonLocked(h); c != nil && !c.catalogRead {
		c.failedReads++
		h.SetElectionCounts(c.failedReads >= quietFailures)
	}
}

// compareWithStore begins to ask the store, if the leader of an empty log needs its answer.
func (m *Manager) compareWithStore(t *task) {
	h, now := t.replica.Hold(), m.o.Now()
	if (!h.Comparing() && !h.Refuses()) || t.replica.Log().EndOffset() > 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := t.comparisonLocked(h)
	if c == nil || c.asking || c.end > 0 || now.Sub(c.asked).Abs() < m.rounds(1) {
		return
	}
	c.asking, c.asked = true, now
	epoch, _ := t.leading()
	foreign := func(id kafka.UUID) bool { return m.o.OfOriginal != nil && m.o.OfOriginal(id, epoch) }
	m.comparers.add(func(ctx context.Context) {
		stored, err := tiered.HasSegments(ctx, m.o.Store, t.id, foreign)
		m.warn("could not look for the uploads of an empty log; its writes wait for that", t.id, err)
		m.updateComparison(t, h, func(c *comparison) {
			c.asking, c.storeFailed = false, err != nil
			if err == nil {
				c.storeAnswered, c.stored = true, stored
			}
		})
	})
}

// updateComparison notes an answer, and then refuses or releases the leader's writes.
func (m *Manager) updateComparison(t *task, h *replica.Hold, note func(*comparison)) {
	end, why := t.replica.Log().EndOffset(), ""
	m.locked(func() {
		c := t.comparisonLocked(h)
		if c == nil {
			return
		}
		note(c)
		switch empty := end == 0; {
		case c.end > 0:
			why = fmt.Sprintf("The log ends at offset %d, but remote storage has records up to offset %d. "+
				"Run highwater tiered resume to go on after them, or highwater tiered diverged to save them and give them up.", end, c.end-1)
		case c.unlisted(empty):
			why = "The log is empty, but remote storage has records of it. Run highwater tiered rebuild, and then highwater tiered resume."
		case c.catalogRead && (c.storeAnswered || !empty):
			h.Release()
		}
		if why != "" {
			h.Refuse(why)
		}
	})
	if why != "" && h.Refuses() {
		m.warn("this leader takes no writes, because they would reuse uploaded offsets", t.id, errors.New(why))
		m.Wake() // an operator's release is only in the catalogue
	}
}

// heldLocked returns the findings Ahead and EmptyButStored.
func (t *task) heldLocked() (ahead tieredmsg.Ranges, emptyButStored bool) {
	c, end := t.comparisonLocked(t.replica.Hold()), t.replica.Log().EndOffset()
	if c == nil || !c.hold.Refuses() {
		return nil, false
	}
	if c.end > end {
		return tieredmsg.Ranges{{First: end, Last: c.end - 1}}, false
	}
	return nil, c.unlisted(end == 0)
}

// uncomparedLocked returns the finding Uncompared.
func (t *task) uncomparedLocked() bool {
	c := t.comparisonLocked(t.replica.Hold())
	return c != nil && c.storeFailed && c.hold.Comparing()
}
