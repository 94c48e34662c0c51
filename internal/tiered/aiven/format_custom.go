package aiven

import (
	"encoding/binary"
)

// The fields of the custom metadata, by their tags.
const (
	CustomSize = iota
	CustomPrefix
	CustomKey
	CustomFields // their number
)

// custom is a segment's custom metadata: a section of Kafka's tagged fields.
type custom struct {
	size         int64 // of all three objects; only written
	prefix, name string
}

// encode returns nil if no field is wanted.
func (c custom) encode(wanted [CustomFields]bool) []byte {
	compact := func(s string) []byte { return append(binary.AppendUvarint(nil, uint64(len(s)+1)), s...) }
	out := []byte{0}
	for tag, value := range [CustomFields][]byte{binary.AppendVarint(nil, c.size), compact(c.prefix), compact(c.name)} {
		if wanted[tag] {
			out[0]++
			out = append(binary.AppendUvarint(append(out, byte(tag)), uint64(len(value))), value...)
		}
	}
	if out[0] == 0 {
		return nil
	}
	return out
}

// decode overwrites the fields that b has, and reports whether b is valid.
func (c *custom) decode(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	ok := true
	uvarint := func(from *[]byte) uint64 {
		v, n := binary.Uvarint(*from)
		*from, ok = (*from)[max(n, 0):], ok && n > 0
		return v
	}
	for range uvarint(&b) {
		tag, size := uvarint(&b), uvarint(&b)
		if !ok || size > uint64(len(b)) {
			return false
		}
		value := b[:size]
		b = b[size:]
		if tag != CustomPrefix && tag != CustomKey {
			continue
		}
		if length := uvarint(&value); length != uint64(len(value)+1) {
			return false
		}
		if tag == CustomPrefix {
			c.prefix = string(value)
		} else {
			c.name = string(value)
		}
	}
	return ok && len(b) == 0
}
