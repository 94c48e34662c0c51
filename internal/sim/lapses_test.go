package sim

// A lapse lets a replica of a compacted log fall behind the cleaners, so that tombstones and
// markers are dropped before it has them. check_compacted.go has the invariants.

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// These are names in Stats.
const (
	longAbsence       = "absences longer than delete.retention.ms"
	outdatedSnapshot  = "snapshots restored that are older than a dropped deletion"
	leaderLeavesCopy  = "leaders that end while their compacted part is copied"
	restartDuringCopy = "followers that end while they copy a compacted part"
	stalledCopy       = "copies of a compacted part that stall"
)

const deleteRetentionKey = "log.cleaner.delete.retention.ms"

// lapses are features for the runs with compaction. Each is in one of two such runs.
var lapses = []feature{
	{"absences", longAbsence, func(_ *rand.Rand, _ *RaftConfig, d *DataConfig) { d.Files.BusyCleaners = true }, keepBrokersAway},
	{"snapshots", outdatedSnapshot, func(_ *rand.Rand, _ *RaftConfig, d *DataConfig) {
		d.Files.LosesPower = true // a restore counts as a power failure that takes much more
	}, restoreSnapshots},
	{"interrupted copies", leaderLeavesCopy, func(r *rand.Rand, _ *RaftConfig, d *DataConfig) {
		d.Operations.ReassignEvery, d.PartitionBytes = 2*time.Second+upTo(r, 4*time.Second), 500
	}, interruptCopies},
	{"tiny retention", tombstoneMissed, func(r *rand.Rand, _ *RaftConfig, d *DataConfig) {
		if d.Properties == nil { // otherwise the run has chosen a long one
			d.Properties = map[string]string{deleteRetentionKey: []string{"0", "1", "100"}[r.IntN(3)]}
		}
	}, nil},
	{"shared keys", commitMissed, func(_ *rand.Rand, _ *RaftConfig, d *DataConfig) { d.Files.SharedKeys = true }, nil},
	{"compacted coordinators", coordinatorMissed, func(_ *rand.Rand, _ *RaftConfig, d *DataConfig) { d.Files.CompactsCoordinators = true }, nil},
}

// TestLapses has the lapses without damage to any file, so every replica is checked at all times.
func TestLapses(t *testing.T) {
	reach := []string{abortMissed, restartDuringCopy, stalledCopy, cleanedWhileAway, valuesCompared, copiedAgain, durably(copiedAgain)}
	for _, f := range lapses {
		reach = append(reach, f.proof)
	}
	sweep(t, 20, lapsing(), reach...)
}

// lapsing returns runs with three lapses in four, apart from some.
func lapsing(without ...string) simulation {
	return func(w *World) (*RaftCluster, error) {
		cfg, data := DrawOperations(w)
		r := w.Rand("lapses")
		files := FilesConfig{Policy: alwaysCompacted, BusyCleaners: true, SlowCleans: r.IntN(2) == 0}
		lossKind{transactional: r.IntN(2) == 0, files: files}.configure(r, &cfg, &data)
		cfg.Brief, data.MinISR, data.Consumers = true, 2, r.IntN(2)
		if r.IntN(4) == 0 {
			data.Operations.MoveDirEvery = 2 * time.Second
		}
		if r.IntN(8) == 0 { // no copy may begin again then
			data.Properties = map[string]string{deleteRetentionKey: "86400000"}
		}
		drawn := slices.DeleteFunc(slices.Clone(lapses), func(f feature) bool {
			return w.Rand("feature "+f.name).IntN(4) == 0 || slices.Contains(without, f.name)
		})
		for _, f := range drawn {
			f.configure(w.Rand("feature "+f.name), &cfg, &data)
		}
		c := NewDataCluster(w, cfg, data)
		startFeatures(c, drawn)
		return c, c.Run()
	}
}

// allServe reports whether no broker is down or starting.
func (c *RaftCluster) allServe() bool {
	return !slices.ContainsFunc(c.nodes, func(n *raftNode) bool { return !n.serves() })
}

// keepBrokersAway takes one broker at a time away, for several cleans of the others.
func keepBrokersAway(c *RaftCluster, end time.Time) {
	var back time.Time
	c.inject("absence", 2*time.Second, end, func(r *rand.Rand) {
		n, lasts := c.anyNode(r), 3*time.Second+upTo(r, 5*time.Second)
		if l := n.logOf(0); l == nil || l.EndOffset() < 10 || c.w.Now.Before(back) || !c.allServe() {
			return
		}
		c.countIf(lasts > n.logOf(0).Config().DeleteRetention, longAbsence)
		back = c.w.Now.Add(lasts + 2*time.Second)
		if r.IntN(3) > 0 && c.data.mayKill(n) {
			n.kill()
			n.startAfter(lasts)
		} else {
			n.isolate(lasts)
		}
	})
}

