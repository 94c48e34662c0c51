//go:build race

package server

// raceEnabled is true if the race detector is enabled. A sync.Pool then randomly drops items, so
// the number of allocations is meaningless.
const raceEnabled = true
