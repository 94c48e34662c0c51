package codec

import "encoding/binary"

// largeSnappy decodes a block piece by piece. A client may put a whole batch into one block, which
// expands up to snappyRatio times. Only the output that copies can still refer to stays in memory.
type largeSnappy struct {
	elements []byte
	literal  []byte // the rest of the current one
	history  []byte // a ring; its size is at least the largest offset of a copy
	at       int    // where the next byte goes in history
	given    int    // bytes of output so far
	size     int    // of the whole output
}

const snappyPiece = 64 << 10

// more appends the next piece. The block has ended when given reaches size.
func (s *largeSnappy) more(dst []byte) ([]byte, error) {
	start := len(dst)
	dst = grow(dst, snappyPiece+64) // a copy has up to 64 bytes
	for len(dst)-start < snappyPiece && len(s.literal)+len(s.elements) > 0 {
		if len(s.literal) > 0 {
			n := min(len(s.literal), snappyPiece-(len(dst)-start))
			dst, s.literal = append(dst, s.literal[:n]...), s.literal[n:]
			continue
		}
		length, offset, n := snappyElement(s.elements)
		fresh := len(dst) - start // output that isn't in history yet
		switch {
		case n == 0, offset < 0 && length > len(s.elements)-n, offset > s.given+fresh:
			return dst[:start], corrupt(Snappy, "corrupt input")
		case offset < 0:
			s.literal, s.elements = s.elements[n:n+length], s.elements[n+length:]
			continue
		}
		s.elements = s.elements[n:]
		for length > 0 {
			from := dst[len(dst)-min(offset, fresh):]
			if offset > fresh {
				i := (s.at + len(s.history) - (offset - fresh)) % len(s.history)
				from = s.history[i:min(len(s.history), i+offset-fresh)]
			}
			n := min(length, len(from))
			dst, length, fresh = append(dst, from[:n]...), length-n, fresh+n
		}
	}
	s.given += len(dst) - start
	if ended := len(s.literal)+len(s.elements) == 0; s.given > s.size || ended != (s.given == s.size) {
		return dst[:start], corrupt(Snappy, "corrupt input")
	}
	for p := dst[start:]; len(p) > 0; {
		n := copy(s.history[s.at:], p)
		p, s.at = p[n:], (s.at+n)%len(s.history)
	}
	return dst, nil
}

// snappyElement decodes the tag at the start of b, which has n bytes. n is 0 if b ends within it.
// offset is -1 for a literal, whose bytes follow.
func snappyElement(b []byte) (length, offset, n int) {
	var tag [9]byte
	copy(tag[:], b)
	upper, number := int(tag[0]>>2), int(binary.LittleEndian.Uint32(tag[1:]))
	switch kind := tag[0] & 3; {
	case kind == 0 && upper < 60:
		length, offset, n = upper+1, -1, 1
	case kind == 0:
		length, offset, n = number&(1<<(8*(upper-59))-1)+1, -1, upper-58
	case kind == 1:
		length, offset, n = upper&7+4, upper>>3<<8|number&0xff, 2
	case kind == 2:
		length, offset, n = upper+1, number&0xffff, 3
	default:
		length, offset, n = upper+1, number, 5
	}
	if n > len(b) {
		return 0, 0, 0
	}
	return length, offset, n
}

// snappyReach returns the largest offset of a copy among the elements of a block.
func snappyReach(elements []byte) (reach int) {
	for len(elements) > 0 {
		length, offset, n := snappyElement(elements)
		if n == 0 {
			break
		}
		if offset < 0 {
			n += length
		}
		reach, elements = max(reach, offset), elements[min(n, len(elements)):]
	}
	return reach
}

// openLargeSnappy prepares r for a block that snappyStrict has accepted.
func (r *Reader) openLargeSnappy(block []byte, size int) error {
	_, n := binary.Uvarint(block)
	reach := snappyReach(block[n:])
	if reach > size {
		return corrupt(Snappy, "corrupt input")
	}
	if reach > CurrentLimits().Window {
		return ErrWindow
	}
	r.snappy = nil // the previous block's history must not stay during a wait
	r.Reserve(reach)
	r.snappy = &largeSnappy{elements: block[n:], history: make([]byte, max(reach, snappyPiece)), size: size}
	return nil
}
