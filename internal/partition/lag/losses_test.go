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
		if w, a := l.Review(now.Add(after), in, p, kafka.TopicID{}); p.Loss.Offsets != missed || w != warn || a != again {
			t.Errorf("%+v, warn %v, again %v", p.Loss, w, a)
		}
	}
	// The member had read the records.
	f(0, 10, 20, 0, false, true)
	f(5*s, 20, 20, 0, false, false)
	// It was overtaken, and has reset its position.
	f(10*s, 20, 30, 0, false, true)
	p.Log.RefusedEnd = 21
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
	f := func(offsets int64, asLeader bool, missed int64, named bool) {
		t.Helper()
		in, p := facts(0, s)
		empty(in, p)
		p.Log.Start, p.Log.Doubtful, p.Log.DeletedAsLeader = p.Offset+offsets, offsets, asLeader
		new(Losses).Review(now, in, p, kafka.TopicID{})
		if g := Judge(now, in, false); g.Missed != missed || (g.Loss != "") != named {
			t.Errorf("%d missed: %q", g.Missed, g.Loss)
		}
	}
	f(1, true, 0, false)
	f(4, true, 4, true)
	f(4, false, 0, true)
	f(5000, false, 5000, true)
}
