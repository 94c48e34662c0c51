package znode

import (
	"slices"
	"testing"
)

func TestMatch(t *testing.T) {
	tree := Tree{"/a": {}, "/a/y": {}, "/a/x": {}, "/a/x/state": {}, "/a/*": {}, "/ab/x": {}}
	f := func(pattern string, want ...string) {
		t.Helper()
		if got := tree.Match(pattern); !slices.Equal(got, want) {
			t.Errorf("%s matches %q, want %q", pattern, got, want)
		}
	}
	f("/a", "/a")
	f("/a/*", "/a/*", "/a/x", "/a/y")
	f("/*/x", "/a/x", "/ab/x")
	f("/a/*/state", "/a/x/state")
	f("/a/z")
}
