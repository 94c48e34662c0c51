package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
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

func (n newReplica) copy(first, highWatermark, compactedBelow kafka.Offset) error {
	return copyThree(n.t, n.get("a", 0), first, highWatermark, compactedBelow)
}

// copyThree appends three records from a leader that has compacted its log below an offset.
func copyThree(t *testing.T, r *Replica, first, highWatermark, compactedBelow kafka.Offset) error {
	return copyFrom(t, r, first, highWatermark, border.Source{Offset: compactedBelow, Sent: true})
}

func copyFrom(t *testing.T, r *Replica, first, highWatermark kafka.Offset, leader border.Source) error {
	records := batch(t, 3, t0.UnixMilli(), -1, 0)
	binary.BigEndian.PutUint64(records, uint64(first))
	binary.BigEndian.PutUint32(records[12:], 0) // its leader epoch
	at, _ := r.Position()
	return r.AppendFetched(t0, at, Fetched{Records: records, HighWatermark: highWatermark, Border: leader})
}

// files returns the paths of the log's files with a text in their names.
func (n newReplica) files(text string) (paths []string) {
	entries, err := n.log().Dir().FS().List(n.log().Path())
	must.Succeed(n.t, err)
	for _, e := range entries {
		if strings.Contains(e.Name(), text) {
			paths = append(paths, n.log().Path()+"/"+e.Name())
		}
	}
	return paths
}

const firstCopyMark = ".first-copy-from-"

// A gap in the next leader's log may have had the tombstone of a record that is already copied.
func TestFirstCopyBeginsAgain(t *testing.T) {
	f := func(what string, before func(newReplica)) {
		t.Helper()
		n := beginFirstCopy(t)
		before(n)
		if err := n.copy(7, 10, 8); !errors.Is(err, ErrSuperseded) || n.log().EndOffset() != 0 {
			t.Errorf("%s: the log ends at %d: %v", what, n.log().EndOffset(), err)
		}
		must.Succeed(t, errors.Join(n.copy(1, 10, 8), n.copy(5, 10, 8)))
	}
	f("another leader", func(n newReplica) { n.elect(3) })
	f("after a restart", func(n newReplica) { n.restart(); n.elect(3) })
	f("the first leader again", func(n newReplica) {
		n.elect(3)
		must.Succeed(t, n.copy(3, 10, 0))
		n.restart()
		n.elect(2)
	})
}

func TestFirstCopyGoesOn(t *testing.T) {
	f := func(what string, next func(newReplica) error) {
		t.Helper()
		if err := next(beginFirstCopy(t)); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	f("the same leader in a new epoch", func(n newReplica) error { n.restart(); n.elect(2); return n.copy(5, 10, 8) })
	f("no gap", func(n newReplica) error { n.elect(3); return n.copy(3, 10, 8) })
	f("a gap that was given up", func(n newReplica) error { n.elect(3); return n.copy(5, 10, 0) })
	f("all that is committed", func(n newReplica) error { n.elect(3); return n.copy(5, 3, 8) })
	f("a replica that has fallen behind later", func(n newReplica) error {
		must.Succeed(t, n.copy(7, 10, 8))
		n.elect(3)
		return n.copy(15, 20, 18)
	})
	f("an operator has removed the mark", func(n newReplica) error {
		must.Succeed(t, n.log().Dir().FS().Remove(n.files(firstCopyMark)[0]))
		n.elect(3)
		return errors.Join(n.copy(3, 10, 8), n.copy(7, 10, 8))
	})
}

func TestFirstCopyEndsWithItsSync(t *testing.T) {
	n := beginFirstCopy(t)
	must.Succeed(t, errors.Join(n.log().Flush(3), n.copy(7, 10, 8)))
	if n.files(firstCopyMark) == nil {
		t.Error("a power failure could take the log back, but the mark is gone")
	}
	must.Succeed(t, n.log().Flush(10))
	if marks := n.files(firstCopyMark); marks != nil {
		t.Errorf("%v stays", marks)
	}
}

// The new leader's log may be damaged where the earlier attempt has the records.
func TestFirstCopyKeepsItsLongestAttempt(t *testing.T) {
	n := beginFirstCopy(t)
	attempt := func(leader int32, first, wantEnd kafka.Offset) {
		t.Helper()
		size := n.log().Size()
		n.elect(leader)
		if err := n.copy(7, 10, 8); !errors.Is(err, ErrSuperseded) {
			t.Fatal(err)
		}
		aside := n.files(logfile.AsideSuffix)
		if len(aside) != 1 || !strings.HasSuffix(aside[0], fmt.Sprint(storage.EarlierCopyInfix, wantEnd)) {
			t.Fatalf("%v is aside, want the attempt that ends at %d", aside, wantEnd)
		}
		if records, err := n.log().Dir().FS().ReadFile(aside[0], 1<<20); err != nil || int64(len(records)) != size {
			t.Errorf("%s has %d of %d bytes: %v", aside[0], len(records), size, err)
		}
		must.Succeed(t, n.copy(first, 10, 8))
	}
	attempt(3, 2, 3)
	attempt(2, 1, 5)
	attempt(3, 1, 5)
	n.restart()
	n.elect(3)
	must.Succeed(t, errors.Join(n.copy(7, 10, 8), n.log().Flush(10)))
	if aside := n.files(logfile.AsideSuffix); aside != nil {
		t.Errorf("%v stays after the copy", aside)
	}
}

// The earlier attempt may have the only copy of records that the new leader has given up.
func TestFirstCopyKeepsWhatItsLeaderHasLost(t *testing.T) {
	f := func(lost border.Span, wantKept bool) {
		t.Helper()
		n := beginFirstCopy(t)
		n.elect(3)
		if err := n.copy(7, 10, 8); !errors.Is(err, ErrSuperseded) || n.log().MayHaveSavedRecords() {
			t.Fatalf("got %v, or a cancelled reassignment would leave a stray directory", err)
		}
		leaders := border.Border{Offset: 8, GivenUp: []border.Span{lost}}
		must.Succeed(t, errors.Join(copyFrom(t, n.get("a", 0), 7, 10, leaders.ForCopy(0)), n.log().Flush(10)))
		if aside := n.files(logfile.AsideSuffix); (aside != nil) != wantKept || n.log().MayHaveSavedRecords() != wantKept {
			t.Errorf("the leader has lost %v, and %v is aside", lost, aside)
		}
	}
	f(border.Span{First: 2, End: 4}, true)
	f(border.Span{First: 3, End: 4}, false)
}

func TestFirstCopyMovesToAnotherDirectory(t *testing.T) {
	m := newMover(t)
	must.Succeed(t, m.open())
	m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) {
		c.Leader, c.ISR, c.Replicas, c.Directories = 2, []int32{2, 3}, []int32{self, 2, 3}, []kafka.UUID{dirID("/a"), {1}, {2}}
	}))
	must.Succeed(t, copyThree(t, m.replica(0), 0, 10, 8))
	must.Succeed(t, m.set.AlterDir(t0, kafka.TopicPartition{Topic: "t"}, "/b"))
	m.finish()
	m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) { c.Leader = 3 }))
	if err := copyThree(t, m.replica(0), 5, 10, 8); !errors.Is(err, ErrSuperseded) || m.replica(0).Log().EndOffset() != 0 {
		t.Errorf("the log ends at %d: %v", m.replica(0).Log().EndOffset(), err)
	}
}
