package record

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Sizes, and positions of the header fields in magic 2. Offset, length and magic are at the same
// positions in magic 0 and 1.
const (
	LogOverhead = 12 // base offset and length, which the length field doesn't count
	HeaderSize  = 61 // everything before the first record, in magic 2
	PeekHeader  = 17 // everything up to and including magic, which PeekSize needs

	posBaseOffset      = 0
	posLength          = 8
	posLeaderEpoch     = 12
	posMagic           = 16
	posCRC             = 17
	posAttributes      = 21
	posLastOffsetDelta = 23
	posBaseTimestamp   = 27
	posMaxTimestamp    = 35
	posProducerID      = 43
	posProducerEpoch   = 51
	posBaseSequence    = 53
	posCount           = 57

	minLength = 14 // the smallest valid length: an empty message of magic 0
)

// Bits of a batch's attributes.
const (
	attrCodec         = 0x07
	attrLogAppendTime = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
	attrDeleteHorizon = 0x40
)

// NoTimestamp is the timestamp of a record or batch that has none.
const NoTimestamp int64 = -1

// TimestampType specifies who set a batch's timestamps. The values are the same as in Kafka.
type TimestampType int8

// The timestamp types. Magic 0 has no timestamps.
const (
	NoTimestampType TimestampType = -1
	CreateTime      TimestampType = 0
	LogAppendTime   TimestampType = 1
)

