package fork

import "github.com/highwater/highwater/internal/kafka"

// Comparison is the result of asking the leader for a batch of this node's log.
type Comparison int8

// The results of a comparison.
const (
	Unknown   Comparison = iota // the leader has deleted the batch, or its copy is damaged
	Same                        // it has a batch with the same checksum
	Different                   // it has another batch there, or none yet
)

// Search is a binary search for the first batch that the leader lacks. Epochs can't find that
// batch, because a restored quorum uses its epochs a second time.
type Search struct {
	// The batches from low to high remain to be compared. Both are boundaries of batches.
	low, high kafka.Offset
	// proven is set if the leader has the batch that ends at low.
	proven bool
}

// NewSearch begins a search in a log.
func NewSearch(logStart, logEnd kafka.Offset) *Search { return &Search{low: logStart, high: logEnd} }

// Next returns an offset whose batch must be compared. more is false when the search has ended.
func (s *Search) Next() (offset kafka.Offset, more bool) {
	return s.low + (s.high-s.low)/2, s.low < s.high
}

// Compared records the result for the batch with the offsets from base to next.
func (s *Search) Compared(base, next kafka.Offset, result Comparison) {
	if result == Different {
		s.high = base
		return
	}
	s.low, s.proven = next, result == Same
}

// Fork returns the offset at which the logs part. proven is false if they may have nothing in
// common.
func (s *Search) Fork() (offset kafka.Offset, proven bool) { return s.low, s.proven }
