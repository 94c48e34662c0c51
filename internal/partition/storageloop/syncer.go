package storageloop

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
)

// Syncer runs the syncs that leaders need for flush.messages. Each log directory has a goroutine
// while it has work. The leaders that arrive during one sync share the next.
type Syncer struct {
	running sync.WaitGroup
	slow    chan struct{} // has a token for each round that was left behind

	mu      sync.Mutex
	waiting map[*storage.Dir][]*replica.Replica // has an entry while the goroutine runs
	stopped bool
}

// NewSyncer returns a Syncer without work.
func NewSyncer() *Syncer {
	return &Syncer{slow: make(chan struct{}, slowRounds), waiting: map[*storage.Dir][]*replica.Replica{}}
}

// Add implements replica.Options.Sync.
func (s *Syncer) Add(leaders []*replica.Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	for _, r := range leaders {
		dir := r.Log().Dir()
		others, runs := s.waiting[dir]
		s.waiting[dir] = append(others, r)
		if !runs {
			s.running.Go(func() { s.run(dir) })
		}
	}
}

// One log can take long, for example with a gigabyte to sync. So the next round begins after
// roundPatience at the latest, unless slowRounds are already left behind. The values are guesses.
const (
	roundPatience = 50 * time.Millisecond
	slowRounds    = 4
)

func (s *Syncer) run(dir *storage.Dir) {
	for leaders := s.take(dir); leaders != nil; leaders = s.take(dir) {
		ended := make(chan struct{})
		s.running.Go(func() {
			replica.SyncLeaders(time.Now, leaders)
			close(ended)
		})
		select {
		case <-ended:
			continue
		case <-time.After(roundPatience):
		}
		select {
		case <-ended:
		case s.slow <- struct{}{}:
			s.running.Go(func() { <-ended; <-s.slow })
		}
	}
}

// take returns the waiting leaders of a directory, or nil if its goroutine must end.
func (s *Syncer) take(dir *storage.Dir) []*replica.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.waiting[dir]
	s.waiting[dir] = nil
	if all == nil {
		delete(s.waiting, dir)
	}
	return all
}

// Stop waits for the syncs that were requested, and ignores later requests.
func (s *Syncer) Stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.running.Wait()
}

// parallelSyncs limits the syncs of one call of Parallel. Concurrent syncs share the commits of the
// file system's journal, but each needs a thread. The value is a guess.
const parallelSyncs = 16

// Parallel implements replica.Options.Parallel.
func Parallel(n int, f func(int)) {
	var next atomic.Int64
	work := func() {
		for i := next.Add(1); i <= int64(n); i = next.Add(1) {
			f(int(i - 1))
		}
	}
	var others sync.WaitGroup
	for range min(n, parallelSyncs) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
}
