package record

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
)

// BatchOptions contains the header fields of a batch built by a Builder. DefaultBatchOptions
// returns those of a plain batch.
type BatchOptions struct {
	BaseOffset    kafka.Offset
	LeaderEpoch   kafka.LeaderEpoch
	Codec         codec.Type
	Level         int // compression level; codec.DefaultLevel means Kafka's default
	TimestampType TimestampType
	LogAppendTime int64 // the batch's maxTimestamp if TimestampType is LogAppendTime
	ProducerID    kafka.ProducerID
	ProducerEpoch kafka.ProducerEpoch
	BaseSequence  int32
	Transactional bool
	Control       bool
	DeleteHorizon int64 // ms; NoTimestamp if there is none
}

// DefaultBatchOptions returns the options of an uncompressed batch that starts at base, without a
// producer or a delete horizon.
func DefaultBatchOptions(base kafka.Offset) BatchOptions {
	return BatchOptions{
		BaseOffset:    base,
		LeaderEpoch:   kafka.NoLeaderEpoch,
		Level:         codec.DefaultLevel,
		LogAppendTime: NoTimestamp,
		ProducerID:    kafka.NoProducerID,
		ProducerEpoch: kafka.NoProducerEpoch,
		BaseSequence:  kafka.NoSequence,
		DeleteHorizon: NoTimestamp,
	}
}

// OptionsOf returns the options of an existing batch of magic 2. With them, a Builder can build the
// same batch with different records.
func OptionsOf(b Batch) BatchOptions {
	o := BatchOptions{
		BaseOffset:    b.BaseOffset(),
		LeaderEpoch:   b.PartitionLeaderEpoch(),
		Codec:         b.Codec(),
		Level:         codec.DefaultLevel,
		TimestampType: b.TimestampType(),
		LogAppendTime: NoTimestamp,
		ProducerID:    b.ProducerID(),
		ProducerEpoch: b.ProducerEpoch(),
		BaseSequence:  b.BaseSequence(),
		Transactional: b.Transactional(),
		Control:       b.Control(),
		DeleteHorizon: NoTimestamp,
	}
	if o.TimestampType == LogAppendTime {
		o.LogAppendTime = b.MaxTimestamp()
	}
	if ms, ok := b.DeleteHorizon(); ok {
		o.DeleteHorizon = ms
	}
	return o
}

// Header is a record header to be written. A nil Value is null.
type Header struct {
	Key   string
	Value []byte
}

// Builder builds batches of magic 2. The zero Builder must be Reset before use. If a method fails,
// AppendTo and Build return its error.
type Builder struct {
	o             BatchOptions
	records       []byte // encoded, not compressed
	count         int32
	lastOffset    kafka.Offset // of the last record, or from SetLastOffset; initially BaseOffset-1
	baseTimestamp int64
	maxTimestamp  int64
	err           error

	// After Spill, packed has the records before those in records. spilled is their encoded size.
	packed  *codec.Writer
	spilled int

	original []byte // the compressed records that are being filtered, or nil
}

// NewBuilder returns a Builder for one batch. Call Reset to build another one.
func NewBuilder(o BatchOptions) *Builder {
	b := new(Builder)
	b.Reset(o)
	return b
}

// Reset discards all records and starts a new batch, reusing the memory.
func (b *Builder) Reset(o BatchOptions) {
	*b = Builder{o: o, records: b.records[:0], lastOffset: o.BaseOffset - 1, baseTimestamp: o.DeleteHorizon, maxTimestamp: NoTimestamp}
	if o.TimestampType == LogAppendTime {
		b.maxTimestamp = o.LogAppendTime
	}
}

// Append adds a record at the next offset. A nil key or value is null.
func (b *Builder) Append(timestamp int64, key, value []byte, headers ...Header) {
	b.AppendAt(b.lastOffset+1, timestamp, key, value, headers...)
}

// AppendAt adds a record at the given offset. It may leave a gap after the previous record, but the
// offsets must increase.
func (b *Builder) AppendAt(offset kafka.Offset, timestamp int64, key, value []byte, headers ...Header) {
	size := sizeOfVarint(int32(len(headers)))
	for i := range headers {
		h := &headers[i]
		size += sizeOfVarint(int32(len(h.Key))) + len(h.Key) + sizeOfBytes(h.Value)
	}
	if !b.begin(offset, timestamp, key, value, size) {
		return
	}
	b.records = appendVarint(b.records, int32(len(headers)))
	for i := range headers {
		h := &headers[i]
		b.records = appendVarint(b.records, int32(len(h.Key)))
		b.records = append(b.records, h.Key...)
		b.records = appendBytes(b.records, h.Value)
	}
}

