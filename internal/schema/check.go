package schema

import (
	"fmt"
	"unicode/utf8"
)

// shape describes the structure of a request or response for the check, without field names.
type shape struct {
	lo, hi   int16
	flexible int16
	fields   []shapeField
}

type shapeField struct {
	kind           kind
	array          bool
	null           bool
	tagged         bool
	lo, hi         int16 // the versions containing the field
	nullLo, nullHi int16
	tagLo, tagHi   int16
	tag            uint32
	size           int // approximate size of one decoded element in memory
	sub            []shapeField
}

type kind uint8

const (
	fixed1 kind = iota
	fixed2
	fixed4
	fixed8
	fixed16
	text
	blob
	group
)

// CheckRequest checks a request's body without decoding it. It rejects everything that Kafka's
// decoder rejects and kmsg accepts: null where it is not allowed, strings above 32,767 bytes,
// arrays above a million elements, more than ten thousand tagged fields, a tagged field at a
// version that doesn't have it, and a truncated body. It also rejects every count exceeding the
// remaining bytes.
//
// cost is approximately the number of bytes of memory that kmsg will allocate for the body. This
// can be twenty times the size of the body, so a server that limits memory must count cost instead
// of the frame size.
func CheckRequest(key, version int16, body []byte) (cost int, err error) {
	c, err := check(requestShapes[:], key, version, body, "request")
	return c.cost, err
}

// Size describes what a request's body turns into.
type Size struct {
	Decoded int // see CheckRequest
	Entries int // structs and strings in all arrays
	Numbers int // the other elements, such as partition numbers
}

// SizeOfRequest is CheckRequest for a server that must also estimate the work on each element.
func SizeOfRequest(key, version int16, body []byte) (Size, error) {
	c, err := check(requestShapes[:], key, version, body, "request")
	return Size{Decoded: c.cost, Entries: c.elements - c.numbers, Numbers: c.numbers}, err
}

// CheckResponse is CheckRequest for a response's body.
func CheckResponse(key, version int16, body []byte) (cost int, err error) {
	shapes := responseShapes[:]
	if key >= 0 && int(key) < len(zkResponseShapes) && zkResponseShapes[key] != nil {
		shapes = zkResponseShapes[:]
	}
	c, err := check(shapes, key, version, body, "response")
	return c.cost, err
}

func check(shapes []*shape, key, version int16, body []byte, what string) (checker, error) {
	if key < 0 || int(key) >= len(shapes) || shapes[key] == nil {
		return checker{}, fmt.Errorf("unknown API key %d", key)
	}
	s := shapes[key]
	if version < s.lo || version > s.hi {
		return checker{}, fmt.Errorf("%s %s has no version %d", APIs[key].Name, what, version)
	}
	c := checker{r: Reader{src: body, strict: true}, version: version, flexible: s.flexible >= 0 && version >= s.flexible, cost: len(body)}
	c.fields(s.fields)
	if c.r.err != nil {
		return c, fmt.Errorf("%s %s version %d: %w", APIs[key].Name, what, version, c.r.err)
	}
	return c, nil
}

type checker struct {
	r        Reader
	version  int16
	flexible bool
	cost     int
	elements int  // of all arrays
	numbers  int  // the elements that have a fixed size
	notUTF8  bool // a string isn't
}

func (c *checker) fields(fields []shapeField) {
	for i := range fields {
		f := &fields[i]
		if c.version < f.lo || c.version > f.hi || (f.tagged && c.version >= f.tagLo && c.version <= f.tagHi) {
			continue
		}
		c.value(f, c.flexible, false)
	}
	if c.flexible && c.r.err == nil {
		c.tags(fields)
	}
}

// tagCost is the memory in bytes that kmsg needs for an unknown tagged field, which is a map entry.
const tagCost = 100

func (c *checker) tagCount() uint32 {
	n := c.r.Uvarint()
	if n > maxTags {
		c.r.fail(fmt.Errorf("too many tagged fields: %d", n))
	}
	return n
}

func (c *checker) tags(fields []shapeField) {
next:
	for n := c.tagCount(); n > 0 && c.r.err == nil; n-- {
		tag, size := c.r.Uvarint(), c.r.Uvarint()
		if c.r.err != nil {
			return
		}
		if uint64(size) > uint64(len(c.r.src)) {
			c.r.fail(ErrTruncated)
			return
		}
		for i := range fields {
			f := &fields[i]
			if !f.tagged || f.tag != tag {
				continue
			}
			if c.version < f.tagLo || c.version > f.tagHi {
				c.r.badTag(tag, c.version)
				return
			}
			// Kafka ignores the declared size of a known tag, while kmsg only reads within it.
			// Reject a size that doesn't match the value, because otherwise the two could decode
			// different messages.
			before := len(c.r.src)
			c.value(f, true, true)
			if c.r.err == nil && before-len(c.r.src) != int(size) {
				c.r.fail(fmt.Errorf("tag %d has %d bytes, but declares %d", tag, before-len(c.r.src), size))
			}
			continue next
		}
		c.r.take(int(size))
		c.cost += tagCost
	}
}

func (c *checker) value(f *shapeField, flexible, tagged bool) {
	nullable := f.null && c.version >= f.nullLo && c.version <= f.nullHi
	if !f.array {
		if f.kind == group {
			if nullable && !c.r.Present(tagged) {
				return
			}
			c.fields(f.sub)
			return
		}
		c.scalar(f.kind, flexible, nullable)
		return
	}
	n := c.r.ArrayLen(flexible, nullable, 1)
	if n <= 0 {
		return
	}
	c.cost += n * f.size
	c.elements += n
	switch f.kind {
	case group:
		for ; n > 0 && c.r.err == nil; n-- {
			c.fields(f.sub)
		}
	case text, blob:
		for ; n > 0 && c.r.err == nil; n-- {
			c.scalar(f.kind, flexible, false)
		}
	default:
		c.numbers += n
		c.r.take(n * widths[f.kind])
	}
}

var widths = [...]int{fixed1: 1, fixed2: 2, fixed4: 4, fixed8: 8, fixed16: 16}

func (c *checker) scalar(k kind, flexible, nullable bool) {
	switch k {
	case text:
		n := c.size(flexible, true)
		switch {
		case c.r.err != nil:
		case n > MaxString:
			c.r.fail(fmt.Errorf("string of %d bytes is too long", n))
		case n >= 0:
			c.text(c.r.take(n))
		case !nullable:
			c.r.fail(fmt.Errorf("unexpected null string"))
		}
	case blob:
		n := c.size(flexible, false)
		switch {
		case c.r.err != nil:
		case n >= 0:
			c.r.take(n)
		case !nullable:
			c.r.fail(fmt.Errorf("unexpected null bytes"))
		}
	default:
		c.r.take(widths[k])
	}
}

// text checks that a string can be written again after Text has replaced its invalid bytes.
func (c *checker) text(b []byte) {
	if utf8.Valid(b) {
		return
	}
	n := len(Text(string(b)))
	c.notUTF8, c.cost = true, c.cost+n
	if n > MaxString {
		c.r.fail(fmt.Errorf("string of %d bytes is not UTF-8, and too long to replace its invalid bytes", len(b)))
	}
}

// size reads the length of a string or a byte slice.
func (c *checker) size(flexible, short bool) int {
	n := c.r.length(flexible, short)
	if flexible && n < -1 {
		c.r.fail(fmt.Errorf("length %d is too large", uint32(n+1)))
	}
	return n
}
