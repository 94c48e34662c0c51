package api

// These tests send batches from idempotent producers, compressed batches, and batches with unusual
// timestamps. They check which batches are appended and that a refused batch leaves no trace.

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
)

// take produces one batch to partition 0 of topic 1, which is called "a".
func (w *world) take(version int16, batch []byte) kmsg.ProduceResponseTopicPartition {
	w.t.Helper()
	return w.produce(produceOf(version, 1, to{1, "a", 0, batch})).Topics[0].Partitions[0]
}

// TestSequenceNumbersWrap tests that sequence numbers wrap from 2147483647 to 0, both between two
// batches and within a batch.
func TestSequenceNumbersWrap(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	f := func(id kafka.ProducerID, sequence int32, records int, want kafka.Offset, code *kerr.Error) {
		t.Helper()
		before := w.end("a")
		p := w.take(9, producerBatch(t, id, sequence, false, make([]string, records)...))
		if p.BaseOffset != want || (code == nil && p.ErrorCode != 0) || (code != nil && p.ErrorCode != code.Code) {
			t.Errorf("producer %d, sequence %d, %d records: %+v, want offset %d and %v", id, sequence, records, p, want, code)
		}
		if end := w.end("a"); end != max(before, want+int64(records)) {
			t.Errorf("producer %d, sequence %d, %d records: the log grew from %d to %d", id, sequence, records, before, end)
		}
	}
	gap := kerr.OutOfOrderSequenceNumber
	f(7, math.MaxInt32-1, 1, 0, nil)
	f(7, math.MaxInt32, 1, 1, nil)
	f(7, 1, 1, -1, gap)
	f(7, 0, 1, 2, nil)

	f(8, math.MaxInt32-1, 4, 3, nil)
	f(8, math.MaxInt32-1, 4, 3, nil) // a duplicate
	f(8, 1, 1, -1, gap)
	f(8, 2, 1, 7, nil)
	f(8, math.MaxInt32-1, 4, 3, nil)
}

// TestKnownBatches resends batches from one producer. The last five should get the same response as
// the first time, including their offset and append time, while all others should be refused.
func TestKnownBatches(t *testing.T) {
	w := newWorld(t)
	w.config.Log.TimestampType = record.LogAppendTime
	w.topic(1, "a", 1, 1)
	first := w.now
	send := func(sequence int32, records int) kmsg.ProduceResponseTopicPartition {
		return w.take(9, producerBatch(t, 7, sequence, false, make([]string, records)...))
	}
	for s := range int32(6) {
		w.now = first.Add(time.Duration(s) * time.Second)
		if p := send(s*2, 2); p.ErrorCode != 0 || p.BaseOffset != int64(s)*2 || p.LogAppendTime != w.now.UnixMilli() {
			t.Fatalf("batch %d: %+v", s, p)
		}
	}
	w.now = first.Add(time.Hour)
	for s := int32(1); s < 6; s++ {
		if p := send(s*2, 2); p.ErrorCode != 0 || p.BaseOffset != int64(s)*2 || p.LogAppendTime != first.Add(time.Duration(s)*time.Second).UnixMilli() {
			t.Errorf("batch %d again: %+v", s, p)
		}
	}
	for what, p := range map[string]kmsg.ProduceResponseTopicPartition{
		"older than the last five":         send(0, 2),
		"half of a known batch":            send(10, 1),
		"more than a known batch":          send(10, 3),
		"two known batches as one":         send(8, 4),
		"a gap":                            send(13, 1),
		"the second half of a known batch": send(11, 1),
	} {
		if p.ErrorCode != kerr.OutOfOrderSequenceNumber.Code || p.BaseOffset != -1 {
			t.Errorf("%s: %+v", what, p)
		}
	}
	if w.end("a") != 12 {
		t.Errorf("the log ends at %d", w.end("a"))
	}
}

