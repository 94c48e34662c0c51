package sim

// This file simulates an administrator who moves replicas, changes configs and deletes records
// during the faults.

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node/assembly"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota"
)

// OperationsConfig selects the administrator's operations. Each duration is the average time
// between two operations, or 0 for never.
type OperationsConfig struct {
	ReassignEvery  time.Duration
	ElectEvery     time.Duration // preferred elections
	ConfigureEvery time.Duration
	DeleteEvery    time.Duration // DeleteRecords
	WipeEvery      time.Duration // a broker loses all of its partitions' files
	LogErrorEvery  time.Duration // a write or sync of a segment fails
	// MoveDirEvery gives each broker two log directories, and moves a replica between them.
	MoveDirEvery time.Duration
	// RotEvery damages a sealed segment, and runs the scrubber and the repair.
	RotEvery time.Duration
	// RotActiveEvery damages an active segment. It needs RotEvery.
	RotActiveEvery time.Duration
	// RotIndexEvery damages or removes a header index. It needs RotEvery.
	RotIndexEvery time.Duration
	// ReadEvery reads from a damaged replica. That finds faults sooner, so not all runs have it.
	ReadEvery time.Duration
	// LateScrub keeps the scrub away until the faults are over, as a weekly one would be.
	LateScrub bool
	// FillEvery lets another program fill a disk for some seconds. It also gives all directories a
	// reserve.
	FillEvery time.Duration
	SlowEvery time.Duration // one disk or all of them are slow for some seconds

	// These select the configs that change.
	ThrottleRate int64 // bytes per second; 0 means that no replica is ever throttled
	Retention    bool
	MinISR       bool // begins at 3, and varies between that and DataConfig.MinISR

	BatchRecords int // records in each batch of the plain producers; 0 means 1
	// Synced makes all topics durable. Any number of nodes may then lose power at the same time.
	Synced bool
	// Stall is the longest time for which a single goroutine of a broker doesn't run: the one that
	// applies metadata, tells the fetchers about it, or sends ISR changes.
	Stall time.Duration
}

// DrawOperations draws a cluster of four or five brokers with an administrator.
func DrawOperations(w *World) (RaftConfig, DataConfig) {
	c, d := DrawData(w)
	r := w.Rand("operations")
	often := func() time.Duration {
		if r.IntN(3) == 0 {
			return 0
		}
		return 100*time.Millisecond + upTo(r, 3*time.Second)
	}
	c.Observers = 1 + r.IntN(2)
	d.Members, d.Consumers, d.MoveEvery = 0, 0, 0
	o := &d.Operations
	o.ReassignEvery, o.ElectEvery, o.ConfigureEvery = often(), often(), often()
	o.MinISR = r.IntN(4) == 0
	if r.IntN(2) == 0 {
		o.ThrottleRate = int64(1000 + r.IntN(50_000))
	}
	if r.IntN(3) > 0 {
		// The checks of the other clients need the whole log.
		d.TxnProducers, d.Idempotent, d.Reader = 0, 0, false
		d.SegmentBytes = int32(2000 + r.IntN(5000))
		o.DeleteEvery, o.Retention, o.BatchRecords = often(), r.IntN(2) == 0, 1+r.IntN(3)
	}
	o.Synced = r.IntN(4) == 0
	if o.Synced {
		c.PowerCut, c.CrashEvery, c.RestoreEvery = true, 2*time.Second+upTo(r, 6*time.Second), 0
	} else {
		o.WipeEvery = rarely(r)
	}
	if r.IntN(2) == 0 {
		o.Stall = upTo(r, 4*time.Second)
	}
	return c, d
}

// stall returns how long a goroutine of the broker waits before its next step.
func (b *broker) stall() time.Duration {
	c := b.n.c
	if most := c.data.cfg.Operations.Stall; most > 0 && !c.calm && c.w.Rand("stalls").IntN(4) == 0 {
		return upTo(c.w.Rand("stalls"), most)
	}
	return 0
}

