package tieredplan

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// The bucket has the offsets 10 to 29 in two complete segments, and one segment of unknown length.
func TestResumeRefusesIncompleteEdges(t *testing.T) {
	r := &resumer{Planner: &Planner{Options: Options{SomeOf: func(names []string) string { return names[0] }}}}
	for _, start := range []kafka.Offset{10, 20} {
		s := tiered.Segment{ID: kafka.UUID{byte(start)}, Start: start, Last: start + 9, Epochs: []tiered.Epoch{{Start: start}}}
		for _, s.State = range []tiered.State{tiered.CopyStarted, tiered.CopyFinished} {
			r.Catalog.Apply(tiered.Record{Segment: s})
		}
	}
	f := func(name string, incomplete, deleted kafka.Offset, refuses bool) {
		t.Helper()
		p := &Partition{incomplete: []*Stored{{Start: incomplete}}}
		if err := r.checkEdges(p, deleted, 10, 30); (err != nil) != refuses {
			t.Errorf("%s: %v", name, err)
		}
	}
	f("the log start is inside of it", 0, 5, true)
	f("it has expired", 0, 10, false)
	f("others have its records", 15, 0, false)
	f("it begins inside of the last one", 25, 0, true)
}
