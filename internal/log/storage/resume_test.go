package storage

// These tests verify what a start after a crash reads, truncates and rejects.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var faultDir = logfile.PartitionDir{Name: "f-0", Partition: faultPartition}

// reopen opens the log of faultLog after its process was killed.
func reopen(t *testing.T, fsys *memfs.FS, c Config) (*Dir, *Log, Recovery) {
	t.Helper()
	d := newDir(t, fsys)
	l, r, err := d.Open(faultDir, c, time.UnixMilli(0))
	if err != nil {
		t.Fatal(err)
	}
	return d, l, r
}

func write(t *testing.T, l *Log, batches, size int) {
	t.Helper()
	for range batches {
		if _, err := plain(l, size); err != nil {
			t.Fatal(err)
		}
	}
}

// edit changes the content of a file.
func edit(t *testing.T, fsys *memfs.FS, name string, change func(b []byte) []byte) {
	t.Helper()
	b, err := fsys.ReadFile(name, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	b = change(bytes.Clone(b))
	if err := fsys.Remove(name); err != nil {
		t.Fatal(err)
	}
	f, err := fsys.Create(name)
	if err == nil {
		_, err = f.WriteAt(b, 0)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// resumable creates a log and kills its process. Four fifths of the last segment are below the
// recovery point. The segment contains batches without a producer id, of an idempotent producer,
// and of a transactional producer that aborted every second transaction. base is the segment's base
// offset, which is 0 unless second is set. There are producer snapshots at base, if it isn't 0, and
// at middle. point is the recovery point.
func resumable(t *testing.T, second bool) (fsys *memfs.FS, base, middle, point kafka.Offset) {
	t.Helper()
	fsys = memfs.New()
	c := DefaultConfig()
	d, l := faultLog(t, fsys, c)
	r := rand.New(rand.NewPCG(1, 2))
	sequences := map[kafka.ProducerID]int32{}
	// grow appends until the log ends at end. Every tenth batch is a marker that ends a
	// transaction.
	grow := func(end kafka.Offset) {
		for l.EndOffset() < end {
			now := 1000 + l.EndOffset() // must increase, or else the time index has only one entry
			o := record.DefaultBatchOptions(0)
			id := kafka.ProducerID(7 + l.EndOffset()%3)
			if l.EndOffset() == 5 {
				id = 10 // this producer writes only once
			}
			if id > 7 {
				o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = id, 0, sequences[id], id == 9
			}
			if l.EndOffset()%10 == 9 {
				m := record.Marker{Type: []record.ControlType{record.Abort, record.Commit}[l.EndOffset()/10%2], CoordinatorEpoch: 1}
				appendBatch(t, l, record.MarkerBatch(0, 0, now, 9, 0, m), record.Coordinator, now)
				continue
			}
			b := record.NewBuilder(o)
			b.Append(now, nil, make([]byte, 500+r.IntN(500)))
			batch, err := b.Build()
			if err != nil {
				t.Fatal(err)
			}
			appendBatch(t, l, batch, record.Client, now)
			sequences[id]++
		}
	}
	if second {
		grow(20)
		c.SegmentBytes = int32(l.Size())
		l.SetConfig(c)
		grow(21)
		l.SetConfig(DefaultConfig())
	}
	base = l.view.Load().active().Base
	grow(base + 103)
	middle = l.EndOffset()
	l.mu.Lock()
	err := l.snapshots.takeLocked(l.producers) // as in a clean shutdown
	l.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	grow(base + 200)
	if err := errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints()); err != nil {
		t.Fatal(err)
	}
	point = l.EndOffset()
	grow(base + 240)
	l.mu.Lock()
	// This snapshot is above the recovery point, so it can't be trusted at startup.
	err = l.snapshots.takeLocked(l.producers)
	l.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	grow(base + 250)
	// Write the buffered entries.
	if err := l.view.Load().active().SyncIndexes(); err != nil {
		t.Fatal(err)
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	return fsys, base, middle, point
}

func appendBatch(t *testing.T, l *Log, b record.Batch, origin record.Origin, now int64) {
	t.Helper()
	v := recordtest.Validate(t, b, l.Config().Validation(l.Partition(), origin, time.UnixMilli(now)))
	defer v.Release()
	if _, err := l.AppendAsLeader(v, LeaderAppend{Now: time.UnixMilli(now), LeaderEpoch: 1, Origin: origin}); err != nil {
		t.Fatal(err)
	}
}

// learned describes the state of a log's active segment and its producers after startup.
func learned(t *testing.T, l *Log) string {
	t.Helper()
	s := l.view.Load().active()
	return fmt.Sprintf("%s; producers %+v, unstable %d; epochs %v", s.Describe(), l.producers.Entries(), l.producers.FirstUnstable(), l.Epochs())
}

// TestResume damages files of a segment that is mostly below the recovery point. Recovery should
// read little more than the part above the recovery point. It should still write the same files and
// arrive at the same state as a recovery that reads everything.
func TestResume(t *testing.T) {
	t.Parallel()
	// Limits for the number of bytes that recovery may read. About 37,500 bytes are above the
	// recovery point.
	const little, some, all = 60_000, 160_000, 1 << 30
	keep := func(b []byte) []byte { return b }
	cut := func(part, width int) func(b []byte) []byte {
		return func(b []byte) []byte { return b[:len(b)/part/width*width] }
	}
	// Kafka leaves zeros at the end because it preallocates its indexes.
	zeros := func(b []byte) []byte { return append(b, make([]byte, 10<<20/24*24-len(b))...) }
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	// field changes one number in the entry at one third of the index.
	field := func(width, at, size int, change func(before, old uint64) uint64) func(b []byte) []byte {
		number := func(b []byte) uint64 {
			if size == 8 {
				return binary.BigEndian.Uint64(b)
			}
			return uint64(binary.BigEndian.Uint32(b))
		}
		return func(b []byte) []byte {
			e := b[len(b)/3/width*width+at:]
			n := change(number(b[len(b)/3/width*width-width+at:]), number(e))
			if size == 8 {
				binary.BigEndian.PutUint64(e, n)
			} else {
				binary.BigEndian.PutUint32(e, uint32(n))
			}
			return b
		}
	}
	same := func(before, _ uint64) uint64 { return before }
	for _, c := range []struct {
		name   string
		suffix string // of the damaged file
		at     string // for a snapshot: base or middle
		damage func(b []byte) []byte
		most   int64
	}{
		{"as they were", logfile.IndexSuffix, "", keep, little},
		{"an offset index with zeros behind, as Kafka leaves it", logfile.IndexSuffix, "", zeros, little},
		{"a time index with zeros behind, as Kafka leaves it", logfile.TimeIndexSuffix, "", zeros, little},
		{"an offset index that lost its end", logfile.IndexSuffix, "", cut(2, 8), some},
		{"a time index that lost its end", logfile.TimeIndexSuffix, "", cut(2, 12), some},
		{"a time index that lost all", logfile.TimeIndexSuffix, "", cut(99, 12), all},
		{"no offset index", logfile.IndexSuffix, "", nil, all},
		{"no time index", logfile.TimeIndexSuffix, "", nil, all},
		{"an offset index that lost a block", logfile.IndexSuffix, "", func(b []byte) []byte { clear(b[80:160]); return b }, some},
		{"an offset index torn inside of an entry", logfile.IndexSuffix, "", func(b []byte) []byte { return b[:len(b)-3] }, little},
		{"the position of the entry before", logfile.IndexSuffix, "", field(8, 4, 4, same), some},
		{"the offset of the entry before", logfile.IndexSuffix, "", field(8, 0, 4, same), some},
		{"a position beyond the log", logfile.IndexSuffix, "", field(8, 4, 4, func(_, _ uint64) uint64 { return 1 << 30 }), some},
		{"the timestamp of the entry before", logfile.TimeIndexSuffix, "", field(12, 0, 8, same), some},
		{"an offset below that of the entry before", logfile.TimeIndexSuffix, "", field(12, 8, 4, func(before, _ uint64) uint64 { return before - 1 }), some},
		{"offsets of another log", logfile.IndexSuffix, "", func(b []byte) []byte {
			// Change the entries above the recovery point, and 6 below it.
			for i := len(b) * 2 / 3 / 8 * 8; i < len(b); i += 8 {
				binary.BigEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:])+1)
			}
			return b
		}, some},
		{"a transaction index without its last block", logfile.TxnIndexSuffix, "", func(b []byte) []byte { clear(b[len(b)/2/34*34:]); return b }, all},
		{"a transaction index of zeros", logfile.TxnIndexSuffix, "", func([]byte) []byte { return make([]byte, logfile.AbortedEntrySize) }, all},
		{"a transaction index that is torn", logfile.TxnIndexSuffix, "", func(b []byte) []byte { return b[:len(b)-1] }, all},
		{"a transaction index without what is above the recovery point", logfile.TxnIndexSuffix, "", func(b []byte) []byte { return b[:len(b)-3*34] }, little},
		{"no snapshot in the middle", logfile.SnapshotSuffix, "middle", nil, little},
		{"a bad snapshot in the middle", logfile.SnapshotSuffix, "middle", flip, little},
		{"no snapshot at the beginning", logfile.SnapshotSuffix, "base", nil, little},
		{"a bad snapshot at the beginning", logfile.SnapshotSuffix, "base", flip, all},
	} {
		for _, second := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, second segment %v", c.name, second), func(t *testing.T) {
				fsys, base, middle, point := resumable(t, second)
				if c.at == "base" && !second {
					return // there is no snapshot at offset 0
				}
				file := "d/f-0/" + logfile.SegmentName(map[string]kafka.Offset{"": base, "base": base, "middle": middle}[c.at], c.suffix)
				if c.damage == nil {
					if err := fsys.Remove(file); err != nil {
						t.Fatal(err)
					}
				} else {
					edit(t, fsys, file, c.damage)
				}
				d, l, r := reopen(t, fsys, DefaultConfig())
				if got := d.RecoveredBytes(); got > c.most || got < 36_000 || (c.most == all && got < l.view.Load().active().Size()) {
					t.Errorf("recovery read %d of %d bytes", got, l.Size())
				}
				for offset := range base + 250 {
					s, err := l.Read(offset, 1, true, base+250)
					if err != nil || s.Len() == 0 {
						t.Fatalf("read at %d: %v", offset, err)
					}
					s.Release()
				}
				if l.RecoveryPoint() != point || r.TruncatedBytes > 0 {
					t.Errorf("recovery point %d, was %d; %+v", l.RecoveryPoint(), point, r)
				}
				got, knows := contents(t, fsys, "d/f-0"), learned(t, l)
				if err := d.Abandon(); err != nil {
					t.Fatal(err)
				}
				edit(t, fsys, "d/"+logfile.RecoveryPointsFile, func([]byte) []byte { return []byte("0\n0\n") })
				if err := fsys.Remove("d/f-0/" + logfile.SegmentName(base+250, logfile.SnapshotSuffix)); err != nil {
					t.Fatal(err)
				}
				_, l, _ = reopen(t, fsys, DefaultConfig())
				if want := learned(t, l); knows != want {
					t.Errorf("knows %s\nreading all %s", knows, want)
				}
				want := contents(t, fsys, "d/f-0")
				for name := range want {
					if c.at == "base" && name == logfile.SegmentName(base, logfile.SnapshotSuffix) {
						continue // only a recovery of the previous segment writes this file
					}
					if !bytes.Equal(got[name], want[name]) {
						t.Errorf("%s has %d bytes, made anew from all it has %d or others", name, len(got[name]), len(want[name]))
					}
				}
				for name := range got {
					if _, ok := want[name]; !ok {
						t.Errorf("left over: %s", name)
					}
				}
			})
		}
	}
}