// operate schedules the operations until end.
func (d *partitions) operate(end time.Time) {
	o := &d.cfg.Operations
	d.c.inject("reassign", o.ReassignEvery, end, d.reassign)
	d.c.inject("elect", o.ElectEvery, end, func(r *rand.Rand) {
		d.administer(d.c.anyNode(r), kmsg.NewPtrElectLeadersRequest(), func(kmsg.Response) {})
	})
	d.c.inject("configure", o.ConfigureEvery, end, d.changeConfig)
	d.c.inject("delete", o.DeleteEvery, end, d.deleteRecords)
	d.c.inject("wipe", o.WipeEvery, end, d.wipe)
	d.c.inject("log-error", o.LogErrorEvery, end, d.logError)
	d.c.inject("move-dir", o.MoveDirEvery, end, d.moveReplica)
	d.c.inject("slow", o.SlowEvery, end, d.slowDisks)
	d.c.inject("rot", o.RotEvery, end, d.rot)
	d.c.inject("rot-active", o.RotActiveEvery, end, d.rotActive)
	d.c.inject("rot-index", o.RotIndexEvery, end, d.rotHeaderIndex)
	if o.ReadEvery > 0 {
		d.c.every(d.c.w.Rand("plain read times").Int64N, o.ReadEvery, d.until, d.readAnywhere)
	}
	d.c.inject("fill", o.FillEvery, end, d.fill)
	files := &d.cfg.Files
	if len(files.Faults) > 0 {
		d.c.inject("file", files.Every, end, d.loseFile)
	}
	if files.Disk != "" {
		d.c.inject("directory", max(files.Every, 3*time.Second), end, d.failDir)
	}
	if files.Policy == onceCompacted || files.Policy == switching {
		d.c.inject("policy", 2*time.Second, end, d.changePolicy)
	}
}

// administer sends a request to a broker once. It calls answered if there is a response.
func (d *partitions) administer(to *raftNode, req kmsg.Request, answered func(kmsg.Response)) {
	k := to.visitor()
	k.request(req, 0, 2*time.Second, func(m kmsg.Response, err error) {
		if err == nil {
			answered(m)
		}
		k.leave()
	})
}

// reassign moves a partition to three or four random brokers, or cancels its move.
func (d *partitions) reassign(r *rand.Rand) {
	p := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(r.IntN(d.cfg.Partitions))}
	stat := "reassignments cancelled"
	if r.IntN(4) > 0 {
		stat = "reassignments"
		for _, i := range r.Perm(len(d.c.nodes))[:3+r.IntN(3)/2] {
			p.Replicas = append(p.Replicas, int32(d.c.nodes[i].id))
		}
	}
	if d.hasKeepers() && p.Replicas != nil {
		keeper := d.keeper(p.Partition)
		if keeper == nil {
			return
		}
		if !slices.Contains(p.Replicas, int32(keeper.id)) {
			p.Replicas[r.IntN(len(p.Replicas))] = int32(keeper.id)
		}
	}
	d.c.w.Log("reassign partition %d to %v", p.Partition, p.Replicas)
	d.administer(d.c.anyNode(r), assignRequest(topicName, p.Partition, p.Replicas...), func(m kmsg.Response) {
		if t := m.(*kmsg.AlterPartitionAssignmentsResponse).Topics; len(t) == 1 && t[0].Partitions[0].ErrorCode == 0 {
			d.c.Stats[stat]++
		}
	})
}

// checkRemoval checks that a change which removes replicas leaves as many complete ones as the
// partition had and needs (D40). A change that also accepts a loss may leave fewer.
func (k *partitionCheck) checkRemoval(old *metadata.Image, id int32, was, now *metadata.Partition) {
	removed := func(b kafka.BrokerID) bool { return !now.HasReplica(b) }
	had, has := slices.Concat(was.ISR, was.ELR), slices.Concat(now.ISR, now.ELR)
	had = slices.DeleteFunc(had, func(b kafka.BrokerID) bool { return k.returnsUnproven(old, b) })
	oneChange := now.PartitionEpoch == was.PartitionEpoch+1
	if !oneChange || now.CleanSince != was.CleanSince || !slices.ContainsFunc(had, removed) {
		return
	}
	if len(has) < min(len(had), k.c.data.cfg.MinISR, len(now.Replicas)) {
		k.c.w.Fail("D40", "partition %d had complete replicas on %v, and keeps only %v", id, had, has)
	}
}

// returnsUnproven reports whether a broker has just registered after a crash, and can't vouch for
// its logs. The same records then end the completeness of its replicas.
func (k *partitionCheck) returnsUnproven(old *metadata.Image, id kafka.BrokerID) bool {
	before, now, n := old.Broker(id), k.newest.Broker(id), k.c.node(id)
	if before == nil || now == nil || before.Epoch == now.Epoch || n.broker == nil {
		return false
	}
	req := n.broker.registration
	return req.PreviousBrokerEpoch != int64(before.Epoch) && !extension.CrashExcept.IsSet(&req.UnknownTags) && !extension.CleanStopExcept.IsSet(&req.UnknownTags)
}

