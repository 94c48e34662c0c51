package controller

// A broker reports a replica that is known to lack records; see extension.IncompleteDir. That
// replica counts as offline, so no clean election chooses it. But it may be the one that the
// partition waits for: a member of the ISR or the ELR, or the last known leader. Call that the
// trusted copy. The controller then compares the copies, and considers those that contain the
// trusted one:
//
//   - The best of them leads if it is not incomplete, and reaches the end that the trusted one had.
//     Only records of the last leader prove that, because a former one may have another tail.
//   - Otherwise it leads once all replicas have answered, because no better one can turn up.
//
// An unclean election takes the best copy at once, and prefers a whole one among equals. All of
// these elections count as unclean, so the other replicas save what they truncate. An incomplete
// leader stays so until it is repaired, and gives way to the first whole replica in its ISR.

import (
	"slices"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// trusted returns the replicas whose copies a leaderless partition goes on from, or nil if it must
// wait for one that can be elected cleanly.
func (b *change) trusted() []kafka.BrokerID {
	eligible := slices.Concat(b.isr, b.elrNext)
	switch {
	case len(eligible) == 0:
		return b.now.LastKnownELR
	case b.allIncomplete(eligible):
		return eligible
	}
	return nil
}

func (b *change) allIncomplete(ids []kafka.BrokerID) bool {
	return !slices.ContainsFunc(ids, func(id kafka.BrokerID) bool { return !b.now.Incomplete(id) })
}

// runningCopies returns the replicas that may lead as a last resort, the incomplete ones last.
func (c *Controller) runningCopies(p *metadata.Partition) []kafka.BrokerID {
	var whole, incomplete []kafka.BrokerID
	for _, id := range p.Replicas {
		if c.mayLead(id, p) {
			whole = append(whole, id)
		} else if b := c.registration(id); b != nil && b.Active() && p.Incomplete(id) {
			incomplete = append(incomplete, id)
		}
	}
	return append(whole, incomplete...)
}

// electAmongIncomplete returns the leader of a partition with an incomplete replica and without a
// clean choice, or NoBroker.
func (c *Controller) electAmongIncomplete(b *ballot, key unclean.Partition, ch *change) kafka.BrokerID {
	p, live := ch.now, c.runningCopies(ch.now)
	if ch.election == electUnclean {
		if len(live) == 0 {
			return kafka.NoBroker
		}
		if len(live) > 1 {
			if best, wait := ch.choose(live); wait || best != kafka.NoBroker {
				return best
			}
		}
		return live[0]
	}
	i := slices.IndexFunc(live, func(id kafka.BrokerID) bool { return slices.Contains(ch.trusted(), id) })
	if i < 0 || len(live) == 1 && len(p.Replicas) > 1 && p.Incomplete(live[i]) {
		return kafka.NoBroker
	}
	if len(live) == 1 {
		return live[i]
	}
	copies, ok := c.copies(b, key, live)
	b.next.Add(key, c.candidates(live)) // it may go on waiting, so the next query must have it too
	if b.next.AskSupersets(key, live[i]); !ok {
		return kafka.NoBroker
	}
	answered := slices.DeleteFunc(slices.Clone(copies), func(k unclean.Copy) bool { return k.Err != nil })
	fit := unclean.Containing(answered, live[i], p.LeaderEpoch-1)
	if len(fit) == 0 && !p.Incomplete(live[i]) {
		if c.asksAgain(b, key, live, copies, live[i]) {
			return kafka.NoBroker
		}
		return live[i] // as if the copies couldn't be compared
	}
	best := unclean.Best(fit)
	had, _ := extension.IncompleteEnd(p.Directory(live[i]))
	whole := slices.ContainsFunc(fit, func(k unclean.Copy) bool {
		return k.Broker == best && !p.Incomplete(best) && (had == 0 || k.End >= had && k.Epoch == p.LeaderEpoch-1)
	})
	if whole || len(answered) == len(p.Replicas) {
		b.compared = append(b.compared, Comparison{key.TopicPartition, copies})
		return best
	}
	if slices.ContainsFunc(copies, unclean.Copy.MayAnswer) || len(copies) < len(live) {
		c.electSoon()
	}
	return kafka.NoBroker
}
