package replica

// These tests change the original during its move.

import (
	"errors"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/vfs"
)

// TestCopyDropsDeletedSegments deletes records during a move. Retention leaves the copy alone, so
// the move itself must free their space.
func TestCopyDropsDeletedSegments(t *testing.T) {
	m := newMover(t)
	m.must(m.open())
	m.must(m.writes(100))
	r := m.replica(0)
	m.must(m.set.AlterDir(t0, r.Partition(), "/b"))
	copied := m.dirs[1].Future(r.Partition())
	for copied.EndOffset() < 80 {
		m.step()
	}
	before := copied.Size()
	m.must(m.deleteRecords(70))
	m.step()
	if copied.EndOffset() < 80 || copied.Size() > before/2 {
		t.Errorf("the copy ends at %d and has %d bytes, and had %d before the deletion", copied.EndOffset(), copied.Size(), before)
	}
	m.finish()
	m.must(m.check(true))
}

// TestMoveMeetsDamage checks that a move gives way to the repair. While it lasts, the replica is
// neither compacted nor hands its leadership over.
func TestMoveMeetsDamage(t *testing.T) {
	f := func(damage func(m *mover, segment string), fateOfCopy string) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(30)))
		r := m.replica(0)
		m.must(m.set.AlterDir(t0, r.Partition(), "/b"))
		m.step()
		damage(m, "/a/t-0"+firstSegment)
		m.finish()
		if r.movesTo() != nil || r.Log().Moving() || r.role.Load().offline != nil || !r.moveMetDamage {
			t.Errorf("moves to %v, compaction paused %v, offline %v; notes %q", r.movesTo(), r.Log().Moving(), r.role.Load().offline, m.notes)
		}
		m.must(m.set.AlterDir(t0, r.Partition(), "/a"))
		if r.moveMetDamage {
			t.Error("the move counts as failed although it was taken back")
		}
		if want := []string{"/a/t-0", "/b/t-0-" + fateOfCopy}; !slices.Equal(m.names(), want) {
			t.Errorf("directories %q, want %q", m.names(), want)
		}
	}
	f(func(m *mover, segment string) { m.must(m.fsys.FlipBit(segment, 8*450)) }, "delete")
	f(func(m *mover, segment string) {
		file, err := m.fsys.Open(segment, vfs.ReadWrite)
		m.must(err)
		m.must(errors.Join(file.Truncate(450), file.Close()))
	}, "delete")
	f(func(m *mover, segment string) { // only the comparison at the end notices that
		for m.replica(0).move.log.EndOffset() < 28 {
			m.step()
		}
		m.must(m.fsys.Remove(segment))
	}, "stray")
}

// TestWaitingCopyGoesWithItsReplica deletes a topic while a move waits, as it does for a replica
// that lacks records. Its copy would keep its space, and block the next move of that name.
func TestWaitingCopyGoesWithItsReplica(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(30), m.set.AlterDir(t0, m.replica(0).Partition(), "/b")))
	m.step()
	m.set.abandonMove(m.replica(0))
	remove, _ := recreation()
	m.commit(remove)
	if want := []string{"/a/t-0-delete", "/b/t-0-delete"}; !slices.Equal(m.names(), want) {
		t.Errorf("directories %q, want %q", m.names(), want)
	}
}

// A power failure can take the topic id of a new copy, and only the move writes that again.
func TestWaitingCopyWithoutTopicID(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(30)))
	r := m.replica(0)
	_, err := m.set.dirs.CreateFuture(t0, m.set.Dirs()[1], kafka.TopicID{}, r.Log())
	m.must(err)
	remove, _ := recreation()
	m.commit(remove)
	if want := []string{"/a/t-0-delete", "/b/t-0-delete"}; !slices.Equal(m.names(), want) {
		t.Errorf("directories %q, want %q", m.names(), want)
	}
}

// TestMoveKeepsTheHighWatermark ends a move whose copy has a higher high watermark than the
// original. A crash leaves that if the copy's directory has the newer checkpoint. Retention goes by
// the log's value, and would move the log start above the replica's.
func TestMoveKeepsTheHighWatermark(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(30), m.set.AlterDir(t0, m.replica(0).Partition(), "/b")))
	for m.step() {
	}
	r := m.replica(0)
	r.highWatermark.Store(3)
	r.Log().SetHighWatermark(3)
	m.finish()
	if l := r.Log(); l.Dir().Path() != "/b" || l.HighWatermark() != r.HighWatermark() {
		t.Errorf("the log in %s has the high watermark %d, and its replica %d", l.Dir().Path(), l.HighWatermark(), r.HighWatermark())
	}
}

// After a move, a handover must still wait for the early answers, and a failover must save them.
func TestMoveKeepsEarlyAcks(t *testing.T) {
	m := newMover(t)
	m.must(errors.Join(m.open(), m.writes(30), m.set.AlterDir(t0, m.replica(0).Partition(), "/b")))
	for m.step() {
	}
	r := m.replica(0)
	r.highWatermark.Store(3)
	r.Log().SetHighWatermark(3)
	r.Log().EarlyAcks().Note(20)
	m.finish()
	if l := r.Log(); l.Dir().Path() != "/b" || l.EarlyAcks().End() != 20 {
		t.Errorf("the early answers in %s end at %d, want 20", l.Dir().Path(), l.EarlyAcks().End())
	}
}
