package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// A record that doesn't fit into memory is found by its time, and compacted like any other.
func TestCleanHugeRecord(t *testing.T) {
	recordtest.SmallMemory(t)
	for _, p := range recordtest.Packings {
		t.Run(p.String(), func(t *testing.T) {
			c := DefaultConfig()
			c.Compact, c.Delete, c.DeleteRetention = true, false, time.Hour
			c.SegmentBytes = 100 // each batch begins a segment
			l, err := newDir(t, memfs.New()).Create(modelPartition, kafka.TopicID{1}, c, cleanNow)
			if err != nil {
				t.Fatal(err)
			}
			add := func(b record.Batch) {
				b.SetBaseOffset(l.EndOffset() + b.BaseOffset())
				v := recordtest.Validate(t, b, record.Options{Origin: record.Replica})
				defer v.Release()
				if _, err := l.AppendAsFollower(v, cleanNow); err != nil {
					t.Fatal(err)
				}
				l.SetHighWatermark(l.EndOffset())
			}
			put := func(key string, value []byte) {
				add(recordtest.Packing{Magic: 2}.Pack(t, cleanNow.UnixMilli(), recordtest.Entry{Key: []byte(key), Value: value}))
			}
			check := func(now time.Time, want string) {
				t.Helper()
				put("end", []byte("v"))
				recordtest.Bounded(t, "the cleaner", func() { _, err = clean(t, l, now, nil) })
				if got := keysOf(t, l); err != nil || got != want {
					t.Fatalf("got %q, %v; want %q", got, err, want)
				}
			}

			bomb := p.Bomb(t, cleanNow.UnixMilli()+1)
			if p.Magic == 0 { // its inner offsets are absolute
				add(bomb)
				put("before", []byte("new"))
				check(cleanNow, "huge@1 after@2 before@3")
				return
			}
			put("huge", []byte("old"))
			add(bomb)
			recordtest.Bounded(t, "the search", func() {
				if found, _, err := l.OffsetForTimestamp(cleanNow.UnixMilli()+3, l.EndOffset()); found.Offset != 3 || err != nil {
					t.Errorf("found offset %d, %v", found.Offset, err)
				}
			})
			put("before", []byte("new"))
			check(cleanNow, "huge@2 after@3 before@4")
			put("huge", nil)
			check(cleanNow, "after@3 before@4 huge@6")
			check(cleanNow.Add(2*time.Hour), "after@3 before@4")
		})
	}
}

// A batch that can't be rewritten keeps its outdated record, and that keeps its tombstone. The
// other batches are compacted.
func TestCleanPassesOverBatch(t *testing.T) {
	growing := recordtest.Growing(t, cleanNow.UnixMilli(), recordtest.Entry{Key: []byte("old"), Value: []byte("1")})
	recordtest.SmallMemory(t)
	c := DefaultConfig()
	c.Compact, c.Delete, c.DeleteRetention = true, false, time.Hour
	c.SegmentBytes = 100 // each batch begins a segment
	l, err := newDir(t, memfs.New()).Create(modelPartition, kafka.TopicID{1}, c, cleanNow)
	if err != nil {
		t.Fatal(err)
	}
	add := func(b record.Batch) {
		b.SetBaseOffset(l.EndOffset())
		v := recordtest.Validate(t, b, record.Options{Origin: record.Replica})
		defer v.Release()
		if _, err := l.AppendAsFollower(v, cleanNow); err != nil {
			t.Fatal(err)
		}
		l.SetHighWatermark(l.EndOffset())
	}
	put := func(key string, value []byte) {
		add(recordtest.Packing{Magic: 2}.Pack(t, cleanNow.UnixMilli(), recordtest.Entry{Key: []byte(key), Value: value}))
	}
	f := func(hours time.Duration, passesOver bool, want string) {
		t.Helper()
		put("end", []byte("v"))
		_, err := clean(t, l, cleanNow.Add(hours*time.Hour), nil)
		got := strings.Replace(keysOf(t, l), "r0@1 r1@2 r2@3 r3@4 r4@5 r5@6 r6@7 r7@8", "r", 1)
		if got != want || (err != nil) != passesOver || record.ExceedsMemory(err) != passesOver {
			t.Fatalf("after %d hours: got %q, %v; want %q", hours, got, err, want)
		}
	}
	add(growing)
	put("gone", []byte("secret"))
	f(0, false, "old@0 r gone@9")
	put("gone", nil)
	put("old", nil)
	f(0, true, "old@0 r gone@11 old@12")
	f(2, true, "old@0 r gone@11 old@12")
	f(4, true, "old@0 r gone@11 old@12")

	// With more memory, the encoder finds the repetitions. Only now the tombstones' time begins.
	codec.SetLimits(codec.Limits{Window: 16 << 20, Held: 16 << 20, Turns: 2})
	f(6, false, "r gone@11 old@12")
	if size := l.view.Load().segments[0].Size(); size > 2*int64(len(growing)) {
		t.Errorf("the batch has grown from %d to %d bytes", len(growing), size)
	}
	f(8, false, "r")
}

// keysOf lists the keys and offsets of a log's records, except for the key "end".
func keysOf(t *testing.T, l *Log) string {
	t.Helper()
	var keys []string
	for _, s := range l.view.Load().segments {
		err := s.EachBatch(0, func(b record.Batch) (bool, error) {
			r := record.SkimKeys(b)
			defer r.Close()
			for r.Next() {
				keys = append(keys, fmt.Sprintf("%s@%d", r.Record().Key, r.Record().Offset))
			}
			return true, r.Err()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return strings.Join(slices.DeleteFunc(keys, func(k string) bool { return strings.HasPrefix(k, "end@") }), " ")
}
