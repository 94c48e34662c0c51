package scrub

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
)

// Options configures the Checkers and the Repairer of a broker.
type Options struct {
	ID       kafka.BrokerID
	Replicas *replica.Set
	Log      Logger
	Stats    *Stats

	Interval       time.Duration // highwater.scrub.interval.ms; 0 means never
	BytesPerSecond int64         // highwater.scrub.bytes.per.second

	Now func() time.Time
	// Sleep returns after d, or with ErrStopped when the work must end. d may be 0.
	Sleep func(d time.Duration) error
	// Ask sends a request to a broker, and waits for the response.
	Ask func(to kafka.BrokerID, req kmsg.Request) (kmsg.Response, error)
	// Repaired is called when a log has become whole. It may be nil.
	Repaired func(*storage.Log)
	Primary  Primary // nil if the broker can't be in a pair
}

// Primary is the cluster that a standby copies.
type Primary interface {
	// HasPartition reports whether this cluster is a standby, and copies the partition.
	HasPartition(kafka.TopicIDPartition) bool
	// AskLeader sends a request to the partition's leader there, and waits for the response.
	AskLeader(kafka.TopicIDPartition, kmsg.Request) (kmsg.Response, error)
}

// Logger has the methods of a *slog.Logger that this package uses.
type Logger interface {
	Debug(msg string, args ...any)
	Info(msg string, args ...any)
	Warn(msg string, args ...any)
	Error(msg string, args ...any)
}

// ErrStopped is the error of Options.Sleep.
var ErrStopped = errors.New("the broker is stopping")

// Stats has the counters of a broker, since its start.
type Stats struct {
	Checked  atomic.Int64 // bytes that the Checkers have read
	Found    atomic.Int64 // damaged ranges
	Repaired atomic.Int64 // damaged ranges
	Skipped  atomic.Int64 // lost offsets
}

// Checker checks the segments of one log directory, in the order of their partitions.
type Checker struct {
	o        *Options
	dir      *storage.Dir
	progress storage.ScrubProgress
	ended    atomic.Int64 // progress.Ended in ms, or 0
	idle     time.Time    // until then, the start of the process has the disk to itself
	saved    time.Time
	owed     time.Duration // the pause that the bytes read so far still need

	// The pass leaves log at the offset until, where that ended when the pass reached it. It would
	// never leave a log that grows faster than it is read.
	log     *storage.Log
	until   kafka.Offset
	changes int // how often in a row the segment has changed while it was read
}

// maxChanges is how often a segment may change before the pass goes on without it. It is a guess.
const maxChanges = 3

// These values are guesses.
const (
	startDelay = 5 * time.Minute
	saveEvery  = 10 * time.Second
	// seekBytes is what opening a segment counts as, so that small ones are limited too.
	seekBytes = 64 << 10
)

// minPause makes the check read in bursts, because each wake-up can delay a request. With 10 ms,
// BenchmarkScrub in test/faults/chaos shows that in the p99 of a produce.
const minPause = 250 * time.Millisecond

// NewChecker returns a Checker that goes on where the last process has ended. The logs must be
// open.
func NewChecker(o *Options, dir *storage.Dir) *Checker {
	c := &Checker{o: o, dir: dir, idle: o.Now().Add(min(o.Interval, startDelay)), saved: o.Now()}
	var err error
	if c.progress, err = dir.RepairQueue().LoadScrub(); err != nil {
		o.Log.Warn("scrub begins again, because its checkpoint can't be used", "error", err)
	}
	if !c.progress.Ended.IsZero() {
		c.ended.Store(c.progress.Ended.UnixMilli())
	}
	return c
}

// Dir returns the directory that c checks.
func (c *Checker) Dir() *storage.Dir { return c.dir }

// Ended returns when the last complete pass ended, in ms, or 0. Any goroutine may call it.
func (c *Checker) Ended() int64 { return c.ended.Load() }

// Step checks one segment if a pass is due, and returns the time until the next call.
func (c *Checker) Step() time.Duration {
	now, p := c.o.Now(), &c.progress
	if c.o.Interval == 0 || c.dir.Err() != nil {
		return time.Hour
	}
	if wait := c.idle.Sub(now); wait > 0 && wait <= startDelay {
		return wait
	}
	if p.Next == (storage.ScrubPlace{}) {
		if age := now.Sub(p.Began); age >= 0 && age < c.o.Interval {
			return c.o.Interval - age
		}
		p.Began = now
	}
	logs := c.dir.Logs()
	i, found := slices.BinarySearchFunc(logs, p.Next.Partition, func(l *storage.Log, p kafka.TopicPartition) int {
		return cmp.Or(cmp.Compare(l.Partition().Topic, p.Topic), cmp.Compare(l.Partition().Partition, p.Partition))
	})
	if i < len(logs) {
		if !found {
			p.Next = storage.ScrubPlace{Partition: logs[i].Partition()}
		}
		if now.Sub(c.saved).Abs() >= saveEvery {
			c.Save()
		}
		if !c.check(logs[i]) {
			return 0
		}
	}
	if i+1 < len(logs) {
		p.Next = storage.ScrubPlace{Partition: logs[i+1].Partition()}
		return 0
	}
	p.Next, p.Ended = storage.ScrubPlace{}, c.o.Now()
	c.ended.Store(p.Ended.UnixMilli())
	c.Save()
	c.o.Log.Debug("checked all segments", "dir", c.dir.Path(), "took", p.Ended.Sub(p.Began))
	return 0
}

// check checks the next segment of a log, and reports whether that was the last one.
func (c *Checker) check(l *storage.Log) (done bool) {
	if c.log != l {
		c.log, c.until, c.changes = l, l.EndOffset(), 0
	}
	least := seekBytes
	next, err := l.Health().CheckSegment(c.progress.Next.Offset, c.o.Now(), func(bytes int) error {
		c.o.Stats.Checked.Add(int64(bytes))
		c.owed += duration.Of(max(bytes, least), time.Second) / time.Duration(c.o.BytesPerSecond)
		var pause time.Duration
		least = 0
		if c.owed >= minPause {
			pause, c.owed = c.owed, 0
		}
		return c.o.Sleep(pause)
	})
	switch {
	case errors.Is(err, ErrStopped):
		return false
	case errors.Is(err, storage.ErrChanged):
		c.changes++
		if c.changes < maxChanges {
			return false
		}
	case err != nil && !errors.Is(err, storage.ErrClosed):
		c.o.Log.Warn("scrub could not read a segment", "partition", l.Partition(), "error", err)
	}
	c.progress.Next.Offset, c.changes = max(next, 0), 0
	done = next == kafka.NoOffset || next > c.until
	if done {
		c.log = nil
	}
	return done
}

// Save writes the progress to the directory.
func (c *Checker) Save() {
	c.saved = c.o.Now()
	if err := c.dir.RepairQueue().SaveScrub(&c.progress); err != nil {
		c.o.Log.Warn("could not save the progress of the scrub", "error", err)
	}
}
