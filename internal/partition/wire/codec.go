package wire

import (
	"encoding/binary"

	"github.com/highwater/highwater/internal/kafka"
)

// Decoder reads the primitive types of a request without allocating. The slices it returns point
// into src. After input that Kafka would reject, failed is set and every later value is zero.
// Callers therefore only need to check for failure in loops and at the end.
type Decoder struct {
	src      []byte
	elements int // of all arrays so far
	failed   bool
}

// Decode returns a Decoder for src.
func Decode(src []byte) Decoder { return Decoder{src: src} }

// Failed reports whether the input contains something that Kafka would reject.
func (d *Decoder) Failed() bool { return d.failed }

// Rest returns the unread bytes.
func (d *Decoder) Rest() []byte { return d.src }

// Kafka 4.4's limits on received messages.
const (
	maxElements = 1_000_000
	maxTags     = 10_000
	maxString   = 32_767
)

// maxTotal limits the elements of all arrays of a message, each of which needs far more memory than
// its few bytes. A million topics with one partition each fit.
const maxTotal = 2 * maxElements

func (d *Decoder) fail() {
	d.failed = true
	d.src = nil
}

func (d *Decoder) take(n int) []byte {
	if n > len(d.src) || n < 0 {
		d.fail()
		return nil
	}
	b := d.src[:n:n]
	d.src = d.src[n:]
	return b
}

func (d *Decoder) Int8() int8 {
	if len(d.src) < 1 {
		d.fail()
		return 0
	}
	v := d.src[0]
	d.src = d.src[1:]
	return int8(v)
}

func (d *Decoder) Int16() int16 {
	if len(d.src) < 2 {
		d.fail()
		return 0
	}
	v := binary.BigEndian.Uint16(d.src)
	d.src = d.src[2:]
	return int16(v)
}

func (d *Decoder) Int32() int32 {
	if len(d.src) < 4 {
		d.fail()
		return 0
	}
	v := binary.BigEndian.Uint32(d.src)
	d.src = d.src[4:]
	return int32(v)
}

func (d *Decoder) Int64() int64 {
	if len(d.src) < 8 {
		d.fail()
		return 0
	}
	v := binary.BigEndian.Uint64(d.src)
	d.src = d.src[8:]
	return int64(v)
}

func (d *Decoder) UUID() (u kafka.UUID) {
	if len(d.src) < len(u) {
		d.fail()
		return u
	}
	copy(u[:], d.src)
	d.src = d.src[len(u):]
	return u
}

// Uvarint reads at most five bytes. Like Kafka, it discards all but the low 32 bits.
func (d *Decoder) Uvarint() uint32 {
	if len(d.src) > 0 && d.src[0] < 0x80 {
		v := d.src[0]
		d.src = d.src[1:]
		return uint32(v)
	}
	var v uint32
	for i := 0; i < 5 && i < len(d.src); i++ {
		c := d.src[i]
		v |= uint32(c&0x7f) << (7 * i)
		if c < 0x80 {
			d.src = d.src[i+1:]
			return v
		}
	}
	d.fail()
	return 0
}

// String reads a string and returns nil for null, which is a failure unless nullable is set.
func (d *Decoder) String(flexible, nullable bool) []byte {
	var n int
	if flexible {
		n = int(int32(d.Uvarint())) - 1
	} else {
		n = int(d.Int16())
	}
	if d.failed {
		return nil
	}
	if n < 0 {
		if !nullable {
			d.fail()
		}
		return nil
	}
	if n > maxString {
		d.fail()
		return nil
	}
	return d.take(n)
}

func (d *Decoder) CompactBytes(nullable bool) []byte { return d.String(true, nullable) }

// Records reads a nullable field of type records and returns a subslice of src, not a copy.
func (d *Decoder) Records(flexible bool) []byte {
	var n int
	if flexible {
		n = int(int32(d.Uvarint())) - 1
	} else {
		n = int(d.Int32())
	}
	if d.failed || n < 0 {
		return nil
	}
	return d.take(n)
}

// ArrayLen reads the length of a non-nullable array. size is the minimum size of an element in
// bytes. A length exceeding the remaining bytes is rejected, to prevent the caller from allocating
// memory for it.
func (d *Decoder) ArrayLen(flexible bool, size int) int {
	n := d.nullableLen(flexible, size)
	if n < 0 {
		d.fail()
		return 0
	}
	return n
}

// nullableLen is like ArrayLen, but returns -1 for a null array.
func (d *Decoder) nullableLen(flexible bool, size int) int {
	var n int
	if flexible {
		n = int(int32(d.Uvarint())) - 1
	} else {
		n = int(d.Int32())
	}
	d.elements += max(n, 0)
	if d.failed || n > maxElements || d.elements > maxTotal || (n > 0 && n*size > len(d.src)) {
		d.fail()
		return 0
	}
	return max(n, -1)
}

// SkipTags skips all tagged fields.
func (d *Decoder) SkipTags() {
	n := d.Tags()
	for ; n > 0 && !d.failed; n-- {
		d.Uvarint()
		d.Skip(d.Uvarint())
	}
}

// Tags reads the number of tagged fields that follow.
func (d *Decoder) Tags() uint32 {
	n := d.Uvarint()
	if n > maxTags {
		d.fail()
		return 0
	}
	return n
}

func (d *Decoder) Skip(n uint32) {
	if uint64(n) > uint64(len(d.src)) {
		d.fail()
		return
	}
	d.src = d.src[n:]
}

// The functions below encode.

func AppendUvarint(b []byte, v uint32) []byte {
	for v >= 0x80 {
		b = append(b, byte(v)|0x80)
		v >>= 7
	}
	return append(b, byte(v))
}

func UvarintLen(v uint32) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// AppendCompact appends a string with a compact length.
func AppendCompact(b []byte, s string) []byte {
	return append(AppendUvarint(b, uint32(len(s)+1)), s...)
}

// CompactLen returns the encoded size of a compact string of n bytes.
func CompactLen(n int) int { return UvarintLen(uint32(n+1)) + n }

// AppendString appends a string in either encoding.
func AppendString(b []byte, flexible bool, s string) []byte {
	if flexible {
		return AppendCompact(b, s)
	}
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// appendNullable appends a string that may be null.
func appendNullable(b []byte, flexible bool, s *string) []byte {
	switch {
	case s != nil:
		return AppendString(b, flexible, *s)
	case flexible:
		return append(b, 0)
	}
	return append(b, 0xff, 0xff)
}

// appendArrayLen appends the length of an array; -1 is null.
func appendArrayLen(b []byte, flexible bool, n int) []byte {
	if flexible {
		return AppendUvarint(b, uint32(n+1))
	}
	return binary.BigEndian.AppendUint32(b, uint32(n))
}

func appendInt16(b []byte, v int16) []byte { return binary.BigEndian.AppendUint16(b, uint16(v)) }

func AppendInt32(b []byte, v int32) []byte { return binary.BigEndian.AppendUint32(b, uint32(v)) }

func appendInt64(b []byte, v int64) []byte { return binary.BigEndian.AppendUint64(b, uint64(v)) }
