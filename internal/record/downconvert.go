package record

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// DownConverter turns batches into messages of magic 0 or 1, for consumers that know no other
// format. As in Kafka, it keeps the codec, and drops headers and transaction markers.
//
// Besides Bytes, it needs memory for maxWrapped bytes and for the largest record.
type DownConverter struct {
	Magic int8
	// From is the offset that the consumer has asked for. Earlier records are only kept if they
	// share a wrapper with a later one.
	From kafka.Offset
	// MaxUnpacked limits the size of a compressed record, or of a compressed set of messages. Above
	// it, the error is TooLargeToConvert. 0 leaves only MaxHeld.
	MaxUnpacked int

	Bytes   []byte // the messages so far
	Records int    // how many of them were converted

	wrapper wrapper
}

// wrapper collects the messages that are compressed together.
type wrapper struct {
	set          []byte
	count        int
	first, last  kafka.Offset
	maxTimestamp int64
}

// maxWrapped is the uncompressed size after which a batch goes on in another wrapper. Kafka has no
// limit. The value is the producers' default max.request.size, so few batches are split.
const maxWrapped = 1 << 20

// Add appends the messages of a complete batch for as long as Bytes stays within limit, and reports
// whether all did. The very first message may exceed the limit. After false or an error, Bytes
// is still valid, but no further batch may be added. The exception is TooLargeToConvert: then the
// call has changed nothing, and may be repeated with a larger MaxUnpacked.
func (d *DownConverter) Add(b Batch, limit int) (all bool, err error) {
	size, records := len(d.Bytes), d.Records
	all, err = d.add(b, limit)
	if _, tooLarge := errors.AsType[TooLargeToConvert](err); tooLarge {
		d.Bytes, d.Records, d.wrapper = d.Bytes[:size], records, wrapper{set: d.wrapper.set[:0]}
	}
	return all, err
}

func (d *DownConverter) add(b Batch, limit int) (all bool, err error) {
	// The messages get new checksums, which would hide damage from the consumer.
	if err := b.Check(); err != nil {
		return false, err
	}
	switch {
	case b.Control() || b.LastOffset() < d.From:
		return true, nil
	case b.Codec() == codec.Zstd:
		return false, kerr.UnsupportedCompressionType.With("zstd doesn't exist in magic %d", d.Magic)
	case b.Magic() <= d.Magic:
		return d.keep(append(d.Bytes, b...), 0, limit), nil
	}
	r := newConversionReader(b, d.MaxUnpacked)
	defer r.Close()
	var attributes byte
	if d.Magic == 1 && b.TimestampType() == LogAppendTime {
		attributes = attrLogAppendTime
	}
	if b.Codec() != codec.None {
		return d.addCompressed(r, b.Codec(), attributes, limit)
	}
	for r.Next() {
		if r.rec.Offset >= d.From && !d.keep(d.appendMessage(d.Bytes, r.rec.Offset, attributes, &r.rec), 1, limit) {
			return false, nil
		}
	}
	return r.Err() == nil, r.Err()
}

// keep accepts grown, which is Bytes and one more message, if it fits.
func (d *DownConverter) keep(grown []byte, records, limit int) bool {
	if len(d.Bytes) > 0 && len(grown) > limit {
		return false
	}
	d.Bytes, d.Records = grown, d.Records+records
	return true
}

func (d *DownConverter) addCompressed(r *Reader, c codec.Type, attributes byte, limit int) (all bool, err error) {
	w := &d.wrapper
	for r.Next() {
		offset := r.rec.Offset
		if w.count == 0 {
			w.first, w.maxTimestamp = offset, NoTimestamp
		}
		w.count, w.last, w.maxTimestamp = w.count+1, offset, max(w.maxTimestamp, r.rec.Timestamp)
		if d.Magic == 1 {
			offset -= w.first
		}
		w.set = d.appendMessage(w.set, offset, attributes, &r.rec)
		if len(w.set) < maxWrapped {
			continue
		}
		if fits, err := d.closeWrapper(c, attributes, limit); !fits {
			return false, err
		}
	}
	if r.Err() != nil {
		return false, r.Err()
	}
	return d.closeWrapper(c, attributes, limit)
}

// closeWrapper compresses the collected messages into one.
func (d *DownConverter) closeWrapper(c codec.Type, attributes byte, limit int) (fits bool, err error) {
	w := d.wrapper
	d.wrapper = wrapper{set: w.set[:0]}
	if w.count == 0 || w.last < d.From {
		return true, nil
	}
	compress := codec.Compress
	if d.Magic == 0 {
		compress = codec.CompressLegacy
	}
	value, err := compress(nil, c, codec.DefaultLevel, w.set)
	if err != nil {
		return false, err
	}
	outer := Record{Timestamp: w.maxTimestamp, Value: value}
	return d.keep(d.appendMessage(d.Bytes, w.last, attributes|byte(c), &outer), w.count, limit), nil
}

func (d *DownConverter) appendMessage(dst []byte, offset kafka.Offset, attributes byte, r *Record) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, uint64(offset))
	dst = binary.BigEndian.AppendUint64(dst, 0) // length and CRC
	dst = append(dst, byte(d.Magic), attributes)
	if d.Magic == 1 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.Timestamp))
	}
	for _, field := range [...][]byte{r.Key, r.Value} {
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(sizeOrNull(field))), field...)
	}
	m := dst[start:]
	binary.BigEndian.PutUint32(m[posLength:], uint32(len(m)-LogOverhead))
	binary.BigEndian.PutUint32(m[posLegacyCRC:], crc32.ChecksumIEEE(m[posMagic:]))
	return dst
}
