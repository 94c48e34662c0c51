package record

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Record is a record of any magic. Key, Value and Headers point into the batch or, if it is
// compressed, into the Reader's buffer. nil means null.
type Record struct {
	Offset kafka.Offset
	// Timestamp is in ms. For a batch with LogAppendTime it is the append time, and in magic 0 it
	// is NoTimestamp.
	Timestamp  int64
	Sequence   int32 // kafka.NoSequence if the batch has none
	Attributes int8  // unused in magic 2
	Key, Value []byte
	Headers    Headers
	// Size is the uncompressed size in bytes. It includes the length field in magic 2, and offset
	// and length in magic 0 and 1.
	Size int
	// Skipped is set for a large record that a Reader from Skim has passed over. Key and Value then
	// only say whether they are null, and there are no Headers.
	Skipped bool
}

// Headers contains the headers of a record, still encoded but already validated.
type Headers struct {
	n   int
	raw []byte
}

// Len returns the number of headers.
func (h Headers) Len() int { return h.n }

// All iterates over keys and values. A null value is nil.
func (h Headers) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		i := 0
		for range h.n {
			size, at := readVarint(h.raw, i)
			i = at + int(size)
			key := h.raw[at:i:i]
			size, at = readVarint(h.raw, i)
			i = at
			var value []byte
			if size >= 0 {
				i += int(size)
				value = h.raw[at:i:i]
			}
			if !yield(key, value) {
				return
			}
		}
	}
}

// Reader iterates over the records of a batch without allocating per record. A few compressed bytes
// can stand for a record of 2 GB, so no Reader holds more than MaxHeld bytes of them. One from
// NewReader fails at a larger record, and one from Skim passes over it.
//
// A Reader that needs much memory has a turn until Close, for which others wait. So a goroutine of
// a node must not block while it has a Reader of a compressed batch, nor open a second one.
type Reader struct {
	rec Record
	err error

	baseOffset    kafka.Offset
	baseTimestamp int64
	maxTimestamp  int64
	baseSequence  int32
	left          int32
	limit         int  // the caller's maximum size of a record; 0 means no limit
	maxUnpacked   int  // of a record or a set of messages that is converted; 0 means no limit
	hold          int  // maximum size of a record that is decompressed into memory
	skips         bool // larger ones are no error
	small         int  // no limit applies to a record up to this size
	logAppendTime bool
	legacy        bool
	empty         bool  // no records; as in Kafka, data after the header is ignored
	message       Batch // in magic 0 and 1, the message of rec

	in  stream
	key keyID
}

var recordReaders = sync.Pool{New: func() any { return new(Reader) }}

// keepBuffer is the maximum size of a buffer retained by a pooled object.
const keepBuffer = 2 << 20

// MaxHeld returns the size of the largest compressed record that this process decompresses into
// memory. It follows the memory: see codec.SetLimits.
func MaxHeld() int { return codec.CurrentLimits().Held }

// NewReader returns a pooled Reader for the records of a complete batch, without verifying its CRC.
// Errors are returned by Err. Use Skim unless you need every key or value.
func NewReader(b Batch) *Reader { return newConversionReader(b, 0) }

// Skim is like NewReader, but no record is too large for it. It may skip the content of those with
// more than 256 KiB, or more than wanted bytes if that is more.
func Skim(b Batch, wanted int) *Reader {
	r := NewReader(b)
	r.hold, r.skips = min(r.hold, max(wanted, skipFrom)), true
	return r
}

// SkimKeys is like Skim, but each Record has a Key, also if it is Skipped. A very long key is
// replaced by a shorter one, which only equal keys share.
func SkimKeys(b Batch) *Reader {
	r := Skim(b, 0)
	r.in.key = &r.key
	return r
}

// newConversionReader returns a Reader that fails with TooLargeToConvert rather than unpack more
// than maxUnpacked bytes at once. 0 means no such limit.
func newConversionReader(b Batch, maxUnpacked int) *Reader {
	r := recordReaders.Get().(*Reader)
	r.maxUnpacked, r.hold, r.small = maxUnpacked, MaxHeld(), min(skipFrom, cmp.Or(maxUnpacked, skipFrom))
	r.open(b)
	return r
}

// TooLargeForMemory is the error for valid records that this process has too little memory for. It
// unwraps to MESSAGE_TOO_LARGE.
type TooLargeForMemory struct {
	What  string
	Limit int
}

