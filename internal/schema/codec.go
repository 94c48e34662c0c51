package schema

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
)

// Kafka 4.4's limits.
const (
	maxElements = 1_000_000 // of an array
	maxTags     = 10_000    // of a struct
	MaxString   = 32_767    // bytes
)

// Reader reads primitive values from its input. It keeps the first error and returns zero for every
// value after that.
type Reader struct {
	src []byte
	err error
	// strict rejects input that Kafka and kmsg interpret differently and that no encoder produces.
	// There are three cases:
	//
	//   - A varint with bits above the 32nd, which Kafka cuts off.
	//   - A string or bytes with a compact length above 2^31. Only Kafka reads that as a negative
	//     length, and so as null.
	//   - A null struct marked with a negative number other than -1. Only Kafka reads that as null.
	strict bool
}

// NewReader returns a Reader for src.
func NewReader(src []byte) Reader { return Reader{src: src} }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.src }

func (r *Reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
	r.src = nil
}

func (r *Reader) take(n int) []byte {
	if n > len(r.src) {
		r.fail(ErrTruncated)
		return nil
	}
	b := r.src[:n]
	r.src = r.src[n:]
	return b
}

// Bool reads one byte. Any value except 0 is true.
func (r *Reader) Bool() bool { return r.Int8() != 0 }

// Int8 reads one byte.
func (r *Reader) Int8() int8 {
	if b := r.take(1); b != nil {
		return int8(b[0])
	}
	return 0
}

// Int16 reads two bytes.
func (r *Reader) Int16() int16 { return int16(r.Uint16()) }