// Damaged leaves the report to the next heartbeat. A real broker sends one at once, which may be as
// late.
func (b *broker) Damaged(report []byte) { b.damageReport = report }

// The topic configs that the administrator changes.
const (
	minISRKey            = "min.insync.replicas"
	retentionKey         = "retention.bytes"
	leaderThrottledKey   = "leader.replication.throttled.replicas"
	followerThrottledKey = "follower.replication.throttled.replicas"
)

func (d *partitions) changeConfig(r *rand.Rand) {
	var key, value string
	switch o, kind := &d.cfg.Operations, r.IntN(3); {
	case kind == 0 && o.MinISR:
		key, value = minISRKey, strconv.Itoa(d.cfg.MinISR+d.c.w.Rand("min isr").IntN(4-d.cfg.MinISR))
	case kind == 1 && o.Retention:
		key, value = retentionKey, strconv.Itoa(r.IntN(2)*r.IntN(20_000))
	case o.ThrottleRate > 0:
		key, value = []string{leaderThrottledKey, followerThrottledKey}[r.IntN(2)], []string{"*", "*", ""}[r.IntN(3)]
	default:
		return
	}
	d.administer(d.c.anyNode(r), d.configRequest(key, value), func(m kmsg.Response) { d.countChange(key, m) })
}

func (d *partitions) configRequest(key, value string) kmsg.Request {
	d.c.w.Log("set %s=%s", key, value)
	return topicConfigRequest(topicName, key, value)
}

func (d *partitions) countChange(key string, m kmsg.Response) {
	if resp, ok := m.(*kmsg.IncrementalAlterConfigsResponse); ok && resp.Resources[0].ErrorCode == 0 {
		d.c.Stats["changes of "+key]++
	}
}

// topicConfig returns a topic's configuration with the administrator's changes.
func (d *partitions) topicConfig(image *metadata.Image, topic string) replica.TopicConfig {
	return assembly.TopicConfig(d.config(), image, topic)
}

// deleteRecords deletes up to an offset near the end of the committed records. The leader must
// refuse an offset beyond it.
func (d *partitions) deleteRecords(r *rand.Rand) {
	id := int32(r.IntN(d.cfg.Partitions))
	n := d.leader(id)
	if n == nil {
		return
	}
	offset := max(d.end(id)+3-r.Int64N(15), 0)
	d.deleted[id] = max(d.deleted[id], offset)
	d.c.w.Log("delete partition %d below %d", id, offset)
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.TimeoutMillis = 1000
	req.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: topicName, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: id, Offset: offset}}}}
	before, _ := d.partition(id)
	d.administer(n, req, func(m kmsg.Response) {
		if m.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode == 0 {
			d.c.Stats["record deletions"]++
			d.erased(id, offset, n.id, before)
		}
	})
}

// wipe kills a broker and empties its log directory, if the partitions have to survive that.
func (d *partitions) wipe(r *rand.Rand) {
	n := d.c.anyNode(r)
	if !n.up {
		return
	}
	lossy, ok := d.loseCopy(n)
	if !ok {
		return
	}
	if lossy {
		d.c.Stats["disks wiped"]++
		n.restore("logs", []file{{name: "logs", isDir: true}})
	} else {
		n.crashWith(true, true)
	}
	n.startAfter(upTo(r, time.Second))
}

// maintain starts the broker's retention and sets the rates of its throttles. After the faults, the
// rates are raised above the producers', because no follower could catch up otherwise.
func (b *broker) maintain() {
	o := &b.n.c.data.cfg.Operations
	if o.ThrottleRate == 0 && !o.Retention && o.DeleteEvery == 0 {
		return
	}
	rate, window := o.ThrottleRate, quota.Window{Samples: 11, Sample: time.Second}
	if b.n.c.calm {
		rate = 10 << 20
	}
	leader, follower := b.replicas.Throttles()
	leader.SetRate(rate, window)
	follower.SetRate(rate, window)
	b.in(time.Second, func() error {
		b.maintain()
		var errs []error
		for _, r := range b.all() {
			gone, err := r.Log().DeleteOldSegments(b.n.clock())
			b.n.c.Stats["segments deleted"] += len(gone)
			if len(gone) > 0 {
				b.replicas.SegmentsDeleted(r.Partition())
			}
			errs = append(errs, b.unlessRotten(r.Log(), err))
		}
		if b.n.c.w.Rand("retention").IntN(5) == 0 {
			for _, d := range b.onlineDirs() {
				errs = append(errs, d.Checkpoints().WriteStartOffsets())
			}
		}
		return errors.Join(errs...)
	})
}
