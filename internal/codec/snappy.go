package codec

import (
	"encoding/binary"
	"io"
	"math"

	"github.com/klauspost/compress/s2"
)

// The framing of xerial's snappy-java is a header of 16 bytes, followed by chunks. Each chunk
// consists of a big-endian length and a snappy block. The header may be repeated where streams were
// concatenated. Data without the header is a single block.
const (
	xerialMagic      = "\x82SNAPPY\x00"
	xerialHeader     = xerialMagic + "\x00\x00\x00\x01\x00\x00\x00\x01" // version, compatible from
	xerialHeaderSize = 16
	xerialChunk      = 32 << 10 // amount of data that the Java client puts into a block

	// snappyRatio limits the expansion of a block: the densest element encodes 64 bytes in 3.
	snappyRatio = 22
)

func snappyChunks(dst, src []byte) []byte {
	for len(src) > 0 {
		chunk := src[:min(len(src), xerialChunk)]
		src = src[len(chunk):]
		at := len(dst)
		dst = grow(dst, 4+s2.MaxEncodedLen(len(chunk)))
		block := s2.EncodeSnappy(dst[at+4:cap(dst)], chunk)
		dst = dst[:at+4+len(block)]
		binary.BigEndian.PutUint32(dst[at:], uint32(len(block)))
	}
	return dst
}

// SnappySize returns the size of the output that the blocks in src claim, without decoding them. ok
// is false unless src is one block, or one header with whole chunks.
func SnappySize(src []byte) (size int, ok bool) {
	if len(src) < xerialHeaderSize || string(src[:len(xerialMagic)]) != xerialMagic {
		size, err := s2.DecodedLen(src)
		return size, err == nil
	}
	for src = src[xerialHeaderSize:]; len(src) >= 4; {
		end := 4 + int64(binary.BigEndian.Uint32(src))
		if end > int64(len(src)) {
			return 0, false
		}
		n, err := s2.DecodedLen(src[4:end])
		if err != nil || n > math.MaxInt32-size {
			return 0, false
		}
		size, src = size+n, src[end:]
	}
	return size, len(src) == 0
}

func (r *Reader) moreSnappy(dst []byte) ([]byte, error) {
	if s := r.snappy; s != nil && s.given < s.size {
		return s.more(dst)
	}
	if !r.begun {
		r.begun = true
		if len(r.rest) == 0 {
			return dst, corrupt(Snappy, "empty stream")
		}
		if len(r.rest) < xerialHeaderSize || string(r.rest[:len(xerialMagic)]) != xerialMagic {
			block := r.rest
			r.rest = nil
			return r.snappyBlock(dst, block)
		}
		// Java accepts any version.
		r.rest = r.rest[xerialHeaderSize:]
	}
	if len(r.rest) < 4 {
		return dst, io.EOF // Java's reader ignores up to three more bytes
	}
	size := binary.BigEndian.Uint32(r.rest)
	if size == binary.BigEndian.Uint32([]byte(xerialMagic)) {
		if len(r.rest) < xerialHeaderSize {
			return dst, corrupt(Snappy, "header cut short")
		}
		r.rest = r.rest[xerialHeaderSize:]
		return dst, nil
	}
	if uint64(size) > uint64(len(r.rest)-4) {
		return dst, corrupt(Snappy, "chunk of %d bytes where %d are left", size, len(r.rest)-4)
	}
	block := r.rest[4 : 4+size]
	r.rest = r.rest[4+size:]
	return r.snappyBlock(dst, block)
}

func (r *Reader) snappyBlock(dst, block []byte) ([]byte, error) {
	n, err := s2.DecodedLen(block)
	if err != nil {
		return dst, corrupt(Snappy, "%v", err)
	}
	if n > snappyRatio*len(block) {
		return dst, corrupt(Snappy, "block of %d bytes claims %d", len(block), n)
	}
	if !snappyStrict(block) {
		return dst, corrupt(Snappy, "copy of offset 0")
	}
	if n > turnBytes {
		return dst, r.openLargeSnappy(block, n)
	}
	r.Reserve(n)
	dst = grow(dst, n)
	out, err := s2.Decode(dst[len(dst):len(dst)+n], block)
	if err != nil {
		return dst, corrupt(Snappy, "%v", err)
	}
	return dst[:len(dst)+len(out)], nil
}

// snappyStrict reports whether the block contains no copy with offset 0. Our decoder also accepts
// S2, an extension of snappy in which that offset repeats the previous one. Java's decoder rejects
// it, so such a batch must not be appended to a log. All other errors are detected by the decoder.
func snappyStrict(block []byte) bool {
	_, i := binary.Uvarint(block)
	if i <= 0 {
		return true
	}
	for i < len(block) {
		tag := block[i]
		switch tag & 3 {
		case 0:
			n := int(tag >> 2)
			i++
			if n >= 60 {
				extra := n - 59
				if i+extra > len(block) {
					return true
				}
				n = 0
				for k := extra - 1; k >= 0; k-- {
					n = n<<8 | int(block[i+k])
				}
				i += extra
			}
			i += n + 1
		case 1:
			if i+1 >= len(block) {
				return true
			}
			if tag>>5 == 0 && block[i+1] == 0 {
				return false
			}
			i += 2
		case 2:
			if i+2 >= len(block) {
				return true
			}
			if block[i+1]|block[i+2] == 0 {
				return false
			}
			i += 3
		default:
			if i+4 >= len(block) {
				return true
			}
			if block[i+1]|block[i+2]|block[i+3]|block[i+4] == 0 {
				return false
			}
			i += 5
		}
	}
	return true
}
