package overload

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

// Overloaded is what three combined nodes did under five times the load that they can carry.
type Overloaded struct {
	Best, Rate float64 // batches per second: with few writers, and under the overload
	Changes
	Rebalances int64         // how often a member of a group lost its partitions
	CaughtUp   bool          // a replica that was added under the overload is in sync
	OldBytes   int64         // what a reader of old records got in the second half
	Noticed    time.Duration // until a frozen node had left the ISRs; at most NoticeLimit
}

// NoticeLimit is well beyond broker.session.timeout.ms.
const NoticeLimit = 15 * time.Second

// Overload gives three nodes an eighth of a core each, and finds their best throughput. Then 600
// writers offer five times that for a while. At the end, a node is frozen under that load. The
// nodes see so many processors.
func Overload(b *Bed, processors int, duration time.Duration) (result Overloaded) {
	const cores, writers, factor, oldBatches = 0.125, 600, 5, 200
	// The fourth node has no replicas and no quota. It tells the clients who leads.
	hosts := make([]host, 4)
	for i := range 3 {
		hosts[i] = host{volume: b.volume(), group: b.group(), processors: processors}
	}
	nodes := b.cluster(hosts, "min.insync.replicas=2", "offsets.topic.num.partitions=3", "log.retention.check.interval.ms=10000")
	hot := b.topic("hot", times(4, spread...), "segment.bytes=16777216", "retention.bytes=1", "file.delete.delay.ms=1000").follow()
	old := b.topic("old", times(2, []int32{1, 2})).follow()
	offsets, quiet := b.topic("__consumer_offsets", spread, "cleanup.policy=compact"), b.topic("quiet", spread)
	old.fill(oldBatches, plainBatch(100_000))
	b.syncVolumes(nodes[:3]...)
	rebalances := b.consumerGroup(quiet)

	w := writing{topic: hot, acks: acksAll, batch: costlyBatch()}
	rateWith := func(writers int, d time.Duration) float64 {
		w.writers = writers
		l := b.write(w)
		defer l.stop()
		b.pass(time.Second)
		return l.rate(d)
	}
	if b.side.Software == peer.Kafka {
		rateWith(hot.partitions, 20*time.Second) // a JVM could not compile its code within the quota
	}
	for _, n := range nodes[:3] {
		b.check(n.group.LimitCPU(cores))
		b.check(n.volume.Limit(rig.Cloud))
	}
	before := b.changes(nodes, hot, offsets, quiet)
	result.Best = max(rateWith(hot.partitions, 5*time.Second), rateWith(3*hot.partitions, 5*time.Second))
	if result.Best == 0 {
		b.failf("the nodes take no writes under their quota")
	}

	w.writers, w.interval = writers, time.Duration(writers/(factor*result.Best)*float64(time.Second))
	l := b.write(w)
	b.pass(min(w.interval, 10*time.Second)) // the writers begin one after another
	b.running.Go(func() {
		for old.reassign(1, 2, 3) != nil {
			b.pass(time.Second)
		}
	})
	oldBytes := b.backfill(nodes, old, 0, oldBatches, time.Second)
	firstHalf := l.rate(duration / 2)
	oldBytes.Store(0)
	result.Rate = (firstHalf + l.rate(duration/2)) / 2
	result.OldBytes, result.Rebalances = oldBytes.Load(), rebalances.Load()
	result.CaughtUp = old.inSync(3) == old.partitions
	result.Changes = b.changes(nodes, hot, offsets, quiet).since(before)
	result.Noticed = b.freezeBroker(nodes, hot)
	if result.Noticed < NoticeLimit && b.changes(nodes, hot, offsets, quiet).since(before).ISRs == 0 {
		b.failf("the count of changes misses those for the frozen node")
	}
	return result
}

// freezeBroker stops a node that is in sync, and not the active controller. It returns the time
// until that node is in no ISR, and so leads nothing.
func (b *Bed) freezeBroker(nodes []node, t *topic) time.Duration {
	controller := b.quorum(nodes).LeaderID
	for _, n := range nodes {
		id, pid := int32(n.ID()), n.PID()
		if n.ID() == controller || t.inSync(id) == 0 || pid == 0 {
			continue
		}
		begin := time.Now()
		b.check(syscall.Kill(pid, syscall.SIGSTOP))
		for t.inSync(id) > 0 && time.Since(begin) < NoticeLimit {
			b.pass(10 * time.Millisecond)
		}
		return min(time.Since(begin), NoticeLimit)
	}
	return NoticeLimit
}

// consumerGroup starts a member for each partition, with the shortest session that brokers allow.
// Once the group is stable, it counts how often one of them loses its partition.
func (b *Bed) consumerGroup(t *topic) *atomic.Int64 {
	var losses atomic.Int64
	owned := make([]atomic.Int64, t.partitions)
	for i := range owned {
		assigned := func(_ context.Context, _ *kgo.Client, got map[string][]int32) {
			owned[i].Store(int64(len(got[t.name])))
		}
		lost := func(context.Context, *kgo.Client, map[string][]int32) {
			losses.Add(1)
			owned[i].Store(0)
		}
		member, err := kgo.NewClient(kgo.WithContext(b.ctx), kgo.SeedBrokers(b.nodes[0].Addr()),
			kgo.ConsumerGroup("steady"), kgo.ConsumeTopics(t.name), kgo.Balancers(kgo.RoundRobinBalancer()),
			kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second),
			kgo.OnPartitionsAssigned(assigned), kgo.OnPartitionsRevoked(lost), kgo.OnPartitionsLost(lost))
		b.check(err)
		b.closers = append(b.closers, func() error { member.Close(); return nil })
	}
	b.await("a stable group", func() error {
		for i := range owned {
			if owned[i].Load() != 1 {
				return errors.New("the partitions are not spread")
			}
		}
		return nil
	})
	losses.Store(0)
	return &losses
}
