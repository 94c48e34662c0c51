package codec

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// Type is a compression codec, numbered as in the lowest three bits of a batch's attributes.
type Type int8

const (
	None   Type = 0
	Gzip   Type = 1
	Snappy Type = 2
	LZ4    Type = 3
	Zstd   Type = 4
)

var names = [...]string{"none", "gzip", "snappy", "lz4", "zstd"}

// String returns the codec's name as used in compression.type.
func (t Type) String() string {
	if t.Valid() {
		return names[t]
	}
	return fmt.Sprintf("unknown(%d)", int8(t))
}

// Valid reports whether t is one of the five codecs.
func (t Type) Valid() bool { return t >= None && t <= Zstd }

// Parse parses a codec name as used in compression.type. The broker also accepts "uncompressed" for
// none.
func Parse(s string) (Type, bool) {
	s = strings.ToLower(s)
	if s == "uncompressed" {
		return None, true
	}
	for i, n := range names {
		if n == s {
			return Type(i), true
		}
	}
	return None, false
}

// DefaultLevel selects Kafka's default level.
const DefaultLevel = -1 << 31

// LevelRange returns the range and the default of compression.<codec>.level. Gzip also allows its
// default, -1, although it is outside of the range. ok is false for codecs without levels.
func LevelRange(t Type) (low, high, byDefault int, ok bool) {
	switch t {
	case Gzip:
		return 1, 9, -1, true
	case LZ4:
		return 1, 17, 9, true
	case Zstd:
		return -131072, 22, 3, true
	}
	return 0, 0, 0, false
}

// CheckLevel returns an error if level is not a valid configuration for t.
func CheckLevel(t Type, level int) error {
	low, high, byDefault, ok := LevelRange(t)
	if !ok || level == DefaultLevel || level == byDefault || (level >= low && level <= high) {
		return nil
	}
	return fmt.Errorf("compression level %d of %s is outside of [%d, %d]", level, t, low, high)
}

// actualLevel checks a level, and replaces DefaultLevel.
func actualLevel(t Type, level int) (int, error) {
	_, _, byDefault, _ := LevelRange(t)
	if level == DefaultLevel {
		return byDefault, nil
	}
	return level, CheckLevel(t, level)
}

// ErrCorrupt is wrapped by every error caused by malformed compressed data.
var ErrCorrupt = errors.New("corrupt compressed data")

// ErrTooLarge indicates that the output would exceed the caller's limit.
var ErrTooLarge = errors.New("decompressed data exceeds the limit")

func corrupt(t Type, format string, args ...any) error {
	return fmt.Errorf("%s: %s: %w", t, fmt.Sprintf(format, args...), ErrCorrupt)
}

// Compress compresses src and appends the result to dst. Snappy uses the xerial framing and lz4 a
// frame of 64 KB blocks, like the Java client. level is the value of compression.<codec>.level, or
// DefaultLevel for Kafka's default.
func Compress(dst []byte, t Type, level int, src []byte) ([]byte, error) {
	level, err := actualLevel(t, level)
	if err != nil {
		return dst, err
	}
	switch t {
	case None:
		return append(dst, src...), nil
	case Gzip:
		return gzipCompress(dst, level, src)
	case Snappy:
		return snappyChunks(append(dst, xerialHeader...), src), nil
	case LZ4:
		return append(lz4Blocks(append(dst, lz4Header[:]...), level, src), lz4EndMark...), nil
	case Zstd:
		return zstdCompress(dst, level, src), nil
	}
	return dst, fmt.Errorf("unknown compression type id: %d", int8(t))
}

// CompressLegacy is like Compress, but for the content of a wrapper message of magic 0. Its readers
// expect an lz4 frame whose header checksum wrongly includes the magic number (KIP-57).
func CompressLegacy(dst []byte, t Type, level int, src []byte) ([]byte, error) {
	out, err := Compress(dst, t, level, src)
	if err == nil && t == LZ4 {
		const checksum = lz4HeaderSize - 1
		out[len(dst)+checksum] = byte(xxh32(lz4Header[:checksum]) >> 8)
	}
	return out, err
}

// Decompress decompresses src and appends the result to dst. It never allocates much more than
// limit bytes and returns ErrTooLarge if the result would exceed the limit.
func Decompress(dst []byte, t Type, src []byte, limit int) ([]byte, error) {
	r, err := NewReader(t, src)
	if err != nil {
		return dst, err
	}
	defer r.Close()
	start := len(dst)
	for {
		dst, err = r.More(dst)
		if len(dst)-start > limit {
			return dst[:start], ErrTooLarge
		}
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return dst, err
		}
	}
}

// Reader decompresses a buffer piece by piece. It is pooled, so the caller must close it.
type Reader struct {
	t       Type
	lenient bool   // magic 0: lz4 frames have a wrong header checksum
	begun   bool   // lz4: inside a frame; snappy: framing is known
	rest    []byte // input not consumed yet
	err     error  // sticky
	lz4     lz4Frame
	gzip    *gzipReader
	snappy  *largeSnappy
	zstd    zstdReader
	turn    *gate // see Reserve
}

var readers = sync.Pool{New: func() any { return new(Reader) }}

// NewReader returns a Reader for src, which must not be modified until Close. It returns an error
// only if t is not a valid codec.
func NewReader(t Type, src []byte) (*Reader, error) {
	if !t.Valid() {
		return nil, fmt.Errorf("unknown compression type id: %d: %w", int8(t), ErrCorrupt)
	}
	r := readers.Get().(*Reader)
	*r = Reader{t: t, rest: src}
	return r, nil
}

// NewLegacyReader is like NewReader, but for the content of a wrapper message of magic 0. It also
// accepts lz4 frames with the wrong header checksum that Kafka wrote at that time.
func NewLegacyReader(t Type, src []byte) (*Reader, error) {
	r, err := NewReader(t, src)
	if err == nil {
		r.lenient = true
	}
	return r, err
}

// More appends the next piece of output to dst, which has at least one byte if err is nil. At the
// end of the data, More returns io.EOF. The size of a piece depends on the codec: gzip fills the
// capacity of dst, and the others append a block, or a part of a large one. Only None may append
// more than 8 MiB.
func (r *Reader) More(dst []byte) ([]byte, error) {
	start := len(dst)
	for r.err == nil {
		switch r.t {
		case None:
			dst, r.rest, r.err = append(dst, r.rest...), nil, io.EOF
		case Gzip:
			dst, r.err = r.moreGzip(dst)
		case Snappy:
			dst, r.err = r.moreSnappy(dst)
		case LZ4:
			dst, r.err = r.moreLZ4(dst)
		case Zstd:
			dst, r.err = r.moreZstd(dst)
		}
		if len(dst) > start {
			return dst, nil
		}
	}
	return dst, r.err
}

// Close returns the Reader to its pool.
func (r *Reader) Close() {
	if r.gzip != nil {
		r.gzip.release()
	}
	r.zstd.release()
	r.endTurn()
	*r = Reader{}
	readers.Put(r)
}

// grow makes room for n more bytes in dst.
func grow(dst []byte, n int) []byte { return slices.Grow(dst, n) }
