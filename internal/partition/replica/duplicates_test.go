package replica

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

const firstSegment = "/00000000000000000000.log"

// Positions in a batch: in its base offset, length, leader epoch, checksum, and record.
const inOffset, inLength, inEpoch, inChecksum, inRecord = 7, 11, 15, 18, 70

// One of two logs of a partition is damaged. The good one must stay, whichever it is.
func TestDamagedDuplicate(t *testing.T) {
	f := func(damage func(m *mover), want ...string) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		m.closeAll()
		m.copyLog("/a/t-0", "/b/t-0")
		damage(m)
		m.must(m.open())
		if !slices.Equal(m.names(), want) {
			t.Fatalf("directories %q, want %q; notes %q", m.names(), want, m.notes)
		}
	}
	flip := func(at int64, dirs ...string) func(m *mover) {
		return func(m *mover) {
			for _, dir := range dirs {
				m.must(m.fsys.FlipBit(dir+"/t-0"+firstSegment, at*8))
			}
		}
	}
	f(flip(inRecord, "/a"), "/a/t-0-stray", "/b/t-0")
	f(flip(inRecord, "/b"), "/a/t-0", "/b/t-0-delete")
	f(flip(inRecord, "/a", "/b"), "/a/t-0", "/b/t-0-delete") // the same bytes
	f(func(m *mover) { flip(inRecord, "/a")(m); flip(inRecord+1, "/b")(m) }, "/a/t-0", "/b/t-0")
	for _, at := range []int64{inOffset, inLength, inEpoch, inChecksum} {
		f(flip(at, "/a"), "/a/t-0", "/b/t-0")
	}
	f(func(m *mover) { m.must(m.fsys.Remove("/a/t-0" + firstSegment)) }, "/a/t-0-stray", "/b/t-0")
	f(func(m *mover) {
		w, err := m.fsys.Create("/b/t-0/00000000000000000099.log.aside")
		m.must(errors.Join(err, w.Close()))
	}, "/a/t-0", "/b/t-0-stray")
}

// The log that stays may exist only in the page cache, because its process was killed.
func TestDuplicateIsSyncedBeforeTheOtherIsDeleted(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(3)))
	for _, d := range m.dirs {
		m.must(d.Abandon())
	}
	m.copyLog("/a/t-0", "/b/t-0")
	synced := false
	m.fsys.SetFault(func(op memfs.Op) error {
		synced = synced || (op.Kind == memfs.OpSync && op.Name == "/a/t-0"+firstSegment)
		if op.Kind == memfs.OpRename && op.Name == "/b/t-0" && !synced {
			t.Error("the copy is deleted before the other log is synced")
		}
		return nil
	})
	m.must(m.open())
}

// The copy of a move is damaged, while the node runs or while it is stopped. The original must
// only be deleted for a copy with the same bytes.
func TestDamagedCopyOfMove(t *testing.T) {
	f := func(restart bool, damage func(m *mover, segment string)) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(40), m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b")))
		want := m.segments("/a/t-0", "t-0")
		for range 20 {
			m.step()
		}
		if restart {
			m.closeAll()
		}
		entries, err := m.fsys.List("/b")
		m.must(err)
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), "-future") {
				damage(m, "/b/"+e.Name()+firstSegment)
			}
		}
		if restart {
			m.must(m.open())
		}
		m.finish()
		if got := m.segments("/b/t-0", "t-0"); !bytes.Equal([]byte(got), []byte(want)) {
			t.Errorf("the moved log differs from the original; directories %q, notes %q", m.names(), m.notes)
		}
		m.must(m.check(true))
	}
	for _, restart := range []bool{false, true} {
		for _, at := range []int64{inOffset, inLength, inEpoch, inChecksum, inRecord} {
			f(restart, func(m *mover, segment string) { m.must(m.fsys.FlipBit(segment, at*8)) })
		}
	}
	f(true, func(m *mover, segment string) { m.must(m.fsys.Remove(segment)) })
}

// The original is damaged after it was copied. Then the move is cancelled.
func TestCancelledMoveOfDamagedLog(t *testing.T) {
	tp := kafka.TopicPartition{Topic: "t"}
	// f damages the first record that follows so many large ones, unless at is negative.
	f := func(large int, at int64, meanwhile func(m *mover), want ...string) {
		t.Helper()
		m := newMover(t)
		m.config.Log.SegmentBytes = 1 << 30
		m.must(m.open())
		for range large {
			m.must(appendTo(t, m.replica(0), 1, recordtest.Batch(t, recordtest.Plain(), t0.UnixMilli(), strings.Repeat("v", 900_000))).err)
		}
		pos := m.replica(0).Log().Size()
		m.must(errors.Join(m.writes(20), m.set.AlterDir(t0, tp, "/b")))
		for range large + 5 {
			m.step()
		}
		if at >= 0 {
			m.must(m.fsys.FlipBit("/a/t-0"+firstSegment, (pos+at)*8))
		}
		m.must(m.set.AlterDir(t0, tp, "/a"))
		if meanwhile != nil {
			meanwhile(m)
		}
		m.finish()
		if !slices.Equal(m.names(), want) {
			t.Errorf("%d large records, damage at %d: directories %q, want %q", large, at, m.names(), want)
		}
		if r, err := m.set.Lookup("t", 0); err == nil && r.Log().Moving() {
			t.Error("compaction is still paused")
		}
	}
	for _, at := range []int64{inOffset, inLength, inEpoch, inChecksum, inRecord} {
		f(0, at, nil, "/a/t-0", "/b/t-0-stray")
	}
	f(0, -1, nil, "/a/t-0", "/b/t-0-delete")
	f(6, inRecord, nil, "/a/t-0", "/b/t-0-stray")
	f(6, -1, nil, "/a/t-0", "/b/t-0-delete")
	f(6, -1, func(m *mover) { m.closeAll(); m.must(m.open()) }, "/a/t-0", "/b/t-0-stray")
	f(6, -1, func(m *mover) { m.must(m.set.AlterDir(t0, tp, "/b")) }, "/a/t-0-delete", "/b/t-0", "/b/t-0-delete")
	f(6, -1, func(m *mover) { remove, _ := recreation(); m.commit(remove) }, "/a/t-0-delete", "/b/t-0-delete")
	f(6, -1, func(m *mover) { // the histories part
		m.must(m.replica(0).Log().TruncateTo(6, t0))
		m.values = nil
		m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = self }))
		m.must(m.writes(20))
	}, "/a/t-0", "/b/t-0-delete")
}
