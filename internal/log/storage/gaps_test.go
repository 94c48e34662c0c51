package storage

// These tests remove a segment from the middle of a log.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// segmented writes a log with multiple segments and returns their base offsets.
func segmented(t *testing.T, fsys *memfs.FS, c Config) (*Dir, *Log, []kafka.Offset) {
	t.Helper()
	d, l := faultLog(t, fsys, c)
	write(t, l, 40, 100)
	var bases []kafka.Offset
	for _, s := range l.view.Load().segments {
		bases = append(bases, s.Base)
	}
	if len(bases) < 6 {
		t.Fatalf("%d segments", len(bases))
	}
	return d, l, bases
}

func removeList(fsys *memfs.FS) error { return fsys.RemoveAll("d/f-0/" + logfile.SegmentListFile) }

// opensDamaged verifies that the log opens with damage at one offset, and takes no appends if that
// hides its producers.
func opensDamaged(t *testing.T, fsys *memfs.FS, c Config, offset kafka.Offset, awaits bool) (*Dir, *Log) {
	t.Helper()
	d, l, _ := reopen(t, fsys, c)
	if ds := l.Damage(); len(ds) != 1 || ds[0].First != offset || ds[0].End != offset+1 || l.Health().AwaitsRepair() != awaits {
		t.Errorf("the damage is %+v, want offset %d; appends wait: %v", ds, offset, l.Health().AwaitsRepair())
	}
	return d, l
}

// removeSegment removes all files of a segment, from a log without a list of segments.
func removeSegment(t *testing.T, fsys *memfs.FS, base kafka.Offset) {
	t.Helper()
	must(t, removeList(fsys))
	for _, suffix := range append(segment.Suffixes[:len(segment.Suffixes):len(segment.Suffixes)], logfile.SnapshotSuffix) {
		if err := fsys.RemoveAll("d/f-0/" + logfile.SegmentName(base, suffix)); err != nil {
			t.Fatal(err)
		}
	}
}

// acceptOldGaps does what a repair does if no replica can fill the gaps between the segments.
func acceptOldGaps(t *testing.T, l *Log) {
	t.Helper()
	_, err := l.Health().Adopt()
	must(t, err)
	l.Health().CheckSuspectsNow()
	for _, d := range l.Damage() {
		if d.Kind == segment.Gap {
			must(t, l.Health().Accept(d, time.UnixMilli(1000)))
		}
	}
}

