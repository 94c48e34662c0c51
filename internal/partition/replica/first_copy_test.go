package replica

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/border"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/must"
)

// newReplica is an empty replica that copies the first three of ten records from broker 2.
type newReplica struct {
	*world
	t *testing.T
}

func beginFirstCopy(t *testing.T) newReplica {
	n := newReplica{newWorld(t), t}
	n.led(2, 3)
	n.elect(2)
	must.Succeed(t, n.copy(0, 10, 0))
	return n
}

func (n newReplica) log() *storage.Log { return n.get("a", 0).Log() }

func (n newReplica) elect(leader int32) {
	n.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader, c.ISR = leader, []int32{2, 3} }))
}

// copy appends three records from a leader that has compacted its log below an offset.
func (n newReplica) copy(first, highWatermark, compactedBelow kafka.Offset) error {
	records, r := batch(n.t, 3, t0.UnixMilli(), -1, 0), n.get("a", 0)
	binary.BigEndian.PutUint64(records, uint64(first))
	binary.BigEndian.PutUint32(records[12:], 0) // its leader epoch
	at, _ := r.Position()
	return r.AppendFetched(t0, at, Fetched{Records: records, HighWatermark: highWatermark, Border: border.Source{Offset: compactedBelow, Sent: true}})
}

func (n newReplica) marked() bool {
	entries, err := n.log().Dir().FS().List(n.log().Path())
	must.Succeed(n.t, err)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return storage.IsFirstCopyMark(e.Name()) })
}

// A gap in the next leader's log may have had the tombstone of a record that is already copied.
func TestFirstCopyBeginsAgain(t *testing.T) {
	for _, restart := range []bool{false, true} {
		n := beginFirstCopy(t)
		if restart {
			n.restart()
		}
		n.elect(3)
		if err := n.copy(5, 10, 8); !errors.Is(err, ErrSuperseded) || n.log().EndOffset() != 0 {
			t.Errorf("the log ends at %d: %v", n.log().EndOffset(), err)
		}
		must.Succeed(t, errors.Join(n.copy(1, 10, 8), n.copy(5, 10, 8)))
	}
}

func TestFirstCopyGoesOn(t *testing.T) {
	f := func(what string, next func(newReplica) error) {
		t.Helper()
		if err := next(beginFirstCopy(t)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	f("the same leader", func(n newReplica) error {
		n.restart()
		n.apply(change(1, 0, func(c *schema.PartitionChangeRecord) { c.ISR = []int32{2} }))
		return n.copy(5, 10, 8)
	})
	f("no gap", func(n newReplica) error { n.elect(3); return n.copy(3, 10, 8) })
	f("a gap that was given up", func(n newReplica) error { n.elect(3); return n.copy(5, 10, 0) })
	f("all that is committed", func(n newReplica) error { n.elect(3); return n.copy(5, 3, 8) })
	f("a replica that has fallen behind later", func(n newReplica) error {
		must.Succeed(t, n.copy(7, 10, 8))
		n.elect(3)
		return n.copy(15, 20, 18)
	})
}

func TestFirstCopyEndsWithItsSync(t *testing.T) {
	n := beginFirstCopy(t)
	must.Succeed(t, errors.Join(n.log().Flush(3), n.copy(7, 10, 8)))
	if !n.marked() {
		t.Error("a power failure could take the log back, but the mark is gone")
	}
	must.Succeed(t, n.log().Flush(10))
	if n.marked() {
		t.Error("the mark stays")
	}
}
