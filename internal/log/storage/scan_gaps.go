package storage

// This file has what a scan makes of offsets without a record. The first rule that fits decides:
//
//  1. The border explains them, or they lie below the log start: they are as they should be.
//  2. They are unchecked, or in a batch that a cleaner has rewritten: the border rises above them.
//  3. They are unexplained. A batch next to them may have moved, so the whole segment differs.

import (
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
)

// borderNews is what a scan learns about the border.
type borderNews struct {
	unexplained bool
	oldGap      bool // rule 2 has applied to a gap
	cleanedTo   kafka.Offset
	found       []border.Span // they count as given up, but have records
}

const reasonUnexplained = "it lacks offsets that no cleaner has removed"

// addTo returns the border of a log after this scan.
func (v *scanner) addTo(b border.Border, log *view) border.Border {
	b = b.Raised(v.learned.cleanedTo).Within(border.Span{First: log.segments[0].Base, End: math.MaxInt64})
	if v.found != nil {
		return b
	}
	for _, s := range v.learned.found {
		b = b.Without(s)
	}
	return b.Checked(border.Span{First: v.s.Base, End: v.end})
}

// oldGapsBelow returns where the last gap ends that an operator may not expect, or 0. Only a log's
// first segment with gaps counts, because a former cleaner has left them in most.
func (v *scanner) oldGapsBelow() kafka.Offset {
	if !v.learned.oldGap || v.compacted || v.border.Offset > v.log.start.Load() {
		return 0
	}
	return v.learned.cleanedTo
}

// confirmLast applies the rules to the last intact batch, and to the gap before it. Until the next
// batch is placed, that gap may still come from a wrong offset.
func (v *scanner) confirmLast() {
	b := v.last
	if b == nil {
		return
	}
	if b.AfterGap() && !b.AfterDamage {
		v.passGap(border.Span{First: b.Before, End: b.First})
	}
	switch own := (border.Span{First: b.First, End: b.Next}); {
	case b.Full && v.border.IsGivenUp(b.First):
		v.learned.found = append(v.learned.found, own)
	case !b.Full && !v.border.Explains(own):
		v.learned.cleanedTo = b.Next
	}
}

// passGap applies the rules to a gap.
func (v *scanner) passGap(gap border.Span) {
	switch gap.First = max(gap.First, v.log.start.Load()); {
	case v.border.Explains(gap):
	case v.border.Allows(gap):
		v.learned.cleanedTo, v.learned.oldGap = gap.End, true
	default:
		v.learned.unexplained = true
	}
}

// isOldGap reports whether a file may have been lost after an unchecked segment that ends early.
// Only the other replicas can tell.
func (v *scanner) isOldGap() bool {
	gap := border.Span{First: max(v.next, v.log.start.Load()), End: v.end}
	noCleaner := !v.compacted && v.learned.cleanedTo == 0
	return noCleaner && v.border.Allows(gap) && !v.border.Explains(gap)
}
