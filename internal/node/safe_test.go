package node_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestSafeOverHTTP asks controller 1 and broker 2, which has the only replica of a partition.
func TestSafeOverHTTP(t *testing.T) {
	t.Parallel()
	d := newDynamicCluster(t, 1, 1, withHTTP)
	d.start()
	defer stop(t, d.nodes[0])
	defer stop(t, d.nodes[1])
	var asked sync.WaitGroup // an answer takes a second, so ask at the same time
	defer asked.Wait()
	f := func(path, status, part string) {
		want := status + " with " + part
		for _, n := range d.nodes {
			ask := func() string {
				got := get(n.HTTPAddr(), "/safe/"+path)
				if strings.HasPrefix(got, status) && strings.Contains(got, part) {
					return want
				}
				return got
			}
			asked.Go(func() { t.Run(path, func(t *testing.T) { wait.Equal(t, want, ask) }) })
		}
	}
	f("stop?broker=2", "200", `"safe":true`)
	asked.Wait()
	cl := client(t, d.nodes[1])
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	f("stop?broker=2", "503", `"kind":"offline","partition":"t-0"`)
	f("stop?broker=2&broker=1", "503", "majority")
	f("stop?broker=9", "503", `"invalid"`)
	f("drain?broker=2", "503", "t-0")
	f("remove-controller?controller=1", "503", `"safe":false`)
	f("min-isr?value=1&topic=t", "200", `"safe":true`)
	f("reassign?topic=t&partition=0&replicas=2", "200", `"safe":true`)
	f("reassign?topic=t&partition=1&replicas=2", "503", `"invalid"`)
	f("stop", "400", "add broker=1")
	f("stop?broker=4294967298", "400", "must be a number")
	f("remove-controller?controller=1,2", "400", "exactly one")
	f("min-isr?value=1&topics=t", "400", `unknown parameter "topics"`)
}

// TestSafeWithOwnMinISR lets the leader need one in-sync replica, and its follower two.
func TestSafeWithOwnMinISR(t *testing.T) {
	t.Parallel()
	nodes := startAll(t, formatCluster(t, 3, withHTTP, "min.insync.replicas=2"))
	for _, n := range nodes {
		defer stop(t, n)
	}
	cl := client(t, nodes[0])
	defer cl.Close()
	createOn(t, cl, 1, 2)
	settle(t, nodes...)
	disableELR(t, cl)
	settle(t, nodes...)
	if resp, err := kadm.NewClient(cl).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("1")}}, 1); err != nil || resp[0].Err != nil {
		t.Fatal(resp, err)
	}
	f := func(broker, want string) {
		t.Helper()
		wait.Equal(t, want, func() string {
			got := get(nodes[0].HTTPAddr(), "/safe/stop?broker="+broker)
			if strings.Contains(got, want) {
				return want
			}
			return got
		})
	}
	f("2", `"safe":true`)
	f("1", "t-0 would stop accepting writes")
}

// TestSafeWithSilentBroker asks while a broker is gone, but not yet fenced.
func TestSafeWithSilentBroker(t *testing.T) {
	t.Parallel()
	d := newDynamicCluster(t, 1, 1, withHTTP, "highwater.failure.detection.enable=false", "controlled.shutdown.enable=false", "broker.session.timeout.ms=600000")
	d.start()
	defer stop(t, d.nodes[0])
	stop(t, d.nodes[1])
	wait.Equal(t, "no", func() string {
		got := get(d.nodes[0].HTTPAddr(), "/safe/min-isr?value=1")
		if strings.HasPrefix(got, "200") {
			t.Fatal(got)
		}
		if strings.Contains(got, "counts on broker 2") {
			return "no"
		}
		return got
	})
}
