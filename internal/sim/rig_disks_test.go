package sim

// This file has the faults of a rig's disks. The scripts decide which copy they can spare.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/sim/diskfault"
)

// diskFaults gives a rig's brokers a frequent scrub and a reserve of space.
var diskFaults = OperationsConfig{RotEvery: time.Hour, FillEvery: time.Hour}

const repairedNote = "repaired damaged records; check the disk"

func (g *rig) requireRacks(count int) {
	if count == 2 {
		g.c.Stats["two racks required"]++
	}
	g.configure("", safeguard.MinRacksKey, count)
}

// fill fills a disk for some seconds.
func (g *rig) fill(n *raftNode) { n.fill(g.rand, g.Now.Add(g.upTo(longestFault)), false) }

// emptyLogDirs leaves a stopped broker with nothing but the IDs of its directories.
func (n *raftNode) emptyLogDirs() {
	n.c.w.Log("n%d gets empty disks", n.id)
	n.c.Stats["disks wiped"]++
	n.lostEnds = true
	for _, dir := range []string{"logs", "logs2"} {
		entries, _ := n.disk.List(dir) // it may have only one
		for _, e := range entries {
			if e.Name() != "meta.properties" {
				must(errors.Join(n.disk.RemoveAll(dir+"/"+e.Name()), n.disk.SyncDir(dir)))
			}
		}
	}
}

func (n *raftNode) syncLogs() {
	for _, dir := range n.broker.dirs {
		for _, l := range dir.Logs() {
			must(n.broker.unlessRotten(l, l.Flush(l.EndOffset())))
		}
		must(dir.Checkpoints().WriteRecoveryPoints())
	}
}

// prepareDamage syncs the logs, because damage in an unsynced end looks like a power failure.
func (n *raftNode) prepareDamage() {
	n.syncLogs()
	n.damaged = true
	n.dateFiles()
}

// dateFiles gives the files a time, now and before each start. Retention takes the age of a damaged
// segment from it, and vfs.Mem sets none.
func (n *raftNode) dateFiles() {
	n.beforeStart = n.dateFiles
	for _, dir := range []string{"logs", "logs2"} {
		files, _ := readTree(n.disk, dir) // it may have only one
		for _, f := range files {
			must(n.disk.SetModTime(f.name, n.c.w.Now.Add(mostAhead)))
		}
	}
}

func (n *raftNode) segmentsOf(l *storage.Log) []diskfault.Segment {
	all, err := diskfault.Segments(n.disk, l.Path())
	must(logfile.UnlessNotExist(err))
	return all
}

// committedSegments returns a replica's intact segments that have only committed records.
func (n *raftNode) committedSegments(r *replica.Replica) []diskfault.Segment {
	return slices.DeleteFunc(n.segmentsOf(r.Log()), func(s diskfault.Segment) bool {
		return s.Damaged || s.Batches == nil || min(s.End, r.Log().EndOffset()) > r.HighWatermark()
	})
}

// pickSegment prepares the damage of one of a broker's segments.
func (g *rig) pickSegment(n *raftNode, from []diskfault.Segment) (_ diskfault.Segment, ok bool) {
	if len(from) == 0 {
		return diskfault.Segment{}, false
	}
	n.prepareDamage()
	return from[g.rand.IntN(len(from))], true
}

func (g *rig) rotBatch(n *raftNode, s diskfault.Segment, i int) {
	g.Log("n%d: FILE FAULT: offset %d rots in %s", n.id, s.Batches[i].BaseOffset(), s.Name)
	g.c.Stats["segments rotted"]++
	must(s.Rot(g.rand, i))
}

// lose kills a broker, and removes or truncates one of its segments.
func (g *rig) lose(n *raftNode, s diskfault.Segment) {
	what, err := s.Lose(g.rand)
	must(err)
	g.Log("n%d: FILE FAULT: %s", n.id, what)
	g.c.Stats["files lost"]++
	g.halt(n)
}

// damage returns "" if all replicas are whole, and may lead.
func (g *rig) damage() string {
	for _, n := range g.brokers {
		if !n.serves() {
			return fmt.Sprintf("n%d is down", n.id)
		}
		if !n.damaged {
			continue
		}
		for _, r := range n.broker.all() {
			l, p := r.Log(), g.stateOf(r.Partition().Topic, r.Partition().Partition)
			mayLead := p.InISR(n.id) && g.image().Broker(n.id).HasDirectory(p.Directory(n.id))
			rotten := slices.ContainsFunc(n.segmentsOf(l), func(s diskfault.Segment) bool { return s.Damaged })
			if !mayLead || rotten || l.Damage() != nil || l.Incomplete() {
				return fmt.Sprintf("%v is damaged on n%d: %+v, %+v", r.Partition(), n.id, r.Findings(), p)
			}
		}
	}
	return ""
}
