package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// TestRestoredNodes copies the nodes one after the other, while records are written and a broker
// restarts. It then restores all of them, and starts them in any order (K15).
func TestRestoredNodes(t *testing.T) {
	sweep(t, 40, runRestore, "voters rewound", "brokers rewound", "rewinds by command")
}

// lateTopic is created between two copies in some runs.
const lateTopic = "late"

func runRestore(w *World) (*RaftCluster, error) {
	r := w.Rand("restore")
	voters := 1 + 2*r.IntN(2)
	d := newDisaster(NewDataCluster(w, calmQuorum(voters, 4-voters, 3), calmData(1000)), r)
	err := d.play(func() {
		d.boot()
		d.create(newTopic(stricken.Topic, 0, []int32{2, 4, 3}[:1+r.IntN(3)]))
		d.write(nil, -1)
		oldest := d.logOf(2)
		copies, hasLate := d.copyInTurn()

		d.RaftCluster = d.restoredFrom(copies)
		d.clients = d.data.newApp(outside)
		d.checkFloor()
		for _, n := range d.nodes {
			n.startAfter(upTo(r, 10*time.Second))
		}
		d.sleep(20 * time.Second)
		d.followRefusals(hasLate)
		d.checkRestored(oldest)
	})
	return d.RaftCluster, err
}

// copyInTurn returns a copy of each node, and which of them have lateTopic.
func (d *disaster) copyInTurn() (copies []volumes, hasLate []bool) {
	copies, hasLate = make([]volumes, len(d.nodes)), make([]bool, len(d.nodes))
	created := false
	for _, i := range d.rand.Perm(len(d.nodes)) {
		d.sleep(10 * time.Second) // the nodes save their high watermarks
		copies[i], hasLate[i] = d.nodes[i].copyVolumes(), created
		d.write(nil, -1)
		d.node(4).restart()
		if !created && d.rand.IntN(6) == 0 {
			d.create(newTopic(lateTopic, 0, []int32{1}))
			created = true
		}
	}
	return copies, hasLate
}

// followRefusals checks that exactly those nodes have stopped that have a topic which the quorum
// lacks. It rewinds them as the operator would.
func (d *disaster) followRefusals(hasLate []bool) {
	quorumLacksLate := d.data.newest.Topic(lateTopic) == nil
	for i, n := range d.nodes {
		mustStop := hasLate[i] && quorumLacksLate
		d.must(n.up != mustStop, "K15", "node %d runs: %v, and ended with: %v", n.id, n.up, n.refusal)
		if mustStop {
			d.Stats["rewinds by command"]++
			n.rewind, n.refusal = &n.refusal.Rewind, nil
			n.start()
		}
	}
}

// checkRestored checks that the partition takes writes, and that its replicas are equal and begin
// with the oldest copy.
func (d *disaster) checkRestored(oldest []record.Batch) {
	d.until("all replicas", func() bool {
		p := d.state()
		return d.serving() && p.Leader != kafka.NoBroker && len(p.ISR) == len(p.Replicas)
	})
	d.sleep(10 * time.Second) // the preferred leader returns
	d.write(nil, -1)
	want := slices.Concat(d.logOf(d.state().Leader)...)
	d.must(bytes.HasPrefix(want, slices.Concat(oldest...)), "K15", "the leader lacks records that every copy has")
	for _, id := range d.state().Replicas {
		d.must(bytes.Equal(slices.Concat(d.logOf(id)...), want), "K15", "the log of node %d differs from the leader's", id)
	}
	for _, n := range d.nodes {
		d.must(n.up, "K15", "node %d has ended with: %v", n.id, n.refusal)
	}
}

// volumes is a copy of a node's directories at one moment.
type volumes struct{ metadata, partitions []file }

func (n *raftNode) copyVolumes() volumes { return volumes{n.backUp("data"), n.backUp("logs")} }

// restoredFrom ends this cluster, and returns a new one whose stopped nodes have the copies. Its
// checks begin again, because a restore takes back what was committed.
func (c *RaftCluster) restoredFrom(copies []volumes) *RaftCluster {
	for _, n := range c.nodes {
		n.kill()
	}
	next := NewDataCluster(c.w, c.cfg, c.data.cfg)
	next.logger = c.logger
	for i, n := range next.nodes {
		n.restore("data", copies[i].metadata)
		n.restore("logs", copies[i].partitions)
		n.restored = true
	}
	return next
}
