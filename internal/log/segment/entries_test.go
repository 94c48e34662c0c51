package segment

import (
	"testing"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestSound counts the entries of an index too long for a single read.
func TestSound(t *testing.T) {
	fsys := memfs.New()
	const entries = 100_000
	b := make([]byte, 0, entries*logfile.OffsetEntrySize)
	for i := range uint32(entries) {
		b = logfile.OffsetEntry{Relative: i + 1, Position: i + 1}.Append(b)
	}
	f, err := fsys.Create("index")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(b, 0); err != nil {
		t.Fatal(err)
	}
	for _, limit := range []int{0, 1, 40_000, entries} {
		e := entryFile{file: disk.NewCache(fsys, 1).File("index"), width: logfile.OffsetEntrySize}
		next := uint32(0)
		n, err := e.sound(func(b []byte) bool {
			next++
			return logfile.DecodeOffsetEntry(b) == logfile.OffsetEntry{Relative: next, Position: next} && next <= uint32(limit)
		})
		if err != nil || n != limit {
			t.Errorf("%d of %d entries are sound, %v", n, limit, err)
		}
	}
}
