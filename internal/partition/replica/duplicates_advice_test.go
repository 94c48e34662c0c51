package replica

import (
	"errors"
	"strings"
	"testing"
)

// If only one of two logs is damaged, the error must say which one to move.
func TestAdviceOnDamagedDuplicate(t *testing.T) {
	f := func(want string, damage map[string]int64) {
		t.Helper()
		m := newMover(t)
		m.must(errors.Join(m.open(), m.writes(20)))
		m.closeAll()
		m.copyLog("/a/t-0", "/b/t-0")
		for dir, at := range damage { // any order
			m.must(m.fsys.FlipBit(dir+firstSegment, at*8))
		}
		m.must(m.open())
		if _, err := m.set.Lookup("t", 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("damage %v: %v, want %q", damage, err, want)
		}
	}
	for _, dir := range []string{"/a/t-0", "/b/t-0"} {
		for _, at := range []int64{inOffset - 2, inLength, inEpoch - 2, inChecksum} {
			f("move "+dir+" out", map[string]int64{dir: at})
		}
	}
	f("move one of them out", map[string]int64{"/a/t-0": inRecord, "/b/t-0": inRecord + 1})
}
