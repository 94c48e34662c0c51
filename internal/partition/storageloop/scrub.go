package storageloop

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/partition/storage"
)

// ScrubOptions configures the background check and the repair.
type ScrubOptions struct {
	ID             kafka.BrokerID
	Replicas       *replica.Set
	Interval       time.Duration // highwater.scrub.interval.ms
	BytesPerSecond int64         // highwater.scrub.bytes.per.second
	// Send sends a request to a broker, and calls done once. It must not block.
	Send func(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error))
}

// scrubbing is the part of a Loop that StartScrub sets.
type scrubbing struct {
	stats scrub.Stats

	mu       sync.Mutex
	checkers []*scrub.Checker
}

// repairTimeout is how long another replica may take to send a megabyte. The value is a guess.
const repairTimeout = 10 * time.Second

// StartScrub starts a goroutine that checks each directory, and one that repairs. Call it once,
// after Start. Stop ends them.
func (l *Loop) StartScrub(s ScrubOptions) {
	o := &scrub.Options{
		ID: s.ID, Replicas: s.Replicas, Dirs: l.o.Dirs, Log: l.o.Log, Stats: &l.scrub.stats, Interval: s.Interval, BytesPerSecond: s.BytesPerSecond,
		Now: time.Now, Sleep: l.sleep, Repaired: l.repaired,
		Ask: func(to kafka.BrokerID, req kmsg.Request) (kmsg.Response, error) {
			var resp kmsg.Response
			answered := make(chan error, 1)
			s.Send(to, req, repairTimeout, func(m kmsg.Response, err error) { resp = m; answered <- err })
			select {
			case err := <-answered:
				return resp, err
			case <-l.stop:
				return nil, scrub.ErrStopped
			}
		},
	}
	var checkers []*scrub.Checker
	for _, d := range l.o.Dirs {
		c := scrub.NewChecker(o, d)
		checkers = append(checkers, c)
		if s.Interval > 0 {
			l.done.Go(func() {
				for l.sleep(c.Step()) == nil {
				}
				c.Save()
			})
		}
	}
	l.scrub.mu.Lock()
	l.scrub.checkers = checkers
	l.scrub.mu.Unlock()
	l.done.Go(func() {
		r := scrub.NewRepairer(o)
		for r.Step(); l.sleep(scrub.Tick) == nil; r.Step() {
		}
	})
}

// sleep implements scrub.Options.Sleep.
func (l *Loop) sleep(d time.Duration) error {
	if d > 0 {
		select {
		case <-l.stop:
		case <-time.After(d):
		}
	}
	if l.stopping() {
		return scrub.ErrStopped
	}
	return nil
}

// repaired lets the cleaner try a log again.
func (l *Loop) repaired(log *storage.Log) {
	l.clean.mu.Lock()
	defer l.clean.mu.Unlock()
	delete(l.clean.aside, log)
}

// Scrub returns the counters of the check and the repair, and the checker of each directory.
func (l *Loop) Scrub() (*scrub.Stats, []*scrub.Checker) {
	l.scrub.mu.Lock()
	defer l.scrub.mu.Unlock()
	return &l.scrub.stats, l.scrub.checkers
}
