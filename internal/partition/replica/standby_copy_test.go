package replica

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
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
		m.must(r.truncateOrDiscard(r.Log(), 10, t0))
		if r.Log().EndOffset() != wantEnd {
			t.Errorf("the log ends at %d, want %d", r.Log().EndOffset(), wantEnd)
		}
	}
	f(pair.State{}, 15, 10)
	f(pair.State{FirstLeaderEpoch: 100}, 10, 10)
	f(pair.State{FirstLeaderEpoch: 100}, 15, 0)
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
		m.must(r.truncateOrDiscard(r.Log(), 10, t0))
		if r.Log().EndOffset() != wantEnd {
			t.Errorf("the log ends at %d, want %d", r.Log().EndOffset(), wantEnd)
		}
	}
	f(pair.State{}, true, 10)
	f(pair.State{FirstLeaderEpoch: 100}, false, 10)
	f(pair.State{FirstLeaderEpoch: 100}, true, 0)
}

// The border of a log can lie above records that no cleaner has seen: a cut drops records from the
// batches that it writes again, and a copy that catches up gets the border of its source. A replica
// in the ISR must not empty its log when a new leader lacks such batches.
func TestTruncationBelowBorder(t *testing.T) {
	f := func(in mode, from border.Source, highWatermark, wantEnd int64) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
		m.set.pairing.Store(&pairing{mode: in})
		if in != copying {
			m.set.pairing.Store(&pairing{State: pair.State{FirstLeaderEpoch: 100}, mode: in})
		}
		r := m.replica(0)
		at, _ := r.Position()
		o := record.DefaultBatchOptions(20)
		o.LeaderEpoch = at.LeaderEpoch
		b := record.NewBuilder(o)
		b.Append(t0.UnixMilli(), nil, nil)
		b.SetLastOffset(24)
		thinned, err := b.Build()
		m.must(errors.Join(err, r.AppendFetched(t0, at, Fetched{Records: thinned, HighWatermark: highWatermark, Border: from})))
		fork := replication.EpochEnd{Epoch: at.LastEpoch, End: 20}
		at, _ = r.Position()
		if end, err := r.TruncateDiverging(t0, at, fork); err != nil || end != wantEnd {
			t.Errorf("in mode %d, with high watermark %d, the log ends at %d, want %d: %v", in, highWatermark, end, wantEnd, err)
		}
	}
	ofCut, ofSource := border.Source{Offset: 25, Sent: true}, border.Source{Offset: 1000, Sent: true}
	f(closed, ofCut, 20, 20)
	f(open, ofCut, 20, 20)
	f(closed, ofSource, 25, 20) // the cut of an incomplete copy
	f(copying, ofSource, 20, 20)
	f(copying, ofSource, 25, 0) // the source has lost records that its cleaner had seen
}

// Without a receipt, the leader may not have saved anything yet, and this follower may lead next.
func TestDoubtedFollowerOnFullDisk(t *testing.T) {
	f := func(highWatermark, wantEnd int64, truncate func(*Replica, Position) error) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		m.config.Log.Compact = true
		m.set.Configure(t0, m.set.Image(), "t")
		m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 2 }))
		m.set.pairing.Store(&pairing{State: pair.State{FirstLeaderEpoch: 100, MayHaveDivergedAt: 1}, mode: copying})
		r, full := m.replica(0), true
		r.highWatermark.Store(highWatermark)
		m.fsys.SetFault(func(op memfs.Op) error {
			if full && op.Kind == memfs.OpCreate && strings.Contains(op.Name, storage.DivergedSuffix) {
				return vfs.ErrNoSpace
			}
			return nil
		})
		at, _ := r.Position()
		if err := truncate(r, at); err == nil || r.Log().EndOffset() != at.Offset {
			t.Errorf("nothing was saved, but the log ends at %d: %v", r.Log().EndOffset(), err)
			return
		}
		full = false
		m.dirs[0].Space().SetFull(false)
		m.must(truncate(r, at))
		if r.Log().EndOffset() != wantEnd || !r.Log().MayHaveSavedRecords() {
			t.Errorf("the log ends at %d, want %d and a file", r.Log().EndOffset(), wantEnd)
		}
	}
	diverge := func(r *Replica, at Position) error {
		_, err := r.TruncateDiverging(t0, at, replication.EpochEnd{Epoch: at.LastEpoch, End: 10})
		return err
	}
	f(20, 0, diverge)
	f(0, 0, diverge) // after a crash
	f(20, 10, func(r *Replica, at Position) error { return r.TakeLeaderRange(t0, at, 0, 10) })
}

// A leader proposes nothing while it waits for a response, so a lost proposal would freeze the ISR.
// While a doubted leader saves its tail, its cleaned offset or its high watermark can pass the
// fork. The truncation would then empty the log, of which only the tail was saved.
func TestRewindSavesWhatItEmpties(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(20)))
	m.set.pairing.Store(&pairing{State: pair.State{FirstLeaderEpoch: 100, MayHaveDivergedAt: 1}, mode: copying})
	c := Copy{m.replica(0)}
	ro := *c.role.Load()
	ro.mode = copying
	c.role.Store(&ro)
	m.set.opts.Note = func(string, kafka.TopicPartition, error) { c.Log().SetCleanedTo(15) }
	at, _ := c.Next()
	if err := c.Rewind(t0, at, 10); !errors.Is(err, ErrSuperseded) || c.Log().EndOffset() != 20 {
		t.Errorf("the log ends at %d: %v", c.Log().EndOffset(), err)
	}
}

func TestLateAbortKeepsISRChange(t *testing.T) {
	m := newMover(t)
	m.must(m.open())
	r, sent := m.replica(0), 0
	o := recordtest.Sequenced(7, 0)
	o.Transactional = true
	b := record.NewBuilder(o)
	b.Append(t0.UnixMilli(), nil, nil)
	batch, err := b.Build()
	m.must(errors.Join(err, r.appendOwnLocked(t0, 0, batch)))
	m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Leader, c.Replicas, c.ISR, c.Directories = 1, []int32{1, 2}, []int32{1, 2}, []kafka.UUID{m.dirs[0].ID, {1}}
	}))
	ro := *r.role.Load()
	ro.mode, ro.fork = promoting, 1
	r.inherited.Store(&inheritance{promoted: &ro})
	r.role.Store(&ro)
	m.set.opts.Alter = func(*Replica, *replication.ISRChange) { sent++ }
	r.Tick(t0.Add(time.Hour))
	if r.Log().EndOffset() != 2 || sent != 1 {
		t.Errorf("got %d markers and %d ISR changes, want one of each", r.Log().EndOffset()-1, sent)
	}
}
