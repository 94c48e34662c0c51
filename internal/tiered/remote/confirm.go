package remote

// The catalogue says that some broker has uploaded a segment to its store. That may not be this
// broker's: one of them may have another bucket, prefix or key pair, or a directory that isn't
// shared. And a store can lose objects. So these rules apply to local retention:
//
//  1. A replica verifies each upload of its records early, and then now and again.
//  2. It verifies the upload once more when the local copy is due. Only then does the copy go.
//  3. While the store is down, the earlier answer counts, so that the disk doesn't fill.
//  4. The records of a missing segment are uploaded again: see missing.go.
//
// A round never waits for the store. It acts on the answers that have come in, and asks for more.

import (
	"context"
	"errors"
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
	// downAfter is how long the store must have answered nothing to count as down.
	downAfter = 15 * time.Second
	// maxQuestions lets other partitions have their turn.
	maxQuestions = 64
)

// confirmations is what a replica has asked its store. Manager.mu guards it.
type confirmations struct {
	answers map[kafka.UUID]sighting
	asking  bool
	// unanswered is since when a local copy is due without the store having answered, or zero.
	unanswered time.Time
	unverified []tiered.Span // the store works, but has failed for these
}

// sighting says when the store last had a segment.
type sighting struct {
	at    time.Time
	final bool // the local copy was due
}

func (a sighting) within(life time.Duration, now time.Time) bool {
	return !a.at.IsZero() && now.Sub(a.at).Abs() < life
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
	down := !c.unanswered.IsZero() && min(now.Sub(c.unanswered), now.Sub(m.answered).Abs()) >= downAfter
	answers := map[kafka.UUID]sighting{}
	var questions []verification
	for _, p := range uploads.After(k.LocalStart) {
		if p.Missing {
			due = min(due, p.From) // nothing after it can go
			continue
		}
		a, isDue := c.answers[p.ID], max(p.From, k.LocalStart) < due
		a.final = a.final && isDue && a.within(finalAnswerLife, now)
		answers[p.ID] = a
		seenBeforeOutage := down && !a.at.IsZero()
		if confirmed := a.final || seenBeforeOutage; confirmed && p.From <= end {
			end = p.End
		}
		needsFinalAnswer := isDue && !a.final
		if needsFinalAnswer || !a.within(earlyAnswerLife, now) {
			questions = append(questions, verification{p, isDue})
		}
	}
	c.answers = answers
	if len(questions) == 0 || !questions[0].final {
		c.unanswered = time.Time{}
	} else if c.unanswered.IsZero() {
		c.unanswered = now
	}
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

// ask verifies segments until the store fails. It returns the one that a working store failed for.
func (m *Manager) ask(ctx context.Context, t *task, k *outlook, questions []verification) (unverified []tiered.Span) {
	c := &t.confirmations
	for _, q := range questions {
		err := m.verify(ctx, q.Segment)
		if err != nil && q.Last >= k.log.LogStartOffset() && k.log.Tier().On() && !superseded(err) {
			m.meters.count(t.id, FetchErrors, 1)
			m.warn("could not find uploaded segment; keeping any local copy. Do all brokers use the same store?", t.id, err)
		}
		refused := errors.Is(err, tiered.ErrRefused)
		works := isAnswer(err) || refused || (q.final && m.answersOthers(ctx, k, q.Segment))
		m.locked(func() {
			if err == nil {
				c.answers[q.ID] = sighting{m.o.Now(), q.final}
			} else if isAnswer(err) {
				delete(c.answers, q.ID)
			} else if refused { // the whole bucket may be gone
				clear(c.answers)
			}
			if works {
				c.unanswered = time.Time{}
			}
		})
		if works && !isAnswer(err) {
			return []tiered.Span{q.Span}
		}
		if q.final && (works || m.mayBeBrief(t)) {
			m.Wake()
		}
		if !works {
			break
		}
	}
	return nil
}

// answersOthers reports whether the store answers about another segment. One object that it
// refuses must not pass for an outage.
func (m *Manager) answersOthers(ctx context.Context, k *outlook, refused *tiered.Segment) bool {
	for _, p := range slices.Backward(k.Spans) {
		if p.ID != refused.ID {
			return isAnswer(m.verify(ctx, p.Segment))
		}
	}
	return false
}

// mayBeBrief reports whether the store has only just begun to fail, and is worth asking again soon.
func (m *Manager) mayBeBrief(t *task) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.o.Now().Sub(t.confirmations.unanswered) < downAfter
}