// TestResumeAgain removes the segment before the last one, as retention would. One producer is then
// known only from snapshots. Whether or not these are damaged, the next recovery should produce the
// same result as this one.
func TestResumeAgain(t *testing.T) {
	for name, damage := range map[string]func(fsys *memfs.FS, base, middle string){
		"as they were":               func(*memfs.FS, string, string) {},
		"none at the beginning":      func(fsys *memfs.FS, base, _ string) { fsys.Remove(base) },
		"a bad one at the beginning": func(fsys *memfs.FS, base, _ string) { fsys.FlipBit(base, 99) },
		"none in the middle":         func(fsys *memfs.FS, _, middle string) { fsys.Remove(middle) },
		"a bad one in the middle":    func(fsys *memfs.FS, _, middle string) { fsys.FlipBit(middle, 99) },
	} {
		t.Run(name, func(t *testing.T) {
			fsys, base, middle, _ := resumable(t, true)
			for _, suffix := range segment.Suffixes {
				if err := fsys.Remove("d/f-0/" + logfile.SegmentName(0, suffix)); err != nil && !logfile.IsNotExist(err) {
					t.Fatal(err)
				}
			}
			must(t, removeList(fsys))
			damage(fsys, "d/f-0/"+logfile.SegmentName(base, logfile.SnapshotSuffix), "d/f-0/"+logfile.SegmentName(middle, logfile.SnapshotSuffix))
			d, l, _ := reopen(t, fsys, DefaultConfig())
			known := strings.Contains(fmt.Sprintf("%+v", l.producers.Entries()), "ProducerID:10")
			if want := !strings.Contains(name, "beginning"); known != want {
				t.Errorf("the producer of the segment before is known: %v, want %v", known, want)
			}
			before := learned(t, l)
			if err := d.Abandon(); err != nil {
				t.Fatal(err)
			}
			_, l, _ = reopen(t, fsys, DefaultConfig())
			if after := learned(t, l); after != before {
				t.Errorf("knows %s\nbefore %s", after, before)
			}
		})
	}
}

