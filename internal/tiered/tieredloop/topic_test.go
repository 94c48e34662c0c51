package tieredloop

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// A leader sends only its border while it checks the digest of a segment.
func TestFetchWaitsForDigestCheck(t *testing.T) {
	f := func(end kafka.Offset, checks, wantFetches, wantRecords int) {
		t.Helper()
		fetches := 0
		send := func(_ kafka.BrokerID, _ kmsg.Request, done func(kmsg.Response, error)) {
			p := kmsg.NewFetchResponseTopicPartition()
			extension.FetchBorder.Set(&p.UnknownTags, make([]byte, 8))
			fetches++
			if fetches > checks {
				p.RecordBatches = recordtest.Batch(t, recordtest.Plain(), 1000, "v")
			}
			done(&kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{p}}}}, nil)
		}
		page := remote.Page{End: end}
		err := leader{Options: &Options{Send: send}}.fetch(t.Context(), &page)
		if err != nil || fetches != wantFetches || len(page.Values) != wantRecords {
			t.Errorf("%d checks: got %d records with %d fetches, want %d with %d: %v", checks, len(page.Values), fetches, wantRecords, wantFetches, err)
		}
	}
	f(1, 0, 1, 1)
	f(1, 3, 4, 1)
	f(1, 1000, maxChecks, 0)
	f(0, 1000, 1, 0) // the border may lie above the end
}

// Pages stay small however the records expand, and together they have each record once.
func TestPagesOfExpandingRecords(t *testing.T) {
	recordtest.SmallMemory(t)
	entries := slices.Repeat([]recordtest.Entry{{Value: make([]byte, 1<<20)}}, 12)
	entries[3].Value = make([]byte, recordtest.Huge)
	b := recordtest.Packing{Magic: 2, Codec: codec.Zstd}.Pack(t, 0, entries...)
	var at remote.Position
	for next := kafka.Offset(0); at.Offset < b.NextOffset(); {
		page := remote.Page{Next: at}
		recordtest.Bounded(t, "a page", func() {
			if err := addBatches(&page, b); err != nil || len(page.Values) == 0 || len(page.Values) > 6 {
				t.Fatalf("%d values, %v", len(page.Values), err)
			}
		})
		for _, v := range page.Values {
			if v.Offset != next || (len(v.Bytes) == 0) != (next == 3) {
				t.Errorf("%d bytes at offset %d, want offset %d", len(v.Bytes), v.Offset, next)
			}
			next++
		}
		at = page.Next
		if at.Offset != next {
			t.Fatalf("the page ends at %d, want %d", at.Offset, next)
		}
	}
}
