package readloop

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// volume is a page cache in front of a disk that is stalled until the test resumes it.
type volume struct {
	t       *testing.T
	files   disk.DirFiles
	gate    *admission.Gate
	resumed chan struct{}
	readers sync.WaitGroup

	mu     sync.Mutex
	cached map[page]bool
	loads  []page // in the order in which they began
	err    error
}

type page struct {
	file  string
	piece int64
}

func onVolume(t *testing.T, test func(*testing.T, *volume)) {
	synctest.Test(t, func(t *testing.T) {
		gates := admission.NewGates([]string{"d"}, 1, time.Now).Dir("d")
		v := &volume{t: t, gate: gates.Reads, resumed: make(chan struct{}), cached: map[page]bool{}}
		v.files = disk.DirFiles{Cache: disk.NewCache(memfs.New(), 10), Reads: New(gates, v)}
		v.files.Reads.Start()
		test(t, v)
		v.files.Reads.Wait()
		if v.gate.Stats().Running > 0 || v.files.Cache.Open() > 10 {
			t.Errorf("%d turns and %d files are left", v.gate.Stats().Running, v.files.Cache.Open())
		}
	})
}

func (v *volume) Has(f vfs.File, from, to int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	for piece := from / disk.PieceBytes; piece*disk.PieceBytes < to; piece++ {
		if !v.cached[page{f.Name(), piece}] {
			return false
		}
	}
	return true
}

// Load counts a page as cached from the start, like cachestat.
func (v *volume) Load(f vfs.File, from, _ int64) error {
	p := page{f.Name(), from / disk.PieceBytes}
	v.mu.Lock()
	v.loads, v.cached[p] = append(v.loads, p), v.err == nil
	v.mu.Unlock()
	<-v.resumed
	return v.err
}

func (v *volume) resume() {
	close(v.resumed)
	v.readers.Wait()
}

func (v *volume) create(name string) *disk.File {
	x, _, err := v.files.Create(name)
	if err != nil {
		v.t.Fatal(err)
	}
	x.Release()
	return x
}

// run starts a reader of x, and reports whether it has ended without the disk.
func (v *volume) run(x *disk.File, read func(vfs.File)) bool {
	done := make(chan bool, 1)
	v.readers.Go(func() {
		f, _ := x.Use()
		defer x.Release()
		read(f)
		done <- true
	})
	synctest.Wait()
	return len(done) > 0
}

// read is run for the first pieces of a file with 100.
func (v *volume) read(x *disk.File, by disk.Reader, pieces int64) bool {
	return v.run(x, func(f vfs.File) {
		stream := x.Stream(f, by, 100*disk.PieceBytes)
		stream.Load(0, pieces*disk.PieceBytes)
	})
}

func TestOnlyReadsFromTheDiskWait(t *testing.T) {
	onVolume(t, func(t *testing.T, v *volume) {
		defer v.resume()
		first := v.create("first")
		v.read(first, disk.Consumer, 1)
		for i := range 1000 {
			v.read(v.create(fmt.Sprint(i)), disk.Consumer, 1)
		}
		if limit := v.gate.Stats().Limit; len(v.loads) != limit || v.gate.Waiting() != 1000 {
			t.Errorf("%d loads under a limit of %d, and %d waiters", len(v.loads), limit, v.gate.Waiting())
		}
		lookup := func(f vfs.File) { _, _ = f.ReadAt(make([]byte, 8), 0) }
		hot := v.create("hot")
		v.cached[page{"hot", 0}] = true
		if !v.read(hot, disk.Consumer, 1) || !v.run(hot, lookup) {
			t.Error("a read from the page cache waits")
		}
		if v.run(v.create("index"), lookup) || v.run(hot, func(f vfs.File) { lookup(hot.Uncached(f)) }) {
			t.Error("a read from the disk has taken no turn")
		}
		if v.read(first, disk.Consumer, 1) {
			t.Error("a piece on its way counts as loaded")
		}
	})
}

func TestReplicasPassACrowdThatStillAdvances(t *testing.T) {
	for _, by := range []disk.Reader{disk.Urgent, disk.Upkeep} {
		onVolume(t, func(t *testing.T, v *volume) {
			defer v.resume()
			for i := range 300 {
				v.read(v.create(fmt.Sprint(i)), disk.Consumer, 1)
			}
			v.read(v.create("replica"), by, 100)
			for range 40 {
				v.resumed <- struct{}{}
				synctest.Wait()
			}
			others := slices.DeleteFunc(slices.Clone(v.loads), func(p page) bool { return p.file == "replica" })
			if own := len(v.loads) - len(others); own < 20 || len(others) < 4 {
				t.Errorf("reader %d got %d turns, and the consumers %d", by, own, len(others))
			}
		})
	}
}

func TestReadAhead(t *testing.T) {
	onVolume(t, func(t *testing.T, v *volume) {
		v.resume()
		x := v.create("log")
		for piece := range int64(100) {
			if piece > 0 && !v.cached[page{"log", piece}] {
				t.Fatalf("piece %d was not read ahead", piece)
			}
			v.read(x, disk.Consumer, piece+1)
		}
		if len(v.loads) != 100 {
			t.Errorf("%d loads for 100 pieces", len(v.loads))
		}
	})
}

func TestFailedLoadEndsTheWait(t *testing.T) {
	onVolume(t, func(t *testing.T, v *volume) {
		v.err = vfs.ErrUnreadable
		v.resume()
		if !v.read(v.create("log"), disk.Consumer, 10) {
			t.Error("the reader still waits")
		}
	})
}
