//go:build system

package chaos

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	batches "github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/history"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var together = flag.Bool("together", false, "TestHistory also has compaction, damage, racks, replacement of brokers, and a standby unless -tiered is set")

const (
	regionSize     = 4 // in two racks, so that each broker can be replaced within its rack
	compactedTopic = "out-consumer"
)

// busyUpkeep makes compaction and the scrub work all the time, also in the coordinators' topics.
var busyUpkeep = []string{
	"log.roll.ms=10000", "log.cleaner.backoff.ms=1000", "log.cleaner.min.cleanable.ratio=0.01", "log.segment.delete.delay.ms=1000",
	"log.initial.task.delay.ms=200", "highwater.scrub.interval.ms=10000", "highwater.scrub.bytes.per.second=1000000000",
}

var featureKinds = []faultKind{
	{"flipped bit", 3, (*scene).flipBit},
	{"lost segment", 2, (*scene).loseSegment},
	{"lost broker", 1, (*scene).loseBroker},
}

// standbyKinds has no promotion, because that may lose records.
var standbyKinds = []faultKind{
	{"switch", 2, func(s *scene) string { return s.switchRoles(func() {}) }},
	{"switch with a kill", 1, func(s *scene) string {
		n, who := s.victim()
		return who + ", " + s.switchRoles(func() {
			pause(s.upTo(time.Second))
			s.must(n.Kill())
			pause(s.upTo(2 * time.Second))
			s.restart(n)
		})
	}},
	{"cut between the clusters", 1, func(s *scene) string { return s.cut(between(s.regions[0].Nodes, s.regions[1].Nodes)) }},
}

// startRegions starts a cluster, and its standby if there are places for one. Replacements begin so
// soon that ordinary faults cause some.
func startRegions(t *testing.T, places []peer.Place, properties []string) (regions []*region) {
	t.Helper()
	for some := range slices.Chunk(places, regionSize) {
		o := peer.Options{Software: peer.Highwater, Home: t.TempDir(), Places: some, Properties: slices.Concat(properties, busyUpkeep),
			ID: 1 + regionSize*len(regions), ClusterID: fmt.Sprint(len(regions), "AAAAAAAAAAAAAAAAAAAAA")}
		for i := range some {
			newDisk(t, filepath.Join(o.Home, fmt.Sprint(o.ID+i), "data"), diskSize)
		}
		c := &cluster{Cluster: peer.NewCluster(t, regionSize, o), t: t}
		for i, n := range c.Nodes {
			c.Configure(n, fmt.Sprint("broker.rack=rack-", i%2))
		}
		c.Start()
		c.Settle()
		c.awaitTool("configs --alter --entity-type brokers --entity-default --add-config highwater.min.insync.racks=2,highwater.replace.lost.brokers.after.ms=3000", 0)
		if regions != nil {
			c.awaitTool("standby follow --yes --source "+regions[0].Servers(), 0)
		}
		regions = append(regions, newRegion(c))
	}
	return regions
}

// switchRoles makes the standby the primary. It repeats the command if a fault interrupts it.
func (s *scene) switchRoles(during func()) string {
	const command, done = "standby switch --yes", "is the primary"
	standby := s.regions[1]
	first := standby.operate(command)
	during()
	if !first.ends(0, done) {
		standby.awaitTool(command, 0, done)
	}
	slices.Reverse(s.regions)
	return fmt.Sprint("to the cluster of node ", standby.Nodes[0].ID())
}

func (s *scene) balance() {
	s.awaitInSync()
	s.awaitTool("balance --yes", 0)
	s.awaitInSync()
}

// loseBroker kills a node until the others have replaced it in the clients' topics.
func (s *scene) loseBroker() string {
	n, who := s.diskVictim()
	s.must(n.Kill())
	wait.For(s.t, "the replacement of "+who, func() error {
		m, err := s.describe()
		if err != nil {
			return err
		}
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				if slices.Contains(p.Replicas, int32(n.ID())) {
					return fmt.Errorf("%s-%d has the replicas %v, and the ISR %v", *t.Topic, p.Partition, p.Replicas, p.ISR)
				}
			}
		}
		return nil
	})
	s.restart(n)
	s.balance()
	return who
}