// AppendRecord adds a record from another batch, preserving its offset.
func (b *Builder) AppendRecord(r *Record) { b.appendRecordAt(r.Offset, r) }

func (b *Builder) appendRecordAt(offset kafka.Offset, r *Record) {
	if b.begin(offset, r.Timestamp, r.Key, r.Value, sizeOfVarint(int32(r.Headers.n))+len(r.Headers.raw)) {
		b.records = appendVarint(b.records, int32(r.Headers.n))
		b.records = append(b.records, r.Headers.raw...)
	}
}

// begin writes a record up to its headers. size is the encoded size of the headers and their count.
func (b *Builder) begin(offset kafka.Offset, timestamp int64, key, value []byte, size int) bool {
	if !b.head(offset, timestamp, sizeOfBytes(key)+sizeOfBytes(value)+size) {
		return false
	}
	b.records = appendBytes(appendBytes(b.records, key), value)
	return true
}

// head writes a record up to the length of its key. size is the encoded size of the rest.
func (b *Builder) head(offset kafka.Offset, timestamp int64, size int) bool {
	if b.err != nil {
		return false
	}
	if offset <= b.lastOffset {
		b.err = fmt.Errorf("build batch: illegal offset %d following previous offset %d (offsets must increase monotonically)", offset, b.lastOffset)
		return false
	}
	delta := offset - b.o.BaseOffset
	if delta > math.MaxInt32 {
		b.err = fmt.Errorf("build batch: offset %d is too far from base offset %d", offset, b.o.BaseOffset)
		return false
	}
	if b.count == 0 && b.o.DeleteHorizon == NoTimestamp {
		b.baseTimestamp = timestamp
	}
	timestampDelta := timestamp - b.baseTimestamp
	size += 1 + sizeOfVarlong(timestampDelta) + sizeOfVarint(int32(delta))
	if size > math.MaxInt32 || len(b.records) > math.MaxInt32 {
		b.err = fmt.Errorf("build batch: more than %d bytes", math.MaxInt32)
		return false
	}
	r := appendVarint(b.records, int32(size))
	r = append(r, 0) // attributes
	r = appendVarlong(r, timestampDelta)
	b.records = appendVarint(r, int32(delta))
	b.count++
	b.lastOffset = offset
	if b.o.TimestampType != LogAppendTime {
		b.maxTimestamp = max(b.maxTimestamp, timestamp)
	}
	return true
}

func sizeOfBytes(p []byte) int {
	if p == nil {
		return 1
	}
	return sizeOfVarint(int32(len(p))) + len(p)
}

func appendBytes(dst, p []byte) []byte {
	if p == nil {
		return appendVarint(dst, -1)
	}
	return append(appendVarint(dst, int32(len(p))), p...)
}

// spillFrom is the size of the records that Spill leaves uncompressed.
const spillFrom = 2 << 20

// Spill compresses the records so far if they are many, and so frees their memory. Call it after
// each record that comes from a stored batch, which may expand without bound. It fails with
// TooLargeForMemory if the result has more than limit bytes. AppendTo may then be called only once.
func (b *Builder) Spill(limit int) error {
	if len(b.records) < spillFrom || b.err != nil {
		return b.err
	}
	if b.packed == nil {
		b.packed, b.err = codec.NewWriter(b.o.Codec, b.o.Level, b.original)
	}
	if b.err == nil {
		b.err = b.packed.Add(b.records)
	}
	b.spilled, b.records = b.spilled+len(b.records), b.records[:0]
	if cap(b.records) > 2*spillFrom {
		b.records = nil // the record's reader may give up the turn that covers this memory
	}
	if b.err == nil && b.packed.Len() > limit {
		b.err = TooLargeForMemory{"the rewritten batch", limit}
	}
	return b.err
}

// MaxRewritten returns the limit for Spill when a batch of that size is rewritten. Another encoder
// may have found repetitions that ours misses, and each later reader loads the result whole.
func MaxRewritten(size int) int { return max(4*size, MaxHeld()) }

