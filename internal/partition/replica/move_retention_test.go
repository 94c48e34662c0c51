package replica

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
)

// TestCopyDropsDeletedSegments deletes records during a move. Retention leaves the copy alone, so
// the move itself must free their space.
func TestCopyDropsDeletedSegments(t *testing.T) {
	m := newMover(t)
	must.Succeed(t, m.open())
	must.Succeed(t, m.writes(100))
	r := m.replica(0)
	must.Succeed(t, m.set.AlterDir(t0, r.Partition(), "/b"))
	copied := m.dirs[1].Future(r.Partition())
	for copied.EndOffset() < 80 {
		m.step()
	}
	before := copied.Size()
	must.Succeed(t, m.deleteRecords(70))
	m.step()
	if copied.EndOffset() < 80 || copied.Size() > before/2 {
		t.Errorf("the copy ends at %d and has %d bytes, and had %d before the deletion", copied.EndOffset(), copied.Size(), before)
	}
	m.finish()
	must.Succeed(t, m.check(true))
}