// damage passes a random segment of a node to spoil, which may fail if the file has just gone. It
// spares the partitions that it chose last, so that each record keeps an intact copy. The repair
// then meets the next faults.
func (s *scene) damage(n peer.Node, spoil func(file string, data []byte) error) (file string) {
	wait.For(s.t, "a segment to damage", func() error {
		dirs, err := filepath.Glob(filepath.Join(n.Data(), "*-[0-9]"))
		s.must(err)
		for _, i := range s.rng.Perm(len(dirs)) {
			name := filepath.Base(dirs[i])
			files, _ := filepath.Glob(filepath.Join(dirs[i], "*.log")) // the pattern is valid
			if files == nil || name == "__cluster_metadata-0" || slices.Contains(s.damaged, name) {
				continue
			}
			file = files[s.rng.IntN(len(files))]
			data, _ := os.ReadFile(file) // retention may have removed it
			if b, _, _ := batches.Next(data); b != nil && spoil(file, data) == nil {
				s.damaged = append(s.damaged[max(len(s.damaged)-9, 0):], name)
				return nil
			}
		}
		return errors.New("there is none")
	})
	return strings.TrimPrefix(file, n.Data()+"/")
}

// flipBit changes a bit that a batch's checksum covers, while the node runs.
func (s *scene) flipBit() string {
	const checked = 21 // the position of the attributes
	n, who := s.diskVictim()
	return who + ", " + s.damage(n, func(file string, data []byte) error {
		var places []int
		for at := 0; ; {
			b, _, _ := batches.Next(data[at:])
			if b == nil {
				break
			}
			places, at = append(places, at+checked+s.rng.IntN(len(b)-checked)), at+len(b)
		}
		f, err := os.OpenFile(file, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		at := places[s.rng.IntN(len(places))]
		_, err = f.WriteAt([]byte{data[at] ^ 1<<s.rng.IntN(8)}, int64(at))
		return errors.Join(err, f.Close())
	})
}

// loseSegment removes a segment of a stopped node.
func (s *scene) loseSegment() string {
	n, who := s.diskVictim()
	s.must(n.Stop())
	file := s.damage(n, func(file string, _ []byte) error { return os.Remove(file) })
	s.restart(n)
	return who + ", " + file
}

// checkCopies waits until no node has damage, and each replica in each cluster has the same batch
// for every record that a client has read.
func (s *scene) checkCopies(ops []history.Op) {
	read := map[history.Partition][]int64{}
	for _, op := range ops {
		for _, r := range op.Records {
			if op.Kind == history.Poll {
				read[r.Partition] = append(read[r.Partition], r.Offset)
			}
		}
	}
	for p, offsets := range read {
		wait.For(s.t, fmt.Sprint("equal replicas of ", p), func() error { return s.compareCopies(p, offsets) })
	}
	for _, n := range s.allNodes() {
		wait.For(s.t, fmt.Sprint("intact logs on node ", n.ID()), func() error {
			if out, err := peer.Tool(peer.Highwater, "fsck", "--force", "--quiet", n.Data()).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
	removed := 0
	for p := range read {
		for _, n := range s.Nodes {
			log, first, end := batchesOf(n, p)
			if p.Topic == compactedTopic {
				removed += int(end-first) - len(log)
			}
		}
	}
	s.t.Logf("compaction has removed %d offsets from the replicas of %s", removed, compactedTopic)
	if removed == 0 {
		s.t.Error("the run has not tested compaction")
	}
}

func (s *scene) compareCopies(p history.Partition, offsets []int64) error {
	replicas, known := 0, map[int64][]byte{}
	for _, n := range s.allNodes() {
		log, first, _ := batchesOf(n, p)
		if log == nil {
			continue
		}
		replicas++
		for _, offset := range offsets {
			if offset < first && s.store != nil && p.Topic != compactedTopic {
				continue
			}
			if log[offset] == nil || (known[offset] != nil && !bytes.Equal(known[offset], log[offset])) {
				return fmt.Errorf("node %d has %x at offset %d, and another node %x", n.ID(), log[offset], offset, known[offset])
			}
			known[offset] = log[offset]
		}
	}
	if replicas != 3*len(s.regions) {
		return fmt.Errorf("it has %d replicas", replicas)
	}
	return nil
}

// batchesOf returns the batch of each offset in a node's files, or nil if it has no such replica.
func batchesOf(n peer.Node, p history.Partition) (log map[int64][]byte, first, end int64) {
	files, _ := filepath.Glob(filepath.Join(n.Data(), fmt.Sprintf("%s-%d", p.Topic, p.Partition), "*.log")) // the pattern is valid
	if files == nil {
		return nil, 0, 0
	}
	log = map[int64][]byte{}
	_, _ = fmt.Sscanf(filepath.Base(files[0]), "%d", &first) // 0 is the strictest value
	for _, file := range files {
		data, _ := os.ReadFile(file) // the caller misses its records
		for b, _, _ := batches.Next(data); b != nil; b, _, _ = batches.Next(data) {
			data = data[len(b):]
			if b.CRC() == b.ComputeCRC() {
				for end = b.BaseOffset(); end <= b.LastOffset(); end++ {
					log[end] = b
				}
			}
		}
	}
	return log, first, end
}
