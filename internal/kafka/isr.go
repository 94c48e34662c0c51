package kafka

import "slices"

// SafeISR returns how many replicas must remain in sync if others leave the ISR before Kafka's
// timeouts. With fewer, the next failure or a false alarm would cost more than the wait does.
func SafeISR(minISR int) int { return max(minISR, 2) }

// RackRule is highwater.min.insync.racks with the racks of the brokers. Any ISR meets the zero
// value.
type RackRule struct {
	Min   int
	Racks map[BrokerID]string // without the brokers whose rack is unknown; never modified
}

// Met reports whether the replicas in isr are in Min racks, or in all of the partition's racks.
// Replicas that are being added don't count. An unknown rack may be any: a member adds no rack with
// it, and no other member can stand in for such a replica.
func (r RackRule) Met(replicas, adding, isr []BrokerID) bool {
	if r.Min <= 1 {
		return true
	}
	covered := r.Covered(adding, isr)
	return len(covered) >= r.Min || !slices.ContainsFunc(replicas, func(id BrokerID) bool {
		return !slices.Contains(adding, id) && !slices.Contains(isr, id) && !slices.Contains(covered, r.Racks[id])
	})
}

// Covered returns the known racks of those members that are not being added.
func (r RackRule) Covered(adding, members []BrokerID) (racks []string) {
	for _, id := range members {
		if rack := r.Racks[id]; rack != "" && !slices.Contains(adding, id) && !slices.Contains(racks, rack) {
			racks = append(racks, rack)
		}
	}
	return racks
}
