package storage

import (
	"runtime"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// linear fails if four times the work allocates more than eight times the memory. The tests that
// call it must not be parallel.
func linear(t *testing.T, n int, work func(n int)) {
	t.Helper()
	allocated := func(n int) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		work(n)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if small, large := allocated(n), allocated(4*n); large > 8*small {
		t.Errorf("%d bytes for %d, but %d bytes for %d", small, n, large, 4*n)
	}
}

func TestManyAborts(t *testing.T) {
	linear(t, 1000, func(n int) {
		fsys := memfs.New()
		d, l := faultLog(t, fsys, DefaultConfig())
		for i := range n {
			o := recordtest.Sequenced(9, int32(i))
			o.ProducerEpoch, o.Transactional = 0, true
			appendBatch(t, l, recordtest.Batch(t, o, 1000, "v"), record.Client, 1000)
			appendBatch(t, l, record.MarkerBatch(0, 0, 1000, 9, 0, record.Marker{Type: record.Abort}), record.Coordinator, 1000)
		}
		must(t, d.Abandon())
		before := fsys.Ops()
		reopen(t, fsys, DefaultConfig())
		if ops := fsys.Ops() - before; ops > int64(n/4) {
			t.Errorf("the recovery of %d aborts takes %d disk calls", n, ops)
		}
	})
}

func TestManyEpochs(t *testing.T) {
	linear(t, 2000, func(n int) {
		var h EpochHistory
		for i := range n {
			h.assign(kafka.LeaderEpoch(i), kafka.Offset(i))
		}
	})
}

// Without a recovery point, each segment is recovered. That must not read the ones before it again.
func TestRecoveryOfManySegments(t *testing.T) {
	calls := func(records int) int64 {
		fsys := memfs.New()
		d, l := faultLog(t, fsys, deletionConfig())
		numbered(t, l, records)
		must(t, d.Abandon())
		before := fsys.Ops()
		reopen(t, fsys, deletionConfig())
		return fsys.Ops() - before
	}
	if small, large := calls(60), calls(240); large > 7*small {
		t.Errorf("%d disk calls, and %d for four times the segments", small, large)
	}
}
