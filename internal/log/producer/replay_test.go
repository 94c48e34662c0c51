package producer

import (
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// A snapshot lists its producers by id, not in the order in which their transactions began.
func TestProducerReplayFromSnapshot(t *testing.T) {
	r := FromSnapshot([]logfile.SnapshotEntry{{ProducerID: 1, TxnFirstOffset: 8}, {ProducerID: 2, TxnFirstOffset: 5}, {ProducerID: 3, TxnFirstOffset: 3}}, 10)
	got, _, err := r.Replay(record.MarkerBatch(10, 0, 1000, 3, 0, record.Marker{Type: record.Abort}))
	if want := (logfile.AbortedEntry{ProducerID: 3, FirstOffset: 3, LastOffset: 10, LastStableOffset: 5}); got != want || err != nil || len(r.Ongoing()) != 2 {
		t.Errorf("got %v (%v) with %d open transactions, want %v with 2", got, err, len(r.Ongoing()), want)
	}
}
