package mirrorloop

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// FlowStats is what a flow has done in this process.
type FlowStats struct {
	*mirror.Flow
	// Task is nil while the process has no assignment from the group.
	Task *mirror.Task
	// Problem is why the last session failed, or nil while one runs.
	Problem                error
	ConsumerID, ProducerID string
	BytesIn, BytesOut      int64
	// SourceDown means that the source didn't answer when the lag was last updated.
	SourceDown bool
	// Waiting is the number of partitions, of all tasks, whose copy can't be created or used.
	Waiting int
	// Failed means that the task can't copy something.
	Failed bool
	// Active is the number of records that wait for the target, and BufferFree the part of
	// buffer.memory that they leave.
	Active, BufferFree int
	SaveTime           Summary
	Gaps               map[mirror.Cause]int64
	Partitions         []PartitionStats
	CheckpointLatency  map[mirror.CheckpointKey]Summary
}

// PartitionStats describes the copy of a source partition. Times are in milliseconds.
type PartitionStats struct {
	kafka.TopicPartition
	Records, Bytes       int64
	RecordRate, ByteRate float64
	Age, Latency         Summary // from a record's timestamp to its fetch, and to its write
	Lag                  int64   // in offsets; -1 if it is unknown
	Stopped              bool    // by a gap, or on hold
}

// Summary describes the values of the last 30 to 60 seconds, like Kafka's sampled metrics. Only
// Last is valid if Count is 0.
type Summary struct {
	Count               int64
	Last, Min, Max, Sum float64
}

func (s Summary) plus(later Summary) Summary {
	switch {
	case later.Count == 0:
		return s
	case s.Count == 0:
		return later
	}
	return Summary{s.Count + later.Count, later.Last, min(s.Min, later.Min), max(s.Max, later.Max), s.Sum + later.Sum}
}

// window keeps two samples of sampleTime each.
type window struct {
	began          time.Time
	older, current Summary
	last           float64
}

const sampleTime = 30 * time.Second // Kafka's metrics.sample.window.ms

func (w *window) roll(now time.Time) {
	if age := now.Sub(w.began); age >= 2*sampleTime {
		w.began, w.older, w.current = now, Summary{}, Summary{}
	} else if age >= sampleTime {
		w.began, w.older, w.current = w.began.Add(sampleTime), w.current, Summary{}
	}
}

func (w *window) add(now time.Time, s Summary) {
	w.roll(now)
	w.current, w.last = w.current.plus(s), s.Last
}

func (w *window) addOne(now time.Time, d time.Duration) {
	ms := float64(d.Microseconds()) / 1000
	w.add(now, Summary{1, ms, ms, ms, ms})
}

// read returns the summary, and the seconds that it covers.
func (w *window) read(now time.Time) (Summary, float64) {
	w.roll(now)
	s, covered := w.older.plus(w.current), now.Sub(w.began)
	s.Last = w.last
	if w.older.Count > 0 {
		covered += sampleTime
	}
	return s, max(covered, sampleTime).Seconds()
}

// batchSum adds up the timestamps and sizes of records.
type batchSum struct {
	count, bytes         int64
	oldest, newest, last int64
	sum                  float64
}

func (b *batchSum) add(timestamp int64, size int) {
	if b.count == 0 {
		b.oldest, b.newest = timestamp, timestamp
	}
	b.count, b.bytes, b.sum, b.last = b.count+1, b.bytes+int64(size), b.sum+float64(timestamp), timestamp
	b.oldest, b.newest = min(b.oldest, timestamp), max(b.newest, timestamp)
}

// ages returns the ages of the records at a time.
func (b *batchSum) ages(at time.Time) Summary {
	ms := at.UnixMilli()
	return Summary{b.count, float64(ms - b.last), float64(ms - b.newest), float64(ms - b.oldest), float64(ms)*float64(b.count) - b.sum}
}

type partitionStats struct {
	PartitionStats
	next, end           kafka.Offset
	stoppedUntil        time.Time
	reason              string // why it has stopped
	age, latency, sizes window
}

func (p *partitionStats) count(b batchSum, fetchedAt, now time.Time) {
	if b.count == 0 {
		return
	}
	p.Records, p.Bytes = p.Records+b.count, p.Bytes+b.bytes
	p.age.add(now, b.ages(fetchedAt))
	p.latency.add(now, b.ages(now))
	p.sizes.add(now, Summary{Count: b.count, Sum: float64(b.bytes)})
}

// stats collects the FlowStats of a flow.
type stats struct {
	consumed, produced traffic

	mu          sync.Mutex
	flow        FlowStats // guarded by mu, like the rest
	lastTask    mirror.Task
	unprepared  []string // why copies can't be created or used
	saveTime    window
	partitions  map[kafka.TopicPartition]*partitionStats
	checkpoints map[mirror.CheckpointKey]*window
}

