package storage

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestLogBelowItsStart loses the newest segments. All records in the remaining segments had already
// been deleted by DeleteRecords. These segments should be removed and the log should begin at its
// start offset, or else deleted records would reappear.
func TestLogBelowItsStart(t *testing.T) {
	fsys := memfs.New()
	c := DefaultConfig()
	c.SegmentBytes = 1000
	d, l := faultLog(t, fsys, c)
	write(t, l, 30, 200)
	l.SetHighWatermark(30)
	_, err := l.AdvanceStartOffset(25)
	if err := errors.Join(err, l.Flush(30), d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteStartOffsets(), d.Abandon()); err != nil {
		t.Fatal(err)
	}
	for name := range contents(t, fsys, "d/f-0") {
		if base, suffix, ok := logfile.ParseSegmentName(name); ok && (suffix == logfile.SnapshotSuffix || base > 10) {
			if err := fsys.Remove("d/f-0/" + name); err != nil {
				t.Fatal(err)
			}
		}
	}
	l, r, err := newDir(t, fsys).Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, time.UnixMilli(0))
	if err != nil {
		t.Fatal(err)
	}
	if l.LogStartOffset() != 25 || l.EndOffset() != 25 || l.Size() != 0 || !strings.Contains(fmt.Sprint(r.Notes), "the log ends before its start offset") {
		t.Errorf("the log has offsets %d to %d and %d bytes; notes %q", l.LogStartOffset(), l.EndOffset(), l.Size(), r.Notes)
	}
}

// TestOrphanedIndex verifies that indexes are removed only if they have no segment.
func TestOrphanedIndex(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	write(t, l, 3, 200)
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	orphan := logfile.SegmentName(kafka.Offset(7), logfile.IndexSuffix)
	for _, name := range []string{orphan, "notes.txt"} {
		f, err := fsys.Create("d/f-0/" + name)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	before := contents(t, fsys, "d/f-0")
	if _, _, err := newDir(t, fsys).Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, DefaultConfig(), time.UnixMilli(0)); err != nil {
		t.Fatal(err)
	}
	after := contents(t, fsys, "d/f-0")
	for name := range before {
		if _, there := after[name]; there == (name == orphan) {
			t.Errorf("%s: there after the start: %v", name, there)
		}
	}
}

// TestDamagedBeforeOthers damages a batch above the recovery point after a crash, while later
// segments are intact. The log should end before the damaged batch. The later segments may contain
// the only copy of their records, so they must be kept next to the log.
func TestDamagedBeforeOthers(t *testing.T) {
	fsys := memfs.New()
	c := DefaultConfig()
	c.SegmentBytes = 1000
	d, l := faultLog(t, fsys, c)
	write(t, l, 30, 200)
	if err := errors.Join(l.Flush(30), d.Abandon(), removeList(fsys)); err != nil {
		t.Fatal(err)
	}
	before := contents(t, fsys, "d/f-0")
	first := logfile.SegmentName(0, logfile.LogSuffix)
	if err := fsys.FlipBit("d/f-0/"+first, 100*8); err != nil {
		t.Fatal(err)
	}
	l, r, err := newDir(t, fsys).Open(logfile.PartitionDir{Name: "f-0", Partition: faultPartition}, c, time.UnixMilli(0))
	if err != nil || l.EndOffset() != 0 {
		t.Fatalf("the log ends at %d: %v", l.EndOffset(), err)
	}
	after, aside := contents(t, fsys, "d/f-0"), 0
	for name, content := range before {
		if strings.HasSuffix(name, logfile.LogSuffix) && name != first {
			aside++
			if !bytes.Equal(after[name+logfile.AsideSuffix], content) {
				t.Errorf("%s was not kept", name)
			}
		}
	}
	if aside < 3 || !strings.Contains(fmt.Sprint(r.Notes), "setting aside") {
		t.Errorf("%d segments; notes %q", aside, r.Notes)
	}
}