// TestResumeShorterLog tests a log file that has lost synced records still included in a snapshot.
// Only the remaining records may be taken into account.
func TestResumeShorterLog(t *testing.T) {
	fsys, base, middle, point := resumable(t, true)
	edit(t, fsys, "d/f-0/"+logfile.SegmentName(base, logfile.LogSuffix), func(b []byte) []byte {
		rest := b
		for len(rest) > len(b)*7/10 {
			batch, next, err := record.Next(rest)
			if err != nil || batch == nil {
				t.Fatal(err)
			}
			rest = next
		}
		return b[:len(b)-len(rest)]
	})
	d, l, r := reopen(t, fsys, DefaultConfig())
	end := l.EndOffset()
	if end >= middle || end < base+20 || !strings.Contains(fmt.Sprint(r.Notes), fmt.Sprintf("that were synced; a file may be missing [end %d syncedTo %d ", end, point)) {
		t.Errorf("the log ends at %d; %v", end, r.Notes)
	}
	before := learned(t, l)
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	edit(t, fsys, "d/"+logfile.RecoveryPointsFile, func([]byte) []byte { return []byte("0\n0\n") })
	_, l, _ = reopen(t, fsys, DefaultConfig())
	if after := learned(t, l); after != before {
		t.Errorf("knows %s\nreading all %s", before, after)
	}
}

