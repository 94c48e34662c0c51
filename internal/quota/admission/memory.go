package admission

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// MemoryShares limits how much of the memory for requests may wait in each log directory. Without
// it, the writers of a stalled directory would take all, and those of the others would get none.
type MemoryShares struct {
	limit int64
	dirs  map[string]*share // never modified
	sleep func(time.Duration)
}

type share struct {
	held  atomic.Int64
	freed atomic.Int64 // calls of Free
	// stalled is set from when a waiter has given up, until the next call of Free.
	stalled atomic.Bool
}

// retryShare is the time after which a waiter looks again. It is a guess.
const retryShare = 5 * time.Millisecond

// NewMemoryShares divides total among two or more directories. Half of it remains if all but one
// are stalled.
func NewMemoryShares(dirs []string, total int64, sleep func(time.Duration)) *MemoryShares {
	m := &MemoryShares{limit: max(total/2/int64(len(dirs)-1), 1), dirs: map[string]*share{}, sleep: sleep}
	for _, dir := range dirs {
		m.dirs[dir] = new(share)
	}
	return m
}

// Take waits until a directory has some of its share left, and takes n bytes. It returns false if
// the directory has stalled.
func (m *MemoryShares) Take(dir string, n int) bool {
	s := m.dirs[dir]
	for waited := time.Duration(0); !s.tryTake(int64(n), m.limit); {
		if s.stalled.Load() {
			return false
		}
		before := s.freed.Load()
		m.sleep(retryShare)
		waited += retryShare
		if s.freed.Load() != before {
			waited = 0
		} else if waited >= dirhealth.RefuseLargeWritesAfter {
			s.stalled.Store(true)
		}
	}
	return true
}

func (s *share) tryTake(n, limit int64) bool {
	for held := s.held.Load(); held < limit; held = s.held.Load() {
		if s.held.CompareAndSwap(held, held+n) {
			return true
		}
	}
	return false
}

// Free returns what Take has taken.
func (m *MemoryShares) Free(dir string, n int) {
	s := m.dirs[dir]
	s.held.Add(int64(-n))
	s.freed.Add(1)
	s.stalled.Store(false)
}
