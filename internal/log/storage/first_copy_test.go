package storage

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs/memfs"
)

// copyingLog has the first six of ten records from broker 2, in three synced segments.
func copyingLog(t *testing.T, fsys *memfs.FS) (*Dir, *Log) {
	t.Helper()
	d, l := faultLog(t, fsys, DefaultConfig())
	must(t, l.BeginFirstCopy(2, 10))
	for range 3 {
		_, err := l.Seal(time.UnixMilli(0))
		must(t, err)
		copyAt(t, l, l.EndOffset(), 1, 2)
	}
	must(t, l.Flush(l.EndOffset()))
	return d, l
}

// filesOf returns the names in the log's directory that match, and their total size.
func filesOf(t *testing.T, l *Log, match func(name string) bool) (names []string, size int64) {
	t.Helper()
	entries, err := l.fs.List(l.path)
	must(t, err)
	for _, e := range entries {
		if info, err := l.fs.Stat(l.path + "/" + e.Name()); err == nil && match(e.Name()) {
			names, size = append(names, e.Name()), size+info.Size()
		}
	}
	return names, size
}

func isEarlierCopy(name string) bool { return strings.Contains(name, EarlierCopyInfix) }

// Wherever the process ends, each record is aside once the next one has begun the copy again.
func TestFirstCopyKeepsRecordsInCrash(t *testing.T) {
	for calls, ended := 0, true; ended; calls++ {
		fsys := memfs.New()
		d, l := copyingLog(t, fsys)
		want, left := l.Size(), calls
		fsys.SetFault(func(memfs.Op) error {
			left--
			if left < 0 {
				return syscall.EIO
			}
			return nil
		})
		ended = l.BeginFirstCopyAgain(0, time.UnixMilli(0)) != nil
		_ = d.Abandon()
		fsys.SetFault(nil)
		_, l, err := startLogs(fsys, DefaultConfig())
		must(t, err)
		must(t, l.BeginFirstCopyAgain(0, time.UnixMilli(0)))
		if names, size := filesOf(t, l, isEarlierCopy); size != want {
			t.Fatalf("after %d calls, %v have %d of %d bytes", calls, names, size, want)
		}
	}
}

func TestEarlierCopyGoesWithoutMark(t *testing.T) {
	fsys := memfs.New()
	d, l := copyingLog(t, fsys)
	must(t, l.BeginFirstCopyAgain(0, time.UnixMilli(0)))
	marks, _ := filesOf(t, l, IsFirstCopyMark)
	must(t, errors.Join(fsys.Remove(l.path+"/"+marks[0]), d.Abandon()))
	_, l, err := startLogs(fsys, DefaultConfig())
	must(t, err)
	for _, wantAside := range []int{3, 3, 0} {
		copyAt(t, l, l.EndOffset(), 1, 2)
		must(t, l.Flush(l.EndOffset()))
		if aside, _ := filesOf(t, l, isEarlierCopy); len(aside) != wantAside {
			t.Errorf("the log ends at %d, and %v is aside", l.EndOffset(), aside)
		}
	}
}

// A power failure can bring back the mark that a later one has replaced.
func TestSeveralFirstCopyMarks(t *testing.T) {
	fsys := memfs.New()
	d, l := copyingLog(t, fsys)
	must(t, errors.Join(l.ensureFile(l.path+"/"+firstCopy{3, 12}.name()), d.Abandon()))
	_, l, err := startLogs(fsys, DefaultConfig())
	must(t, err)
	if marks, _ := filesOf(t, l, IsFirstCopyMark); len(marks) != 1 || marks[0] != (firstCopy{-1, 12}).name() {
		t.Errorf("the marks are %v, want one for several leaders, with the higher goal", marks)
	}
}