// TestResumeLeavesUnread damages a batch in the part of a segment that recovery doesn't read.
// Reading that batch should fail, and all other reads should succeed.
func TestResumeLeavesUnread(t *testing.T) {
	fsys := memfs.New()
	d, l := faultLog(t, fsys, DefaultConfig())
	write(t, l, 100, 500)
	if err := errors.Join(l.Flush(100), d.Checkpoints().WriteRecoveryPoints(), l.view.Load().active().SyncIndexes()); err != nil {
		t.Fatal(err)
	}
	write(t, l, 20, 500)
	const bad = 30
	at := l.Size() / 120 * bad
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	if err := fsys.FlipBit("d/f-0/"+logfile.SegmentName(0, logfile.LogSuffix), (at+100)*8); err != nil {
		t.Fatal(err)
	}
	_, l, _ = reopen(t, fsys, DefaultConfig())
	for offset := range l.EndOffset() {
		s, err := l.Read(offset, 1, true, 120)
		var c *logfile.CorruptError
		switch {
		case offset != bad && (err != nil || s.Len() == 0):
			t.Errorf("read at %d: %v", offset, err)
		case offset == bad && (!errors.As(err, &c) || c.Position != at):
			t.Errorf("read of the bad batch: %d bytes, %v", s.Len(), err)
		}
		s.Release()
	}
}

// shortSegments returns a log with n short segments of a few batches each.
func shortSegments(t *testing.T, n int) (*memfs.FS, Config, *Dir, *Log) {
	t.Helper()
	fsys := memfs.New()
	c := DefaultConfig()
	c.SegmentBytes = 1500
	d, l := faultLog(t, fsys, c)
	for len(l.view.Load().segments) < n {
		write(t, l, 1, 300)
	}
	return fsys, c, d, l
}

// TestRecoveryPointAtBorder tests a recovery point between two segments. It may have been written
// when only the first segment existed, whose indexes were not synced yet.
func TestRecoveryPointAtBorder(t *testing.T) {
	fsys, c, d, l := shortSegments(t, 2)
	border := l.view.Load().segments[1].Base
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	put(t, fsys, "d/"+logfile.RecoveryPointsFile, fmt.Appendf(nil, "0\n1\nf 0 %d\n", border))
	const times = "00000000000000000000.timeindex"
	want := contents(t, fsys, "d/f-0")[times]
	edit(t, fsys, "d/f-0/"+times, func(b []byte) []byte { return nil })
	syncAll(t, fsys)
	d, l, _ = reopen(t, fsys, c)
	if got := contents(t, fsys, "d/f-0")[times]; len(want) == 0 || !bytes.Equal(got, want) {
		t.Errorf("the time index is %x, was %x", got, want)
	}
	// The recovery point may advance only after the rebuilt index is durable.
	if err := errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints()); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(8) {
		after := fsys.Crash(rand.New(rand.NewPCG(seed, 3)))
		if got := contents(t, after, "d/f-0")[times]; !bytes.Equal(got, want) {
			t.Errorf("after a flush and a power cut the time index is %x, was %x", got, want)
		}
	}
}

