package tiered

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// The bucket has the offsets 0 to 39 of leader epoch 2. The leader's epoch is 5.
func TestEndAhead(t *testing.T) {
	f := func(name string, log History, change func(*Segment), want kafka.Offset) {
		t.Helper()
		s := &Segment{Last: 39, Epochs: []Epoch{{Epoch: 2}}, State: CopyFinished}
		if change != nil {
			change(s)
		}
		if got, epoch := nothing.With([]*Segment{s}).EndAhead(log, 5); got != want || (got > 0 && epoch != s.LastEpoch()) {
			t.Errorf("%s: got %d in epoch %d, want %d", name, got, epoch, want)
		}
	}
	empty := History{Epochs: []Epoch{{Epoch: 5}}}
	f("an empty log", empty, nil, 40)
	f("an old copy", History{[]Epoch{{2, 0}, {5, 39}}, 39}, nil, 40)
	f("a whole log", History{[]Epoch{{2, 0}, {5, 40}}, 40}, nil, 0)
	f("a log that has gone on", History{[]Epoch{{2, 0}, {4, 10}}, 11}, nil, 0)
	f("a released segment", empty, func(s *Segment) { s.Fork.State = ForkReleased }, 0)
	f("a doomed segment", empty, func(s *Segment) { s.Doomed = true }, 0)
	f("an unfinished upload", empty, func(s *Segment) { s.State = CopyStarted }, 0)
	f("another history in the leader's epoch", empty, func(s *Segment) { s.Epochs[0].Epoch = 5 }, 40)
	f("another history in a later epoch", empty, func(s *Segment) { s.Epochs[0].Epoch = 6 }, 40)
	written := History{[]Epoch{{5, 0}}, 10}
	f("the leader's own upload, since it read its end", written, func(s *Segment) { s.Epochs[0].Epoch = 5 }, 0)
	f("the upload of its successor", written, func(s *Segment) { s.Epochs[0].Epoch = 6 }, 0)
}
