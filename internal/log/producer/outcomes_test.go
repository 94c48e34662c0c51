package producer

import (
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// Offset 0 was committed at 1. An earlier clean has removed offset 2, which was aborted at 3.
func TestAbortStaysAfterLostCommit(t *testing.T) {
	for _, lost := range []bool{false, true} {
		outcomes := NewOutcomes([]logfile.AbortedEntry{{ProducerID: 8, FirstOffset: 2, LastOffset: 3}})
		o := recordtest.Sequenced(8, 0)
		o.Transactional = true
		outcomes.Data(recordtest.Batch(t, o, 1000, "v"))
		if !lost {
			outcomes.Control(record.MarkerBatch(1, 0, 1000, 8, 0, record.Marker{Type: record.Commit}), &record.Facts{Marker: record.Commit})
		}
		abort := record.MarkerBatch(3, 0, 1000, 8, 0, record.Marker{Type: record.Abort})
		if lone, _, keep := outcomes.Control(abort, &record.Facts{Marker: record.Abort}); keep != lost || lone == lost {
			t.Errorf("the commit is lost: %t; the abort is lone: %t; its entry stays: %t", lost, lone, keep)
		}
	}
}