// syncAll makes all existing data durable.
// TestResumeAtDamagedTimestamp raises the timestamp of the batch at which recovery would start. The
// time index then seems to be behind that very batch. Recovery must end, and find the damage.
func TestResumeAtDamagedTimestamp(t *testing.T) {
	fsys, c := memfs.New(), DefaultConfig()
	c.IndexIntervalBytes = 1
	d, l := faultLog(t, fsys, c)
	var last int64
	for now := range int64(4) {
		last = l.Size()
		appendBatch(t, l, recordtest.Batch(t, record.DefaultBatchOptions(0), 1000+now, "v"), record.Client, 1000)
	}
	must(t, l.view.Load().active().WriteIndexes(), l.Flush(4), d.Checkpoints().WriteRecoveryPoints(), d.Abandon())
	edit(t, fsys, l.path+"/"+logfile.SegmentName(0, logfile.LogSuffix), func(b []byte) []byte {
		b[last+36] ^= 1 // in the maximum timestamp
		return b
	})
	fsys.SetFault(memfs.FailNth(100_000, errors.New("recovery doesn't end"), func(memfs.Op) bool { return true }))
	_, l, err := startLogs(fsys, c)
	if err != nil || l.EndOffset() != 3 || !l.Incomplete() {
		t.Errorf("the damaged batch isn't truncated as a torn tail (%v)", err)
	}
}

func syncAll(t *testing.T, fsys *memfs.FS) {
	t.Helper()
	s, err := fsys.OpenSyncer(".")
	if err == nil {
		err = errors.Join(s.SyncAll(), s.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestRecoveryIsCut damages a file and simulates a power failure after each disk call of the
// recovery. The next recovery should produce the same result as an uninterrupted one.
func TestRecoveryIsCut(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(t *testing.T, fsys *memfs.FS, name func(suffix string) string){
		"a torn transaction index": func(t *testing.T, fsys *memfs.FS, name func(string) string) {
			edit(t, fsys, name(logfile.TxnIndexSuffix), func(b []byte) []byte { return b[:len(b)-1] })
		},
		"a torn transaction index of the segment before": func(t *testing.T, fsys *memfs.FS, _ func(string) string) {
			edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.TxnIndexSuffix), func(b []byte) []byte { return b[:len(b)-1] })
		},
		"no offset index": func(t *testing.T, fsys *memfs.FS, name func(string) string) {
			if err := fsys.Remove(name(logfile.IndexSuffix)); err != nil {
				t.Fatal(err)
			}
		},
		"a time index that lost its end": func(t *testing.T, fsys *memfs.FS, name func(string) string) {
			edit(t, fsys, name(logfile.TimeIndexSuffix), func(b []byte) []byte { return b[:len(b)/2/12*12] })
		},
		"a torn tail": func(t *testing.T, fsys *memfs.FS, name func(string) string) {
			edit(t, fsys, name(logfile.LogSuffix), func(b []byte) []byte { return b[:len(b)-100] })
		},
	} {
		t.Run(name, func(t *testing.T) {
			var want string
			// first returns the files of the segment before the last one.
			first := func(fsys *memfs.FS) (out string) {
				all := contents(t, fsys, "d/f-0")
				for _, suffix := range segment.Suffixes {
					out += fmt.Sprintf("; %s %x", suffix, all[logfile.SegmentName(0, suffix)])
				}
				return out
			}
			for cut := 0; ; cut++ {
				fsys, base, _, _ := resumable(t, true)
				damage(t, fsys, func(suffix string) string { return "d/f-0/" + logfile.SegmentName(base, suffix) })
				syncAll(t, fsys)
				if cut == 0 {
					d, l, _ := reopen(t, fsys, DefaultConfig())
					want = learned(t, l) + first(fsys)
					if err := d.Abandon(); err != nil {
						t.Fatal(err)
					}
					continue
				}
				d := newDir(t, fsys)
				fsys.FailPowerAfter(cut - 1)
				_, _, err := d.Open(faultDir, DefaultConfig(), time.UnixMilli(0))
				for seed := range uint64(3) {
					after := fsys.Crash(rand.New(rand.NewPCG(seed, uint64(cut))))
					_, l, _ := reopen(t, after, DefaultConfig())
					if got := learned(t, l) + first(after); got != want {
						t.Fatalf("cut after %d calls: knows %s\nwant %s", cut, got, want)
					}
				}
				if err == nil {
					if cut < 5 {
						t.Errorf("only %d calls", cut)
					}
					return
				}
			}
		})
	}
}

// TestBadMarkerBelowRecoveryPoint damages a marker between the newest snapshot and the offset from
// which recovery reads everything. In that range recovery reads only headers, except for markers,
// which it reads completely. It should reject the damaged marker.
func TestBadMarkerBelowRecoveryPoint(t *testing.T) {
	fsys, _, middle, _ := resumable(t, false)
	marker := middle/10*10 + 19
	edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.LogSuffix), func(b []byte) []byte {
		for rest := b; ; {
			batch, next, err := record.Next(rest)
			if err != nil || batch == nil {
				t.Fatal(err)
			}
			if batch.BaseOffset() == marker {
				batch[len(batch)-2] ^= 1 // the coordinator's epoch
				return b
			}
			rest = next
		}
	})
	opensDamaged(t, fsys, DefaultConfig(), marker, false)
}

