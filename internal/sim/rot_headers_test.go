package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/record"
)

// TestNoIntactCopyOfBatch raises the epoch of a batch on the leader, damages that batch on a
// follower, and lets the third replica compact it away. No two copies can be compared. All replicas
// must still heal without an operator, with the newest value of each key.
func TestNoIntactCopyOfBatch(t *testing.T) {
	sweep(t, 20, withScrub((*disaster).loseEveryCopy), "ranges repaired")
}

// TestBatchMovedInGap moves a batch of a compacted log to a free offset. Only the header index
// shows that. No reader may get the batch there, and the replica must heal.
func TestBatchMovedInGap(t *testing.T) {
	sweep(t, 20, withScrub((*disaster).moveInGap), "ranges repaired")
}

// withScrub plays a script on three calm brokers that scrub and repair their logs.
func withScrub(script func(*disaster)) simulation {
	return func(w *World) (*RaftCluster, error) {
		r, data := w.Rand("scrubbed"), calmData(600)
		data.KeepLeaders, data.Operations.RotEvery = true, time.Hour
		d := newDisaster(NewDataCluster(w, calmQuorum(1, 3, 1+r.IntN(5)), data), r)
		return d.RaftCluster, d.play(func() { script(d) })
	}
}

// compactedEnd is the number of records that fillCompacted commits.
const compactedEnd = 60

// fillCompacted starts the cluster, and commits records to a compacted topic.
func (d *disaster) fillCompacted(keyAt func(offset int) int) {
	d.boot()
	topic := newTopic(stricken.Topic, 2, []int32{2, 3, 4})
	topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: policyKey, Value: new("compact")})
	d.create(topic)
	for offset := range compactedEnd {
		d.writeKey(keyAt(offset))
	}
	d.until("the high watermarks", func() bool {
		return !slices.ContainsFunc(d.state().Replicas, func(id kafka.BrokerID) bool { return d.replica(id).HighWatermark() < compactedEnd })
	})
}

func (d *disaster) loseEveryCopy() {
	const obsolete = 20 // the records below this offset are written again
	d.fillCompacted(func(offset int) int { return offset % obsolete })
	leader, follower, third := d.node(2), d.node(3), d.node(4)
	if d.oneIn(2) {
		follower, third = third, follower
	}
	must(d.data.compact(d.replica(third.id)))
	want, victim := committedValues(d.replica(leader.id), compactedEnd), d.logOf(leader.id)[d.rand.IntN(obsolete)]
	require(d.logOf(third.id)[0].BaseOffset() >= obsolete, "X1: the third replica still has the batch")

	body, _ := victim.Checksummed()
	d.flip(leader, victim, 8*(epochBegin+1)+d.rand.IntN(24)) // the epoch was 0
	d.flip(follower, victim, 8*body+d.rand.IntN(8*(len(victim)-body)))
	if d.oneIn(2) {
		[]*raftNode{leader, follower}[d.rand.IntN(2)].restart()
	}
	d.await("the repairs", d.unrepaired)
	for _, id := range d.state().Replicas {
		d.must(maps.Equal(committedValues(d.replica(id), compactedEnd), want), "R3", "node %d has other values after the repair", id)
	}
	d.writeKey(0)
	d.Stats["ranges repaired"] += int(d.data.stats.Repaired.Load())
}

func (d *disaster) moveInGap() {
	// The odd offsets share a key, so the cleaner leaves a gap after each even one.
	d.fillCompacted(func(offset int) int {
		if offset%2 == 1 {
			return 1
		}
		return offset
	})
	n := d.node(kafka.BrokerID(2 + d.rand.IntN(3)))
	must(d.data.compact(d.replica(n.id)))
	want, i := committedValues(d.replica(n.id), compactedEnd), d.rand.IntN(20)
	victim := d.logOf(n.id)[i]
	require(d.logOf(n.id)[i+1].BaseOffset() == victim.NextOffset()+1, "X1: no gap follows the batch")

	const lowestOffsetBit = 8 * 7
	d.flip(n, victim, lowestOffsetBit)
	l := d.replica(n.id).Log()
	if read, err := l.ReadFor(disk.Urgent, victim.NextOffset(), len(victim), true, l.EndOffset()); err == nil {
		data, _ := bytesOf(&read)
		read.Release()
		moved := len(data) >= epochEnd && record.Batch(data).BaseOffset() == victim.NextOffset()
		d.must(!moved, "R9", "node %d serves the batch of offset %d at the next one", n.id, victim.BaseOffset())
	}
	d.await("the repair", d.unrepaired)
	d.must(maps.Equal(committedValues(d.replica(n.id), compactedEnd), want), "R3", "node %d has other values after the repair", n.id)
	d.Stats["ranges repaired"] += int(d.data.stats.Repaired.Load())
}

func (d *disaster) writeKey(key int) {
	d.records++
	batch := batchOf(record.DefaultBatchOptions(0), d.Now, fmt.Append(nil, "k", key), fmt.Appendf(nil, "%08d", d.records))
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 15_000, Topics: toPartition(stricken.Topic, 0, batch)}
	insist(d, d.state().Leader, atMost{req, 12}, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

// flip flips a bit in a node's copy of a batch.
func (d *disaster) flip(n *raftNode, b record.Batch, bit int) {
	l := d.replica(n.id).Log()
	n.syncLog(l)
	for _, s := range n.segmentsOf(l) {
		if at := bytes.Index(s.data, b); at >= 0 {
			n.noteHarm(s, batchRotted)
			must(n.disk.FlipBit(s.name, int64(8*at+bit)))
			if bit < 8*epochEnd {
				d.data.noteFlip(batchStart(b), batchStart(n.reread(s).data[at:]))
			}
		}
	}
}

// unrepaired returns "" if all replicas are in sync, and their files are whole.
func (d *disaster) unrepaired() string {
	p := d.state()
	flipped := func(b record.Batch) bool { _, is := d.data.flipped[batchStart(b)]; return is }
	wrong := func(s file) bool { return s.damaged() || slices.ContainsFunc(s.intact(), flipped) }
	for _, id := range p.Replicas {
		n := d.node(id)
		l := n.logIn(stricken.Topic, 0)
		if l == nil || !n.serves() {
			return fmt.Sprintf("node %d is offline", id)
		}
		if findings := n.broker.replicas.Findings(stricken); len(findings) > 0 || !p.InISR(id) || slices.ContainsFunc(n.segmentsOf(l), wrong) {
			return fmt.Sprintf("node %d knows of %+v in %+v", id, findings, p)
		}
	}
	return ""
}
