package overload

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/test/rig"
)

const retryBackoff = 100 * time.Millisecond // the default of Kafka's clients

// writing describes a load. Each writer has a connection, and one batch under way, which it repeats
// until it is acknowledged.
type writing struct {
	topic    *topic
	writers  int // writer i has partition first+i, modulo their number
	first    int
	acks     int16
	batch    []byte
	interval time.Duration // between a writer's batches; one that falls behind skips batches
}

// load is a set of running writers.
type load struct {
	bed     *Bed
	acked   atomic.Int64
	stopped atomic.Bool
	writers sync.WaitGroup

	mu       sync.Mutex
	underWay map[int]time.Time // by writer, since the first attempt
	slowest  time.Duration
}

func (b *Bed) write(w writing) *load {
	l := &load{bed: b, underWay: map[int]time.Time{}}
	l.writers.Add(w.writers)
	for i := range w.writers {
		b.running.Go(func() {
			defer l.writers.Done()
			c, partition := b.client(), (w.first+i)%w.topic.partitions
			defer c.close()
			frame := produceFrame(w.topic, partition, w.acks, w.batch)
			b.pass(w.interval * time.Duration(i) / time.Duration(w.writers))
			for !l.stopped.Load() {
				l.begin(i)
				for c.produce(w.topic.leader(partition), frame) != nil {
					b.pass(retryBackoff)
					if l.stopped.Load() {
						return
					}
				}
				b.pass(w.interval - l.complete(i))
			}
		})
	}
	return l
}

func (l *load) begin(writer int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.underWay[writer] = time.Now()
}

func (l *load) complete(writer int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	took := time.Since(l.underWay[writer])
	delete(l.underWay, writer)
	l.slowest = max(l.slowest, took)
	l.acked.Add(1)
	return took
}

// takeSlowest returns the longest write since the last call. It includes those that still wait.
func (l *load) takeSlowest() (slowest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slowest, l.slowest = l.slowest, 0
	for _, begin := range l.underWay {
		slowest = max(slowest, time.Since(begin))
	}
	return slowest
}

// rate lets time pass, and returns the batches per second meanwhile.
func (l *load) rate(d time.Duration) float64 {
	before, begin := l.acked.Load(), time.Now()
	l.bed.pass(d)
	return float64(l.acked.Load()-before) / time.Since(begin).Seconds()
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.writers.Wait()
}

// backfill reads a partition up to end from its leader's disk, again and again. It pauses after
// each fetch, and counts the bytes.
func (b *Bed) backfill(nodes []node, t *topic, partition int, end int64, pause time.Duration) *atomic.Int64 {
	var read atomic.Int64
	b.running.Go(func() {
		for c := b.client(); ; {
			for _, id := range t.state.Load().Partitions[partition].ISR {
				b.check(rig.Evict(nodes[id-1].partitionDir(t.name, partition) + "/*.log"))
			}
			for at := (cursor{topic: t, partition: partition, maxBytes: rig.MB}); at.offset < end; b.pass(pause) {
				size, err := c.fetch(&at)
				read.Add(int64(size))
				if err != nil {
					b.pass(retryBackoff)
				}
			}
		}
	})
	return &read
}

// syncVolumes makes all pages clean, so that they can be evicted.
func (b *Bed) syncVolumes(nodes ...node) {
	for _, n := range nodes {
		b.frozen(n.volume, func() {})
	}
}
