package storage

import (
	"testing"

	"github.com/highwater/highwater/internal/record"
)

// A snapshot lists its producers by id, not in the order in which their transactions began.
func TestProducerReplayFromSnapshot(t *testing.T) {
	r := NewProducerReplay(10, []ProducerEntry{{ProducerID: 1, TxnFirstOffset: 8}, {ProducerID: 2, TxnFirstOffset: 5}, {ProducerID: 3, TxnFirstOffset: 3}})
	got, _, err := r.Apply(record.MarkerBatch(10, 0, 1000, 3, 0, record.Marker{Type: record.Abort}))
	if want := (AbortedIndexEntry{3, 3, 10, 5}); got != want || err != nil || r.Open() != 2 {
		t.Errorf("got %v (%v) with %d open transactions, want %v with 2", got, err, r.Open(), want)
	}
}
