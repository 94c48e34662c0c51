package replica

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replication"
)

// SetLost sets the brokers that have shut down while there is no controller to remove them from the
// ISRs. A partition with such a broker in its ISR can't commit anything. Producers with acks=all
// then get an error immediately instead of waiting until their requests time out.
func (s *Set) SetLost(brokers []kafka.BrokerID) {
	if len(brokers) == 0 {
		s.lostBrokers.Store(nil)
		return
	}
	s.lostBrokers.Store(&brokers)
	for _, r := range s.All() {
		r.mu.Lock()
		if r.leader != nil && s.checkLost(r.leader) != nil {
			r.acks.fail(kerr.NotEnoughReplicasAfterAppend)
		}
		r.mu.Unlock()
	}
}

// checkLost returns NOT_ENOUGH_REPLICAS if a member of the ISR is lost.
func (s *Set) checkLost(l *replication.Leader) error {
	lost := s.lostBrokers.Load()
	if lost == nil {
		return nil
	}
	for _, id := range l.ISR() {
		if slices.Contains(*lost, id) {
			return kerr.NotEnoughReplicas.With("Broker %d of the ISR %v has shut down, and there is no active controller to remove it", id, l.ISR())
		}
	}
	return nil
}
