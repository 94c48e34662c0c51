package storageloop

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/scrub"
)

// ScrubOptions configures the scrubber and the repair.
type ScrubOptions struct {
	ID             kafka.BrokerID
	Replicas       *replica.Set
	Interval       time.Duration // highwater.scrub.interval.ms
	BytesPerSecond int64         // highwater.scrub.bytes.per.second
	// Send sends a request to a broker, and calls done once. It must not block.
	Send    func(to kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error))
	Primary scrub.Primary
}

// scrubbing is the part of a Loop that StartScrub sets.
type scrubbing struct {
	stats   scrub.Stats
	options *scrub.Options

	mu       sync.Mutex
	checkers []*scrub.Checker
}

// repairTimeout is how long another replica may take to send a megabyte. The value is a guess.
const repairTimeout = 10 * time.Second

// StartScrub starts a goroutine that checks each directory, and one that repairs. Call it once,
// after Start. Stop ends them.
func (l *Loop) StartScrub(s ScrubOptions) {
	o := &scrub.Options{
		ID: s.ID, Replicas: s.Replicas, Log: l.o.Log, Stats: &l.scrub.stats, Interval: s.Interval, BytesPerSecond: s.BytesPerSecond,
		Now: time.Now, Sleep: l.sleep, Repaired: l.repaired, Primary: s.Primary,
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
	l.scrub.options = o
	for _, d := range l.dirs() {
		d.startChecker()
	}
	l.done.Go(func() {
		r := scrub.NewRepairer(o)
		for r.Step(); l.sleep(scrub.Tick) == nil; r.Step() {
		}
	})
}

// startChecker starts the scrubber of a directory. It replaces the checker of a failed
// directory with the same path.
func (d *dirLoop) startChecker() {
	c := scrub.NewChecker(d.scrub.options, d.dir)
	if d.scrub.options.Interval > 0 {
		d.done.Go(func() {
			for d.dir.Err() == nil && d.sleep(c.Step()) == nil {
			}
			c.Save()
		})
	}
	d.scrub.mu.Lock()
	defer d.scrub.mu.Unlock()
	others := slices.DeleteFunc(slices.Clone(d.scrub.checkers), func(o *scrub.Checker) bool { return o.Dir().Path() == d.dir.Path() })
	d.scrub.checkers = append(others, c)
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
