package controller

// This file keeps new partitions off the brokers whose disks are nearly full. Leaving those brokers
// out of the placement could cost a rack, or the whole creation. So the placer works as usual, and
// another broker then takes each of their replicas, if that spreads the partition no worse.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// nearlyFull reports whether a broker's last heartbeat has said so of all its directories.
func (h *heartbeats) nearlyFull(id kafka.BrokerID) bool {
	b := h.get(id)
	return b != nil && b.nearlyFull
}

// relief replaces the nearly full brokers in the partitions of one placer.
type relief struct {
	byID   map[kafka.BrokerID]*placed
	takers []*placed // live and with free space, in a random order
}

// placed is a broker with the replicas that this placer has given it.
type placed struct {
	usable
	leaders, replicas int
}

// newRelief returns nil if there is nothing to do. It then draws no random number.
func newRelief(random Rand, brokers []usable) *relief {
	if !slices.ContainsFunc(brokers, func(b usable) bool { return b.nearlyFull }) {
		return nil
	}
	r := &relief{byID: map[kafka.BrokerID]*placed{}}
	for _, b := range brokers {
		r.byID[b.id] = &placed{usable: b}
		if !b.nearlyFull && !b.fenced {
			r.takers = append(r.takers, r.byID[b.id])
		}
	}
	if len(r.takers) == 0 {
		return nil
	}
	shuffle(random, r.takers)
	return r
}

// apply changes the replicas of a partition.
func (r *relief) apply(replicas []kafka.BrokerID) {
	for i, id := range replicas {
		b := r.byID[id]
		if b.nearlyFull {
			b = r.substitute(replicas, b, i == 0)
		}
		replicas[i] = b.id
		b.replicas++
		if i == 0 {
			b.leaders++
		}
	}
}

// substitute returns the least used broker that may stand in for full, or else full. It must be in
// the same rack, or in one that has fewer of the replicas.
func (r *relief) substitute(replicas []kafka.BrokerID, full *placed, leads bool) *placed {
	inRackOf := func(b *placed) (n int) {
		for _, id := range replicas {
			if sameText(r.byID[id].rack, b.rack) {
				n++
			}
		}
		return n
	}
	use := func(b *placed) int {
		if leads {
			return b.leaders
		}
		return b.replicas
	}
	best, limit := full, inRackOf(full)
	for _, b := range r.takers {
		if slices.Contains(replicas, b.id) || (best != full && use(b) >= use(best)) {
			continue
		}
		// A broker without a rack may stand in any rack, so it adds none.
		if sameText(b.rack, full.rack) || (b.rack != nil && inRackOf(b) < limit) {
			best = b
		}
	}
	return best
}