// appendPayload appends the compressed records.
func (b *Builder) appendPayload(dst []byte) ([]byte, error) {
	if b.packed == nil {
		return codec.Compress(dst, b.o.Codec, b.o.Level, b.records)
	}
	if err := b.packed.Add(b.records); err != nil {
		return dst, err
	}
	payload, err := b.packed.Finish()
	return append(dst, payload...), err
}

// release frees large buffers.
func (b *Builder) release() {
	b.packed = nil
	if cap(b.records) > keepBuffer {
		b.records = nil
	}
}

// SetLastOffset sets the batch's last offset. It may be above that of the last record, as in a
// compacted batch. It also determines the producer's last sequence number, which is therefore
// preserved even in a batch without records.
func (b *Builder) SetLastOffset(last kafka.Offset) {
	if last < b.lastOffset && b.err == nil {
		b.err = fmt.Errorf("build batch: last offset %d is before that of the last record, %d", last, b.lastOffset)
	}
	b.lastOffset = last
}

// SetMaxTimestamp overrides the largest timestamp. It is intended for batches without records.
func (b *Builder) SetMaxTimestamp(ms int64) { b.maxTimestamp = ms }

// Len returns the number of records so far.
func (b *Builder) Len() int { return int(b.count) }

// Size returns the size of the uncompressed batch in bytes.
func (b *Builder) Size() int { return HeaderSize + b.spilled + len(b.records) }

// MaxTimestamp returns the largest timestamp so far or NoTimestamp.
func (b *Builder) MaxTimestamp() int64 { return b.maxTimestamp }

// AppendTo appends the bytes of the batch to dst. It doesn't modify the Builder, so more records
// can be added afterwards. As in Kafka's cleaner, a batch without records is not compressed.
func (b *Builder) AppendTo(dst []byte) ([]byte, error) {
	if b.err != nil {
		return dst, b.err
	}
	delta := b.lastOffset - b.o.BaseOffset
	if delta > math.MaxInt32 {
		return dst, fmt.Errorf("build batch: last offset %d is too far from base offset %d", b.lastOffset, b.o.BaseOffset)
	}
	start := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	attributes := int16(0)
	if b.count > 0 {
		var err error
		if dst, err = b.appendPayload(dst); err != nil {
			return dst[:start], err
		}
		attributes = int16(b.o.Codec)
	}
	batch := Batch(dst[start:])
	if len(batch) > math.MaxInt32 {
		return dst[:start], fmt.Errorf("build batch: more than %d bytes", math.MaxInt32)
	}
	for _, f := range [...]struct {
		set bool
		bit int16
	}{
		{b.o.TimestampType == LogAppendTime, attrLogAppendTime},
		{b.o.Transactional, attrTransactional},
		{b.o.Control, attrControl},
		{b.o.DeleteHorizon != NoTimestamp, attrDeleteHorizon},
	} {
		if f.set {
			attributes |= f.bit
		}
	}
	put := binary.BigEndian
	put.PutUint64(batch[posBaseOffset:], uint64(b.o.BaseOffset))
	put.PutUint32(batch[posLength:], uint32(len(batch)-LogOverhead))
	put.PutUint32(batch[posLeaderEpoch:], uint32(b.o.LeaderEpoch))
	batch[posMagic] = 2
	put.PutUint16(batch[posAttributes:], uint16(attributes))
	put.PutUint32(batch[posLastOffsetDelta:], uint32(delta))
	put.PutUint64(batch[posBaseTimestamp:], uint64(b.baseTimestamp))
	put.PutUint64(batch[posMaxTimestamp:], uint64(b.maxTimestamp))
	put.PutUint64(batch[posProducerID:], uint64(b.o.ProducerID))
	put.PutUint16(batch[posProducerEpoch:], uint16(b.o.ProducerEpoch))
	put.PutUint32(batch[posBaseSequence:], uint32(b.o.BaseSequence))
	put.PutUint32(batch[posCount:], uint32(b.count))
	batch.SetCRC()
	return dst, nil
}

// Build returns the batch in newly allocated memory.
func (b *Builder) Build() (Batch, error) {
	out, err := b.AppendTo(make([]byte, 0, HeaderSize+len(b.records)))
	return Batch(out), err
}
