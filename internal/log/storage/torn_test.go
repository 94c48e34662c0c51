package storage

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var firstSegment = "d/f-0/" + logfile.SegmentName(0, logfile.LogSuffix)

// syncedAt40 returns a disk with one segment of numbered records, of which 40 were synced. It also
// returns where the sync ended in the file.
func syncedAt40(t *testing.T, c Config, unsynced int, stop func(*Dir) error) (_ *memfs.FS, syncEnd int) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, c)
	numbered(t, l, 40)
	must(t, errors.Join(l.Flush(40), d.Checkpoints().WriteRecoveryPoints()))
	syncEnd = int(l.Size())
	numbered(t, l, unsynced)
	must(t, stop(d))
	return fsys, syncEnd
}

// zeroBytes zeroes the bytes of the first segment between two positions, as far as it has them.
func zeroBytes(t *testing.T, fsys *memfs.FS, from, to int) {
	edit(t, fsys, firstSegment, func(b []byte) []byte {
		clear(b[from:min(to, len(b))])
		return b
	})
}

func namesWith(t *testing.T, fsys *memfs.FS, part string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(contents(t, fsys, "d/f-0"))), func(name string) bool { return !strings.Contains(name, part) })
}

func TestTornSyncedTail(t *testing.T) {
	f := func(what string, c Config, stop func(*Dir) error, zeros int, wantEnd kafka.Offset, wantSynced bool) {
		t.Helper()
		fsys, syncEnd := syncedAt40(t, c, 0, stop)
		zeroBytes(t, fsys, syncEnd-zeros, syncEnd)
		for range 2 { // the marks must outlast the lowered recovery point
			d, l, err := startLogs(fsys, c)
			must(t, err)
			h, truncated := l.Health(), wantEnd < 40
			if l.EndOffset() != wantEnd || l.Incomplete() != truncated || h.LacksSyncedEnd() != wantSynced || (truncated && h.MissingEnd() != 40) {
				t.Errorf("%s: the log ends at %d, and misses the end %d; synced: %v", what, l.EndOffset(), h.MissingEnd(), h.LacksSyncedEnd())
			}
			if aside := namesWith(t, fsys, logfile.AsideSuffix); (len(aside) == 1) != truncated {
				t.Errorf("%s: set aside %v", what, aside)
			}
			must(t, d.Close(1))
		}
	}
	usual, everyRecord, preallocated := DefaultConfig(), DefaultConfig(), DefaultConfig()
	everyRecord.FlushMessages = 1
	preallocated.Preallocate, preallocated.SegmentBytes = true, 4<<20
	kill, stop := (*Dir).Abandon, func(d *Dir) error { return d.Close(1) }
	f("a part of the last batch", usual, kill, 100, 39, false)
	f("a small sector", usual, kill, 512, 38, false)
	f("a large sector", usual, kill, 4096, 25, false)
	f("more than a sector", usual, kill, 8000, 11, true)
	f("flush.messages=1", everyRecord, kill, 512, 38, true)
	f("preallocated", preallocated, kill, 512, 38, true)
	f("after a clean stop", usual, stop, 100, 40, false)
}

// The rest of the append that tore a sector doesn't count as lost.
func TestTornByLargeAppend(t *testing.T) {
	c := DefaultConfig()
	fsys, syncEnd := syncedAt40(t, c, 0, (*Dir).Abandon)
	edit(t, fsys, firstSegment, func(b []byte) []byte { return append(b, strings.Repeat("v", 16<<10)...) })
	zeroBytes(t, fsys, syncEnd-100, syncEnd+412)
	_, l, err := startLogs(fsys, c)
	must(t, err)
	if h := l.Health(); l.EndOffset() != 39 || h.MissingEnd() != 40 || h.LacksSyncedEnd() {
		t.Errorf("the log ends at %d, and misses the end %d; synced: %v", l.EndOffset(), h.MissingEnd(), h.LacksSyncedEnd())
	}
}

func TestTornRange(t *testing.T) {
	c := DefaultConfig()
	f := func(what string, damage func(fsys *memfs.FS, syncEnd int), wantEnd kafka.Offset, wantTorn bool) {
		t.Helper()
		fsys, syncEnd := syncedAt40(t, c, 10, (*Dir).Abandon)
		damage(fsys, syncEnd)
		for range 2 { // a clean stop must not forget it
			d, l, err := startLogs(fsys, c)
			must(t, err)
			if torn := slices.ContainsFunc(l.Damage(), l.Health().Torn); l.EndOffset() != wantEnd || torn != wantTorn {
				t.Errorf("%s: the log ends at %d with the damage %+v; torn: %v", what, l.EndOffset(), l.Damage(), torn)
			}
			must(t, d.Close(1))
		}
	}
	tear := func(fsys *memfs.FS, syncEnd int) { zeroBytes(t, fsys, syncEnd-400, syncEnd+112) }
	f("intact batches follow", tear, 50, true)
	f("and then half a batch", func(fsys *memfs.FS, syncEnd int) {
		tear(fsys, syncEnd)
		edit(t, fsys, firstSegment, func(b []byte) []byte { return b[:len(b)-100] })
	}, 49, true)
	f("a synced batch follows", func(fsys *memfs.FS, syncEnd int) { zeroBytes(t, fsys, syncEnd-1000, syncEnd-488) }, 50, false)
}

// A mark must not explain later damage at its offset.
func TestTruncationForgetsTear(t *testing.T) {
	c := DefaultConfig()
	fsys, syncEnd := syncedAt40(t, c, 10, (*Dir).Abandon)
	zeroBytes(t, fsys, syncEnd-400, syncEnd+112)
	_, l, err := startLogs(fsys, c)
	must(t, err)
	first := l.Damage()[0].First
	must(t, l.TruncateTo(30, time.UnixMilli(0)))
	if marks := namesWith(t, fsys, tornSuffix); len(marks) > 0 || l.Health().Torn(segment.Damage{First: first}) {
		t.Errorf("the log still has the marks %v", marks)
	}
}

// A truncation lowers the recovery point to the new end. That must not look like a clean stop.
func TestMetadataLogTornAfterTruncation(t *testing.T) {
	fsys, p := memfs.New(), kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}
	open := func() (*Dir, *Log) {
		d := newDir(t, fsys)
		l, _, err := d.OpenLog(p, kafka.TopicID{1}, DefaultConfig(), 0, 0, time.UnixMilli(0))
		must(t, err)
		return d, l
	}
	d, l := open()
	numbered(t, l, 50)
	must(t, errors.Join(l.Flush(50), l.TruncateTo(40, time.UnixMilli(0)), d.Checkpoints().WriteRecoveryPoints(), d.Abandon()))
	edit(t, fsys, "d/"+p.String()+"/"+logfile.SegmentName(0, logfile.LogSuffix), func(b []byte) []byte {
		clear(b[len(b)-100:])
		return b
	})
	if _, l = open(); l.EndOffset() != 39 {
		t.Errorf("the log ends at %d", l.EndOffset())
	}
}
