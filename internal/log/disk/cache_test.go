package disk

import (
	"fmt"
	"io/fs"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/vfs/memfs"
)

func createFiles(t testing.TB, c *Cache, n int) (files []*File) {
	for i := range n {
		x, _, err := c.Create(fmt.Sprint(i))
		if err != nil {
			t.Fatal(err)
		}
		x.Release()
		files = append(files, x)
	}
	return files
}

// touch uses a file, and checks that it stays open meanwhile.
func touch(t *testing.T, x *File) {
	f, err := x.Use()
	if err == nil {
		defer x.Release()
		_, err = f.Size()
	}
	if err != nil {
		t.Error(err)
	}
}

// The test hangs if it fails.
func TestOpenFileNeedsNoSharedLock(t *testing.T) {
	c := NewCache(memfs.New(), 2)
	x := createFiles(t, c, 2)[0]
	c.mu.Lock()
	defer c.mu.Unlock()
	touch(t, x)
	if x.Err() != nil || c.Open() != 2 {
		t.Errorf("%v; %d files are open", x.Err(), c.Open())
	}
}

func TestBusyFileStaysOpen(t *testing.T) {
	c := NewCache(memfs.New(), 4)
	files := createFiles(t, c, 20)
	for _, other := range files[1:] {
		touch(t, files[0])
		touch(t, other)
		if !files[0].IsOpen() || c.Open() > 4 {
			t.Fatalf("%d files are open; the busy one: %v", c.Open(), files[0].IsOpen())
		}
	}
}

func TestConcurrentUsersKeepTheLimit(t *testing.T) {
	c := NewCache(memfs.New(), 3)
	files := createFiles(t, c, 7)
	var users sync.WaitGroup
	for step := range 8 {
		users.Go(func() {
			for i := range 5000 {
				touch(t, files[i*step%len(files)])
			}
		})
	}
	users.Wait()
	if c.Open() > 3 {
		t.Errorf("%d files are open", c.Open())
	}
	for _, x := range files {
		_ = x.Forget(fs.ErrClosed)
	}
	if c.Open() != 0 {
		t.Errorf("%d forgotten files are open", c.Open())
	}
}

// BenchmarkUsesOfABatch makes the five uses of a batch with three replicas and two groups. Each
// goroutine has its own file, so the time falls with -cpu unless they share a lock.
func BenchmarkUsesOfABatch(b *testing.B) {
	c := NewCache(memfs.New(), 1000)
	files := make(chan *File, 1000)
	for _, x := range createFiles(b, c, cap(files)) {
		files <- x
	}
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for x := <-files; pb.Next(); {
			for range 5 {
				_, _ = x.Use()
				x.Release()
			}
		}
	})
}
