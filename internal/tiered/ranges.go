package tiered

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
)

// maxRanges keeps a response small.
const maxRanges = 20

// RangesOf joins the spans that touch. If there are many ranges, the last one includes the rest.
func RangesOf(spans []Span) (out tieredmsg.Ranges) {
	for _, p := range slices.SortedFunc(slices.Values(spans), func(a, b Span) int { return cmp.Compare(a.From, b.From) }) {
		if n := len(out); n == maxRanges || (n > 0 && p.From <= out[n-1].Last+1) {
			out[n-1].Last = max(out[n-1].Last, p.End-1)
		} else {
			out = append(out, tieredmsg.Range{First: p.From, Last: p.End - 1})
		}
	}
	return out
}
