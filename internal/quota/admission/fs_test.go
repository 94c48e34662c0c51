package admission

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/vfs"
)

// frozenFS blocks SyncDir of /a/t-0 until thaw is closed.
type frozenFS struct {
	vfs.FS
	blocked atomic.Int64
	thaw    chan struct{}
}

func (f *frozenFS) SyncDir(dir string) error {
	if dir == "/a/t-0" {
		f.blocked.Add(1)
		<-f.thaw
	}
	return nil
}

func (f *frozenFS) ReadFile(string, int64) ([]byte, error) { return nil, nil }

func TestFrozenDirectoryHoldsFewThreads(t *testing.T) {
	const writers = 500
	gates, disk := NewGates([]string{"/a", "/b"}, 2, time.Now), &frozenFS{thaw: make(chan struct{})}
	fsys := gates.FS(disk)
	var all sync.WaitGroup
	for range writers {
		all.Go(func() { _ = fsys.SyncDir("/a/t-0") })
	}
	for int(disk.blocked.Load())+gates.Dir("/a").Writes.Waiting() < writers {
		runtime.Gosched()
	}
	if n := disk.blocked.Load(); n != maxCalls {
		t.Errorf("%d calls have reached the disk, want %d", n, maxCalls)
	}
	// None of these may wait behind the writers.
	_ = fsys.SyncDir("/b/t-0")
	_ = fsys.SyncDir("/a/__cluster_metadata-0")
	_, _ = fsys.ReadFile("/a/t-0/x", 1)
	close(disk.thaw)
	all.Wait()
}
