package storage

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestLengthSpansBatches makes a batch seem to end where a later one does. A search that follows
// the lengths then passes over batches, and compaction would explain the gap.
func TestLengthSpansBatches(t *testing.T) {
	const length = 8 // its position in a batch
	for damaged := range 3 {
		for last := damaged + 1; last < 4; last++ {
			s, l := newSample(t, compactedOffsets...)
			must(t, l.dir.Close(1))
			d, end := s.batches[damaged], s.batches[last].pos+len(s.batches[last].Batch)
			edit(t, s.fsys, d.file, func(b []byte) []byte {
				binary.BigEndian.PutUint32(b[d.pos+length:], uint32(end-d.pos-length-4))
				return b
			})
			what := fmt.Sprintf("batch %d ends with batch %d", damaged, last)
			for offset := range s.end {
				l = s.start(t)
				if _, err := s.consume(t, what, l, offset); logfile.UnlessCorrupt(err) != nil {
					t.Fatal(err)
				}
				must(t, l.dir.Close(1))
			}
		}
	}
}

// evenBatch returns a batch of 128 bytes, so that a flipped length can lead to a later one.
func evenBatch(t *testing.T, o record.BatchOptions) record.Batch {
	const size = 128
	for n := range size {
		if b := recordtest.Batch(t, o, 1000, strings.Repeat("v", n)); len(b) == size {
			return b
		}
	}
	t.Fatalf("no batch has %d bytes", size)
	return nil
}

// evenSample has a batch for each letter: i is from an idempotent producer, and p from none.
func evenSample(t *testing.T, letters string) (*sample, *Log) {
	s := &sample{fsys: memfs.New(), config: DefaultConfig()}
	_, l := faultLog(t, s.fsys, s.config)
	for n, letter := range letters {
		o := recordtest.Plain()
		if letter == 'i' {
			o = recordtest.Sequenced(7, int32(strings.Count(letters[:n], "i")))
		}
		appendBatch(t, l, evenBatch(t, o), record.Client, 1000)
	}
	s.note(t, l)
	return s, l
}

// swallowNext flips the bit that makes an even batch seem to include the next one.
func (s *sample) swallowNext(t *testing.T, batch int) { s.flip(t, batch, 11, 7) }

// retry sends a batch of the idempotent producer again, and reports whether it was written.
func retry(t *testing.T, l *Log, sequence int32) (written bool, err error) {
	end, now := l.EndOffset(), time.UnixMilli(1000)
	v := recordtest.Validate(t, evenBatch(t, recordtest.Sequenced(7, sequence)), l.Config().Validation(l.Partition(), record.Client, now))
	defer v.Release()
	_, err = l.AppendAsLeader(v, LeaderAppend{Now: now, LeaderEpoch: 2, Origin: record.Client})
	return l.EndOffset() > end, err
}

func TestLengthHidesTruncatedBatch(t *testing.T) {
	s, l := evenSample(t, "ppppip")
	s.swallowNext(t, 3)
	must(t, l.TruncateTo(1, time.UnixMilli(1000)))
	if written, err := retry(t, l, 0); !written {
		t.Errorf("the retry of a truncated batch isn't written: %v", err)
	}
}

func TestLengthHidesKeptBatch(t *testing.T) {
	s, l := evenSample(t, "ipi"+strings.Repeat("p", 80))
	_, err := l.Seal(time.UnixMilli(1000))
	must(t, err)
	s.swallowNext(t, 1)
	must(t, l.TruncateTo(s.end-1, time.UnixMilli(1000)))
	if written, _ := retry(t, l, 1); written {
		t.Error("the retry of a kept batch is written again")
	}
}

func TestLengthHidesBatchFromReader(t *testing.T) {
	for _, letters := range []string{"ppp", "ppppp"} {
		for from := range kafka.Offset(3) {
			s, l := evenSample(t, letters)
			must(t, l.dir.Close(1))
			s.swallowNext(t, 1)
			r := s.start(t).BatchesFrom(from)
			b, err := r.Next()
			for b != nil && b.BaseOffset() < 2 {
				b, err = r.Next()
			}
			if err == nil || logfile.UnlessCorrupt(err) != nil {
				t.Errorf("a reader of %s from offset %d passes offset 2: %v", letters, from, err)
			}
			r.Close()
		}
	}
}

