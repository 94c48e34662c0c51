package controller

// All members of the ELR have every committed record. But the last leader has gone on answering
// acks=1 after the others had left the ISR, and no handover can give them those records. So it
// comes first in an election from the ELR, and the others wait for it in these cases:
//
//  1. It is starting.
//  2. The other member has come back from a clean stop, and the last leader hasn't served since. So
//     that has probably run alone, as when all brokers are stopped one after the other. Nobody
//     waits for a broker that runs while its replica is offline.
//
// With a named min.insync.replicas, Kafka would elect the other member, so the second wait ends a
// session after the last start of a broker. Under the default, Kafka would wait for the last leader
// too. That wait ends only with an unclean election, or when its broker is unregistered.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// lastLeaders decides whether an election waits for a partition's last leader.
type lastLeaders struct {
	c *Controller
	// afterCleanStop is set for the brokers that have registered with this controller after one. It
	// doesn't count if they have stopped together with the quorum, because they then left no ISR.
	afterCleanStop map[kafka.BrokerID]bool
}

func (l *lastLeaders) awaited(p *metadata.Partition, last, other kafka.BrokerID, minISR kafka.MinISR) bool {
	heart := &l.c.heart
	if heart.starting(last) {
		return true
	}
	if runsWithoutLog := l.c.active(last) && !l.c.mayLead(last, p); runsWithoutLog {
		return false
	}
	state := heart.get(last)
	ranAlone := state != nil && l.afterCleanStop[other] && state.served <= heart.get(other).recorded
	return ranAlone && (minISR == kafka.DefaultMinISR || !heart.startsUntil.IsZero())
}

// orLastLeader returns the last leader instead of another member of the ELR, or NoBroker while that
// is awaited.
func (b *change) orLastLeader(choice kafka.BrokerID) kafka.BrokerID {
	if b.lastLeaders == nil || len(b.isr) > 0 {
		return choice
	}
	last := b.now.Leader
	if len(b.now.LastKnownELR) == 1 {
		last = b.now.LastKnownELR[0]
	}
	switch {
	case !slices.Contains(b.elrNext, last):
		return choice
	case b.valid(last):
		return last
	case b.election != electUnclean && b.lastLeaders.awaited(b.now, last, choice, b.minISR):
		return kafka.NoBroker
	}
	return choice
}
