//go:build race

package recordtest

const underRace = true