// Uint16 reads two bytes.
func (r *Reader) Uint16() uint16 {
	if b := r.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// Int32 reads four bytes.
func (r *Reader) Int32() int32 { return int32(r.Uint32()) }

// Uint32 reads four bytes.
func (r *Reader) Uint32() uint32 {
	if b := r.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// Int64 reads eight bytes.
func (r *Reader) Int64() int64 {
	if b := r.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// Float64 reads eight bytes.
func (r *Reader) Float64() float64 { return math.Float64frombits(uint64(r.Int64())) }

// UUID reads sixteen bytes.
func (r *Reader) UUID() (u kafka.UUID) {
	copy(u[:], r.take(16))
	return u
}

// Uvarint reads up to five bytes. Like Kafka, it discards all but the low 32 bits.
func (r *Reader) Uvarint() uint32 {
	if len(r.src) > 0 && r.src[0] < 0x80 {
		v := r.src[0]
		r.src = r.src[1:]
		return uint32(v)
	}
	return r.longUvarint()
}

func (r *Reader) longUvarint() uint32 {
	var v uint32
	for i := 0; i < 5; i++ {
		if i >= len(r.src) {
			r.fail(ErrTruncated)
			return 0
		}
		b := r.src[i]
		if i == 4 && r.strict && b > 0x0f {
			break
		}
		v |= uint32(b&0x7f) << (7 * i)
		if b < 0x80 {
			r.src = r.src[i+1:]
			return v
		}
	}
	r.fail(errors.New("varint is longer than 32 bits"))
	return 0
}

// length reads the length of a string (short, 16 bits unless flexible), or of a byte slice or an
// array (32 bits). A negative length means null.
func (r *Reader) length(flexible, short bool) int {
	var n int
	switch {
	case flexible:
		n = int(int32(r.Uvarint() - 1))
	case short:
		n = int(r.Int16())
	default:
		n = int(r.Int32())
	}
	if r.err != nil {
		return 0
	}
	return n
}

// String reads a non-nullable string.
func (r *Reader) String(flexible bool) string {
	n := r.length(flexible, true)
	if n < 0 {
		r.fail(fmt.Errorf("unexpected null string"))
		return ""
	}
	return r.stringOf(n)
}

// stringOver reads a string that is likely to equal old. If it does, stringOver returns old without
// allocating.
func (r *Reader) stringOver(old string, flexible bool) string {
	// Compare the bytes first because loading a coordinator spends much of its time here.
	n, at := len(old), 2
	if flexible {
		n, at = n+1, 1
	}
	if end := at + len(old); end <= len(r.src) && string(r.src[at:end]) == old &&
		((flexible && n < 0x80 && int(r.src[0]) == n) || (!flexible && int(binary.BigEndian.Uint16(r.src)) == n)) {
		r.src = r.src[end:]
		return old
	}
	return r.String(flexible)
}

func (r *Reader) stringOf(n int) string {
	if n > MaxString {
		r.fail(fmt.Errorf("string of %d bytes is too long", n))
		return ""
	}
	return Shorten(Text(string(r.take(n))), MaxString) // a longer one couldn't be written again
}

// NullString reads a string and returns nil for null, which is an error unless nullable is set.
func (r *Reader) NullString(flexible, nullable bool) *string {
	n := r.length(flexible, true)
	if n < 0 {
		if !nullable {
			r.fail(fmt.Errorf("unexpected null string"))
		}
		return nil
	}
	s := r.stringOf(n)
	return &s
}

// Bytes reads a byte slice and returns a copy. It returns nil for null, which is an error unless
// nullable is set.
func (r *Reader) Bytes(flexible, nullable bool) []byte {
	n := r.length(flexible, false)
	if n < 0 {
		if !nullable {
			r.fail(fmt.Errorf("unexpected null bytes"))
		}
		return nil
	}
	b := r.take(n)
	if r.err != nil {
		return nil
	}
	return append(make([]byte, 0, n), b...)
}

// ArrayLen reads the length of an array whose elements occupy at least least bytes each and returns
// -1 for null, which is an error unless nullable is set.
func (r *Reader) ArrayLen(flexible, nullable bool, least int) int {
	n := r.length(flexible, false)
	switch {
	case r.err != nil:
		return 0
	case n < 0:
		if !nullable {
			r.fail(fmt.Errorf("unexpected null array"))
			return 0
		}
		return -1
	case n > maxElements:
		r.fail(fmt.Errorf("array of %d elements is too long", n))
		return 0
	case n*least > len(r.src):
		r.fail(fmt.Errorf("array of %d elements in %d bytes: %w", n, len(r.src), ErrTruncated))
		return 0
	}
	return n
}

// Present reads the null marker of a nullable struct and returns false if the struct is null.
func (r *Reader) Present(tagged bool) bool {
	if tagged {
		return r.Uvarint() != 0
	}
	mark := r.Int8()
	if r.strict && mark < -1 {
		r.fail(fmt.Errorf("invalid null marker %d of a struct", mark))
	}
	return mark >= 0
}

// tags reads the tagged fields and returns the unknown ones. known reads the value of a tag that
// exists in this version, and returns false for other tags.
func (r *Reader) tags(known func(tag uint32) bool) (unknown []RawTag) {
	n := r.Uvarint()
	if n > maxTags {
		r.fail(fmt.Errorf("too many tagged fields: %d", n))
		return nil
	}
	for ; n > 0 && r.err == nil; n-- {
		tag, size := r.Uvarint(), r.Uvarint()
		if r.err != nil {
			break
		}
		if known != nil && known(tag) {
			continue
		}
		if uint64(size) > uint64(len(r.src)) {
			r.fail(ErrTruncated)
			break
		}
		unknown = append(unknown, RawTag{tag, append([]byte{}, r.take(int(size))...)})
	}
	return unknown
}

// badTag fails because a known tag does not exist in this version.
func (r *Reader) badTag(tag uint32, version int16) {
	r.fail(fmt.Errorf("tag %d is not valid for version %d", tag, version))
}

func arrayOf[T any](r *Reader, n int, each func() T) []T {
	if n < 0 || r.err != nil {
		return nil
	}
	a := make([]T, 0, n)
	for i := 0; i < n && r.err == nil; i++ {
		a = append(a, each())
	}
	return a
}

func (r *Reader) int32s(n int) []int32 {
	if n < 0 || r.err != nil {
		return nil
	}
	b := r.take(4 * n)
	if r.err != nil {
		return nil
	}
	a := make([]int32, n)
	for i := range a {
		a[i] = int32(binary.BigEndian.Uint32(b[4*i:]))
	}
	return a
}

// writer appends primitive values. It keeps the first error.
type writer struct {
	dst []byte
	err error
}

func (w *writer) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

func (w *writer) missing(field string, version int16) {
	w.fail(fmt.Errorf("attempted to write a non-default %s at version %d", field, version))
}

func appendUvarint(dst []byte, v uint32) []byte {
	for v >= 0x80 {
		dst = append(dst, byte(v)|0x80)
		v >>= 7
	}
	return append(dst, byte(v))
}

func appendInt16(dst []byte, v int16) []byte { return binary.BigEndian.AppendUint16(dst, uint16(v)) }

func (w *writer) bool(v bool) {
	if v {
		w.dst = append(w.dst, 1)
	} else {
		w.dst = append(w.dst, 0)
	}
}
func (w *writer) int8(v int8)     { w.dst = append(w.dst, byte(v)) }
func (w *writer) int16(v int16)   { w.dst = binary.BigEndian.AppendUint16(w.dst, uint16(v)) }
func (w *writer) uint16(v uint16) { w.dst = binary.BigEndian.AppendUint16(w.dst, v) }
func (w *writer) int32(v int32)   { w.dst = binary.BigEndian.AppendUint32(w.dst, uint32(v)) }
func (w *writer) uint32(v uint32) { w.dst = binary.BigEndian.AppendUint32(w.dst, v) }
func (w *writer) int64(v int64)   { w.dst = binary.BigEndian.AppendUint64(w.dst, uint64(v)) }
func (w *writer) float64(v float64) {
	w.dst = binary.BigEndian.AppendUint64(w.dst, math.Float64bits(v))
}
func (w *writer) uuid(v kafka.UUID) { w.dst = append(w.dst, v[:]...) }
func (w *writer) uvarint(v uint32)  { w.dst = appendUvarint(w.dst, v) }

func (w *writer) length(n int, flexible, short bool) {
	switch {
	case flexible:
		w.uvarint(uint32(n + 1))
	case short:
		w.int16(int16(n))
	default:
		w.int32(int32(n))
	}
}

func (w *writer) string(v string, flexible bool) {
	if len(v) > MaxString {
		w.fail(fmt.Errorf("string of %d bytes is too long", len(v)))
		return
	}
	w.length(len(v), flexible, true)
	w.dst = append(w.dst, v...)
}

func (w *writer) nullString(v *string, flexible, nullable bool, field string) {
	if v != nil {
		w.string(*v, flexible)
		return
	}
	if !nullable {
		w.fail(fmt.Errorf("%s must not be null", field))
	}
	w.length(-1, flexible, true)
}

func (w *writer) bytes(v []byte, flexible, nullable bool) {
	if v == nil && nullable {
		w.length(-1, flexible, false)
		return
	}
	w.length(len(v), flexible, false)
	w.dst = append(w.dst, v...)
}

func (w *writer) arrayLen(n int, null, flexible, nullable bool) {
	if null && nullable {
		n = -1
	}
	w.length(n, flexible, false)
}

func (w *writer) present(is, tagged bool) {
	switch {
	case tagged && is:
		w.uvarint(1)
	case tagged:
		w.uvarint(0)
	case is:
		w.int8(1)
	default:
		w.int8(-1)
	}
}

// tagOpen and tagClose are called before and after the value of a tagged field is written. The size
// precedes the value, but is only known afterwards.
func (w *writer) tagOpen(tag uint32) (start int) {
	w.uvarint(tag)
	return len(w.dst)
}

func (w *writer) tagClose(start int) {
	size := len(w.dst) - start
	var b [5]byte
	n := len(appendUvarint(b[:0], uint32(size)))
	w.dst = append(w.dst, b[:n]...)
	copy(w.dst[start+n:], w.dst[start:start+size])
	copy(w.dst[start:], b[:n])
}

// rawTags appends the unknown tags below limit and returns the remaining ones. The tags must be in
// ascending order because otherwise no decoder would accept them.
func (w *writer) rawTags(raw []RawTag, limit int64) []RawTag {
	for len(raw) > 0 && int64(raw[0].Tag) < limit {
		w.uvarint(raw[0].Tag)
		w.uvarint(uint32(len(raw[0].Data)))
		w.dst = append(w.dst, raw[0].Data...)
		if len(raw) > 1 && raw[1].Tag <= raw[0].Tag {
			w.fail(fmt.Errorf("tag %d follows tag %d", raw[1].Tag, raw[0].Tag))
			return nil
		}
		raw = raw[1:]
	}
	if len(raw) > 0 && int64(raw[0].Tag) == limit {
		w.fail(fmt.Errorf("tag %d is listed as unknown, but exists in this version", limit))
		return nil
	}
	return raw
}

const noTag = int64(1) << 40

// The functions below print JSON like Jackson.

func appendJSONInt(dst []byte, v int64) []byte { return strconv.AppendInt(dst, v, 10) }

func appendJSONBool(dst []byte, v bool) []byte { return strconv.AppendBool(dst, v) }

func appendJSONUUID(dst []byte, v kafka.UUID) []byte {
	dst = append(dst, '"')
	dst = base64.RawURLEncoding.AppendEncode(dst, v[:])
	return append(dst, '"')
}

func appendJSONBytes(dst []byte, v []byte) []byte {
	dst = append(dst, '"')
	dst = base64.StdEncoding.AppendEncode(dst, v)
	return append(dst, '"')
}

func appendJSONFloat(dst []byte, v float64) []byte {
	s := java.FormatDouble(v)
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return append(append(append(dst, '"'), s...), '"')
	}
	return append(dst, s...)
}

const upperHex = "0123456789ABCDEF"

// AppendJSONString appends s like Jackson, escaping only what JSON requires.
func AppendJSONString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(s[i:])
			dst = utf8.AppendRune(dst, r)
			i += n
			continue
		}
		switch {
		case c == '"' || c == '\\':
			dst = append(dst, '\\', c)
		case c >= 0x20:
			dst = append(dst, c)
		case c == '\b':
			dst = append(dst, `\b`...)
		case c == '\t':
			dst = append(dst, `\t`...)
		case c == '\n':
			dst = append(dst, `\n`...)
		case c == '\f':
			dst = append(dst, `\f`...)
		case c == '\r':
			dst = append(dst, `\r`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', upperHex[c>>4], upperHex[c&15])
		}
		i++
	}
	return append(dst, '"')
}

func appendJSONNullString(dst []byte, s *string) []byte {
	if s == nil {
		return append(dst, "null"...)
	}
	return AppendJSONString(dst, *s)
}

// jsonComma appends a comma unless the object was just opened.
func jsonComma(dst []byte) []byte {
	if dst[len(dst)-1] == '{' {
		return dst
	}
	return append(dst, ',')
}