// restoreSnapshots copies the log directories of a running broker, and puts them back much later.
func restoreSnapshots(c *RaftCluster, end time.Time) {
	g, d := rigOf(c, "snapshots"), c.data
	g.begin(func() {
		for g.sleep(5 * time.Second); g.Now.Before(end); g.sleep(g.upTo(2 * time.Second)) {
			n := g.anyBroker()
			mayGetNewDisk := d.cfg.Files.Disk != "" && int(n.id) == len(c.nodes)
			if n.serves() && !mayGetNewDisk && !d.undeleting && g.strikes("snapshot") {
				g.goBack(n)
			}
		}
	})
}

// goBack takes a snapshot of a broker's volumes, and restores it once the partitions can bear that.
func (g *rig) goBack(n *raftNode) {
	c, d := g.c, g.c.data
	dirs, life, ends := bothDirs[:len(n.broker.dirs)], n.life, maps.Clone(d.ends)
	var snapshot [][]file
	for _, dir := range dirs {
		snapshot = append(snapshot, n.backUp(dir))
	}
	// With durable topics, nothing tells a snapshot of the last process from its crash.
	needsRestart := d.cfg.Operations.Synced
	if needsRestart {
		n.restart()
	}
	g.sleep(3*time.Second + g.upTo(6*time.Second))
	for !n.serves() || (needsRestart && n.life == life) || !d.maySetBack(n) {
		g.sleep(300 * time.Millisecond)
		if c.calm {
			return
		}
	}
	if lossy, _ := d.admitCrash(n, true); !lossy {
		return
	}
	for tp, dropped := range d.dropped { // in any order
		end := ends[replicaPlace{n.id, tp}]
		c.countIf(0 < end && end < dropped, outdatedSnapshot)
	}
	for i, dir := range dirs {
		n.restore(dir, snapshot[i])
	}
	n.startAfter(g.upTo(time.Second))
}

// maySetBack reports whether the partitions have to survive the loss of a broker's newer records,
// and the return of its old damage.
func (d *partitions) maySetBack(n *raftNode) bool {
	if d.c.calm || n.filled || n.beforeStart != nil || len(d.crashed) > 0 || !d.sparesUnsynced(n) {
		return false
	}
	for id := range int32(d.cfg.Partitions) {
		if p, exists := d.partition(id); d.hasKeepers() && (!exists || !p.InISR(d.keeper(id).id)) {
			return false
		}
	}
	return true
}

// interruptCopies waits for a replica that is in the middle of its leader's compacted part. It then
// ends one of the two, or lets the copy stall while the leader cleans.
func interruptCopies(c *RaftCluster, end time.Time) {
	g := rigOf(c, "interrupted copies")
	onlyStalls := g.oneIn(3)
	g.begin(func() {
		for ; g.Now.Before(end); g.sleep(10 * time.Millisecond) {
			follower, leader := g.midCopy()
			if follower == nil || !g.strikes("interruption") {
				continue
			}
			switch how := g.rand.IntN(4); {
			case onlyStalls || how == 0:
				c.Stats[stalledCopy]++
				follower.holdFetches(topicName, true)
				g.sleep(min(time.Second+g.upTo(time.Second), end.Sub(g.Now)))
				follower.holdFetches(topicName, false)
				g.sleep(g.upTo(100 * time.Millisecond))
			case how == 1:
				g.interrupt(follower, restartDuringCopy)
			default:
				follower.holdFetches(topicName, true) // or it would finish before the leader has ended
				g.interrupt(leader, leaderLeavesCopy)
				follower.holdFetches(topicName, false)
			}
			g.sleep(20 * time.Millisecond)
		}
	})
}

// midCopy returns a follower that has a part of what its leader has compacted, or nil.
func (g *rig) midCopy() (follower, leader *raftNode) {
	for id := range int32(g.c.data.cfg.Partitions) {
		p, source := g.c.stateOf(topicName, id), g.leaderOf(topicName, id)
		i := slices.IndexFunc(p.Replicas, func(m kafka.BrokerID) bool {
			r := g.c.node(m).replicaOf(topicName, id)
			return source != nil && r != nil && !p.InISR(m) && 0 < r.Log().EndOffset() && r.Log().EndOffset() < source.Log().CleanedTo()
		})
		if i >= 0 && g.c.allServe() {
			return g.c.node(p.Replicas[i]), g.c.node(p.Leader)
		}
	}
	return nil, nil
}

// interrupt stops a broker, or lets it crash, and waits until it should be back.
func (g *rig) interrupt(n *raftNode, stat string) {
	life := n.life
	if g.oneIn(2) {
		n.restart()
	} else if lossy, ok := g.c.data.crash(n); ok {
		n.crashWith(!lossy, true)
		n.startAfter(g.upTo(2 * time.Second))
	}
	g.c.countIf(!n.up || n.life != life, stat)
	g.sleep(2 * time.Second)
}
