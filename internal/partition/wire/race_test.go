//go:build race

package wire

// raceEnabled is true with the race detector, which makes sync.Pool drop items at random, so
// allocation counts are meaningless.
const raceEnabled = true
