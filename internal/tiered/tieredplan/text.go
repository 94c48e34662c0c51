package tieredplan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// UnreadableAdvice follows an error of a download.
const UnreadableAdvice = "restore its objects, or name its id with --leave-out"

func segmentName(start kafka.Offset, id kafka.UUID) string {
	return fmt.Sprintf("segment %d (%v)", start, id)
}

// OffsetRanges joins spans, as in "0-99, 150-199".
func OffsetRanges(spans []tiered.Span) string {
	slices.SortFunc(spans, func(a, b tiered.Span) int { return cmp.Compare(a.From, b.From) })
	var ranges []string
	for i := 0; i < len(spans); {
		from, end := spans[i].From, spans[i].End
		for ; i < len(spans) && spans[i].From <= end; i++ {
			end = max(end, spans[i].End)
		}
		ranges = append(ranges, fmt.Sprintf("%d-%d", from, end-1))
	}
	return strings.Join(ranges, ", ")
}

// Moment formats a time in milliseconds.
func Moment(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

func many(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}
