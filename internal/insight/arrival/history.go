package arrival

import (
	"slices"
	"sort"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// maxSpans limits the spans to 512 bytes. Older spans are longer, so the error of an age stays in
// proportion to that age.
const maxSpans = 32

// longTransaction is the age from which a transaction delays readers noticeably. It is a guess.
const longTransaction = 10 * time.Second

// History has the arrivals of one replica. The zero value fits an empty log at offset 0.
type History struct {
	spans []span // ordered by offset and by time

	// The records below openedEnd were there when the log was opened. Among them, there is data
	// just below oldDataEnd, and none from noDataFrom on. The offsets in between are unexamined.
	openedEnd, oldDataEnd, noDataFrom kafka.Offset
	// copiedEnd is the end of the records that this replica got later than its leader.
	copiedEnd kafka.Offset
	// deletedEnd is the end of the data that the log start offset has passed, as far as known.
	deletedEnd kafka.Offset
	refusals   Refusals

	oldest           transaction
	opened, released second // released is the end of the last long transaction
}

// span says that the data from the previous span's end up to end arrived between two times.
type span struct {
	end      kafka.Offset
	from, to second
}

// transaction is the oldest open one.
type transaction struct {
	producer       kafka.ProducerID
	first, dataEnd kafka.Offset // there is no data from dataEnd up to first
	since          second
	open           bool
}

// second is a Unix time.
type second uint32

func secondOf(t time.Time) second { return second(t.Unix()) }

func (s second) age(now time.Time) time.Duration {
	return time.Unix(int64(max(secondOf(now), s)), 0).Sub(time.Unix(int64(s), 0))
}

// Opened returns the history of a log that already has the offsets below end.
func Opened(now time.Time, end kafka.Offset) History {
	return History{opened: secondOf(now), openedEnd: end, noDataFrom: end}
}

// Clone returns a copy that shares nothing with h.
func (h *History) Clone() History {
	c := *h
	c.spans = slices.Clone(h.spans)
	return c
}

// Arrived notes data that ends at an offset.
func (h *History) Arrived(now time.Time, end kafka.Offset) {
	at, n := secondOf(now), len(h.spans)
	switch {
	case end <= h.dataEnd():
		return
	case n > 0 && at <= h.spans[n-1].to:
		h.spans[n-1].end = end
		return
	case n == maxSpans:
		h.thin(at)
	}
	h.spans = append(h.spans, span{end, at, at})
}

// thin joins the two neighbours that together are the shortest for their age.
func (h *History) thin(now second) {
	best, bestLength, bestAge := 0, uint64(1), uint64(0)
	for i := range len(h.spans) - 1 {
		to := h.spans[i+1].to
		if length, age := uint64(to-h.spans[i].from), uint64(now-to); length*bestAge < bestLength*age {
			best, bestLength, bestAge = i, length, age
		}
	}
	h.spans[best+1].from = h.spans[best].from
	h.spans = slices.Delete(h.spans, best, best+1)
}

func (h *History) dataEnd() kafka.Offset {
	if n := len(h.spans); n > 0 {
		return max(h.spans[n-1].end, h.oldDataEnd)
	}
	return h.oldDataEnd
}

// SetOldestTransaction notes the oldest open transaction. first is -1 if there is none.
func (h *History) SetOldestTransaction(now time.Time, producer kafka.ProducerID, first kafka.Offset) {
	if h.oldest.open && h.oldest.first == first {
		return
	}
	if h.oldest.open && h.oldest.since.age(now) >= longTransaction {
		h.released = secondOf(now)
	}
	h.oldest = transaction{producer, first, min(first, max(h.dataEnd(), h.noDataFrom)), secondOf(now), first >= 0}
}

// CopiedLate notes that the records below end were committed before this replica had them.
func (h *History) CopiedLate(end kafka.Offset) { h.copiedEnd = max(h.copiedEnd, end) }

// StartMoved notes a new log start offset.
func (h *History) StartMoved(start kafka.Offset) { h.deletedEnd = min(start, h.dataEnd()) }

// Refused notes a consumer's fetch below the log start offset.
func (h *History) Refused(clientID string, offset kafka.Offset) {
	h.refusals = h.refusals.With(clientID, offset)
}

// Truncated forgets the offsets from end on.
func (h *History) Truncated(end kafka.Offset) {
	if i := h.find(end); i < len(h.spans) {
		// The rest of this span may hold only markers, so it is unexamined again.
		if h.startOf(i) < end {
			h.openedEnd, h.noDataFrom, h.opened = end, end, h.spans[i].to
		}
		h.spans = h.spans[:i]
	}
	if h.oldDataEnd > end {
		h.oldDataEnd = 0
	}
	for _, o := range []*kafka.Offset{&h.openedEnd, &h.noDataFrom, &h.copiedEnd, &h.deletedEnd} {
		*o = min(*o, end)
	}
	if h.refusals.End() > end { // the log begins again
		h.refusals = nil
	}
}

// Unexamined returns the end of the offsets whose kind a reader at an offset needs to know.
func (h *History) Unexamined(offset kafka.Offset) kafka.Offset {
	if offset < h.oldDataEnd {
		return offset
	}
	return h.noDataFrom
}

// UnexaminedEnd returns the offset from which all arrivals are known.
func (h *History) UnexaminedEnd() kafka.Offset { return h.noDataFrom }

// FirstSince returns the lowest offset whose data is known to have arrived at t or later.
func (h *History) FirstSince(t time.Time) (_ kafka.Offset, found bool) {
	for i, s := range h.spans {
		if s.to < secondOf(t) || s.end <= h.copiedEnd {
			continue
		}
		if s.from < secondOf(t) {
			return s.end - 1, true
		}
		return max(h.startOf(i), h.copiedEnd), true
	}
	return 0, false
}

// FoundData notes that an unexamined batch, which ends at end, is data.
func (h *History) FoundData(end kafka.Offset) { h.oldDataEnd = max(h.oldDataEnd, end) }

// FoundNoData notes that a range of offsets has no data.
func (h *History) FoundNoData(from, end kafka.Offset) {
	if end >= h.noDataFrom {
		h.noDataFrom = min(h.noDataFrom, from)
	}
	if end >= h.oldest.dataEnd {
		h.oldest.dataEnd = min(h.oldest.dataEnd, from)
	}
}

// find returns the first span with data at or above an offset.
func (h *History) find(offset kafka.Offset) int {
	return sort.Search(len(h.spans), func(i int) bool { return h.spans[i].end > offset })
}

func (h *History) startOf(i int) kafka.Offset {
	if i == 0 {
		return min(h.openedEnd, h.spans[0].end-1)
	}
	return h.spans[i-1].end
}

// arrivalOf assumes that the data within span i came evenly.
func (h *History) arrivalOf(i int, offset kafka.Offset) second {
	s, start := h.spans[i], h.startOf(i)
	share := float64(max(offset-start, 0)) / float64(max(s.end-1-start, 1))
	return s.from + second(share*float64(s.to-s.from))
}

// Rate returns the offsets per second during the last seconds, or since the log has been watched.
func (h *History) Rate(now time.Time, seconds uint32) float64 {
	var offsets float64
	if len(h.spans) == 0 {
		return 0
	}
	at := secondOf(now)
	from := max(at-second(seconds), h.spans[0].from)
	for i, s := range h.spans {
		if n := s.end - max(h.startOf(i), h.copiedEnd); s.to >= from && n > 0 {
			offsets += float64(n) * float64(s.to+1-max(s.from, from)) / float64(s.to+1-s.from)
		}
	}
	return offsets / (from.age(now).Seconds() + 0.5) // on average, half of this second has passed
}
