package overload

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/test/rig"
)

// FrozenDisk freezes a node's volume for 4 s, while 1,500 producers write to as many partitions.
// The node may have 1,024 tasks. It returns the most threads that it saw, and the writes that got
// no acknowledgement.
func FrozenDisk(b *Bed) (threads, failed int) {
	n := b.cluster([]host{{volume: b.volume(), group: b.group()}})[0]
	b.check(n.group.LimitTasks(1024))
	t := b.topic("wide", times(1500, onFirst))
	var writes []func() error
	for p := range t.partitions {
		c, frame := b.client(), produceFrame(t, p, acksAll, plainBatch(100))
		b.check(c.produce(1, frame))
		writes = append(writes, func() error { return c.produce(1, frame) })
	}
	countThreads := func() {
		tasks, err := n.group.Tasks()
		b.check(err)
		threads = max(threads, tasks)
	}
	var writers sync.WaitGroup
	defer writers.Wait()
	var failures atomic.Int64
	b.frozen(n.volume, func() {
		for _, write := range writes {
			writers.Go(func() {
				if write() != nil {
					failures.Add(1)
				}
			})
		}
		for range 200 {
			b.pass(20 * time.Millisecond)
			countThreads()
		}
	})
	writers.Wait()
	countThreads()
	return threads, int(failures.Load())
}

// FrozenDirectory freezes one of a broker's two directories. The broker leads and follows in both.
// The scenario fails unless all partitions of the other directory go on taking writes that need
// this broker's copy, and all partitions do after the thaw.
func FrozenDirectory(b *Bed) {
	n := b.cluster([]host{{volume: b.volume(), secondDir: true}, {}}, "min.insync.replicas=2")[0]
	healthy, all := map[string]*load{}, map[string]*load{}
	for _, t := range []*topic{b.topic("led", times(4, []int32{1, 2})), b.topic("followed", times(4, []int32{2, 1}))} {
		t.follow().fill(1, plainBatch(100))
		onVolume := 0
		for p := range t.partitions {
			name := fmt.Sprintf("%s-%d", t.name, p)
			w := writing{topic: t, writers: 1, first: p, acks: acksAll, batch: plainBatch(100), interval: 50 * time.Millisecond}
			all[name] = b.write(w)
			if _, err := os.Stat(n.partitionDir(t.name, p)); err == nil {
				onVolume++
			} else {
				healthy[name] = all[name]
			}
		}
		if onVolume == 0 || onVolume == t.partitions {
			b.failf("all partitions of %s are in one directory", t.name)
		}
	}
	// 200 writes take at least 10 s, which outlasts the broker's session.
	b.frozen(n.volume, func() { b.awaitWrites("writes beside the frozen directory", healthy, 200) })
	b.awaitWrites("writes after the thaw", all, 5)
}

// awaitWrites waits until each load has had n further writes acknowledged.
func (b *Bed) awaitWrites(what string, loads map[string]*load, n int64) {
	for _, l := range loads {
		l.acked.Store(0)
	}
	b.await(what, func() error {
		behind := map[string]int64{}
		for name, l := range loads {
			if acked := l.acked.Load(); acked < n {
				behind[name] = acked
			}
		}
		if len(behind) > 0 {
			return fmt.Errorf("fewer than %d were acknowledged: %v", n, behind)
		}
		return nil
	})
}

// Saturated is what a cluster did while readers of old records saturated a volume.
type Saturated struct {
	Changes
	SlowestWrite time.Duration
	MBPerSecond  float64 // of all readers
	Starved      int     // readers that got nothing in the second half
}

// SmallVolume is scaled down, so that saturating it takes little CPU.
var SmallVolume = rig.Limits{Latency: 2 * time.Millisecond, IOPS: 300, MBPerSecond: 4}

// SaturatedVolume gives three nodes a SmallVolume each. 16 readers fetch old records from
// whichever node leads them, while another topic takes writes and rolls its segments.
func SaturatedVolume(b *Bed, duration time.Duration, properties ...string) (result Saturated) {
	const oldBatches = 40
	hosts := []host{{volume: b.volume()}, {volume: b.volume()}, {volume: b.volume()}}
	nodes := b.cluster(hosts, append([]string{"min.insync.replicas=2"}, properties...)...)
	old := b.topic("old", times(16, spread[0])).follow()
	live := b.topic("live", times(4, spread...), "segment.bytes=1048576").follow()
	old.fill(oldBatches, plainBatch(100_000))
	live.fill(5, plainBatch(100_000)) // the first rolls then come after 8 s of reading
	b.syncVolumes(nodes...)
	for _, n := range nodes {
		b.check(n.volume.Limit(SmallVolume))
		defer n.volume.Limit(rig.Limits{}) // lets the nodes end sooner
	}
	l := b.write(writing{topic: live, writers: live.partitions, acks: acksAll, batch: plainBatch(4000), interval: 100 * time.Millisecond})
	b.pass(5 * time.Second)
	before := b.changes(nodes, old, live)
	l.takeSlowest()
	var readers []*atomic.Int64
	for p := range old.partitions {
		readers = append(readers, b.backfill(nodes, old, p, oldBatches, 0))
	}
	for range 2 {
		b.pass(duration / 2)
		result.Starved = 0
		for _, r := range readers {
			read := r.Swap(0)
			result.MBPerSecond += float64(read) / rig.MB / duration.Seconds()
			if read == 0 {
				result.Starved++
			}
		}
	}
	result.SlowestWrite = l.takeSlowest()
	result.Changes = b.changes(nodes, old, live).since(before)
	return result
}

// SeekLatency is the time of each operation on the volume of Seek.
const SeekLatency = 100 * time.Millisecond

// Seek returns the slowest write to a partition, alone and while a consumer seeks in its active
// segment with a cold index. Each is the median of five alternating rounds. The topic is unsynced,
// because the wait for an fsync on this volume would hide a wait for the consumer.
func Seek(b *Bed) (alone, seeking time.Duration) {
	const rounds = 5
	n := b.cluster([]host{{volume: b.volume()}}, noScrub, allUnsynced)[0]
	t := b.topic("long", times(1, onFirst))
	b.implant(n, t, sparseLog{segments: 1, batches: 30_000, valueSize: 16_000, begin: time.Now().Add(-time.Hour)})
	l := b.write(writing{topic: t, writers: 1, acks: acksLeader, batch: plainBatch(100), interval: 10 * time.Millisecond})
	b.pass(time.Second)
	b.syncVolumes(n)
	b.check(n.volume.Limit(rig.Limits{Latency: SeekLatency}))
	consumer := b.client()
	slowestBeside := func(f func()) time.Duration {
		b.check(rig.Evict(n.partitionDir(t.name, 0) + "/*.index"))
		b.pass(2 * SeekLatency)
		l.takeSlowest()
		begin := time.Now()
		f()
		b.pass(8*SeekLatency - time.Since(begin))
		return l.takeSlowest()
	}
	var without, with []time.Duration
	for i := range int64(rounds) {
		without = append(without, slowestBeside(func() {}))
		with = append(with, slowestBeside(func() {
			_, err := consumer.fetch(&cursor{topic: t, offset: 1000 + 4777*i, maxBytes: 16 << 10})
			b.check(err)
		}))
	}
	slices.Sort(without)
	slices.Sort(with)
	return without[rounds/2], with[rounds/2]
}
