package scrub

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
)

// A log in which the gap has another leader epoch never had the primary's records.
func TestPrimaryMustFillGapInItsEpoch(t *testing.T) {
	const newEpochStart = 5
	fetch := func(_ kafka.BrokerID, offset kafka.Offset) repair.Answer {
		b := repair.Batch{First: offset, Last: offset, Full: true}
		if offset >= newEpochStart {
			b.Epoch = 1
		}
		return repair.Answer{Batches: []repair.Batch{b}}
	}
	oldEpoch := func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 0, true }
	for end, want := range map[kafka.Offset]bool{newEpochStart: true, newEpochStart + 1: false} {
		if got, err := primaryFills(fetch, oldEpoch, 0, end); got != want || err != nil {
			t.Errorf("up to %d: got %v, %v", end, got, err)
		}
	}
}

func TestPrimaryMustFillTheWholeGap(t *testing.T) {
	const compactedAway = 5
	fetch := func(_ kafka.BrokerID, offset kafka.Offset) repair.Answer {
		if offset == compactedAway {
			offset++
		}
		return repair.Answer{Batches: []repair.Batch{{First: offset, Last: offset, Full: true}}}
	}
	sameEpoch := func(kafka.Offset) (kafka.LeaderEpoch, bool) { return 0, true }
	for end, want := range map[kafka.Offset]bool{compactedAway: true, compactedAway + 1: false} {
		if got, err := primaryFills(fetch, sameEpoch, 0, end); got != want || err != nil {
			t.Errorf("up to %d: got %v, %v", end, got, err)
		}
	}
}
