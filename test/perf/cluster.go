package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// clusterLoads lists the rows for a cluster of three nodes. Every topic has three replicas and
// min.insync.replicas=2, and a write is acknowledged once all in-sync replicas have it.
var clusterLoads = []load{
	{"acks=all 1 KB, one at a time", "µs/req", "1.8", produce(writing{topic: "r1k", batch: 1024, record: 900, gb: 0.015, depth: 1, conns: 1})},
	{"acks=all 1 KB × 10 connections", "µs/req", "1.3", produce(writing{topic: "r1k", batch: 1024, record: 900, gb: 0.1, depth: 5, conns: 10})},
	{"acks=all 1 KB, 32 in flight", "µs/req", "1.4", produce(writing{topic: "r1k", batch: 1024, record: 900, gb: 0.05, depth: 32, conns: 1})},
	{"acks=all 100 KB", "CPU-s/GB", "1.15", produce(writing{topic: "r100k", batch: 102400, record: 1024, gb: 1, depth: 5, conns: 1})},
}

var clusterTrials = []trial{
	{"reassignment", moves},
	{"idle cluster", idleCluster},
	{"failover", failover},
	{"clean start", clusterStarts},
}

// acks returns the load's acks setting, which is all replicas if topics have more than one.
func (r *rival) acks() int {
	if r.replicas > 1 {
		return -1
	}
	return 1
}

func startCluster(c contender, home string, properties ...string) (*rival, error) {
	usual := []string{"log.retention.ms=-1", "min.insync.replicas=2", "controller.quorum.append.linger.ms=0", "log.segment.delete.delay.ms=1000"}
	nodes, err := peer.CreateCluster(3, peer.Options{Software: c.Software, Binary: c.Binary, Home: home, Properties: append(usual, properties...)})
	if err != nil {
		return nil, err
	}
	return startNodes(c.name, home, nodes)
}

// startNodes starts the nodes of a cluster at the same time.
func startNodes(name, home string, nodes []peer.Node) (*rival, error) {
	r := &rival{name: name, addr: nodes[0].Addr(), home: home, nodes: nodes, replicas: 3, stop: func() {
		for _, n := range nodes {
			n.Kill()
		}
	}}
	r.pids = func() (pids []int) {
		for _, n := range nodes {
			pids = append(pids, n.PID())
		}
		return pids
	}
	errs := make([]error, len(nodes))
	begin := time.Now()
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { _, errs[i] = n.Start() })
	}
	wg.Wait()
	r.startTime = time.Since(begin)
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		r.stop()
		return nil, errs[i]
	}
	return r, nil
}

// startNullCluster starts a null broker with two followers.
func startNullCluster(dir string) (*rival, error) {
	r, err := startNullWith(dir, "-followers", "2")
	if err != nil {
		return nil, err
	}
	bin := filepath.Join(dir, "..", "null-broker")
	pids, stop := r.pids(), r.stop
	for i := range 2 {
		c := exec.Command(bin, "-follow", r.addr, "-id", strconv.Itoa(i), "-dir", dir)
		if err := c.Start(); err != nil {
			r.stop()
			return nil, err
		}
		pids = append(pids, c.Process.Pid)
		before := stop
		stop = func() { c.Process.Signal(syscall.SIGTERM); c.Wait(); before() }
	}
	r.home = dir
	r.pids, r.stop, r.replicas = func() []int { return pids }, stop, 3
	return r, nil
}

// idleCluster measures the cost of a cluster with 1,000 partitions and no load.
func idleCluster(r *rival, o *options, put func(string, float64)) error {
	partitions := 1000
	if o.short {
		partitions = 100
	}
	if _, err := ready(r.addr, "idle", partitions, r.replicas); err != nil {
		return err
	}
	settled(r)
	const watched = 10 * time.Second
	before, _ := r.cost()
	<-time.After(watched)
	after, mb := r.cost()
	put(fmt.Sprintf("idle with %d partitions: CPU of a node", partitions), (after-before)/watched.Seconds()*100/3)
	put(fmt.Sprintf("idle with %d partitions: memory of a node", partitions), mb/3)
	return nil
}

func rejoinRow(n int) string { return fmt.Sprintf("start with %d replicas: serving", n) }

// clusterStarts gives every node many replicas and restarts one node after another. It reports the
// slowest node.
func clusterStarts(r *rival, o *options, put func(string, float64)) error {
	counts, err := o.counts()
	if err != nil {
		return err
	}
	n := slices.Max(counts)
	if err := makePartitions(r.addr, 0, n, r.replicas); err != nil {
		return err
	}
	var serving, synced time.Duration
	for _, node := range r.nodes {
		if err := allInSync(node); err != nil {
			return err
		}
		settled(r)
		if err := node.Stop(); err != nil {
			return err
		}
		settled(r)
		begin := time.Now()
		if _, err := node.Start(); err != nil {
			return err
		}
		serving = max(serving, time.Since(begin))
		if err := allInSync(node); err != nil {
			return err
		}
		synced = max(synced, time.Since(begin))
	}
	put(rejoinRow(n), serving.Seconds())
	put(fmt.Sprintf("start with %d replicas: all in sync", n), synced.Seconds())
	return nil
}

// allInSync waits until a node reports every replica of the cluster as in sync.
func allInSync(n peer.Node) error {
	q := kmsg.NewPtrMetadataRequest()
	q.Version = 4
	return poll("all replicas in sync", func() (ok bool, err error) {
		<-time.After(100 * time.Millisecond) // the response is large
		err = within(n.Addr(), func(c *conn) error {
			a, err := c.call(q)
			ok = err == nil && !slices.ContainsFunc(a.(*kmsg.MetadataResponse).Topics, func(t kmsg.MetadataResponseTopic) bool {
				return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) < len(p.Replicas) })
			})
			return err
		})
		return ok, err
	})
}
