package record

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// In magic 0 and 1 a "batch" is a single message, or a wrapper message whose value is a compressed
// set of messages. A leader never writes them to its log. downconvert.go builds them for old
// clients.
//
// As in magic 2, a message starts with the offset (8 bytes) and the length. They are followed by
// CRC, magic, attributes and, in magic 1, a timestamp. The rest is the key and the value, each
// preceded by its length. A negative length means null.
//
// In magic 1 the offsets inside a wrapper are relative to its first message, and the wrapper has
// the offset of its last message. In magic 0 they are absolute.
const (
	posLegacyCRC        = 12
	posLegacyAttributes = 17
	posLegacyTimestamp  = 18 // magic 1 only

	legacyOverheadV1 = 22 // CRC, magic, attributes, timestamp, two lengths
)

// legacyBody returns key and value of the first message in b, which must contain the entire
// message.
func legacyBody(b Batch) (key, value []byte, err error) {
	key, i, err := legacyField(b, legacyKeyPosition(b))
	if err == nil {
		value, _, err = legacyField(b, i) // as in Kafka, ignore trailing data
	}
	return key, value, err
}

func legacyKeyPosition(b Batch) int { return posLegacyTimestamp + 8*int(b.Magic()) }

func legacyField(b Batch, i int) ([]byte, int, error) {
	if len(b)-i < 4 {
		return nil, 0, structureFault()
	}
	size := int(int32(binary.BigEndian.Uint32(b[i:])))
	i += 4
	switch {
	case size < 0:
		return nil, i, nil
	case size > len(b)-i:
		return nil, 0, structureFault()
	}
	return b[i : i+size : i+size], i + size, nil
}

// openLegacy prepares r to read a batch of magic 0 or 1.
func (r *Reader) openLegacy(b Batch) {
	r.legacy = true
	if !b.headerFits() {
		r.fail(kerr.InvalidRecord.With("Record is too small, size = %d", len(b)))
		return
	}
	r.logAppendTime = b.TimestampType() == LogAppendTime
	r.maxTimestamp = b.MaxTimestamp()
	c := b.Codec()
	if c == codec.None {
		r.in.window, r.left = b, 1
		return
	}
	if !c.Valid() {
		r.fail(unknownCodec(c))
		return
	}
	if c == codec.Zstd {
		r.fail(kerr.InvalidRecord.With("Invalid wrapper compressionType found in legacy deep record iterator %d", b.Magic()))
		return
	}
	_, value, err := legacyBody(b)
	if err != nil {
		r.fail(err)
		return
	}
	if value == nil {
		r.fail(kerr.InvalidRecord.With("Found invalid compressed record set with null value (magic = %d)", b.Magic()))
		return
	}
	// The first offset can only be computed from the last one, so the set is read twice. One of the
	// usual size is decompressed only once.
	r.in.openSet(b, value)
	for len(r.in.window) < keepBuffer/2 && r.in.fill() {
	}
	set, whole := r.in.window, r.in.err != nil
	last, err := r.scanSet(b.Magic())
	if err != nil {
		r.fail(err)
		return
	}
	r.in.window = set
	if !whole {
		r.in.close()
		r.in.openSet(b, value)
	}
	if b.Magic() == 1 {
		// Some versions of librdkafka wrote 0 as the wrapper's offset. In that case, use the inner
		// offsets unchanged.
		if outer := b.BaseOffset(); outer != 0 {
			if outer < last {
				r.fail(kerr.InvalidRecord.With("Found invalid wrapper offset in compressed v1 message set, wrapper offset '%d' is less than the last inner message offset '%d' and it is not zero.", outer, last))
				return
			}
			r.baseOffset = outer - last
		}
	}
}

// openSet starts to decompress the value of a wrapper, whose codec is valid.
func (s *stream) openSet(wrapper Batch, value []byte) {
	open := codec.NewReader
	if wrapper.Magic() == 0 {
		open = codec.NewLegacyReader
	}
	s.data, _ = open(wrapper.Codec(), value)
}

