package record

import (
	"errors"
	"fmt"
	"io"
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

// Reader iterates over the records of a batch without allocating per record. It needs memory for
// the largest record and for the codec. A goroutine should not read two zstd batches at the same
// time, because only one with an unusually large window can be open.
type Reader struct {
	rec Record
	err error

	baseOffset    kafka.Offset
	baseTimestamp int64
	maxTimestamp  int64
	baseSequence  int32
	left          int32
	limit         int // maximum size of a record; 0 means no limit
	maxUnpacked   int // of a record or a set of messages that is converted; 0 means no limit
	logAppendTime bool
	legacy        bool
	empty         bool  // no records; as in Kafka, data after the header is ignored
	message       Batch // in magic 0 and 1, the message of rec

	window []byte        // data that hasn't been read yet
	data   *codec.Reader // source of more data, or nil
	buffer []byte        // backs window if data isn't nil; reused for the next batch
}

var recordReaders = sync.Pool{New: func() any { return new(Reader) }}

// keepBuffer is the maximum size of a buffer retained by a pooled object.
const keepBuffer = 2 << 20

// NewReader returns a pooled Reader for the records of a complete batch, without verifying its CRC.
// Errors are returned by Err.
func NewReader(b Batch) *Reader { return newConversionReader(b, 0) }

// newConversionReader returns a Reader that fails with TooLargeToConvert rather than unpack more
// than maxUnpacked bytes at once. 0 means no such limit.
func newConversionReader(b Batch, maxUnpacked int) *Reader {
	r := recordReaders.Get().(*Reader)
	r.open(b, maxUnpacked)
	return r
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

func (r *Reader) open(b Batch, maxUnpacked int) {
	*r = Reader{buffer: r.buffer, maxUnpacked: maxUnpacked}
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
		r.window = b.Payload()
	default:
		var err error
		if r.data, err = codec.NewReader(c, b.Payload()); err != nil {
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
		n := parseRecord(r.window, &raw)
		if r.limit > 0 || r.maxUnpacked > 0 {
			length, _ := readVarint(r.window, 0)
			if r.data != nil && r.exceedsUnpacked(int(length)) {
				return r.fail(TooLargeToConvert{r.maxUnpacked})
			}
			if r.limit > 0 && int(length) > r.limit {
				return r.fail(recordTooLarge(int(length), r.limit))
			}
		}
		if n > 0 {
			r.left--
			r.take(n, &raw)
			return true
		}
		if n == recordCut && r.fill() {
			continue
		}
		if r.err == nil {
			r.fail(recordFault(r.window))
		}
		return false
	}
}

func (r *Reader) take(n int, raw *rawRecord) {
	b := r.window[:n:n]
	r.window = r.window[n:]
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
	}
	if raw.valueSize >= 0 {
		rec.Value = b[raw.value : raw.value+raw.valueSize : raw.value+raw.valueSize]
	}
	rec.Headers = Headers{raw.headerCount, b[raw.headers:]}
	rec.Size = n
}

// fill decompresses more data into the window and returns false if there is none.
func (r *Reader) fill() bool {
	if r.data == nil {
		return false
	}
	n := copy(r.buffer[:cap(r.buffer)], r.window) // window is the end of buffer
	var err error
	r.buffer, err = r.data.More(r.buffer[:n])
	r.window = r.buffer
	if err != nil && err != io.EOF {
		r.fail(corruptData(err))
	}
	return err == nil
}

// end verifies that no data follows the last record. It always returns false, for use as the result
// of Next.
func (r *Reader) end() bool {
	if len(r.window) > 0 || r.fill() {
		return r.fail(stillRemaining())
	}
	return false
}

func (r *Reader) fail(err error) bool {
	r.err = err
	return false
}

// Record returns the current record. It is valid until the next call of Next or Close.
func (r *Reader) Record() *Record { return &r.rec }

// Limit makes Next fail for a compressed record of more bytes, before it needs memory for it.
func (r *Reader) Limit(bytes int) { r.limit = bytes }

// Err returns the error that ended the iteration, or nil at the end of the batch.
func (r *Reader) Err() error { return r.err }

// Close returns the Reader to its pool.
func (r *Reader) Close() {
	if r.data != nil {
		r.data.Close()
	}
	if cap(r.buffer) > keepBuffer {
		r.buffer = nil
	}
	*r = Reader{buffer: r.buffer[:0]}
	recordReaders.Put(r)
}

// All iterates over the records of a complete batch until the end or an error. Each record is only
// valid until the next iteration.
func (b Batch) All() iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		r := NewReader(b)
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
}

// FirstOffset returns the offset of the first record of a complete batch. This is BaseOffset,
// except for a compressed wrapper of magic 0 or 1, which has to be decompressed.
func (b Batch) FirstOffset() (kafka.Offset, error) {
	if b.Magic() >= 2 || b.Codec() == codec.None {
		return b.BaseOffset(), nil
	}
	r := NewReader(b)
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
	return kerr.InvalidRecord.With("Failed to decompress record stream: %v", err)
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) }
