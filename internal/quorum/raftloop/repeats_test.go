package raftloop

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quorum/raft"
)

func TestRepeats(t *testing.T) {
	var r repeats
	begin := time.Now()
	f := func(after time.Duration, offset int, want bool) {
		t.Helper()
		if got := r.first(begin.Add(after), raft.Note{Text: "x", Args: []any{"offset", offset}}); got != want {
			t.Errorf("offset %d after %v: logged %v, want %v", offset, after, got, want)
		}
	}
	f(0, 1, true)
	f(time.Second, 1, false)
	f(time.Second, 2, true)
	f(repeatAfter, 1, true)
	f(repeatAfter+time.Second, 1, false)
	for i := range 1000 {
		f(0, 10+i, true)
	}
	if len(r) > 100 {
		t.Errorf("%d warnings are remembered", len(r))
	}
}
