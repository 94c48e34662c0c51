package admissionloop

import (
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
	"sync"
	"syscall"
	"time"
)

// scheduler answers questions about Go's scheduler and the process.
type scheduler struct {
	from, to *os.File // a pipe
	poller   syscall.RawConn

	mu      sync.Mutex
	samples []metrics.Sample
}

func newScheduler() (*scheduler, error) {
	from, to, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("watch the processors: %w", err)
	}
	poller, _ := from.SyscallConn() // only fails for nil
	return &scheduler{from: from, to: to, poller: poller, samples: []metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/runnable:goroutines"},
	}}, nil
}

func (*scheduler) processors() int { return runtime.GOMAXPROCS(0) }

func (*scheduler) cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // only fails for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// ready returns the number of goroutines that run or want to, apart from the caller.
func (s *scheduler) ready() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	metrics.Read(s.samples)
	return int(s.samples[0].Value.Uint64()+s.samples[1].Value.Uint64()) - 1
}

// awaitIdle waits until Go next polls the network, and the goroutines that this wakes have run. Go
// polls when a processor has nothing else to do, and otherwise every 10 ms. To notice that,
// awaitIdle sends itself a byte, and reads it only when the poller has reported it. It returns
// false if the pipe has failed.
func (s *scheduler) awaitIdle() bool {
	var b [1]byte
	sent := false
	err := s.poller.Read(func(fd uintptr) (done bool) {
		if sent {
			_, _ = syscall.Read(int(fd), b[:]) // the byte is there
			return true
		}
		_, err := s.to.Write(b[:])
		sent = err == nil
		return !sent
	})
	runtime.Gosched()
	return sent && err == nil
}

func (s *scheduler) close() {
	_, _ = s.from.Close(), s.to.Close() // no data is lost
}