func (e TooLargeForMemory) Error() string {
	return fmt.Sprintf("%s has more than %d bytes, which is too much for the memory of this process; give it more memory", e.What, e.Limit)
}

// Unwrap returns the error for the client.
func (e TooLargeForMemory) Unwrap() error { return kerr.MessageTooLarge.With("%s", e.Error()) }

// ExceedsMemory reports whether an error says nothing about the records but their size.
func ExceedsMemory(err error) bool {
	_, ok := errors.AsType[TooLargeForMemory](err)
	return ok
}

// TooLargeToConvert is the error for a record, or a set of messages, that exceeds the memory for a
// conversion from or to magic 0 or 1. It unwraps to MESSAGE_TOO_LARGE.
type TooLargeToConvert struct{ Limit int }

func (e TooLargeToConvert) Error() string {
	return fmt.Sprintf("the broker's memory is too small to convert more than %d bytes at once", e.Limit)
}

// Unwrap returns the error for the client.
func (TooLargeToConvert) Unwrap() error { return kerr.MessageTooLarge }

func (r *Reader) exceedsUnpacked(size int) bool { return r.maxUnpacked > 0 && size > r.maxUnpacked }

func (r *Reader) open(b Batch) {
	if b.Magic() < 2 {
		r.openLegacy(b)
		return
	}
	if !b.headerFits() {
		r.fail(kerr.CorruptMessage.With("Record batch is corrupt (the size %d is smaller than the minimum allowed overhead %d)", len(b), HeaderSize))
		return
	}
	r.baseOffset, r.baseTimestamp, r.maxTimestamp = b.BaseOffset(), b.BaseTimestamp(), b.MaxTimestamp()
	r.baseSequence, r.left = b.BaseSequence(), b.Count()
	r.logAppendTime = b.TimestampType() == LogAppendTime
	if r.left < 0 {
		r.fail(kerr.InvalidRecord.With("Found invalid record count %d in magic v2 batch", r.left))
		return
	}
	c := b.Codec()
	switch {
	case !c.Valid():
		r.fail(unknownCodec(c))
	case r.left == 0:
		r.empty = true
	case c == codec.None:
		r.in.window = b.Payload()
	default:
		var err error
		if r.in.data, err = codec.NewReader(c, b.Payload()); err != nil {
			r.fail(corruptData(err))
		}
	}
}

// Next advances to the next record and returns false at the end or after an error.
func (r *Reader) Next() bool {
	if r.err != nil || r.empty {
		return false
	}
	if r.legacy {
		return r.nextLegacy()
	}
	if r.left == 0 {
		return r.end()
	}
	var raw rawRecord
	for {
		n := parseRecord(r.in.window, &raw)
		if n > 0 && raw.body <= r.small {
			return r.take(n, &raw)
		}
		length, _ := readVarint(r.in.window, 0)
		switch size := int(length); {
		case !r.admits(size):
			return false
		case r.mustSkip(size):
			return r.skip(&raw)
		case n > 0:
			return r.take(n, &raw)
		case n == recordBad || !r.in.fillTo(size):
			return r.fail(cmp.Or(r.in.damage(), recordFault(r.in.window)))
		}
	}
}

// admits compares the size of the next record with the limits.
func (r *Reader) admits(size int) bool {
	switch {
	case r.in.data != nil && r.exceedsUnpacked(size):
		return r.fail(TooLargeToConvert{r.maxUnpacked})
	case r.limit > 0 && size > r.limit:
		return r.fail(recordTooLarge(size, r.limit))
	}
	return true
}

// mustSkip doesn't depend on what is in the window, so that all passes skip the same records.
func (r *Reader) mustSkip(size int) bool { return r.in.data != nil && size > r.hold }

func (r *Reader) take(n int, raw *rawRecord) bool {
	b := r.in.window[:n:n]
	r.in.window = r.in.window[n:]
	rec := &r.rec
	rec.Offset = r.baseOffset + int64(raw.offsetDelta)
	rec.Timestamp = r.baseTimestamp + raw.timestampDelta
	if r.logAppendTime {
		rec.Timestamp = r.maxTimestamp
	}
	rec.Sequence = kafka.NoSequence
	if r.baseSequence >= 0 {
		rec.Sequence = AddSequence(r.baseSequence, raw.offsetDelta)
	}
	rec.Attributes = raw.attributes
	rec.Key, rec.Value = nil, nil
	if raw.keySize >= 0 {
		rec.Key = b[raw.key : raw.key+raw.keySize : raw.key+raw.keySize]
		if raw.keySize > longKey && r.in.key != nil {
			rec.Key = r.key.of(rec.Key)
		}
	}
	if raw.valueSize >= 0 {
		rec.Value = b[raw.value : raw.value+raw.valueSize : raw.value+raw.valueSize]
	}
	rec.Headers = Headers{raw.headerCount, b[raw.headers:]}
	rec.Size, rec.Skipped = n, false
	r.left--
	return true
}

