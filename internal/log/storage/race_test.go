//go:build race

package storage

// underRace is true under the race detector. Long tests using a single goroutine can't have races,
// so in this case they run only some of their seeds.
const underRace = true
