// Package shrink finds the faults that a failed run of a simulator needs.
package shrink

import "slices"

// Faults returns a part of faults with which a run still fails, and from which no single fault can
// be left out. fails repeats the run with only the given faults.
//
// It tries to leave out all faults, then halves, quarters and so on (delta debugging).
func Faults(faults []string, fails func(only []string) bool) []string {
	for size := len(faults); size > 0; {
		before := len(faults)
		for i := 0; i < len(faults); {
			rest := slices.Delete(slices.Clone(faults), i, min(i+size, len(faults)))
			if fails(rest) {
				faults = rest
			} else {
				i += size
			}
		}
		// Leaving out one fault may make an earlier one unnecessary, so repeat the last round.
		if size > 1 || len(faults) == before {
			size /= 2
		}
	}
	return faults
}