// TestGap removes a middle segment manually. The log should keep and serve all other segments, and
// should report the missing offsets. This should work after a clean shutdown and, below the
// recovery point, also after a crash, even if the index before the gap is unusable.
func TestGap(t *testing.T) {
	c := DefaultConfig()
	c.SegmentBytes = 1000
	for _, how := range []struct {
		name  string
		clean bool
		index func(b []byte) []byte // changes the index of the segment before the gap
	}{
		{"clean", true, nil},
		{"crash", false, nil},
		{"no index", true, func([]byte) []byte { return nil }},
		{"garbage for an index", true, func([]byte) []byte { return bytes.Repeat([]byte{7}, 16) }},
		{"a torn index", true, func([]byte) []byte { return []byte{0, 0, 0} }},
	} {
		fsys := memfs.New()
		d, l, bases := segmented(t, fsys, c)
		if got, err := l.Health().Adopt(); err != nil || len(got) > 0 {
			t.Fatalf("%s: gaps of a whole log: %v, %v", how.name, got, err)
		}
		end := l.EndOffset()
		err := errors.Join(l.Flush(end), d.Checkpoints().WriteRecoveryPoints())
		if how.clean {
			err = errors.Join(err, d.Close(-1))
		} else {
			err = errors.Join(err, d.Abandon())
		}
		if err != nil {
			t.Fatal(err)
		}
		removeSegment(t, fsys, bases[2])
		if how.index != nil {
			edit(t, fsys, "d/f-0/"+logfile.SegmentName(bases[1], logfile.IndexSuffix), how.index)
		}
		before := logFiles(t, fsys)
		d, l, r := reopen(t, fsys, c)
		want := []Gap{{First: bases[2], Last: bases[3] - 1, Before: "d/f-0/" + logfile.SegmentName(bases[1], logfile.LogSuffix), After: "d/f-0/" + logfile.SegmentName(bases[3], logfile.LogSuffix)}}
		if got, err := l.Health().Adopt(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: gaps %v, %v; want %v", how.name, got, err, want)
		}
		if l.LogStartOffset() != 0 || l.EndOffset() != end || r.DroppedSegments > 0 {
			t.Errorf("%s: offsets %d to %d, want 0 to %d: %v", how.name, l.LogStartOffset(), l.EndOffset(), end, r.Notes)
		}
		acceptOldGaps(t, l)
		for o := range end {
			s, err := l.Read(o, 1, true, end)
			if err != nil {
				t.Fatalf("%s: read at %d: %v", how.name, o, err)
			}
			first := o
			if o >= bases[2] && o < bases[3] {
				first = bases[3] // continue after the gap, as in Kafka
			}
			b := make(record.Batch, s.Len())
			if _, err := s.ReadAt(b, 0); err != nil || b.BaseOffset() != first {
				t.Errorf("%s: a read at %d finds %d (%v), want %d", how.name, o, b.BaseOffset(), err, first)
			}
			s.Release()
		}
		if after := logFiles(t, fsys); !slices.Equal(before, after) {
			t.Errorf("%s: files before %q, after %q", how.name, before, after)
		}
		compacted := c
		compacted.Compact = true
		l.config.Store(&compacted)
		if got, err := l.Health().Adopt(); err != nil || len(got) > 0 {
			t.Errorf("%s: gaps of a compacted log: %v, %v", how.name, got, err)
		}
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
}

// A move between directories can join cleaned records and unsynced ones in one segment. If a power
// failure then takes its last batch, the log ends there, and has no damage to report. But in a log
// of Kafka, the cleaner may have removed that batch.
func TestGapAboveCleanedPartOfSegment(t *testing.T) {
	for _, ofKafka := range []bool{false, true} {
		c := DefaultConfig()
		c.SegmentBytes = 1000
		fsys := memfs.New()
		d, l, bases := segmented(t, fsys, c)
		size, want := l.view.Load().segments[0].Size(), bases[1]-1
		l.SetCleanedTo(1)
		must(t, d.Checkpoints().WriteRecoveryPoints(), d.Checkpoints().WriteCleanedOffsets())
		fsys = fsys.Restart()
		edit(t, fsys, firstSegment, func(b []byte) []byte { return b[:size-size/bases[1]] })
		if ofKafka {
			must(t, removeList(fsys))
			want = l.EndOffset()
		}
		c.Compact = true
		if _, l, _ = reopen(t, fsys, c); l.EndOffset() != want || l.Damage() != nil {
			t.Errorf("the log ends at %d instead of %d, with the damage %+v", l.EndOffset(), want, l.Damage())
		}
	}
}

// The missing segment has the commit marker of producer 8 and the first batch of producer 9. An
// index made from the remaining batches would abort the committed record, and show 9's as committed
// once the segment is back.
func TestGapKeepsTransactionIndexes(t *testing.T) {
	fsys, now := memfs.New(), time.UnixMilli(1000)
	d, l := faultLog(t, fsys, DefaultConfig())
	data := func(id kafka.ProducerID, sequence int32) {
		o := recordtest.Sequenced(id, sequence)
		o.ProducerEpoch, o.Transactional = 0, true
		appendBatch(t, l, recordtest.Batch(t, o, 1000, "v"), record.Client, 1000)
	}
	marker := func(id kafka.ProducerID, m record.Marker) {
		appendBatch(t, l, record.MarkerBatch(0, 0, 1000, id, 0, m), record.Coordinator, 1000)
	}
	seal := func() {
		_, err := l.Seal(now)
		must(t, err)
	}
	data(8, 0)
	seal()
	marker(8, record.Marker{Type: record.Commit})
	data(9, 0)
	seal()
	data(8, 1)
	marker(8, record.Marker{Type: record.Abort})
	marker(9, record.Marker{Type: record.Abort})
	seal()
	must(t, d.Close(1))
	removeSegment(t, fsys, 1)
	index := logfile.SegmentName(3, logfile.TxnIndexSuffix)
	want := contents(t, fsys, "d/f-0")[index]

	_, l, _ = reopen(t, fsys, DefaultConfig())
	acceptOldGaps(t, l)
	s, err := l.Read(0, 1<<20, true, l.EndOffset())
	must(t, err)
	defer s.Release()
	if got, err := l.AbortedTxns(nil, &s); err != nil || slices.Contains(got, AbortedTxn{8, 0}) {
		t.Errorf("the committed record 0 counts as aborted: %v, %v", got, err)
	}
	if got := contents(t, fsys, "d/f-0")[index]; len(want) == 0 || !bytes.Equal(got, want) {
		t.Errorf("the index is %x, want %x", got, want)
	}
}

// An only replica keeps the segments after an unsynced gap, unless a marker may be missing.
func TestGapInOnlyReplica(t *testing.T) {
	for transactional, want := range map[bool]kafka.Offset{false: 3, true: 1} {
		fsys, c := memfs.New(), DefaultConfig()
		c.OnlyReplica, c.SegmentBytes = true, 100
		d, l := faultLog(t, fsys, c)
		for sequence := range int32(3) {
			o := recordtest.Sequenced(8, sequence)
			o.ProducerEpoch, o.Transactional = 0, transactional
			appendBatch(t, l, recordtest.Batch(t, o, 1000, "v"), record.Client, 1000)
		}
		must(t, d.Abandon())
		removeSegment(t, fsys, 1)
		if _, l, r := reopen(t, fsys, c); l.EndOffset() != want {
			t.Errorf("transactional %t: the log ends at %d, want %d: %v", transactional, l.EndOffset(), want, r.Notes)
		}
	}
}

func TestOnlyReplicaDoesNotEndWithGap(t *testing.T) {
	for name, rest := range map[string]func([]byte) []byte{
		"empty":        func([]byte) []byte { return nil },
		"preallocated": func([]byte) []byte { return make([]byte, 4096) },
		"torn":         func(b []byte) []byte { return b[:len(b)-1] },
	} {
		fsys, c := memfs.New(), DefaultConfig()
		c.OnlyReplica, c.SegmentBytes = true, 100
		d, l := faultLog(t, fsys, c)
		for sequence := range int32(3) {
			appendBatch(t, l, recordtest.Batch(t, recordtest.Sequenced(8, sequence), 1000, "v"), record.Client, 1000)
		}
		must(t, d.Abandon())
		removeSegment(t, fsys, 1)
		edit(t, fsys, "d/f-0/"+logfile.SegmentName(2, logfile.LogSuffix), rest)
		if _, l, r := reopen(t, fsys, c); l.EndOffset() != 1 {
			t.Errorf("%s: the log ends at %d: %v", name, l.EndOffset(), r.Notes)
		}
	}
}

// logFiles returns the names of all .log files, including those that were set aside or deleted.
func logFiles(t *testing.T, fsys *memfs.FS) []string {
	t.Helper()
	var out []string
	for name := range contents(t, fsys, "d/f-0") {
		if strings.Contains(name, logfile.LogSuffix) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// TestGapAbove tests a gap above the recovery point, which a power failure may have caused. The log
// should end before the gap. The segments after it must be set aside unchanged, each time under a
// new name. The next recovery should have nothing left to do.
func TestGapAbove(t *testing.T) {
	c := DefaultConfig()
	c.SegmentBytes = 1000
	fsys := memfs.New()
	d, _, bases := segmented(t, fsys, c)
	for round := 1; round <= 2; round++ {
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
		removeSegment(t, fsys, bases[2])
		before := contents(t, fsys, "d/f-0")
		var l *Log
		var r Recovery
		d, l, r = reopen(t, fsys, c)
		if l.EndOffset() != bases[2] || r.DroppedSegments != len(bases)-3 {
			t.Fatalf("round %d: the log ends at %d, %d segments behind: %v", round, l.EndOffset(), r.DroppedSegments, r.Notes)
		}
		if n := fmt.Sprint(r.Notes); !strings.Contains(n, "log has a gap") || !strings.Contains(n, "d/f-0/"+logfile.SegmentName(bases[1], logfile.LogSuffix)) || !strings.Contains(n, logfile.AsideSuffix) {
			t.Errorf("round %d: notes %s", round, n)
		}
		after := contents(t, fsys, "d/f-0")
		for _, base := range bases[3:] {
			name := logfile.SegmentName(base, logfile.LogSuffix)
			aside := name + logfile.AsideSuffix
			if round == 2 {
				aside += ".2"
			}
			if _, there := after[name]; there || !bytes.Equal(before[name], after[aside]) {
				t.Errorf("round %d: %s is not as a whole %s", round, name, aside)
			}
			for _, suffix := range []string{logfile.IndexSuffix, logfile.TimeIndexSuffix, logfile.SnapshotSuffix} {
				if _, there := after[logfile.SegmentName(base, suffix)]; there {
					t.Errorf("round %d: %s of segment %d is still there", round, suffix, base)
				}
			}
		}
		if got, err := l.Health().Adopt(); err != nil || len(got) > 0 {
			t.Errorf("round %d: gaps %v, %v", round, got, err)
		}
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
		d, l, r = reopen(t, fsys, c)
		if l.EndOffset() != bases[2] || r.DroppedSegments > 0 || r.TruncatedBytes > 0 {
			t.Errorf("round %d: a second recovery ends at %d: %v", round, l.EndOffset(), r.Notes)
		}
		// Write the same segments again.
		for l.EndOffset() < bases[len(bases)-1]+1 {
			write(t, l, 1, 100)
		}
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
}

// A follower copies a gap of compaction just when it rolls, and is then killed. Recovery must not
// take that gap for a lost write.
func TestCopiedGapAtRoll(t *testing.T) {
	for _, gap := range []kafka.Offset{1, 50, 1 << 32} {
		c := DefaultConfig()
		c.Compact, c.SegmentBytes = true, 100
		fsys := memfs.New()
		d, l := faultLog(t, fsys, c)
		copyEpoch(t, l, 0, 1)
		copyAt(t, l, 1+gap, 0, 1)
		must(t, d.Abandon())
		if _, l, r := reopen(t, fsys, c); l.EndOffset() != 2+gap {
			t.Errorf("gap of %d: the log ends at %d: %v", gap, l.EndOffset(), r.Notes)
		}
	}
}

// TestReadersWaitAtOldGap loses a segment with an abort marker while there is no list. Consumers
// wait from the first read on, until the gap is known to stay. Other replicas don't.
func TestReadersWaitAtOldGap(t *testing.T) {
	const txn, first, end = 1, 2, 4
	f := func(what string, decide func(*Log, segment.Damage)) {
		s, l := newTxnSample(t, ". 1 | -1 . | 1 +1 | .", false)
		must(t, l.dir.Close(1))
		removeSegment(t, s.fsys, first)
		l = s.start(t)
		want := func(when string, waits bool) {
			t.Helper()
			check := func(who string, err error, waits bool) {
				t.Helper()
				if (err != nil) != waits {
					t.Errorf("%s, %s: %s gets the error %v", what, when, who, err)
				}
			}
			for offset := range s.end {
				slice, err := l.Read(offset, 1, true, s.end)
				check(fmt.Sprint("a read at ", offset), err, waits && offset >= first && offset < end)
				if offset == txn || offset == end {
					_, err = l.AbortedTxns(nil, &slice)
					check(fmt.Sprint("read_committed at ", offset), err, waits && offset == txn)
				}
				slice.Release()
			}
			slice, err := l.ReadToCopy(disk.Upkeep, first, 1, true, s.end)
			check("a replica", err, false)
			slice.Release()
			_, _, err = l.OffsetForTimestamp(2000, s.end)
			check("a search by time", err, waits)
		}
		want("before the scan", true)
		l.Health().CheckSuspectsNow()
		want("after the scan", true)
		if ds := l.Damage(); len(ds) != 1 || ds[0].Kind != segment.Gap {
			t.Fatalf("%s: the damage is %+v", what, ds)
		}
		decide(l, l.Damage()[0])
		want("in the end", false)
	}
	f("no replica has it", func(l *Log, d segment.Damage) { must(t, l.Health().Accept(d, time.UnixMilli(1000))) })
	f("a cleaner has left it", func(l *Log, d segment.Damage) { l.Health().RaiseBorder(d) })
}

// The gaps of a compacted log stop nobody. If only the batches show a former cleaner, a scan does.
func TestReadersPassCompactedGaps(t *testing.T) {
	for _, compacted := range []bool{true, false} {
		s, l := newTxnSample(t, ". _ 1 | . | +1 . | .", true)
		must(t, l.dir.Close(1))
		removeSegment(t, s.fsys, 3)
		s.config.Compact = compacted
		l = s.start(t)
		if !compacted {
			_ = s.consume(t, "before the scan", l, 0, 1)
			l.Health().CheckSuspectsNow()
		}
		must(t, s.consume(t, fmt.Sprint("compacted=", compacted), l, 0, 1))
	}
}

// A search for markers may begin within a transaction. It has left no segment then.
func TestSearchBeginsAfterOldGap(t *testing.T) {
	s, l := newTxnSample(t, ". 1 | -1 . | 1 +1 | .", false)
	must(t, l.dir.Close(1))
	removeSegment(t, s.fsys, 2)
	r := s.start(t).BatchesFrom(4)
	defer r.Close()
	if h, err := r.nextChecked(true); err != nil || h.BaseOffset() != 4 {
		t.Errorf("the search doesn't begin after the gap: %v", err)
	}
}

// Only the first start after another program reads the ends of its segments. A segment before a gap
// stays adopted, so that consumers wait there.
func TestAdoptRemembersEnds(t *testing.T) {
	c, fsys := DefaultConfig(), memfs.New()
	c.SegmentBytes = 1000
	d, _, bases := segmented(t, fsys, c)
	must(t, d.Close(-1))
	removeSegment(t, fsys, bases[2])
	d, l, _ := reopen(t, fsys, c)
	_, err := l.Health().Adopt()
	must(t, errors.Join(err, d.Close(-1)))

	_, l, _ = reopen(t, fsys, c)
	var adopted []kafka.Offset
	for _, s := range l.view.Load().segments {
		if s.Expected(0).Adopted {
			adopted = append(adopted, s.Base)
		}
	}
	if want := bases[1:2]; !slices.Equal(adopted, want) {
		t.Errorf("the segments %v are still adopted, want %v", adopted, want)
	}
}
