package controller

// A broker reports a replica that is known to lack records; see extension.IncompleteDir. That
// replica counts as offline, so no clean election chooses it. But it may be the one that the
// partition waits for: a member of the ISR or the ELR, or the last known leader. Call that the
// trusted copy. Kafka would elect it. The controller compares the running copies instead, and
// considers those that contain the trusted one. The best of them leads as soon as one of these
// holds:
//
//  1. It is whole, and reaches the end that the trusted one had. Only records of the last leader
//     prove that, because a former one may have another tail.
//  2. All replicas have answered, so no better copy can turn up.
//  3. The trusted replica is not barred: it is whole, or its broker has ended the wait (see package
//     candidacy). If the copies can't be compared, it then leads itself.
//  4. The election is an unclean one.
//
// After each of these elections, the other replicas save what they truncate. An incomplete leader
// stays so until it is repaired, and gives way to the first whole replica in its ISR.

import (
	"slices"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// trusted is metadata.Partition.Trusted for the state after this change.
func (b *change) trusted() []kafka.BrokerID {
	next := *b.now
	next.ISR, next.ELR = b.isr, b.elrNext
	return next.Trusted()
}

// kafkasChoice returns the one of live that Kafka would elect without an unclean election, or
// NoBroker. Among several, it prefers one that is not barred.
func (b *change) kafkasChoice(live []kafka.BrokerID) kafka.BrokerID {
	choices := slices.Concat(b.isr, b.elrNext)
	if len(choices) == 0 {
		choices = b.now.LastKnownELR
	}
	choice := kafka.NoBroker
	for _, id := range choices {
		first := choice == kafka.NoBroker
		better := !first && b.now.Barred(choice) && !b.now.Barred(id)
		if slices.Contains(live, id) && (first || better) {
			choice = id
		}
	}
	return choice
}

// electLastResort implements elect for a partition with an incomplete replica and without a clean
// choice.
func (b *change) electLastResort() (leader kafka.BrokerID, unclean bool) {
	trusted := b.trusted()
	awaitsWholeReplica := b.election != electUnclean && trusted == nil && b.now.Leader == kafka.NoBroker
	timeIsUp := slices.ContainsFunc(trusted, b.now.Ranked)
	awaitsStart := !timeIsUp && b.starting != nil && slices.ContainsFunc(b.replicas, b.starting)
	if awaitsWholeReplica || awaitsStart {
		return kafka.NoBroker, false
	}
	leader = b.lastResort()
	// For Kafka this election is clean. So the others stay in the ISR, and writes go on.
	keepsOthers := b.now.Ranked(leader) && (slices.Contains(b.isr, leader) || slices.Contains(b.elrNext, leader))
	return leader, leader != kafka.NoBroker && !keepsOthers
}

func (b *change) allIncomplete(ids []kafka.BrokerID) bool {
	return !slices.ContainsFunc(ids, func(id kafka.BrokerID) bool { return !b.now.Incomplete(id) })
}

// runningCopies returns the replicas that may lead as a last resort. Their order decides among
// equal copies: first the whole ones, then the ranked ones, then the barred ones.
func (c *Controller) runningCopies(p *metadata.Partition) []kafka.BrokerID {
	var whole, ranked, barred []kafka.BrokerID
	for _, id := range p.Replicas {
		switch {
		case c.mayLead(id, p):
			whole = append(whole, id)
		case c.active(id) && p.Ranked(id):
			ranked = append(ranked, id)
		case c.active(id) && p.Barred(id):
			barred = append(barred, id)
		}
	}
	return slices.Concat(whole, ranked, barred)
}

// electAmongIncomplete is a change.lastResort.
func (c *Controller) electAmongIncomplete(b *ballot, key unclean.Partition, ch *change) kafka.BrokerID {
	p, live := ch.now, c.runningCopies(ch.now)
	if ch.election == electUnclean {
		return ch.chooseAnyOf(live)
	}
	trusted := ch.kafkasChoice(live)
	switch {
	case !slices.Contains(ch.trusted(), trusted):
		return kafka.NoBroker
	case len(live) == 1 && len(p.Replicas) > 1 && p.Barred(trusted):
		return kafka.NoBroker
	case len(live) == 1:
		return trusted
	}
	copies, ok := c.comparedCopies(b, key, live, trusted)
	if !ok {
		return kafka.NoBroker
	}
	best := trusted
	if fit := unclean.Containing(copies, trusted, p.LeaderEpoch-1); len(fit) > 0 {
		best = unclean.Best(fit)
	}
	if p.Barred(trusted) && !replaces(p, copies, best, trusted) && !allAnswered(p, copies) {
		if slices.ContainsFunc(copies, unclean.Copy.MayAnswer) || len(copies) < len(live) {
			c.electSoon()
		}
		return kafka.NoBroker
	}
	// The wait for an incomplete replica has covered the missing ends, but not the comparisons.
	mayMissCopy := !p.Incomplete(trusted) || slices.ContainsFunc(copies, unclean.Copy.Comparing)
	if mayMissCopy && c.asksAgain(b, key, live, copies, trusted) {
		return kafka.NoBroker
	}
	b.compared = append(b.compared, Comparison{key.TopicPartition, copies})
	return best
}

// chooseAnyOf returns the winner of an unclean election, or NoBroker if there is none yet.
func (b *change) chooseAnyOf(live []kafka.BrokerID) kafka.BrokerID {
	if len(live) == 0 {
		return kafka.NoBroker
	}
	if len(live) > 1 {
		if best, wait := b.choose(live); wait || best != kafka.NoBroker {
			return best
		}
	}
	return live[0]
}

// replaces reports whether the copy of best has all that the trusted one is known to have lost.
func replaces(p *metadata.Partition, copies []unclean.Copy, best, trusted kafka.BrokerID) bool {
	had, _ := extension.IncompleteEnd(p.Directory(trusted))
	return !p.Incomplete(best) && slices.ContainsFunc(copies, func(k unclean.Copy) bool {
		hasLostEnd := k.End >= had && k.Epoch == p.LeaderEpoch-1
		return k.Broker == best && (had == 0 || hasLostEnd)
	})
}

func allAnswered(p *metadata.Partition, copies []unclean.Copy) bool {
	return len(copies) == len(p.Replicas) && !slices.ContainsFunc(copies, func(k unclean.Copy) bool { return k.Err != nil })
}
