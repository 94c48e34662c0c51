package meter

// Interval reads a Histogram piece by piece, without affecting its other readers.
type Interval struct{ taken [buckets]int64 }

// TakeQuantile returns a quantile of the durations since the last call in milliseconds, or 0 if
// there were none.
func (v *Interval) TakeQuantile(h *Histogram, q float64) float64 {
	var s Snapshot
	for i := range s.counts {
		n := h.counts[i].Load()
		s.counts[i], v.taken[i] = n-v.taken[i], n
		s.recent += s.counts[i]
	}
	if s.recent == 0 {
		return 0
	}
	return s.Quantile(q)
}
