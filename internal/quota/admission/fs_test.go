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

func (f *frozenFS) Space(string) (total, free int64, err error) { return 2, 1, nil }

func TestSpaceDoesNotWaitBehindReads(t *testing.T) {
	gates := NewGates([]string{"/a"}, 2, time.Now)
	for range maxCalls {
		defer gates.Dir("/a").Calls.Enter(Client).Leave()
	}
	if _, free, err := gates.FS(new(frozenFS)).Space("/a"); free != 1 || err != nil {
		t.Errorf("%d bytes are free: %v", free, err)
	}
}
