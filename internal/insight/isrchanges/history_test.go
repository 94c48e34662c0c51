package isrchanges

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

func elect(h *History, times int) {
	for range times {
		at := metadata.Provenance{Offset: h.next, Timestamp: h.now}
		h.Add(at, kafka.TopicPartition{Topic: "t"}, metadata.Partition{Leader: 1}, metadata.Partition{Leader: 2})
		h.Reach(at)
	}
}

func TestReaderKeepsUpWithLargeFailover(t *testing.T) {
	const changes = 100_000
	var h History
	h.Read(Query{})
	elect(&h, changes)
	for from := kafka.Offset(0); from < changes; {
		page := h.Read(Query{From: from})
		if page.Start != 0 || len(page.Changes) != pageSize || page.Changes[0].Offset != from || page.Next != from+pageSize {
			t.Fatalf("from %d: %d changes, start %d, next %d", from, len(page.Changes), page.Start, page.Next)
		}
		from = page.Next
	}
	h.Reach(metadata.Provenance{Offset: h.next, Timestamp: readerAbsence.Milliseconds()})
	if cap(h.changes) > 2*keptAlways {
		t.Errorf("after the reader has gone, there is room for %d changes", cap(h.changes))
	}
}

func TestPageSaysWhatIsForgotten(t *testing.T) {
	var h History
	elect(&h, 10*keptAlways)
	page := h.Read(Query{})
	if n := len(page.Changes); n < keptAlways || n > 2*keptAlways || page.Start != page.Changes[0].Offset {
		t.Errorf("%d changes, start %d", n, page.Start)
	}
	h.Restart(metadata.Provenance{Offset: 99_999})
	page = h.Read(Query{})
	if len(page.Changes) > 0 || page.Start != 100_000 || page.Next != 100_000 {
		t.Errorf("after a snapshot: %+v", page)
	}
}