// String returns the name used in message.timestamp.type.
func (t TimestampType) String() string {
	switch t {
	case CreateTime:
		return "CreateTime"
	case LogAppendTime:
		return "LogAppendTime"
	}
	return "NoTimestampType"
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch contains the raw bytes of one batch. Most methods also work if only the header is present,
// which means HeaderSize bytes in magic 2, but the complete message in magic 0 and 1. Only methods
// that access the records or the CRC need the complete batch. Get a Batch from Next or PeekSize,
// which check that there are enough bytes. On arbitrary bytes the accessors may panic.
type Batch []byte

// PeekSize returns the size in bytes of the batch that starts at header[0]. It needs PeekHeader
// bytes. ok is false if header is too short, which at the end of a file means that a write was
// incomplete. PeekSize doesn't allocate, so an incorrect size in the header is harmless.
func PeekSize(header []byte) (size int, ok bool, err error) {
	if len(header) < LogOverhead {
		return 0, false, nil
	}
	length := int32(binary.BigEndian.Uint32(header[posLength:]))
	if length < minLength {
		return 0, false, kerr.CorruptMessage.With("Record size %d is less than the minimum record overhead (%d)", length, minLength)
	}
	if len(header) < PeekHeader {
		return 0, false, nil
	}
	magic := int8(header[posMagic])
	if magic < 0 || magic > 2 {
		return 0, false, kerr.CorruptMessage.With("Invalid magic found in record: %d", magic)
	}
	if length > math.MaxInt32-LogOverhead {
		return 0, false, kerr.CorruptMessage.With("Record size %d exceeds the largest allowable message size (%d).", length, math.MaxInt32-LogOverhead)
	}
	return int(length) + LogOverhead, true, nil
}

// Next splits the first batch off buf. If buf is empty or ends before the batch does, batch is nil
// and rest is all of buf; that is not an error. As in Kafka, Next accepts a batch too small for its
// magic, and Check rejects it.
func Next(buf []byte) (batch Batch, rest []byte, err error) {
	size, ok, err := PeekSize(buf)
	if err != nil || !ok || size > len(buf) {
		return nil, buf, err
	}
	return Batch(buf[:size:size]), buf[size:], nil
}

// headerFits reports whether b is large enough for the fixed fields of its magic.
func (b Batch) headerFits() bool {
	switch b.Magic() {
	case 2:
		return len(b) >= HeaderSize
	case 1:
		return len(b) >= LogOverhead+legacyOverheadV1
	}
	return len(b) >= LogOverhead+minLength
}

// Magic returns the format version: 0, 1 or 2.
func (b Batch) Magic() int8 { return int8(b[posMagic]) }

// Size returns the size in bytes according to the header, including LogOverhead. It differs from
// len(b) if b contains only the header.
func (b Batch) Size() int {
	return int(int32(binary.BigEndian.Uint32(b[posLength:]))) + LogOverhead
}

// BaseOffset returns the first offset of a batch of magic 2. After compaction there may be no
// record with this offset. In magic 0 and 1 it returns the message's offset, which for a compressed
// wrapper is the offset of its last message. Use FirstOffset to get the first one.
func (b Batch) BaseOffset() kafka.Offset {
	return int64(binary.BigEndian.Uint64(b[posBaseOffset:]))
}

// LastOffset returns the batch's last offset. After compaction there may be no record with this
// offset.
func (b Batch) LastOffset() kafka.Offset {
	if b.Magic() < 2 {
		return b.BaseOffset()
	}
	return b.BaseOffset() + int64(b.LastOffsetDelta())
}

// NextOffset returns the first offset after the batch.
func (b Batch) NextOffset() kafka.Offset { return b.LastOffset() + 1 }

// LastOffsetDelta returns LastOffset minus BaseOffset. It is 0 in magic 0 and 1.
func (b Batch) LastOffsetDelta() int32 {
	if b.Magic() < 2 {
		return 0
	}
	return int32(binary.BigEndian.Uint32(b[posLastOffsetDelta:]))
}

// PartitionLeaderEpoch returns the epoch of the leader that appended the batch, or -1 in magic 0
// and 1. It isn't covered by the CRC.
func (b Batch) PartitionLeaderEpoch() kafka.LeaderEpoch {
	if b.Magic() < 2 {
		return kafka.NoLeaderEpoch
	}
	return kafka.LeaderEpoch(binary.BigEndian.Uint32(b[posLeaderEpoch:]))
}

// HasLeaderEpoch reports whether the batch names a leader epoch. Magic 0 and 1 don't, and neither
// does a batch of magic 2 that a cleaner has made of them.
func (b Batch) HasLeaderEpoch() bool { return b.PartitionLeaderEpoch() != kafka.NoLeaderEpoch }

// CRC returns the stored checksum. In magic 2 it is the CRC-32C of everything from the attributes
// onward, and in magic 0 and 1 the CRC-32 of everything from the magic onward.
func (b Batch) CRC() uint32 {
	if b.Magic() < 2 {
		return binary.BigEndian.Uint32(b[posLegacyCRC:])
	}
	return binary.BigEndian.Uint32(b[posCRC:])
}

// Digest identifies a batch by its header: its offset, its leader epoch and its checksum. The
// digest of several batches is the sum of theirs. It is stored on disk, so it must never change.
func (b Batch) Digest() uint64 {
	mix := func(x uint64) uint64 { x *= 0x9e3779b97f4a7c15; return x ^ x>>32 }
	return mix(mix(mix(binary.BigEndian.Uint64(b)+1) ^ uint64(b.PartitionLeaderEpoch())<<32 ^ uint64(b.CRC())))
}

// ComputeCRC computes the checksum of the batch's bytes. The batch must be complete.
func (b Batch) ComputeCRC() uint32 {
	if b.Magic() < 2 {
		return crc32.ChecksumIEEE(b[posMagic:])
	}
	return crc32.Checksum(b[posAttributes:], castagnoli)
}

// Checksummed returns the position from which the checksum covers the batch, and its polynomial.
func (b Batch) Checksummed() (start int, table *crc32.Table) {
	if b.Magic() < 2 {
		return posMagic, crc32.IEEETable
	}
	return posAttributes, castagnoli
}

// Attributes returns the batch's flags and codec. In magic 0 and 1 they occupy a single byte.
func (b Batch) Attributes() int16 {
	if b.Magic() < 2 {
		return int16(int8(b[posLegacyAttributes]))
	}
	return int16(binary.BigEndian.Uint16(b[posAttributes:]))
}

// Codec returns the compression codec of the records. The value may be invalid; check it with
// Valid.
func (b Batch) Codec() codec.Type { return codec.Type(b.Attributes() & attrCodec) }

// TimestampType returns whether the client or the broker set the timestamps.
func (b Batch) TimestampType() TimestampType {
	switch {
	case b.Magic() == 0:
		return NoTimestampType
	case b.Attributes()&attrLogAppendTime != 0:
		return LogAppendTime
	}
	return CreateTime
}

// Transactional reports whether the batch belongs to a transaction. Transaction markers do as well.
func (b Batch) Transactional() bool { return b.Magic() >= 2 && b.Attributes()&attrTransactional != 0 }

// Control reports whether the batch contains control records, which are invisible to consumers.
func (b Batch) Control() bool { return b.Magic() >= 2 && b.Attributes()&attrControl != 0 }

// HasDeleteHorizon reports whether the batch has a delete horizon. In that case BaseTimestamp
// returns the horizon.
func (b Batch) HasDeleteHorizon() bool {
	return b.Magic() >= 2 && b.Attributes()&attrDeleteHorizon != 0
}

// DeleteHorizon returns the time in ms after which the cleaner may remove the batch's tombstones
// and markers. ok is false if the batch has none.
func (b Batch) DeleteHorizon() (ms int64, ok bool) {
	if !b.HasDeleteHorizon() {
		return NoTimestamp, false
	}
	return b.BaseTimestamp(), true
}

// BaseTimestamp returns the timestamp in ms that the records' timestamps are relative to. It is
// either the timestamp of the first record at the time when the batch was built, or the delete
// horizon. In magic 1 it is the message's timestamp.
func (b Batch) BaseTimestamp() int64 {
	switch b.Magic() {
	case 0:
		return NoTimestamp
	case 1:
		return int64(binary.BigEndian.Uint64(b[posLegacyTimestamp:]))
	}
	return int64(binary.BigEndian.Uint64(b[posBaseTimestamp:]))
}

// MaxTimestamp returns the largest timestamp of the records, or the append time, in ms.
func (b Batch) MaxTimestamp() int64 {
	if b.Magic() < 2 {
		return b.BaseTimestamp()
	}
	return int64(binary.BigEndian.Uint64(b[posMaxTimestamp:]))
}

// ProducerID returns the id of the idempotent or transactional producer, or kafka.NoProducerID.
func (b Batch) ProducerID() kafka.ProducerID {
	if b.Magic() < 2 {
		return kafka.NoProducerID
	}
	return int64(binary.BigEndian.Uint64(b[posProducerID:]))
}

// HasProducerID reports whether the batch has a valid producer id. Like Kafka, it checks whether
// the id is greater than -1.
func (b Batch) HasProducerID() bool { return b.ProducerID() > kafka.NoProducerID }

// ProducerEpoch returns the producer's epoch, which fences older sessions of the same producer.
func (b Batch) ProducerEpoch() kafka.ProducerEpoch {
	if b.Magic() < 2 {
		return kafka.NoProducerEpoch
	}
	return int16(binary.BigEndian.Uint16(b[posProducerEpoch:]))
}

// BaseSequence returns the sequence number of the first record or kafka.NoSequence.
func (b Batch) BaseSequence() int32 {
	if b.Magic() < 2 {
		return kafka.NoSequence
	}
	return int32(binary.BigEndian.Uint32(b[posBaseSequence:]))
}

// LastSequence returns the sequence number of the last record or kafka.NoSequence.
func (b Batch) LastSequence() int32 {
	s := b.BaseSequence()
	if s == kafka.NoSequence {
		return s
	}
	return AddSequence(s, b.LastOffsetDelta())
}

// AddSequence adds by to a sequence number, which wraps around to 0 after 2^31-1.
func AddSequence(sequence, by int32) int32 {
	if sequence > math.MaxInt32-by {
		return by - (math.MaxInt32 - sequence) - 1
	}
	return sequence + by
}

// Count returns the number of records according to the header, or -1 in magic 0 and 1, because
// their header doesn't contain it.
func (b Batch) Count() int32 {
	if b.Magic() < 2 {
		return -1
	}
	return int32(binary.BigEndian.Uint32(b[posCount:]))
}

// Payload returns everything after the header of a batch of magic 2: the records, which may be
// compressed.
func (b Batch) Payload() []byte { return b[HeaderSize:] }

// Check returns an error if the batch is incomplete, too small for its magic, or has an incorrect
// CRC. It corresponds to Kafka's ensureValid.
func (b Batch) Check() error {
	if !b.headerFits() {
		if b.Magic() < 2 {
			return kerr.CorruptMessage.With("Record is corrupt (crc could not be retrieved as the record is too small, size = %d)", len(b))
		}
		return kerr.CorruptMessage.With("Record batch is corrupt (the size %d is smaller than the minimum allowed overhead %d)", len(b), HeaderSize)
	}
	if len(b) != b.Size() {
		return kerr.CorruptMessage.With("Record batch is corrupt (the size %d is not the declared %d)", len(b), b.Size())
	}
	if stored, computed := b.CRC(), b.ComputeCRC(); stored != computed {
		return kerr.CorruptMessage.With("Record is corrupt (stored crc = %d, computed crc = %d)", stored, computed)
	}
	return nil
}

// SetBaseOffset sets the base offset. The CRC remains valid.
func (b Batch) SetBaseOffset(o kafka.Offset) {
	binary.BigEndian.PutUint64(b[posBaseOffset:], uint64(o))
}

// SetPartitionLeaderEpoch sets the leader epoch of a batch of magic 2. The CRC remains valid.
func (b Batch) SetPartitionLeaderEpoch(e kafka.LeaderEpoch) {
	binary.BigEndian.PutUint32(b[posLeaderEpoch:], uint32(e))
}

// SetMaxTimestamp sets the timestamp type and the largest timestamp of a complete batch of magic 2.
// If anything changes, it also updates the CRC and, as in Kafka, clears unused attribute bits.
func (b Batch) SetMaxTimestamp(t TimestampType, ms int64) {
	if b.TimestampType() == t && b.MaxTimestamp() == ms {
		return
	}
	b.putTimestampType(t)
	binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(ms))
	b.SetCRC()
}

func (b Batch) putTimestampType(t TimestampType) {
	a := b.Attributes() & (attrCodec | attrTransactional | attrControl | attrDeleteHorizon)
	if t == LogAppendTime {
		a |= attrLogAppendTime
	}
	binary.BigEndian.PutUint16(b[posAttributes:], uint16(a))
}

// SetCRC computes and stores the checksum of a complete batch of magic 2.
func (b Batch) SetCRC() { binary.BigEndian.PutUint32(b[posCRC:], b.ComputeCRC()) }
