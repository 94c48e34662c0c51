package record

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// listed describes the records in data as far as a magic can hold them.
func listed(data []byte, magic int8) (all []string, err error) {
	for len(data) > 0 {
		var b Batch
		if b, data, err = Next(data); b == nil || b.Check() != nil {
			return nil, fmt.Errorf("an incomplete or damaged batch: %v", err)
		}
		for r, err := range b.All() {
			if err != nil {
				return nil, err
			}
			line := fmt.Sprintf("%d %v %d:%.20x %d:%.20x", r.Offset, b.Codec(), sizeOrNull(r.Key), r.Key, sizeOrNull(r.Value), r.Value)
			if magic > 0 {
				line += fmt.Sprint(" ", r.Timestamp, b.TimestampType())
			}
			all = append(all, line)
		}
	}
	return all, nil
}

// thinBatch has n records with the offsets 10, 12, 14 and so on.
func thinBatch(t testing.TB, c codec.Type, n, size int) Batch {
	o := DefaultBatchOptions(10)
	o.Codec = c
	builder := NewBuilder(o)
	for i := range int64(n) {
		builder.AppendRecord(&Record{Offset: 10 + 2*i, Timestamp: 1000 - i, Value: bytes.Repeat([]byte{byte(i)}, size)})
	}
	b, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestDownConvert(t *testing.T) {
	f := func(b Batch, from kafka.Offset, limit, first, end int) {
		t.Helper()
		for magic := range int8(2) {
			want, _ := listed(b, magic)
			d := DownConverter{Magic: magic, From: from}
			all, err := d.Add(b, limit)
			got, readErr := listed(d.Bytes, magic)
			if err != nil || readErr != nil || all != (end == len(want)) || !slices.Equal(got, want[first:end]) || d.Records != len(got) || Batch(d.Bytes).Magic() != magic {
				t.Errorf("magic %d: all %v, %v, %v\n got %q\nwant %q", magic, all, err, readErr, got, want[first:end])
			}
		}
	}
	for c := range codec.Zstd {
		b := thinBatch(t, c, 3, 100)
		f(b, 0, 1000, 0, 3)
		b.SetMaxTimestamp(LogAppendTime, 5000)
		f(b, 0, 1000, 0, 3)
	}
	f(thinBatch(t, codec.None, 3, 100), 11, 1000, 1, 3)
	f(thinBatch(t, codec.Gzip, 3, 100), 11, 1000, 0, 3) // the consumer skips the first
	f(thinBatch(t, codec.None, 3, 100), 0, 300, 0, 2)
	f(thinBatch(t, codec.None, 3, 100), 0, 1, 0, 1)
	large := thinBatch(t, codec.Snappy, 6, maxWrapped/2)
	f(large, 0, 1, 0, 2)
	f(large, 16, 1, 2, 4)
	f(large, 0, math.MaxInt, 0, 6)
}

func TestDownConvertRefuses(t *testing.T) {
	f := func(b Batch, want *kerr.Error) {
		t.Helper()
		var d DownConverter
		if _, err := d.Add(b, 1000); kerr.Code(err) != want.Code || len(d.Bytes) > 0 {
			t.Errorf("%d bytes, %v", len(d.Bytes), err)
		}
	}
	f(thinBatch(t, codec.Zstd, 1, 10), kerr.UnsupportedCompressionType)
	damaged := thinBatch(t, codec.None, 1, 10)
	damaged[len(damaged)-3]++
	f(damaged, kerr.CorruptMessage)
}

func TestDownConvertLZ4Header(t *testing.T) {
	for magic, checksum := range []byte{0x1a, 0x82} {
		d := DownConverter{Magic: int8(magic)}
		if _, err := d.Add(thinBatch(t, codec.LZ4, 1, 10), 1000); err != nil || !bytes.Contains(d.Bytes, []byte{4, 0x22, 0x4d, 0x18, 0x60, 0x40, checksum}) {
			t.Errorf("magic %d: %x, %v", magic, d.Bytes, err)
		}
	}
}

// FuzzOldFormats converts arbitrary bytes for an old consumer. If a leader accepts them, it also
// converts the batch of its log, which must keep all records.
func FuzzOldFormats(f *testing.F) {
	seeds(f, func(b []byte) { f.Add(b) })
	for c := range codec.Zstd {
		for magic := range int8(2) {
			d := DownConverter{Magic: magic}
			if _, err := d.Add(thinBatch(f, c, 3, 20), 1000); err != nil {
				f.Fatal(err)
			}
			f.Add(d.Bytes)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		data = bytes.Clone(data)
		b, _, _ := Next(data)
		if b == nil || !b.headerFits() {
			return
		}
		fixCRC(b)
		_, _ = new(DownConverter).Add(b, 1000) // it only must not panic
		v, err := Validate(data, &Options{Codec: ProducerCodec, Level: codec.DefaultLevel, TimestampBeforeMax: math.MaxInt64, TimestampAfterMax: math.MaxInt64, Now: vectorNow})
		if err != nil {
			return
		}
		defer v.Release()
		v.Assign(100, 1, vectorNow)
		b = v.Batch(0)
		if b.Magic() != 2 {
			t.Fatalf("the log gets magic %d", b.Magic())
		}
		for magic := range int8(2) {
			d := DownConverter{Magic: magic, From: math.MinInt64} // as in Kafka, offset deltas may be negative
			_, err := d.Add(b, math.MaxInt)
			got, readErr := listed(d.Bytes, magic)
			if want, _ := listed(b, magic); b.Codec() != codec.Zstd && (err != nil || readErr != nil || !slices.Equal(got, want)) {
				t.Fatalf("magic %d: %v, %v\n got %q\nwant %q", magic, err, readErr, got, want)
			}
		}
	})
}

func BenchmarkDownConvert(b *testing.B) {
	for c := range codec.Zstd {
		b.Run(c.String(), func(b *testing.B) {
			batch, d := thinBatch(b, c, 100, 200), DownConverter{Magic: 1}
			b.SetBytes(100 * 200)
			b.ReportAllocs()
			for b.Loop() {
				d.Bytes = d.Bytes[:0]
				if all, err := d.Add(batch, math.MaxInt); !all {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestDecompressedLimitOfOldMessages(t *testing.T) {
	bo := DefaultBatchOptions(0)
	bo.Codec = codec.Gzip
	builder := NewBuilder(bo)
	builder.Append(vectorNow, nil, make([]byte, 1000))
	b := mustBuild(t, builder)
	for magic := range int8(2) {
		d := DownConverter{Magic: magic}
		if all, err := d.Add(b, 1<<20); !all {
			t.Fatal(err)
		}
		for limit, want := range map[string]int16{"999": kerr.InvalidRecord.Code, "1100": 0} {
			o := vectorOptions(t, map[string]string{"max.decompressed.message.bytes": limit})
			if _, err := Validate(d.Bytes, &o); kerr.Code(err) != want {
				t.Errorf("magic %d, limit %s: %v", magic, limit, err)
			}
		}
	}
}