// The batches that a length has swallowed are intact, and a repair must not give them up.
func TestScanFindsTrueEnd(t *testing.T) {
	for bit := 7; bit < 11; bit++ {
		s, l := evenSample(t, strings.Repeat("p", 10))
		s.flip(t, 1, 11-bit/8, bit%8)
		_, err := l.Health().CheckSegment(0, time.Time{}, func(int) error { return nil })
		if ds := l.Damage(); err != nil || len(ds) != 1 || ds[0].First != 1 || ds[0].End != 2 {
			t.Errorf("bit %d: the damage is %+v, %v", bit, ds, err)
		}
	}
}

// A reader of headers can begin after a batch with a damaged record.
func TestReaderBeginsAfterDamagedRecord(t *testing.T) {
	s, l := newSample(t, compactedOffsets...)
	s.flip(t, 1, len(s.batches[1].Batch)-2, 0)
	r := l.BatchesFrom(s.batches[1].NextOffset())
	defer r.Close()
	if b, err := r.Next(); err != nil || b.BaseOffset() != compactedOffsets[2] {
		t.Errorf("the reader doesn't begin at offset %d: %v", compactedOffsets[2], err)
	}
}

// A record can end with batches, at a position where the checksum is right too. A scan must not
// take them for the log's own, even if a flip leaves them all intact.
func TestBatchesInDamagedRecord(t *testing.T) {
	const lowestOfEpoch = 15
	for _, offsets := range [][]kafka.Offset{{2, 3, 4}, {2, 3, 0}} {
		for following := range 7 {
			s, l := evenSample(t, "p")
			var inner, last record.Batch
			for _, offset := range offsets {
				o := record.DefaultBatchOptions(offset)
				o.LeaderEpoch = s.batches[0].PartitionLeaderEpoch()
				last = recordtest.Batch(t, o, 1000, "never written")
				inner = append(inner, last...)
			}
			b := withChecksumTwice(t, inner)
			if b == nil {
				inner[len(inner)-len(last)+lowestOfEpoch] ^= 2
				b = withChecksumTwice(t, inner)
			}
			appendBatch(t, l, b, record.Client, 1000)
			for range following {
				appendBatch(t, l, evenBatch(t, recordtest.Plain()), record.Client, 1000)
			}
			s.note(t, l)
			outer := s.batches[1]
			s.flip(t, 1, len(outer.Batch)-len(last)+lowestOfEpoch, 0)
			_, err := l.Health().CheckSegment(0, time.Time{}, func(int) error { return nil })
			must(t, err)
			what := fmt.Sprintf("the offsets %v before %d batches", offsets, following)
			s.wantOnlyWritten(t, what, l)
			if ds := l.Damage(); len(ds) != 1 || ds[0].To != int64(outer.pos+len(outer.Batch)) {
				t.Errorf("%s: the damage is %+v", what, ds)
			}
		}
	}
}

// withChecksumTwice returns a batch whose last bytes are inner. Those before have the checksum of
// the whole batch. A CRC is linear, so four free bytes can bring that about. The result is nil if
// the bits of inner have the wrong parity for that.
func withChecksumTwice(t *testing.T, inner []byte) record.Batch {
	build := func(free uint32) record.Batch {
		r := record.NewBuilder(recordtest.Plain())
		r.Append(1000, nil, binary.BigEndian.AppendUint32(nil, free), record.Header{Key: "k", Value: inner})
		b, err := r.Build()
		must(t, err)
		return b
	}
	difference := func(free uint32) uint32 {
		b := build(free)
		start, table := b.Checksummed()
		return b.CRC() ^ crc32.Checksum(b[start:len(b)-len(inner)], table)
	}
	type change struct{ checksum, free uint32 }
	var byTopBit [33]change // Gaussian elimination
	reduce := func(c change) change {
		for known := byTopBit[bits.Len32(c.checksum)]; known.checksum != 0; known = byTopBit[bits.Len32(c.checksum)] {
			c = change{c.checksum ^ known.checksum, c.free ^ known.free}
		}
		return c
	}
	for bit := range 32 {
		c := reduce(change{difference(1<<bit) ^ difference(0), 1 << bit})
		if c.checksum != 0 {
			byTopBit[bits.Len32(c.checksum)] = c
		}
	}
	free := reduce(change{checksum: difference(0)}).free
	if difference(free) != 0 {
		return nil
	}
	return build(free)
}