// TestRebuildTrustedSegment rebuilds the files of a segment below the recovery point with more
// index entries than are buffered in memory. The rebuilt files should be identical to the original
// ones.
func TestRebuildTrustedSegment(t *testing.T) {
	fsys := memfs.New()
	c := DefaultConfig()
	c.IndexIntervalBytes = 0
	d, l := faultLog(t, fsys, c)
	abortedTxn(t, l, 3*segment.TailEntries)
	c.SegmentBytes = int32(l.Size())
	l.SetConfig(c)
	write(t, l, 3, 100)
	if err := errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints(), d.Abandon()); err != nil {
		t.Fatal(err)
	}
	want := contents(t, fsys, "d/f-0")
	edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.TxnIndexSuffix), func(b []byte) []byte { return b[:len(b)-1] })
	edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.IndexSuffix), func(b []byte) []byte { return append(b, b...) })
	edit(t, fsys, "d/f-0/"+logfile.SegmentName(0, logfile.TimeIndexSuffix), func(b []byte) []byte { return b[:len(b)/2] })
	syncAll(t, fsys)
	_, _, _ = reopen(t, fsys, c)
	// The next start trusts these files, so they must be durable.
	for seed := range uint64(4) {
		got := contents(t, fsys.Crash(rand.New(rand.NewPCG(seed, 1))), "d/f-0")
		for _, suffix := range segment.Suffixes {
			if name := logfile.SegmentName(0, suffix); len(want[name]) == 0 || !bytes.Equal(got[name], want[name]) {
				t.Errorf("%s has %d bytes, had %d or others", name, len(got[name]), len(want[name]))
			}
		}
	}
}

// abortedTxn appends a transaction with n batches and aborts it.
func abortedTxn(t *testing.T, l *Log, n int) {
	t.Helper()
	for i := range n {
		o := record.DefaultBatchOptions(0)
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = 9, 0, int32(i), true
		b := record.NewBuilder(o)
		b.Append(int64(1000+i), nil, make([]byte, 30))
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		appendBatch(t, l, batch, record.Client, int64(1000+i))
	}
	appendBatch(t, l, record.MarkerBatch(0, 0, 5000, 9, 0, record.Marker{Type: record.Abort, CoordinatorEpoch: 1}), record.Coordinator, 5000)
}

// TestShortSegmentBelowRecoveryPoint removes the last batches of a segment in the middle. They were
// synced, so a power failure can't be the cause and the later segments should be kept.
func TestShortSegmentBelowRecoveryPoint(t *testing.T) {
	fsys, c, d, l := shortSegments(t, 3)
	second := l.view.Load().segments[1]
	point := second.Next() - 1
	if err := errors.Join(l.Flush(point), d.Abandon()); err != nil {
		t.Fatal(err)
	}
	put(t, fsys, "d/"+logfile.RecoveryPointsFile, fmt.Appendf(nil, "0\n1\nf 0 %d\n", point))
	one := int(second.Size()) / int(second.Next()-second.Base)
	edit(t, fsys, second.Path(logfile.LogSuffix), func(b []byte) []byte { return b[:len(b)-2*one] })
	end := l.EndOffset()
	_, l, r := reopen(t, fsys, c)
	if l.EndOffset() != end || r.DroppedSegments > 0 || len(l.view.Load().segments) != 3 {
		t.Errorf("the log ends at %d, before at %d: %+v", l.EndOffset(), end, r)
	}
}

