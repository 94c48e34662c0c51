package record

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"sync"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kerr"
)

// walk validates the records of a complete batch of magic 2 that doesn't need a rebuild and returns
// their largest timestamp.
func walk(b Batch, o *Options) (largest int64, err error) {
	var c checker
	c.init(b, o)
	if b.Codec() == codec.None {
		records := b.Payload()
		n, state := c.run(records)
		switch records = records[n:]; {
		case state == recordRefused:
			return 0, c.fault
		case c.index < c.count:
			return 0, recordFault(records)
		case len(records) > 0:
			return 0, stillRemaining()
		}
		return c.largest, c.errors.err()
	}
	if err := walkCompressed(b, &c); err != nil {
		return 0, err
	}
	return c.largest, c.errors.err()
}

// recordRefused is an additional result besides those of parseRecord. The record is well-formed but
// makes the whole batch invalid.
const recordRefused = -2

// checker validates the records of a batch, one at a time.
type checker struct {
	o             *Options
	index, count  int32
	largest       int64
	baseOffset    int64
	baseTimestamp int64
	maxTimestamp  int64 // timestamp of all records if ofBatch is true
	ofBatch       bool  // the batch has LogAppendTime
	checkTime     bool
	// refuseTime is set if both the batch and the topic have LogAppendTime. A client must not send
	// such a batch.
	refuseTime bool
	needKey    bool
	inOrder    bool // offset deltas must be 0, 1, 2 …
	maxBody    int
	fault      error
	errors     *recordErrors

	// Limits for fastRecord: timestamps in [fastLow, fastHigh], and encoded lengths up to fastBody.
	fastLow, fastHigh int64
	fastBody          uint64
}

func (c *checker) init(b Batch, o *Options) {
	*c = checker{
		o:             o,
		count:         b.Count(),
		largest:       NoTimestamp,
		baseOffset:    b.BaseOffset(),
		baseTimestamp: b.BaseTimestamp(),
		maxTimestamp:  b.MaxTimestamp(),
		ofBatch:       b.TimestampType() == LogAppendTime,
		checkTime:     o.TimestampType == CreateTime,
		needKey:       o.Compacted,
		maxBody:       math.MaxInt32,
	}
	c.refuseTime = c.ofBatch && o.TimestampType == LogAppendTime
	if b.Codec() != codec.None {
		c.inOrder = true
		if o.MaxDecompressedMessageBytes > 0 {
			c.maxBody = o.MaxDecompressedMessageBytes
		}
	}
	c.fastLow, c.fastHigh, c.fastBody = math.MinInt64, math.MaxInt64, 2*uint64(c.maxBody)
	if c.checkTime {
		// Within these limits no subtraction can overflow. NoTimestamp is always valid but outside
		// of the limits, so it is handled by look.
		c.fastLow, c.fastHigh = max(0, o.Now-o.TimestampBeforeMax), o.Now+o.TimestampAfterMax
		if c.fastHigh < o.Now {
			c.fastHigh = math.MaxInt64
		}
	}
	if c.ofBatch || o.Now < 0 {
		c.fastLow, c.fastHigh = math.MaxInt64, math.MinInt64
	}
}

// run checks the complete records at the start of b. It returns their total size, and why it
// stopped: recordCut, recordBad, recordRefused (with the reason in fault), or 1 after the last
// record.
func (c *checker) run(b []byte) (n, state int) {
	var raw rawRecord
	for c.index < c.count {
		if size := c.fastRecord(b[n:]); size > 0 {
			c.index++
			n += size
			continue
		}
		size := parseRecord(b[n:], &raw)
		if size <= 0 {
			return n, size
		}
		if !c.look(&raw) {
			return n, recordRefused
		}
		n += size
	}
	return n, 1
}

