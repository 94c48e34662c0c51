package serve

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// trimmer decides when to return memory to the operating system. Go collects garbage when the
// program allocates, and a node hardly does that in normal operation. It would therefore keep the
// memory of a burst of large requests for many minutes.
type trimmer struct {
	allocated uint64 // total of all allocations at the last check
	floor     uint64 // smallest size of the heap since the last trim
}

// These values are guesses.
const (
	trimInterval = 5 * time.Second
	quietBytes   = 16 << 20 // a node that allocates more in an interval collects soon anyway
	trimBytes    = 48 << 20 // less growth is not worth a collection
)

// due reports whether the heap has grown a lot and the node has become quiet.
func (t *trimmer) due(size, allocated uint64) bool {
	quiet := allocated-t.allocated < quietBytes
	t.allocated, t.floor = allocated, min(t.floor, size)
	return quiet && size-t.floor > max(trimBytes, t.floor/2)
}

// check returns the unused memory if that is due.
func (t *trimmer) check() {
	if t.due(readHeap()) {
		runtime.GC() // pooled buffers survive one collection
		debug.FreeOSMemory()
		t.floor, t.allocated = readHeap()
	}
}

// readHeap returns the memory that the heap occupies and the total of all allocations.
func readHeap() (size, allocated uint64) {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	for _, class := range s[1:] {
		size += class.Value.Uint64()
	}
	return size, s[0].Value.Uint64()
}

// startTrimmer runs a trimmer until stop is called.
func startTrimmer() (stop func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		var t trimmer
		for tick := time.Tick(trimInterval); ; {
			select {
			case <-tick:
				t.check()
			case <-done:
				return
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}