// TestBadBatchBelowRecoveryPoint verifies that synced records are never truncated. A log with a
// corrupt batch there should open unchanged. One that is refused for another reason should keep its
// recovery point.
func TestBadBatchBelowRecoveryPoint(t *testing.T) {
	setup := func() (*memfs.FS, map[string][]byte) {
		fsys := memfs.New()
		d, l := faultLog(t, fsys, DefaultConfig())
		write(t, l, 10, 100)
		if err := errors.Join(l.Flush(l.EndOffset()), d.Checkpoints().WriteRecoveryPoints()); err != nil {
			t.Fatal(err)
		}
		write(t, l, 3, 100)
		size := l.Size() / 13
		if err := d.Abandon(); err != nil {
			t.Fatal(err)
		}
		if err := fsys.FlipBit("d/f-0/00000000000000000000.log", (7*size+90)*8); err != nil {
			t.Fatal(err)
		}
		return fsys, contents(t, fsys, "d/f-0")
	}
	fsys, before := setup()
	d, l := opensDamaged(t, fsys, DefaultConfig(), 7, true)
	must(t, d.Abandon())
	if l.EndOffset() != 13 {
		t.Errorf("the log ends at %d", l.EndOffset())
	}
	edit(t, fsys, "d/f-0/"+logfile.PartitionMetadataFile, func([]byte) []byte { return []byte("garbage") })
	d = newDir(t, fsys)
	var c *logfile.CorruptError
	if _, _, err := d.Open(faultDir, DefaultConfig(), time.UnixMilli(0)); !errors.As(err, &c) {
		t.Fatal(err)
	}
	after := contents(t, fsys, "d/f-0")
	if !bytes.Equal(before["00000000000000000000.log"], after["00000000000000000000.log"]) || d.Err() != nil {
		t.Errorf("the file was changed, or the directory failed: %v", d.Err())
	}
	if d.Log(faultPartition) != nil {
		t.Error("the log is there")
	}
	d.Loaded()
	other, err := d.Create(kafka.TopicPartition{Topic: "g"}, kafka.TopicID{2}, DefaultConfig(), time.UnixMilli(0))
	if err != nil {
		t.Fatal(err)
	}
	write(t, other, 3, 10)
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	// After a clean shutdown with other logs, the next start should still distrust this log and
	// know how far it was synced.
	d = newDir(t, fsys)
	if clean, _ := d.Clean(); clean || d.Corruption() != nil {
		t.Error("there is a clean-shutdown mark")
	}
	if _, _, err := d.Open(faultDir, DefaultConfig(), time.UnixMilli(0)); !errors.As(err, &c) {
		t.Fatalf("after a clean stop of the rest: %v", err)
	}
	if d.Corruption() == nil || d.Checkpoints().RecoveryPoint(faultPartition) != 10 {
		t.Error("no doubt, or no recovery point")
	}
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}

	fsys, _ = setup()
	edit(t, fsys, "d/"+logfile.RecoveryPointsFile, func([]byte) []byte { return []byte("0\n0\n") })
	if _, l, _ := reopen(t, fsys, DefaultConfig()); l.EndOffset() != 7 {
		t.Errorf("without its recovery point the log ends at %d", l.EndOffset())
	}
}

// TestTornTail damages the end of a log in every way that a kill may cause. The log should be
// truncated there and serve the records before the damage. It should then accept new records, also
// after a clean shutdown.
func TestTornTail(t *testing.T) {
	config := DefaultConfig()
	config.SegmentBytes = 1500
	size := func(n uint32) func(b []byte, last int) []byte {
		return func(b []byte, last int) []byte { binary.BigEndian.PutUint32(b[last+8:], n); return b }
	}
	r := rand.New(rand.NewPCG(3, 4))
	for name, c := range map[string]struct {
		damage func(b []byte, last int) []byte
		lost   kafka.Offset
	}{
		"the last 7 bytes are missing":      {func(b []byte, last int) []byte { return b[:len(b)-7] }, 1},
		"only 5 bytes of the last are left": {func(b []byte, last int) []byte { return b[:last+5] }, 1},
		"a size that is huge":               {size(0x7fffffff), 1},
		"a size of 0":                       {size(0), 1},
		"a negative size":                   {size(0xffffffff), 1},
		"a size that is a little small":     {size(60), 1},
		"a flipped bit":                     {func(b []byte, last int) []byte { b[last+70] ^= 4; return b }, 1},
		"another magic":                     {func(b []byte, last int) []byte { b[last+16] = 9; return b }, 1},
		"another offset":                    {func(b []byte, last int) []byte { b[last+7]--; return b }, 1},
		"a leader epoch that is lower":      {func(b []byte, last int) []byte { binary.BigEndian.PutUint32(b[last+12:], 0); return b }, 1},
		"zeros in place of the last":        {func(b []byte, last int) []byte { clear(b[last:]); return b }, 1},
		"1 KB of zeros after it":            {func(b []byte, _ int) []byte { return append(b, make([]byte, 1024)...) }, 0},
		"random bytes after it": {func(b []byte, _ int) []byte {
			for range 1000 {
				b = append(b, byte(r.Uint32()))
			}
			return b
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			d, l := faultLog(t, fsys, config)
			for len(l.view.Load().segments) < 3 {
				write(t, l, 1, 300)
			}
			write(t, l, 1, 300)
			v := l.view.Load()
			end, active := l.EndOffset(), v.active()
			if err := errors.Join(l.Flush(v.segments[2].Base), d.Checkpoints().WriteRecoveryPoints()); err != nil {
				t.Fatal(err)
			}
			file := active.Path(logfile.LogSuffix)
			last := int(active.Size() / 2)
			if err := d.Abandon(); err != nil {
				t.Fatal(err)
			}
			// Move the recovery point to the start of the segment.
			edit(t, fsys, "d/"+logfile.RecoveryPointsFile, func([]byte) []byte { return fmt.Appendf(nil, "0\n1\nf 0 %d\n", active.Base) })
			edit(t, fsys, file, func(b []byte) []byte { return c.damage(b, last) })
			var synced string // the last kind of call that changed the segment
			fsys.SetFault(func(op memfs.Op) error {
				if op.Name == file && op.Kind.Changes() {
					synced = op.Kind.String()
				}
				return nil
			})
			d, l, rec := reopen(t, fsys, config)
			fsys.SetFault(nil)
			if synced != "sync" {
				// Bytes that are appended next could complete the bad batch after another power
				// failure.
				t.Errorf("the last call to %s was %q", file, synced)
			}
			if want := end - c.lost; l.EndOffset() != want {
				t.Fatalf("the log ends at %d, want %d (%v)", l.EndOffset(), want, rec.Notes)
			}
			if rec.Recovered > 2 {
				t.Errorf("%d segments were read", rec.Recovered)
			}
			for round := range 2 {
				for offset := range l.EndOffset() {
					s, err := l.Read(offset, 1, true, l.EndOffset())
					if err != nil || s.Len() == 0 {
						t.Fatalf("round %d, read at %d: %v", round, offset, err)
					}
					s.Release()
				}
				next := l.EndOffset()
				if a, err := plain(l, 10); err != nil || a.FirstOffset != next {
					t.Fatalf("round %d, append: %+v, %v", round, a, err)
				}
				if err := d.Close(1); err != nil {
					t.Fatal(err)
				}
				d = newDir(t, fsys)
				if clean, _ := d.Clean(); !clean {
					t.Fatal("no clean-shutdown mark")
				}
				var err error
				if l, rec, err = d.Open(faultDir, config, time.UnixMilli(0)); err != nil || rec.Recovered != 0 || l.EndOffset() != next+1 {
					t.Fatalf("after a clean stop: %v, %+v, end %d", err, rec, l.EndOffset())
				}
			}
		})
	}
}

