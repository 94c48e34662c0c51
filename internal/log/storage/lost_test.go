package storage

// These tests lose a derived file, and add a second circumstance that the file would have
// explained.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// lose replaces a file by what is left of it. nil removes it.
func lose(t *testing.T, fsys *memfs.FS, name string, left func(derivedFile, []byte) []byte) {
	b, err := fsys.ReadFile(name, 1<<20)
	must(t, err, fsys.Remove(name))
	b = left(derivedFile{entry: 1}, b)
	if b != nil {
		put(t, fsys, name, b)
	}
}

// Compaction has removed only the ends of segments, so they look like those after a power failure.
// The topic is no longer compacted.
func TestGapOfEarlierCompaction(t *testing.T) {
	for _, files := range [][]string{{logfile.RecoveryPointsFile}, {logfile.CleanerOffsetsFile}, {logfile.RecoveryPointsFile, logfile.CleanerOffsetsFile}} {
		for _, loss := range losses {
			fsys := memfs.New()
			d, l := faultLog(t, fsys, compactedConfig())
			for i, key := range strings.Split("abxcdxefxghxi", "") {
				r := record.NewBuilder(recordtest.Plain())
				r.Append(1000, []byte(key), []byte(numberedValue(int64(i))))
				b, err := r.Build()
				must(t, err)
				appendBatch(t, l, b, record.Client, 1000)
			}
			l.SetHighWatermark(13)
			r, err := l.CleanRange(time.UnixMilli(2000))
			must(t, err)
			cleaner, err := NewCleaner(CleanerOptions{DedupeBytes: 1 << 20, LoadFactor: 0.9})
			must(t, err)
			_, err = cleaner.Clean(l, r, time.UnixMilli(2000))
			must(t, err, d.Checkpoints().WriteCleanedOffsets())
			_, err = l.RemoveDeleted(time.UnixMilli(2000))
			size := l.Size()
			must(t, err, d.Abandon())
			for _, name := range files {
				lose(t, fsys, "d/"+name, loss.left)
			}
			for start := range 2 { // the second start finds the checkpoint that the first one wrote
				d, l, found := reopen(t, fsys, deletionConfig())
				if l.EndOffset() != 13 || l.Size() != size {
					t.Errorf("%v %s, start %d: the log ends at %d: %v", files, loss.name, start, l.EndOffset(), found.Notes)
					break
				}
				must(t, d.Checkpoints().WriteRecoveryPoints(), d.Abandon())
			}
		}
	}
}

// Without a recovery point and a list of segments, a damaged batch may be an old one. The bytes
// that are truncated must be kept, also if the power fails during the recovery. Only a torn end of
// the log is dropped.
func TestTruncatedBytesAreKept(t *testing.T) {
	c := deletionConfig()
	f := func(what string, base kafka.Offset, batch int, kept bool, damage func(b []byte) []byte) {
		name, end := "d/f-0/"+logfile.SegmentName(base, logfile.LogSuffix), base+kafka.Offset(batch)
		var tail []byte
		t.Run(what, deletion{
			prepare: func(t *testing.T, fsys *memfs.FS) {
				d, l := faultLog(t, fsys, c)
				numbered(t, l, 9)
				must(t, l.Flush(9), d.Abandon(), removeList(fsys), fsys.RemoveAll("d/"+logfile.RecoveryPointsFile))
				edit(t, fsys, name, func(b []byte) []byte {
					at := len(b) / 3 * batch
					tail = damage(b[at:])
					return append(b[:at:at], tail...)
				})
			},
			act: start(c),
			check: func(t *testing.T, fsys *memfs.FS, _ bool) {
				has(c, 0, end)(t, fsys, true)
				if got := contents(t, fsys, "d/f-0")[logfile.SegmentName(end, logfile.LogSuffix)+logfile.AsideSuffix]; bytes.Equal(got, tail) != kept {
					t.Errorf("%d of %d bytes are kept", len(got), len(tail))
				}
			},
		}.run)
	}
	flip := func(at int) func([]byte) []byte { return func(b []byte) []byte { b[at] ^= 1; return b } }
	f("later segments", 3, 2, true, flip(100))
	f("later batches", 6, 1, true, flip(100))
	f("a length beyond the end", 6, 0, true, flip(9))
	f("a torn end", 6, 2, false, func(b []byte) []byte { return b[:100] })
}

// Kafka writes empty snapshots if it finds none after a clean shutdown. They have valid checksums,
// but lack the open transactions.
func TestEmptySnapshotsDontHideAbortedRecords(t *testing.T) {
	for _, lost := range []string{logfile.TxnIndexSuffix, "index"} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprint(lost, clean), func(t *testing.T) {
				fsys, c := memfs.New(), deletionConfig()
				d, l := faultLog(t, fsys, c)
				data := func(id kafka.ProducerID, sequence int32) {
					o := recordtest.Sequenced(id, sequence)
					o.ProducerEpoch, o.Transactional = 0, true
					appendBatch(t, l, recordtest.Batch(t, o, 1000, strings.Repeat("v", 600)), record.Client, 1000)
				}
				abort := func(id kafka.ProducerID) {
					appendBatch(t, l, record.MarkerBatch(0, 0, 1000, id, 0, record.Marker{Type: record.Abort}), record.Coordinator, 1000)
				}
				// Each batch of data begins a segment. The entry of 9 must not end the search for
				// 8.
				data(8, 0)
				data(9, 0)
				abort(9)
				data(8, 1)
				abort(8)
				if clean {
					must(t, d.Close(1))
				} else {
					must(t, d.Abandon())
				}
				for name := range contents(t, fsys, "d/f-0") {
					if strings.HasSuffix(name, logfile.SnapshotSuffix) {
						edit(t, fsys, "d/f-0/"+name, func([]byte) []byte { return logfile.EncodeSnapshot(nil) })
					} else if strings.HasSuffix(name, lost) {
						must(t, fsys.Remove("d/f-0/"+name))
					}
				}
				if !clean { // recovery starts in the second segment, with its snapshot
					must(t, fsys.RemoveAll("d/"+logfile.RecoveryPointsFile))
					put(t, fsys, "d/"+logfile.RecoveryPointsFile, []byte("0\n1\nf 0 2\n"))
				}
				_, l, _ = reopen(t, fsys, c)
				l.SetHighWatermark(5)
				s, err := l.Read(0, 1, true, 5)
				must(t, err)
				defer s.Release()
				if got, err := l.AbortedTxns(nil, &s); err != nil || !slices.Contains(got, AbortedTxn{8, 0}) {
					t.Error(got, err)
				}
			})
		}
	}
}
