package logmove

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// TestCommonEnd compares the leader epochs of two logs. The logs are identical up to the end of the
// latest common epoch, in the log where that epoch ends first.
func TestCommonEnd(t *testing.T) {
	f := func(a []logfile.EpochStart, aEnd kafka.Offset, b []logfile.EpochStart, bEnd, want kafka.Offset) {
		t.Helper()
		for range 2 {
			if got := commonEnd(a, aEnd, b, bEnd); got != want {
				t.Errorf("%v to %d, %v to %d: %d, want %d", a, aEnd, b, bEnd, got, want)
			}
			a, aEnd, b, bEnd = slices.Clone(b), bEnd, slices.Clone(a), aEnd
		}
	}
	one := []logfile.EpochStart{{Epoch: 1, Start: 0}}
	f(one, 10, one, 10, 10)
	f(one, 10, one, 7, 7)
	f(one, 10, []logfile.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 5}}, 20, 5)
	f([]logfile.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 8}}, 10, []logfile.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 5}}, 20, 5)
	f([]logfile.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 3, Start: 8}}, 10, []logfile.EpochStart{{Epoch: 1, Start: 0}, {Epoch: 2, Start: 5}, {Epoch: 3, Start: 8}}, 9, 9)
	f([]logfile.EpochStart{{Epoch: 1, Start: 0}}, 10, []logfile.EpochStart{{Epoch: 2, Start: 0}}, 10, -1)
	f(nil, 10, one, 10, -1)
}
