package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// writebackTest has pieces of 256 KB, and counts in KB.
type writebackTest struct {
	Writeback
	t     *testing.T
	cache *Cache
	files map[string]*File
	woken bool
	err   error // of each start
}

func newWritebackTest(t *testing.T) *writebackTest {
	w := &writebackTest{t: t, cache: NewCache(memfs.New(), 2000), files: map[string]*File{}}
	w.Enable(256<<10, func() { w.woken = true })
	return w
}

func (w *writebackTest) grow(name string, from, to int64) *File {
	if w.files[name] == nil {
		x, _, err := w.cache.Create(name)
		if err != nil {
			w.t.Fatal(err)
		}
		x.Release()
		w.files[name] = x
	}
	w.files[name].unsynced.Store(true)
	w.Appended(w.files[name], from<<10, to<<10)
	return w.files[name]
}

func (w *writebackTest) starts(want ...string) {
	w.t.Helper()
	var got []string
	for p, ok := w.Take(1 << 40); ok; p, ok = w.Take(1 << 40) {
		p.Start(func(f vfs.File, from, to int64) error {
			got = append(got, fmt.Sprintf("%s %d-%d", path.Base(f.Name()), from>>10, to>>10))
			return w.err
		})
	}
	if !slices.Equal(got, want) || (got != nil && !w.woken) {
		w.t.Errorf("started %q, want %q; woken: %v", got, want, w.woken)
	}
	w.woken = false
}

func TestWritebackLeavesTheLastPage(t *testing.T) {
	w := newWritebackTest(t)
	w.grow("a", 0, 255)
	w.starts()
	w.grow("a", 255, 300)
	w.grow("b", 0, 1000)
	w.starts("b 0-992", "a 0-288")
	w.grow("a", 300, 900)
	w.grow("a", 100, 400) // after a truncation
	w.starts("a 96-384")
}

func TestWritebackOfManySlowFiles(t *testing.T) {
	w := newWritebackTest(t)
	for i := range 4*maxBacklog - 1 {
		w.grow(strconv.Itoa(i), 0, 70)
	}
	w.starts()
	w.grow("7", 70, 130)
	w.starts("7 0-128")
}

func TestWritebackSkipsSyncedAndClosedFiles(t *testing.T) {
	w := newWritebackTest(t)
	if err := errors.Join(w.grow("a", 0, 40).Sync(), w.grow("b", 0, 300).Forget(fs.ErrNotExist)); err != nil {
		t.Fatal(err)
	}
	w.starts()
	if len(w.index) > 0 || w.total > 0 {
		t.Errorf("%d files with %d bytes are left", len(w.index), w.total)
	}
}

func TestSyncReportsAFailedWriteback(t *testing.T) {
	w := newWritebackTest(t)
	w.err = syscall.EIO
	x := w.grow("a", 0, 256)
	w.starts("a 0-256")
	if sync, closed := x.Sync(), x.Forget(fs.ErrClosed); !errors.Is(sync, w.err) || !errors.Is(closed, w.err) {
		t.Errorf("Sync: %v, Forget: %v", sync, closed)
	}
}

func TestWritebackForgetsIdleFiles(t *testing.T) {
	w := newWritebackTest(t)
	w.grow("idle", 0, 40)
	for range maxPassed + 1 {
		w.grow("busy", 0, 256)
		w.starts("busy 0-256")
	}
	if w.total > 0 {
		t.Errorf("%d bytes are left", w.total)
	}
}

func TestWritebackWithoutSpaceKeepsTheFileUsable(t *testing.T) {
	w := newWritebackTest(t)
	w.err = syscall.ENOSPC
	x := w.grow("a", 0, 256)
	w.starts("a 0-256")
	if err := x.Sync(); err != nil {
		t.Error(err)
	}
}

func TestWritebackLetsABurstWaitAndThenKeepsUp(t *testing.T) {
	const kbPerMs = 200
	w := newWritebackTest(t)
	var pace Pace
	var next time.Time
	var written int64
	for ms := range int64(60_000) {
		now := time.UnixMilli(ms)
		w.grow("a", ms*kbPerMs, (ms+1)*kbPerMs)
		if !now.Before(next) {
			pace.Note(now, w.AppendedBytes())
			if wait := pace.BurstPause(); wait > 0 {
				next = now.Add(wait)
			} else if p, ok := w.Take(pace.Most()); ok {
				if p.from != written {
					t.Fatalf("a piece begins at %d, want %d", p.from, written)
				}
				written, next = p.to, now.Add(pace.Pause(p, 0))
			}
		}
		share := float64(written) / float64(w.AppendedBytes())
		if (ms == 3000 && share > 0.01) || (ms >= 35_000 && share < 0.99) {
			t.Fatalf("after %d ms, %.2f of the bytes are written back", ms, share)
		}
	}
}

func TestSteadyLoadOnABusyDiskIsNoBurst(t *testing.T) {
	var p Pace
	for second := int64(0); second < 60; second += 2 { // each piece blocks for that long
		p.Note(time.Unix(second, 0), second*100<<20)
	}
	if pause := p.BurstPause(); pause > 0 {
		t.Errorf("the writeback pauses for %v", pause)
	}
}
