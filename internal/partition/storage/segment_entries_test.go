package storage

import (
	"testing"

	"github.com/highwater/highwater/internal/vfs"
)

// TestSound counts the entries of an index too long for a single read.
func TestSound(t *testing.T) {
	fsys := vfs.NewMem()
	const entries = 100_000
	b := make([]byte, 0, entries*offsetEntrySize)
	for i := range uint32(entries) {
		b = offsetEntry{i + 1, i + 1}.append(b)
	}
	f, err := fsys.Create("index")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	for _, limit := range []int{0, 1, 40_000, entries} {
		e := entryFile{file: newCache(fsys, 1).file("index"), width: offsetEntrySize}
		next := uint32(0)
		n, err := e.sound(func(b []byte) bool {
			next++
			return decodeOffsetEntry(b) == offsetEntry{next, next} && next <= uint32(limit)
		})
		if err != nil || n != limit {
			t.Errorf("%d of %d entries are sound, %v", n, limit, err)
		}
	}
}
