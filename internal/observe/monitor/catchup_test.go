package monitor

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/metadata/metadatatest"
)

// wantReady asks /readyz. An empty problem means that the node must be ready.
func (n *testNode) wantReady(query, problem string) {
	n.t.Helper()
	values, err := url.ParseQuery(query)
	if err != nil {
		n.t.Fatal(err)
	}
	answer, ok, err := n.ready(n.t.Context(), values)
	if got := fmt.Sprint(answer, err); ok != (problem == "") || !strings.Contains(got, problem) {
		n.t.Errorf("/readyz?%s: got %v and %s, want %q", query, ok, got, problem)
	}
}

// setISR replaces a partition of the topic that addPartition has created.
func (n *testNode) setISR(partition int32, isr ...int32) {
	p := metadatatest.Partition(1, partition, 1, 2, 3)
	p.Leader, p.ISR = isr[0], isr
	metadatatest.Replay(n.t, n.delta, p)
}

func TestCatchUp(t *testing.T) {
	const patient, behind = "catch-up-seconds=60", "replicas that are catching up: 1"
	f := func(name string, script func(*testNode)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { script(newTestNode(t)) })
		})
	}
	f("until it is in sync", func(n *testNode) {
		n.addPartition(2, []int32{2, 3})
		n.wantReady(patient, behind)
		n.wantReady("", "")
		n.wantReady("catch-up-seconds=0", "")
		n.setISR(0, 2, 3, 1)
		n.wantReady(patient, "")
		n.setISR(0, 2, 3)
		n.wantReady(patient, "")
	})
	f("the limit counts from the end of the start", func(n *testNode) {
		n.addPartition(2, []int32{2, 3})
		n.starting = true
		n.wantReady(patient, "starting")
		time.Sleep(time.Hour)
		n.starting = false
		n.wantReady(patient, "in 1m0s at the latest")
		time.Sleep(59 * time.Second)
		n.wantReady(patient, "in 1s at the latest")
		n.wantReady("catch-up-seconds=9223372036854775807", behind)
		time.Sleep(time.Second)
		n.wantReady(patient, "")
	})
	f("again after it was not ready", func(n *testNode) {
		n.addPartition(2, []int32{1, 2, 3})
		n.wantReady(patient, "")
		n.starting = true
		n.wantReady(patient, "starting")
		n.starting = false
		n.setISR(0, 2, 3)
		n.wantReady(patient, behind)
	})
	f("a cold start", func(n *testNode) {
		for b := range n.node.Image().Brokers() {
			if b.ID > 3 {
				n.fence(int32(b.ID))
			}
		}
		n.addPartition(2, []int32{2})
		n.setISR(1, 1, 3)
		n.wantReady(patient, "")
		n.setISR(1, 1, 2, 3)
		n.wantReady(patient, behind)
		n.fence(2)
		n.wantReady(patient, "")
	})
	f("no leader for a while", func(n *testNode) {
		n.addPartition(-1, []int32{2})
		n.wantReady(patient, "")
		n.setISR(0, 2)
		n.wantReady(patient, behind)
	})
	f("a reassignment", func(n *testNode) { n.addPartition(2, []int32{2, 3}, 1); n.wantReady(patient, "") })
	f("a wrong parameter", func(n *testNode) { n.wantReady("catch-up-seconds=30m", "must be a number of seconds") })
}