func (s *stats) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *stats) setTask(t *mirror.Task) {
	s.locked(func() {
		s.flow.Task, s.flow.Problem, s.checkpoints = t, nil, nil
		if t != nil {
			s.lastTask = *t
		}
	})
}

func (s *stats) setProblem(err error) { s.locked(func() { s.flow.Problem = err }) }

func (s *stats) setActive(records, free int) {
	s.locked(func() { s.flow.Active, s.flow.BufferFree = records, free })
}

func (s *stats) saved(took time.Duration) { s.locked(func() { s.saveTime.addOne(time.Now(), took) }) }

func (s *stats) countGap(cause mirror.Cause) {
	s.locked(func() {
		if s.flow.Gaps == nil {
			s.flow.Gaps = make(map[mirror.Cause]int64)
		}
		s.flow.Gaps[cause]++
	})
}

// track sets the partitions of this process. Those that it had before keep their counts.
func (s *stats) track(partitions []kafka.TopicPartition) {
	s.locked(func() {
		before := s.partitions
		s.partitions = make(map[kafka.TopicPartition]*partitionStats)
		for _, tp := range partitions {
			s.partitions[tp] = before[tp]
			if before[tp] == nil {
				s.partitions[tp] = &partitionStats{PartitionStats: PartitionStats{TopicPartition: tp}, next: -1, end: -1}
			}
		}
	})
}

func (s *stats) change(tp kafka.TopicPartition, change func(*partitionStats)) {
	s.locked(func() {
		if p := s.partitions[tp]; p != nil {
			change(p)
		}
	})
}

// checkpointed notes the latency of new checkpoints, and forgets those that no longer exist.
func (s *stats) checkpointed(current map[mirror.CheckpointKey]bool, written []mirror.Checkpoint, took time.Duration) {
	s.locked(func() {
		if s.checkpoints == nil {
			s.checkpoints = make(map[mirror.CheckpointKey]*window)
		}
		maps.DeleteFunc(s.checkpoints, func(k mirror.CheckpointKey, _ *window) bool { return !current[k] })
		for _, c := range written {
			if s.checkpoints[c.CheckpointKey] == nil {
				s.checkpoints[c.CheckpointKey] = new(window)
			}
			s.checkpoints[c.CheckpointKey].addOne(time.Now(), took)
		}
	})
}

// watchLag updates the ends of the partitions. A session doesn't fetch while the target is down,
// and the lag should grow all the same.
func (f *flow) watchLag(ctx context.Context) error {
	var partitions []kafka.TopicPartition
	err := f.source.ping(ctx, 10*time.Second)
	f.stats.locked(func() {
		f.stats.flow.SourceDown, partitions = err != nil, slices.Collect(maps.Keys(f.stats.partitions))
	})
	if err != nil {
		return err
	}
	spans, err := f.source.spans(ctx, partitions, false) // an open transaction counts as lag
	for tp, s := range spans {
		f.stats.change(tp, func(p *partitionStats) {
			p.end = s.end
			if p.next < 0 {
				p.next = s.start
			}
		})
	}
	return err
}

// Stats returns the current figures of all flows.
func (s *Service) Stats() (out []FlowStats) {
	for _, f := range s.flows {
		f.stats.locked(func() { out = append(out, f.snapshot(time.Now())) })
	}
	return out
}

func (f *flow) snapshot(now time.Time) FlowStats {
	s := &f.stats
	out := s.flow
	out.Failed = len(s.problems(now)) > 0
	out.Flow, out.Gaps = f.Flow, maps.Clone(out.Gaps)
	out.ConsumerID, out.ProducerID = f.consumerID(s.lastTask), f.producerID(s.lastTask)
	out.BytesIn, out.BytesOut = s.consumed.read.Load(), s.produced.written.Load()
	out.SaveTime, _ = s.saveTime.read(now)
	if out.Active == 0 {
		out.BufferFree = int(f.writer.conf.Int("buffer.memory"))
	}
	for _, tp := range client.SortedPartitions(s.partitions) {
		p := s.partitions[tp]
		row := p.PartitionStats
		row.Stopped = row.Stopped || now.Before(p.stoppedUntil)
		sizes, seconds := p.sizes.read(now)
		row.RecordRate, row.ByteRate = float64(sizes.Count)/seconds, sizes.Sum/seconds
		row.Age, _ = p.age.read(now)
		row.Latency, _ = p.latency.read(now)
		row.Lag = max(p.end-p.next, 0)
		if p.next < 0 || p.end < 0 {
			row.Lag = -1
		}
		out.Partitions = append(out.Partitions, row)
	}
	out.CheckpointLatency = make(map[mirror.CheckpointKey]Summary)
	for key, w := range s.checkpoints {
		out.CheckpointLatency[key], _ = w.read(now)
	}
	return out
}
