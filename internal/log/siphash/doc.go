// Package siphash hashes the keys of records, so that a map of millions of them needs 16 bytes for
// each. With a secret hash key, a producer can't choose keys that collide.
package siphash