func (r *Reader) skip(raw *rawRecord) bool {
	if err := r.in.skipRecord(raw); err != nil {
		return r.fail(err)
	}
	r.take(0, &rawRecord{timestampDelta: raw.timestampDelta, offsetDelta: raw.offsetDelta, attributes: raw.attributes})
	r.rec.Size = sizeOfVarint(int32(raw.body)) + raw.body
	return r.endSkipped(raw.keySize, raw.valueSize)
}

// endSkipped follows a record above r.hold. Only now it is known that its size was no mere claim.
func (r *Reader) endSkipped(keySize, valueSize int) bool {
	if !r.skips {
		return r.fail(TooLargeForMemory{"a decompressed record", r.hold})
	}
	rec := &r.rec
	rec.Key, rec.Value, rec.Headers, rec.Skipped = nil, nil, Headers{}, true
	if keySize >= 0 {
		rec.Key = r.key.finish() // empty, except for SkimKeys
	}
	if valueSize >= 0 {
		rec.Value = []byte{}
	}
	return true
}

// end verifies that no data follows the last record. It always returns false, for use as the result
// of Next.
func (r *Reader) end() bool {
	if len(r.in.window) > 0 || r.in.fill() {
		return r.fail(stillRemaining())
	}
	return r.fail(r.in.damage())
}

func (r *Reader) fail(err error) bool {
	r.err = err
	return false
}

// Record returns the current record. It is valid until the next call of Next or Close.
func (r *Reader) Record() *Record { return &r.rec }

// Limit makes Next fail for a record of more bytes, before it needs memory for it.
func (r *Reader) Limit(bytes int) { r.limit, r.small = bytes, min(r.small, bytes) }

// Allow raises MaxHeld for this Reader. It is for records that the node has written itself, within
// a limit on their uncompressed size that the operator has chosen.
func (r *Reader) Allow(bytes int) { r.hold = max(r.hold, bytes) }

// Err returns the error that ended the iteration, or nil at the end of the batch.
func (r *Reader) Err() error { return r.err }

// Close returns the Reader to its pool.
func (r *Reader) Close() {
	r.in.close()
	*r = Reader{in: stream{buffer: r.in.buffer}, key: keyID{start: r.key.start[:0]}}
	recordReaders.Put(r)
}

// All iterates over the records of a complete batch until the end or an error. Each record is only
// valid until the next iteration.
func (b Batch) All() iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) { NewReader(b).each(yield) }
}

// Skim is like All, with a Reader from Skim.
func (b Batch) Skim() iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) { Skim(b, 0).each(yield) }
}

func (r *Reader) each(yield func(*Record, error) bool) {
	defer r.Close()
	for r.Next() {
		if !yield(&r.rec, nil) {
			return
		}
	}
	if r.err != nil {
		yield(nil, r.err)
	}
}

// FirstOffset returns the offset of the first record of a complete batch. This is BaseOffset,
// except for a compressed wrapper of magic 0 or 1, which has to be decompressed.
func (b Batch) FirstOffset() (kafka.Offset, error) {
	if b.Magic() >= 2 || b.Codec() == codec.None {
		return b.BaseOffset(), nil
	}
	r := Skim(b, 0)
	defer r.Close()
	if !r.Next() {
		return 0, r.Err()
	}
	return r.rec.Offset, nil
}

func unknownCodec(c codec.Type) error {
	return kerr.InvalidRecord.With("Unknown compression type id: %d", int8(c))
}

// corruptData converts an error of package codec into one for the client. It isn't CORRUPT_MESSAGE,
// because retrying wouldn't help.
func corruptData(err error) error {
	if errors.Is(err, codec.ErrWindow) {
		return TooLargeForMemory{"the window of the compressed records", codec.CurrentLimits().Window}
	}
	return kerr.InvalidRecord.With("Failed to decompress record stream: %v", err)
}
