package replica

// The original of a move can be damaged after it was copied. So the copy of a cancelled move is
// only deleted once the two were compared. That can take minutes, and neither the request nor the
// metadata may wait for it. Therefore the copy is set aside as stray at once, and Move compares it
// in the background. If the node stops before that is done, the copy stays stray.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logmove"
)

// cancelledMove is a cancelled move whose copy is being compared with the original.
type cancelledMove struct {
	*move
	next kafka.Offset // the original has everything below it
}

// cancelMove ends a move that can't go on, or at an operator's request.
// The caller must hold Set.changing.
func (s *Set) cancelMove(r *Replica) {
	r.mu.Lock()
	m := r.move
	r.mu.Unlock()
	if m == nil || !m.dir.Online() {
		s.endMove(r, true)
		return
	}
	if _, err := m.dir.MarkStrayOpen(m.log, s.opts.Unique()); err != nil {
		s.opts.Note("future replica could not be set aside", r.partition, err)
		s.endMove(r, true)
		return
	}
	r.mu.Lock()
	r.cancelled = append(r.cancelled, &cancelledMove{move: m})
	r.mu.Unlock()
	s.forgetMove(r)
	s.checkCancelled(r)
	if len(r.cancelled) > 0 {
		s.opts.Note("copy of a cancelled move is stray until it has been compared with the original", r.partition,
			fmt.Errorf("if the node stops before that, delete %s yourself", m.log.Path()))
		s.opts.Moving(r)
	}
}

// checkCancelled compares the next part of the oldest cancelled copy, if there is one. At its end,
// the copy is deleted. The caller must hold Set.changing.
func (s *Set) checkCancelled(r *Replica) {
	if len(r.cancelled) == 0 {
		return
	}
	c := r.cancelled[0]
	next, done, err := logmove.CheckAgainstCopy(r.Log(), c.log, c.next)
	switch {
	case err != nil:
		if c.dir.Online() {
			err = errors.Join(err, c.log.Close())
		}
		c.dir.Drop(c.log)
		s.opts.Note("future replica set aside as stray", r.partition,
			fmt.Errorf("the move was cancelled, but its copy may have records that the original has lost: %w: it is now %s", err, c.log.Path()))
	case done:
		s.dirs.Delete(c.dir, c.log)
	default:
		c.next = next
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelled = slices.Delete(r.cancelled, 0, 1)
	if len(r.cancelled) == 0 && r.move == nil {
		r.Log().SetMoving(false)
	}
}

// deleteCancelled deletes the copies of a deleted replica's cancelled moves. The caller must hold
// Set.changing.
func (s *Set) deleteCancelled(r *Replica) {
	for _, c := range r.cancelled {
		s.dirs.Delete(c.dir, c.log)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cancelled = nil
}
