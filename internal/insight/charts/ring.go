package charts

import "time"

const (
	// Step is the length of a Slot.
	Step = 10 * time.Second
	// Span is how long a value is kept.
	Span  = 6 * time.Hour
	slots = Slot(Span / Step)
)

// Unknown stands for a value that was not measured, or not kept. It is less than all others.
const Unknown = -1

// Slot counts the Steps since 1970, so that the values of all brokers line up.
type Slot int64

// SlotOf returns the slot that contains t.
func SlotOf(t time.Time) Slot { return Slot(max(t.UnixMilli(), 0) / Step.Milliseconds()) }

// Start returns the time at which s begins.
func (s Slot) Start() time.Time { return time.UnixMilli(int64(s) * Step.Milliseconds()) }

// ring has the values of some metrics for the slots of one Span before end.
type ring struct {
	first, end Slot // of what was written
	values     [][slots]float32
}

func newRing(first Slot, metrics int) ring {
	return ring{first, first, make([][slots]float32, metrics)}
}

// fill writes one value of each metric to all slots up to end.
func (r *ring) fill(end Slot, values ...float32) {
	for s := max(r.end, end-slots); s < end; s++ {
		for i, v := range values {
			r.values[i][s%slots] = v
		}
	}
	r.end = max(r.end, end)
}

// at returns a value, or otherwise if the ring doesn't have that slot.
func (r *ring) at(metric int, s Slot, otherwise float32) float32 {
	if s < max(r.first, r.end-slots) || s >= r.end {
		return otherwise
	}
	return r.values[metric][s%slots]
}
