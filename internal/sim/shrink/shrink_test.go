package shrink

import (
	"slices"
	"strings"
	"testing"
)

func TestFaults(t *testing.T) {
	f := func(all, needed string) {
		t.Helper()
		want := strings.Fields(needed)
		got := Faults(strings.Fields(all), func(only []string) bool {
			return !slices.ContainsFunc(want, func(name string) bool { return !slices.Contains(only, name) })
		})
		if !slices.Equal(got, want) {
			t.Errorf("%q shrinks to %v, want %v", all, got, want)
		}
	}
	f("", "")
	f("a b c", "")
	f("a b c", "a b c")
	f("a b c d e f g", "g")
	f("a b c d e f g", "a d f")
}