// fastRecord checks the record at the start of b if it is a typical one: valid, with short numbers
// and without headers. It returns the record's size, or 0 if the slower code must check the record.
// It reads eight bytes at a time and therefore needs only three loads per record.
func (c *checker) fastRecord(b []byte) int {
	if len(b) < 32 {
		return 0
	}
	var length, timestamp, offset, key, value uint64
	u := binary.LittleEndian.Uint64(b)
	i := 0
	switch {
	case u&0x80 == 0:
		length = u & 0x7f
		i++
	case u&0x8000 == 0:
		length = u&0x7f | u>>1&0x3f80
		i += 2
	case u&0x800000 == 0:
		length = u&0x7f | u>>1&0x3f80 | u>>2&0x1fc000
		i += 3
	default:
		return 0
	}
	if length&1 != 0 || length>>1 > uint64(len(b)-i) || length > c.fastBody {
		return 0
	}
	end := i + int(length>>1)
	i++ // attributes
	u = binary.LittleEndian.Uint64(b[i:])
	switch {
	case u&0x80 == 0:
		timestamp = u & 0x7f
		u >>= 8
		i++
	case u&0x8000 == 0:
		timestamp = u&0x7f | u>>1&0x3f80
		u >>= 16
		i += 2
	case u&0x800000 == 0:
		timestamp = u&0x7f | u>>1&0x3f80 | u>>2&0x1fc000
		u >>= 24
		i += 3
	default:
		return 0
	}
	switch {
	case u&0x80 == 0:
		offset = u & 0x7f
		u >>= 8
		i++
	case u&0x8000 == 0:
		offset = u&0x7f | u>>1&0x3f80
		u >>= 16
		i += 2
	default:
		return 0
	}
	switch {
	case u&0x80 == 0:
		key = u & 0x7f
		i++
	case u&0x8000 == 0:
		key = u&0x7f | u>>1&0x3f80
		i += 2
	default:
		return 0
	}
	if key&1 != 0 {
		if c.needKey {
			return 0
		}
	} else {
		i += int(key >> 1)
	}
	if i > len(b)-8 {
		return 0
	}
	u = binary.LittleEndian.Uint64(b[i:])
	switch {
	case u&0x80 == 0:
		value = u & 0x7f
		i++
	case u&0x8000 == 0:
		value = u&0x7f | u>>1&0x3f80
		i += 2
	case u&0x800000 == 0:
		value = u&0x7f | u>>1&0x3f80 | u>>2&0x1fc000
		i += 3
	default:
		return 0
	}
	if value&1 == 0 {
		i += int(value >> 1)
	}
	// Only one byte must be left, the number of headers.
	if i != end-1 || end > len(b) || b[i] != 0 {
		return 0
	}
	if c.inOrder && offset != 2*uint64(c.index) {
		return 0
	}
	t := c.baseTimestamp + (int64(timestamp>>1) ^ -int64(timestamp&1))
	if t < c.fastLow || t > c.fastHigh {
		return 0
	}
	if t > c.largest {
		c.largest = t
	}
	return end
}

// look checks one record and returns false if the whole batch is invalid.
func (c *checker) look(raw *rawRecord) bool {
	timestamp := c.baseTimestamp + raw.timestampDelta
	if c.ofBatch {
		timestamp = c.maxTimestamp
	}
	if raw.body > c.maxBody {
		c.fault = recordTooLarge(raw.body, c.maxBody)
		return false
	}
	// As in Kafka, the subtractions may overflow.
	late := c.o.Now - timestamp
	if (c.needKey && raw.keySize < 0) || c.refuseTime ||
		(c.checkTime && timestamp != NoTimestamp && (late > c.o.TimestampBeforeMax || -late > c.o.TimestampAfterMax)) {
		c.refuse(c.baseOffset+int64(raw.offsetDelta), timestamp, raw.keySize, raw.valueSize)
	} else {
		c.largest = max(c.largest, timestamp)
		if c.inOrder && raw.offsetDelta != c.index {
			// Kafka would have to rebuild the batch here, but has already skipped the keys, so it
			// returns UNKNOWN_SERVER_ERROR.
			c.o.count(WrongOffsetOrSequence, 1)
			c.fault = kerr.InvalidRecord.With("Compressed record %d has offset delta %d in topic partition %s", c.index, raw.offsetDelta, c.o.Partition)
			return false
		}
	}
	c.index++
	return true
}

// refuse records an error for record c.index. Only the first of Kafka's checks to fail is reported.
func (c *checker) refuse(offset, timestamp int64, keySize, valueSize int) {
	if c.errors == nil {
		c.errors = new(recordErrors)
	}
	switch {
	case c.needKey && keySize < 0:
		c.o.count(MissingKey, 1)
		c.errors.add(c.index, "Compacted topic cannot accept message without key in topic partition "+c.o.Partition.String())
	case c.refuseTime:
		c.errors.time = true
		c.errors.add(c.index, fmt.Sprintf("Invalid timestamp type in message DefaultRecord(offset=%d, timestamp=%d, key=%d bytes, value=%d bytes). Producer should not set timestamp type to LogAppendTime.",
			offset, timestamp, max(0, keySize), max(0, valueSize)))
	default:
		c.errors.time = true
		c.errors.add(c.index, fmt.Sprintf("Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
			timestamp, offset, c.o.Now-c.o.TimestampBeforeMax, c.o.Now+c.o.TimestampAfterMax))
	}
}

var streams = sync.Pool{New: func() any { return new(stream) }}

func walkCompressed(b Batch, c *checker) error {
	data, err := codec.NewReader(b.Codec(), b.Payload())
	if err != nil {
		return corruptData(err)
	}
	s := streams.Get().(*stream)
	s.data = data
	defer func() {
		s.close()
		streams.Put(s)
	}()
	for c.index < c.count {
		n, state := c.run(s.window)
		s.window = s.window[n:]
		switch state {
		case recordRefused:
			return c.fault
		case recordBad:
			return recordFault(s.window)
		case recordCut:
			length, at := readVarint(s.window, 0)
			if at > 0 && int(length) > c.maxBody {
				return recordTooLarge(int(length), c.maxBody)
			}
			if at > 0 && int(length) >= skipFrom {
				var raw rawRecord
				if err := s.skipRecord(&raw); err != nil {
					return err
				}
				if !c.look(&raw) {
					return c.fault
				}
			} else if !s.fill() {
				if s.err != io.EOF {
					return corruptData(s.err)
				}
				return recordFault(s.window)
			}
		}
	}
	if len(s.window) > 0 || s.fill() {
		return stillRemaining()
	}
	if s.err != io.EOF {
		return corruptData(s.err)
	}
	return nil
}
