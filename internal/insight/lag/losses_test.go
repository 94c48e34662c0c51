package lag

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

func TestLosses(t *testing.T) {
	var l Losses
	in, p := facts(s, s)
	f := func(after time.Duration, commit, start, missed int64, warn, again bool) {
		t.Helper()
		p.Offset, p.Log.Start, p.Log.Deleted = commit, start, commit < start
		l.Expire(now.Add(after))
		if w, a := l.Review(now.Add(after), in, p, kafka.TopicID{}); p.Loss.Total != missed || w != warn || a != again {
			t.Errorf("%+v, warn %v, again %v", p.Loss, w, a)
		}
	}
	// The member had read the records, but another client hadn't.
	p.Log.Refusals = p.Log.Refusals.With("other", 15)
	f(0, 10, 20, 0, false, true)
	f(5*s, 20, 20, 0, false, false)
	// It was overtaken, and has reset its position.
	f(10*s, 20, 30, 0, false, true)
	p.Log.Refusals = p.Log.Refusals.With(p.Owner.ID, 20).With("other", 25)
	f(15*s, 35, 30, 10, true, false)
	// It hangs.
	f(20*s, 35, 40, 10, false, true)
	f(60*s, 35, 40, 15, false, false)
	// It has gone. Each offset counts once.
	empty(in, p)
	f(time.Hour, 35, 50, 25, true, false)
	f(2*time.Hour, 35, 50, 25, false, false)
	f(3*time.Hour, 50, 50, 25, false, false)
	f(27*time.Hour, 50, 50, 0, false, false)
}

func TestLossOfUnexaminedOffsets(t *testing.T) {
	f := func(offsets, uncertain int64, changes ...change) {
		t.Helper()
		in, p := facts(0, s)
		for _, c := range changes {
			c(in, p)
		}
		p.Log.Start, p.Log.Doubtful = p.Offset+offsets, offsets
		var l Losses
		first, _ := l.Review(now, in, p, kafka.TopicID{})
		second, _ := l.Review(now.Add(time.Hour), in, p, kafka.TopicID{})
		g := Judge(now, in, false)
		if g.Missed != 0 || g.Uncertain != uncertain || g.Loss == "" || first != (uncertain > 0) || second {
			t.Errorf("%+v: %q; warnings: %v, %v", g.Amount, g.Loss, first, second)
		}
	}
	f(1, 1, empty)
	f(5000, 5000, empty)
	f(4, 0)
	f(5000, 5000)
}
