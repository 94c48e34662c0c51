package java

import (
	"cmp"
	"math/bits"
	"slices"
	"unicode/utf16"
)

// Hash works like String.hashCode, which runs over UTF-16 code units.
func Hash(s string) int32 {
	var h int32
	for _, r := range s {
		if r < 0x10000 {
			h = 31*h + r
			continue
		}
		high, low := utf16.EncodeRune(r)
		h = 31*(31*h+high) + low
	}
	return h
}

// Buckets returns the table size of a HashMap that has grown to hold size keys. capacity is the
// map's initial capacity, 0 for Java's default.
func Buckets(size, capacity int) int {
	n := 16
	if capacity > 0 {
		n = 1 << bits.Len(uint(capacity-1))
	}
	for size > n*3/4 {
		n *= 2
	}
	return n
}

// Bucket returns where a HashMap stores a key with this hash code. buckets is a power of two.
func Bucket(hash int32, buckets int) int {
	h := uint32(hash)
	return int(h^h>>16) & (buckets - 1)
}

// HashOrder returns keys in the iteration order of a HashMap. Some of Kafka's tools print in that
// order, and scripts depend on it. keys must be distinct and in insertion order. capacity is as for
// Buckets. Each key is hashed only once.
func HashOrder[T any](keys []T, capacity int, hash func(T) int32) []T {
	type entry struct {
		bucket int
		key    T
	}
	buckets := Buckets(len(keys), capacity)
	entries := make([]entry, len(keys))
	for i, k := range keys {
		entries[i] = entry{Bucket(hash(k), buckets), k}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.bucket, b.bucket) })
	out := slices.Clone(keys)
	for i, e := range entries {
		out[i] = e.key
	}
	return out
}

// StringOrder is HashOrder for strings.
func StringOrder(keys []string, capacity int) []string { return HashOrder(keys, capacity, Hash) }