// scanSet counts the messages of a set and returns the offset of the last one. As in Kafka, an
// incomplete message at the end is ignored.
func (r *Reader) scanSet(magic int8) (last kafka.Offset, err error) {
	s := &r.in
	for total := 0; s.peek(LogOverhead) != nil && r.left < math.MaxInt32; {
		length := int(int32(binary.BigEndian.Uint32(s.window[posLength:])))
		if length < minLength {
			return 0, cmp.Or(s.damage(), error(kerr.CorruptMessage.With("Record size %d is less than the minimum record overhead (%d)", length, minLength)))
		}
		size := LogOverhead + length
		var header [LogOverhead + legacyOverheadV1]byte
		m := Batch(header[:copy(header[:], s.peek(min(size, len(header))))])
		total += size
		if r.exceedsUnpacked(total) {
			// Only what really follows counts, because the last message may be incomplete.
			s.skip(min(size, r.maxUnpacked+1-(total-size)))
			if s.fault == nil {
				return 0, TooLargeToConvert{r.maxUnpacked}
			}
		}
		s.skip(size)
		switch {
		case s.fault != nil:
		case m.Magic() != magic:
			return 0, kerr.InvalidRecord.With("Compressed message magic %d does not match wrapper magic %d", m.Magic(), magic)
		case !m.headerFits():
			return 0, kerr.InvalidRecord.With("Record is too small, size = %d", size)
		case m.Attributes()&attrCodec != 0:
			return 0, kerr.InvalidRecord.With("Inner messages must not be compressed")
		default:
			last = m.BaseOffset()
			r.left++
		}
	}
	s.fault = nil // the end of the set
	if r.left == 0 && s.damage() == nil {
		return 0, kerr.InvalidRecord.With("Found invalid compressed record set with no inner records")
	}
	return last, s.damage()
}

// nextLegacy reads the next message of the set, or the single message. scanSet has seen it whole.
func (r *Reader) nextLegacy() bool {
	s := &r.in
	if r.left == 0 || s.peek(LogOverhead+minLength) == nil {
		return r.fail(s.fault)
	}
	size := Batch(s.window).Size()
	if !r.admits(size - LogOverhead) {
		return false
	}
	r.left--
	m := Batch(s.window)
	r.rec = Record{
		Offset:     r.baseOffset + m.BaseOffset(),
		Timestamp:  m.BaseTimestamp(),
		Sequence:   kafka.NoSequence,
		Attributes: int8(m.Attributes()),
		Size:       size,
	}
	if r.logAppendTime {
		r.rec.Timestamp = r.maxTimestamp
	}
	if r.mustSkip(size - LogOverhead) {
		r.message = nil
		keySize, valueSize, err := s.skipMessage(size, legacyKeyPosition(m))
		if err != nil {
			return r.fail(err)
		}
		return r.endSkipped(keySize, valueSize)
	}
	for len(s.window) < size && s.fillTo(size) {
	}
	if s.peek(size) == nil {
		return r.fail(s.fault)
	}
	r.message, s.window = Batch(s.window[:size:size]), s.window[size:]
	key, value, err := legacyBody(r.message)
	if err != nil {
		return r.fail(err)
	}
	if s.key != nil {
		key = s.key.of(key)
	}
	r.rec.Key, r.rec.Value = key, value
	return true
}

// innerCRC verifies the checksum of the inner message that Next read last.
func (r *Reader) innerCRC(p kafka.TopicPartition) error {
	if stored, computed := r.message.CRC(), crc32.ChecksumIEEE(r.message[posMagic:]); stored != computed {
		return kerr.CorruptMessage.With("Record is corrupt (stored crc = %d, computed crc = %d) in topic partition %s", stored, computed, p)
	}
	return nil
}
