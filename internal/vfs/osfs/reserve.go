package osfs

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/vfs"
)

// spares are descriptors that are held only so that connections can't take them. When a file can't
// be opened, one is closed to make room. When a file is closed, one takes its place again.
type spares struct {
	spent atomic.Int32 // how many are missing

	mu  sync.Mutex
	fds []int
}

// reserve belongs to the process, like the limit of descriptors.
var reserve spares

// reserved is enough for several rolls, checkpoints and compactions at a time. It is a guess.
const reserved = 16

// Reserve sets a few descriptors aside for files, for the life of the process.
func Reserve() {
	reserve.mu.Lock()
	reserve.spent.Store(int32(reserved - len(reserve.fds)))
	reserve.mu.Unlock()
	reserve.refill()
}

// spend closes a spare descriptor, and reports whether there was one.
func (s *spares) spend() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.fds)
	if n == 0 {
		return false
	}
	_ = unix.Close(s.fds[n-1]) // nothing was written
	s.fds = s.fds[:n-1]
	s.spent.Add(1)
	return true
}

// refill replaces the spent descriptors, as far as that is possible.
func (s *spares) refill() {
	if s.spent.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.spent.Load() > 0 {
		fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return
		}
		s.fds = append(s.fds, fd)
		s.spent.Add(-1)
	}
}

// withReserve calls open, and spends spare descriptors while it fails for lack of them. If none is
// left, the error wraps vfs.ErrNoDescriptors.
func withReserve[T any](open func() (T, error)) (T, error) {
	for {
		v, err := open()
		if !errors.Is(err, unix.EMFILE) && !errors.Is(err, unix.ENFILE) {
			if err != nil {
				reserve.refill()
			}
			return v, err
		}
		if !reserve.spend() {
			return v, fmt.Errorf("%w: %w", err, vfs.ErrNoDescriptors)
		}
	}
}
