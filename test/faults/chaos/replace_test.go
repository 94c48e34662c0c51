//go:build integration

package chaos

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/test/peer"
)

// TestReplaceKafka replaces Apache Kafka with Highwater in a live cluster, one node at a time and
// under load, and then switches back to Kafka. Afterwards, every acknowledged record should be
// present exactly once and in order, and all replicas should be identical. The test prints how long
// writes paused in each step.
func TestReplaceKafka(t *testing.T) { replaceKafka(t, "") }

// TestMixedOlderKafka does the same with the last Kafka that can run with ZooKeeper. It formats the
// nodes, so the cluster has its metadata.version.
func TestMixedOlderKafka(t *testing.T) {
	onlyNightly(t)
	replaceKafka(t, "3.9.2")
}

func replaceKafka(t *testing.T, version string) {
	nodes, err := peer.CreateCluster(3, peer.Options{Software: peer.Kafka, Version: version, Home: t.TempDir(), Properties: []string{"min.insync.replicas=2"}})
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{Cluster: peer.ClusterOf(t, nodes...), t: t}
	for i, n := range nodes { // Open stops these nodes at the end of the test
		nodes[i] = peer.SameHome(t, n, peer.Kafka, version)
	}
	c.Start()
	createReplicated(t, c.Nodes[0].Addr(), topic, partitions, 3)
	c.await(3)

	b := newLightBook(topic)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	for i := range int32(steady) {
		wg.Go(func() {
			if err := b.producer(ctx, c.Addrs(), i); err != nil {
				b.mu.Lock()
				b.errs = append(b.errs, err)
				b.mu.Unlock()
			}
		})
	}
	progress := func(when string) {
		t.Helper()
		(&load{c: c, books: []*book{b}}).progress(when)
	}
	progress("at first")
	var steps []string
	marks := []time.Time{time.Now()}
	replace := func(i int, by peer.Software) {
		t.Helper()
		if err := c.Nodes[i].Stop(); err != nil {
			t.Fatal(err)
		}
		c.Nodes[i] = peer.SameHome(t, c.Nodes[i], by, version)
		took, err := c.Nodes[i].Start()
		if err != nil {
			t.Fatalf("node %d as %s: %v", i+1, by, err)
		}
		inSync := c.await(3)
		progress(fmt.Sprintf("with node %d as %s", i+1, by))
		marks = append(marks, time.Now())
		steps = append(steps, fmt.Sprintf("node %d is %s: serves after %v, in sync %v later", i+1, by, took.Round(time.Millisecond), inSync.Round(time.Millisecond)))
	}
	for i := range 3 {
		replace(i, peer.Highwater)
	}
	for i := range sized(3, 1) {
		replace(i, peer.Kafka)
	}
	cancel()
	wg.Wait()
	for _, err := range b.errs[:min(len(b.errs), 10)] {
		t.Error(err)
	}
	for i, longest := range b.longestPauses(marks, func(a ack) int32 { return a.partition }) {
		t.Logf("%s; writes to a partition paused for at most %v", steps[i], longest)
	}
	t.Logf("%d records acknowledged", len(b.acks))
	b.verify(t, c.Addrs()...)
	c.Stop()
	c.compare()
}
