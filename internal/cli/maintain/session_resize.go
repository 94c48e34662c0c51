package maintain

// This file offers balance --replication-factor to highwater apply, whose interface Session
// describes the methods.

import (
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func (s *Session) Links() *client.Links { return s.m.Links }

func (s *Session) resizer(factors map[string]int) *balancer {
	return &balancer{mover: s.m, topics: slices.Sorted(maps.Keys(factors)), factors: factors}
}

func (s *Session) PlanResize(factors, minISR map[string]int) (moves []safety.Move, _ safety.Verdict, err error) {
	if s.last, err = s.m.steadyView(); err != nil {
		return nil, safety.Verdict{}, err
	}
	for i := range s.last.Partitions {
		p := &s.last.Partitions[i]
		if n, falls := minISR[p.ID.Topic]; falls {
			p.MinISR, p.NextMinISR, p.ByDefault = n, 0, false
		}
	}
	b := s.resizer(factors)
	if moves, err = b.plan(s.last); err != nil {
		return nil, safety.Verdict{}, err
	}
	return moves, safety.Reassign(&s.last.Cluster, moves), nil
}

func (s *Session) PrintMoves(moves []safety.Move) error { return s.m.printPlan(s.last, moves) }

func (s *Session) Resize(factors map[string]int, moves []safety.Move) error {
	if err := s.m.carryOut(s.last, moves); err != nil {
		return err
	}
	v, err := s.m.electPreferred(0, s.resizer(factors).elects)
	if err != nil {
		return err
	}
	return s.m.removeThrottle(v)
}

func (s *Session) RemoveThrottle() error {
	v, err := s.m.view(false)
	if err != nil {
		return err
	}
	return s.m.removeThrottle(v)
}
