package storage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

func TestRestOfCut(t *testing.T) {
	for _, config := range []Config{DefaultConfig(), compactedConfig()} {
		fsys := memfs.New()
		_, l := faultLog(t, fsys, config)
		numbered(t, l, 10)
		files := CutFiles{Log: l, Epoch: 7}
		f := func(first, last int, chosen bool) {
			t.Helper()
			name := fmt.Sprintf("%s/%020d.to-%d.epoch-0%s", l.Path(), first, last, files.suffix())
			put(t, fsys, name, nil)
			if got, err := files.Rest(); err != nil || (got == name) != chosen {
				t.Errorf("with offsets %d to %d: got %q, %v", first, last, got, err)
			}
		}
		f(5, 9, false)
		f(20, 30, true) // after a gap
		f(12, 19, true)
		f(10, 11, true)
		f(8, 15, true)
		f(6, 14, false)
	}
}

func TestRestOfTwoTruncations(t *testing.T) {
	_, l := faultLog(t, memfs.New(), DefaultConfig())
	numbered(t, l, 10)
	files, now := CutFiles{Log: l, Epoch: 7}, time.UnixMilli(0)
	for _, from := range []kafka.Offset{6, 3} {
		_, err := files.Save(from)
		must(t, err)
		must(t, l.TruncateTo(from, now))
	}
	must(t, files.AppendRest(100, now))
	if got := offsetsOf(t, l); !slices.Equal(got, span(0, 10)) {
		t.Errorf("offsets %v", got)
	}
}

// The leader's file has only the aborted batch 2 before the cut. It must not hide the file that the
// same replica has saved later, as a follower.
func TestRestBesideAbortedBatches(t *testing.T) {
	for _, cut := range []kafka.Offset{7, 10} {
		_, l := faultLog(t, memfs.New(), DefaultConfig())
		numbered(t, l, 10)
		files, now := CutFiles{Log: l, Epoch: 7}, time.UnixMilli(0)
		_, err := files.SaveSome(2, cut, func(b record.Batch) bool { return b.BaseOffset() == 2 })
		must(t, err)
		must(t, l.TruncateTo(cut, now))
		for _, from := range []kafka.Offset{6, 4} {
			_, err = files.Save(from)
			must(t, err)
			must(t, l.TruncateTo(from, now))
		}
		must(t, files.AppendRest(100, now))
		if got := offsetsOf(t, l); !slices.Equal(got, span(0, 10)) {
			t.Errorf("cut at %d: offsets %v", cut, got)
		}
	}
}
