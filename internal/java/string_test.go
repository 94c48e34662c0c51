package java

import (
	"slices"
	"testing"
)

func TestSplitCommas(t *testing.T) {
	for s, want := range map[string][]string{"": {""}, ",,": {}, "a,,b,,": {"a", "", "b"}, ",a": {"", "a"}} {
		if got := SplitCommas(s); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", s, got, want)
		}
	}
}
