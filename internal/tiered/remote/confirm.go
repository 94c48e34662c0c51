package remote

// The catalogue says that some broker has uploaded a segment to its store. That may not be this
// broker's: one of them may have another bucket, prefix or key pair, or a directory that isn't
// shared. And a store can lose objects. So these rules apply to local retention:
//
//  1. A replica verifies each upload of its records early, and then now and again.
//  2. It reads the whole upload back when the local copy is due. Only then does the copy go. Each
//     replica reads for itself, because another one's answer is about another time and store.
//  3. While the store is down, the copy stays. No earlier answer counts.
//  4. The records of a missing or damaged segment are uploaded again: see missing.go.
//
// A round never waits for the store. It acts on the answers that have come in, and asks for more.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// These values are guesses.
const (
	// finalAnswerLife is how long an answer counts for rule 2. It is usually used within a second.
	finalAnswerLife = time.Minute
	// earlyAnswerLife is the pause of rule 1.
	earlyAnswerLife = 6 * time.Hour
	// maxQuestions lets other partitions have their turn.
	maxQuestions = 64
)

// confirmations is what a replica has asked its store. Manager.mu guards it.
type confirmations struct {
	answers map[kafka.UUID]sighting
	asking  bool
	// readAt is when it last read a segment back. One local segment may need several remote ones,
	// so their answers expire together, and not while the next one is being read.
	readAt     time.Time
	unverified []tiered.Span // the store has failed for these
}

// sighting says when the store last had a segment.
type sighting struct {
	at    time.Time
	final bool // the local copy was due, and the segment was read back
}

func within(at time.Time, life time.Duration, now time.Time) bool {
	return !at.IsZero() && now.Sub(at).Abs() < life
}

// verification is a question for the store.
type verification struct {
	tiered.Span
	final bool
}

// confirm returns the offset below which local records may go now. It begins to ask about others.
func (m *Manager) confirm(t *task, k *outlook, leads bool) kafka.Offset {
	now, uploads := m.o.Now(), &tiered.View{Spans: k.Replacing(leads)}
	due := k.log.Tier().DueEnd(uploads.Covered(k.LocalStart), now)
	m.mu.Lock()
	defer m.mu.Unlock()
	c, end := &t.confirmations, k.LocalStart
	recent := c.asking || within(c.readAt, finalAnswerLife, now)
	answers := map[kafka.UUID]sighting{}
	var questions []verification
	for _, p := range uploads.After(k.LocalStart) {
		if p.Missing {
			due = min(due, p.From) // nothing after it can go
			continue
		}
		a, isDue := c.answers[p.ID], max(p.From, k.LocalStart) < due
		a.final = a.final && isDue && recent
		answers[p.ID] = a
		if a.final && p.From <= end {
			end = p.End
		}
		needsFinalAnswer := isDue && !a.final
		if needsFinalAnswer || !within(a.at, earlyAnswerLife, now) {
			questions = append(questions, verification{p, isDue})
		}
	}
	c.answers = answers
	m.askLocked(t, k, questions)
	return end
}

// askLocked queues the questions of a replica, unless its earlier ones are still open.
func (m *Manager) askLocked(t *task, k *outlook, questions []verification) {
	c := &t.confirmations
	if c.asking {
		return
	}
	questions = slices.Concat(questions[:min(len(questions), maxQuestions)], m.takeDoubtsLocked(t, k))
	if len(questions) == 0 {
		c.unverified = nil
		return
	}
	c.asking = true
	m.confirmers.add(func(ctx context.Context) {
		unverified := m.ask(ctx, t, k, questions)
		m.locked(func() { c.asking, c.unverified = false, unverified })
	})
}

// ask verifies segments until the store fails. It returns the one for which that is a finding.
func (m *Manager) ask(ctx context.Context, t *task, k *outlook, questions []verification) (unverified []tiered.Span) {
	c := &t.confirmations
	for _, q := range questions {
		check := m.verify
		if q.final {
			check = m.readBack
		}
		err := check(ctx, q.Segment)
		if err != nil && q.Last >= k.log.LogStartOffset() && k.log.Tier().On() && !superseded(err) {
			m.meters.count(t.id, FetchErrors, 1)
			m.warn("could not find uploaded segment; keeping any local copy. Do all brokers use the same store?", t.id, err)
		}
		m.locked(func() {
			if err != nil {
				delete(c.answers, q.ID)
				return
			}
			c.answers[q.ID] = sighting{m.o.Now(), q.final}
			if q.final {
				c.readAt = m.o.Now()
			}
		})
		switch {
		case isAnswer(err) && q.final:
			m.Wake()
		case isAnswer(err):
		case q.final || errors.Is(err, tiered.ErrRefused):
			return []tiered.Span{q.Span}
		default:
			return nil
		}
	}
	return nil
}

// readBack is like verify, but also downloads and checks all of a segment. A damaged one counts as
// missing from then on, so that a replica with a good copy uploads it again.
func (m *Manager) readBack(ctx context.Context, seg *tiered.Segment) error {
	if err := m.verify(ctx, seg); err != nil {
		return err
	}
	err := m.source.check(ctx, seg, seg.Start)
	if errors.Is(err, tiered.ErrDamaged) { // perhaps only on its way here
		err = m.source.check(ctx, seg, seg.Start)
	}
	if errors.Is(err, tiered.ErrDamaged) {
		m.noteDamage(seg, seg.Start, err)
		return fmt.Errorf("%w: %w", tiered.ErrUnreadable, err)
	}
	return err
}