// TestRefusedBatchLeavesNoTrace corrupts one field of a valid batch at a time. The batch should be
// refused, and the next valid one should get the next offset.
func TestRefusedBatchLeavesNoTrace(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	valid := func() []byte { return producerBatch(t, kafka.NoProducerID, kafka.NoSequence, false, "x", "y") }
	// Recompute the CRC. Otherwise every modified batch would fail the CRC check.
	change := func(edit func(b []byte)) []byte {
		b := valid()
		edit(b)
		return sealed(b)
	}
	zipped := compressed(t, codec.Gzip)
	for i := record.HeaderSize; i < len(zipped); i++ {
		zipped[i] = byte(i)
	}
	be := binary.BigEndian
	invalid, corrupt := kerr.InvalidRecord, kerr.CorruptMessage
	for _, c := range []struct {
		what  string
		batch []byte
		want  *kerr.Error
	}{
		{"the last offset delta", change(func(b []byte) { be.PutUint32(b[23:], 2) }), invalid},
		{"0 records", change(func(b []byte) { be.PutUint32(b[57:], 0) }), invalid},
		{"-1 records", change(func(b []byte) { be.PutUint32(b[57:], math.MaxUint32) }), invalid},
		{"a control batch", change(func(b []byte) { b[22] |= 0x20 }), invalid},
		{"a producer without a sequence number", change(func(b []byte) { be.PutUint64(b[43:], 7); be.PutUint16(b[51:], 0) }), invalid},
		{"the length of a record", change(func(b []byte) { b[record.HeaderSize] += 2 }), invalid},
		{"the CRC", func() []byte { b := valid(); b[17] ^= 1; return b }(), corrupt},
		{"3 bytes are missing", valid()[:len(valid())-3], invalid},
		{"garbage instead of compressed records", sealed(zipped), invalid},
		{"two batches", append(valid(), valid()...), invalid},
	} {
		end := w.end("a")
		if p := w.take(9, c.batch); p.ErrorCode != c.want.Code || p.BaseOffset != -1 {
			t.Errorf("%s: %+v, want %v", c.what, p, c.want)
		}
		if w.end("a") != end {
			t.Errorf("%s: the log grew", c.what)
		}
		if p := w.take(9, valid()); p.ErrorCode != 0 || p.BaseOffset != end {
			t.Errorf("%s, and then a valid batch: %+v, want offset %d", c.what, p, end)
		}
	}
}

// sealed updates the CRC of a batch.
func sealed(b []byte) []byte {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func compressed(t *testing.T, c codec.Type) []byte {
	t.Helper()
	o := recordtest.Plain()
	o.Codec = c
	return recordtest.Batch(t, o, start.UnixMilli(), "some text", "some text", "some text")
}

// TestTimestampBounds checks message.timestamp.before.max.ms and message.timestamp.after.max.ms. A
// single invalid record causes the entire batch to be rejected, and the response lists only that
// record.
func TestTimestampBounds(t *testing.T) {
	w := newWorld(t)
	w.config.Log.TimestampBeforeMax, w.config.Log.TimestampAfterMax = 60_000, 60_000
	w.topic(1, "a", 1, 1)
	f := func(want string, minutes ...int64) {
		t.Helper()
		b := record.NewBuilder(recordtest.Plain())
		for _, m := range minutes {
			b.Append(w.now.UnixMilli()+m*60_000, nil, nil)
		}
		batch, err := b.Build()
		if err != nil {
			t.Fatal(err)
		}
		end, p := w.end("a"), w.take(9, batch)
		var bad []int32
		for _, r := range p.ErrorRecords {
			bad = append(bad, r.RelativeOffset)
		}
		if got := fmt.Sprint(p.ErrorCode, bad); got != want {
			t.Errorf("%d: %s, want %s", minutes, got, want)
		}
		if p.ErrorCode != 0 && w.end("a") != end {
			t.Errorf("%d: something was appended", minutes)
		}
	}
	f("0 []", 1, -1, 0)
	f("32 [0]", 5)
	f("32 [0]", -5)
	f("32 [1]", 0, 5, -1)
	none := record.NewBuilder(recordtest.Plain())
	none.Append(record.NoTimestamp, nil, nil)
	batch, err := none.Build()
	if err != nil {
		t.Fatal(err)
	}
	if p := w.take(9, batch); p.ErrorCode != 0 {
		t.Errorf("a record without a timestamp: %+v", p)
	}
}

// TestCompressionByVersion tests that Produce accepts zstd only in version 7 and later. Fetch
// returns such records in every version because brokers no longer convert records. An LZ4 frame
// with a wrong header checksum is refused.
func TestCompressionByVersion(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	api := schema.LookupAPI(int16(kmsg.Produce))
	stored := int64(0)
	for v := api.Min; v <= api.Max; v++ {
		want := int16(0)
		if v < 7 {
			want = kerr.UnsupportedCompressionType.Code
		} else {
			stored++
		}
		if p := w.take(v, compressed(t, codec.Zstd)); p.ErrorCode != want {
			t.Errorf("Produce version %d: %+v, want code %d", v, p, want)
		}
	}
	w.config.Log.Compression = codec.Zstd
	w.set.Configure(w.now, w.set.Image(), "a")
	api = schema.LookupAPI(int16(kmsg.Fetch))
	for v := api.Min; v <= api.Max; v++ {
		p := w.fetch(fetchReq(v, from{1, "a", 0, 0, 0})).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.HighWatermark != stored*3 || len(p.RecordBatches) == 0 {
			t.Errorf("Fetch version %d: code %d, %d bytes", v, p.ErrorCode, len(p.RecordBatches))
		}
	}
	bad := compressed(t, codec.LZ4)
	bad[record.HeaderSize+6] ^= 1
	if p := w.take(9, bad); p.ErrorCode != kerr.CorruptMessage.Code {
		t.Errorf("a damaged LZ4 frame: %+v", p)
	}
	if p := w.take(9, sealed(bad)); p.ErrorCode != kerr.InvalidRecord.Code {
		t.Errorf("a damaged LZ4 frame in a batch with a valid CRC: %+v", p)
	}
}
