package replica

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/metadata/pair"
)

// A replica may be away during the whole rejoin, and only truncate once its cluster serves again.
func TestLateTruncationBelowCleaned(t *testing.T) {
	f := func(state pair.State, cleaned, wantEnd int64) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		r, err := m.set.Lookup("t", 0)
		m.must(err)
		m.set.pairing.Store(&pairing{State: state})
		r.Log().SetCleanedTo(cleaned)
		if m.must(r.truncateOrDiscard(r.Log(), 10, t0)); r.Log().EndOffset() != wantEnd {
			t.Errorf("the log ends at %d, want %d", r.Log().EndOffset(), wantEnd)
		}
	}
	f(pair.State{}, 15, 10)
	f(pair.State{Epoch: 100}, 10, 10)
	f(pair.State{Epoch: 100}, 15, 0)
}

// A replica that has copied another one's compaction has no cleaned offset.
func TestForkedLogWithoutCleanedOffset(t *testing.T) {
	f := func(state pair.State, compact bool, wantEnd int64) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		m.config.Log.Compact = compact
		m.set.Configure(t0, m.set.Image(), "t")
		r, err := m.set.Lookup("t", 0)
		m.must(err)
		m.set.pairing.Store(&pairing{State: state, mode: copying})
		if m.must(r.truncateOrDiscard(r.Log(), 10, t0)); r.Log().EndOffset() != wantEnd {
			t.Errorf("the log ends at %d, want %d", r.Log().EndOffset(), wantEnd)
		}
	}
	f(pair.State{}, true, 10)
	f(pair.State{Epoch: 100}, false, 10)
	f(pair.State{Epoch: 100}, true, 0)
}