// TestPreallocate verifies that the file of a new segment has the size segment.bytes. It should be
// truncated to its content when the segment rolls, when the log closes, and by recovery after a
// kill.
func TestPreallocate(t *testing.T) {
	fsys := memfs.New()
	config := DefaultConfig()
	config.SegmentBytes, config.Preallocate = 2000, true
	sizes := func() (out []int) {
		for _, s := range newestFirst(contents(t, fsys, "d/f-0")) {
			out = append(out, len(s))
		}
		return out
	}
	d, l := faultLog(t, fsys, config)
	if got := fmt.Sprint(sizes()); got != "[2000]" {
		t.Fatal(got)
	}
	for len(l.view.Load().segments) < 3 {
		write(t, l, 1, 300)
	}
	full := int(l.view.Load().segments[0].Size())
	check := func(when string, active int) {
		t.Helper()
		if got, want := fmt.Sprint(sizes()), fmt.Sprint([]int{active, full, full}); got != want {
			t.Errorf("%s: files of %s bytes, want %s", when, got, want)
		}
		if l.Size() != int64(2*full)+l.view.Load().active().Size() {
			t.Errorf("%s: the log has %d bytes", when, l.Size())
		}
		for offset := range l.EndOffset() {
			s, err := l.Read(offset, 1<<20, true, l.EndOffset())
			if err != nil || s.Len() == 0 || s.Len() > full {
				t.Errorf("%s: read at %d: %d bytes, %v", when, offset, s.Len(), err)
			}
			s.Release()
		}
	}
	check("running", 2000)
	if err := d.Abandon(); err != nil {
		t.Fatal(err)
	}
	end, one := l.EndOffset(), int(l.view.Load().active().Size())
	d, l, r := reopen(t, fsys, config)
	check("after a kill", one)
	if l.EndOffset() != end || len(r.Notes) > 0 {
		t.Errorf("end %d, want %d; %v", l.EndOffset(), end, r.Notes)
	}
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	d, l, _ = reopen(t, fsys, config)
	for len(l.view.Load().segments) < 4 {
		write(t, l, 1, 300)
	}
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
	if got := sizes(); got[0] != one || got[1] != full {
		t.Errorf("after a clean stop: %v", got)
	}
	d, l, r = reopen(t, fsys, config)
	if r.Recovered != 0 {
		t.Errorf("after a clean stop %d segments were recovered", r.Recovered)
	}
	if err := d.Close(1); err != nil {
		t.Fatal(err)
	}
}

// newestFirst returns the contents of a directory's .log files, in descending order of their base
// offsets.
func newestFirst(files map[string][]byte) (out [][]byte) {
	for i := kafka.Offset(10_000); i >= 0; i-- {
		if b, ok := files[logfile.SegmentName(i, logfile.LogSuffix)]; ok {
			out = append(out, b)
		}
	}
	return out
}
