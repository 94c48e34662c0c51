//go:build system

package chaos

import (
	"context"
	"flag"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	calmFor        = flag.Duration("calm", 0, "how long TestCalm runs")
	calmSpinners   = flag.Int("calm-spinners", 2*runtime.NumCPU(), "how many processes use all the CPU that they get during TestCalm")
	calmProperties = flag.String("calm-properties", "", "KEY=VALUE for the nodes of TestCalm, separated by spaces")
)

// shrunkISR matches a record that leaves fewer than three replicas in sync.
var shrunkISR = regexp.MustCompile(`"PARTITION_CHANGE_RECORD".*"isr":\[\d+(,\d+)?\]`)

// TestCalm troubles three combined nodes and a broker in ways that are no failures: the CPU is
// overloaded, 1 % of the packets between them are lost, and one after the other stands still for up
// to half a second. No leader should change, and no broker should be fenced. One topic is idle. Two
// get writes, except in every third period of ten seconds.
func TestCalm(t *testing.T) {
	if *calmFor == 0 || !inNetwork(t, 4) {
		return
	}
	rng := random(t)
	m := layout{members: append(ourMembers(3, both), ourMembers(1, broker)...), places: places(4), properties: strings.Fields(*calmProperties)}.startServing(t)
	m.topics = []string{"idle", "acks-all", "acks-one"}
	for _, name := range m.topics {
		createReplicated(t, m.Nodes[0].Addr(), name, partitions, 3, "min.insync.replicas=2")
	}
	m.await(3)
	firstEpoch := m.state().LeaderEpoch

	ctx, cancel := context.WithTimeout(t.Context(), *calmFor)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var quiet atomic.Bool
	wg.Go(func() { m.trickle(ctx, &quiet, "acks-all") })
	wg.Go(func() {
		m.trickle(ctx, &quiet, "acks-one", kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	})
	for range *calmSpinners {
		wg.Go(func() { spin(ctx, t) })
	}
	m.must(filter("numgen random mod 100 < 1 drop\n"))
	var pauses []time.Duration
	for begin := time.Now(); ctx.Err() == nil; pause(time.Duration(200+rng.IntN(1800)) * time.Millisecond) {
		quiet.Store(time.Since(begin)/(10*time.Second)%3 == 1)
		n := m.Nodes[rng.IntN(len(m.Nodes))]
		frozen := time.Now()
		m.Freeze(n)
		pause(time.Duration(min(rng.IntN(600), 500))*time.Millisecond - time.Since(frozen))
		m.Thaw(n)
		pauses = append(pauses, time.Since(frozen))
	}
	wg.Wait()
	m.must(filter(""))
	m.await(3)

	verdicts := 0
	for _, n := range m.Nodes {
		for line := range strings.Lines(n.Output()) {
			if strings.Contains(line, "highwater.liveness") {
				verdicts++
				t.Logf("node %d: %s", n.ID(), strings.TrimSpace(line))
			}
		}
	}
	t.Logf("%v with %d spinners: %d pauses, %s; %d ISR shrinks; %d new quorum epochs; %d verdicts", *calmFor, *calmSpinners, len(pauses), spread(pauses),
		len(shrunkISR.FindAllString(metadataLog(t, m.active()), -1)), m.state().LeaderEpoch-firstEpoch, verdicts)
	m.expectNoFencing()
	v, err := m.describe()
	m.must(err)
	for _, x := range v.Topics {
		for _, p := range x.Partitions {
			if p.LeaderEpoch != 0 {
				t.Errorf("%s-%d has reached leader epoch %d", *x.Topic, p.Partition, p.LeaderEpoch)
			}
		}
	}
}

// spin runs a process that only uses the CPU, until ctx ends.
func spin(ctx context.Context, t *testing.T) {
	// The kernel sends the signal when the thread that started the process exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c := command(ctx, []string{"sh", "-c", "while :; do :; done"})
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err := c.Run()
	if ctx.Err() == nil {
		t.Errorf("a spinner ended early: %v", err)
	}
}

// trickle writes up to 100 records a second to each partition of a topic until ctx ends, except
// while quiet is set.
func (c *cluster) trickle(ctx context.Context, quiet *atomic.Bool, name string, opts ...kgo.Opt) {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))...)
	if err != nil {
		c.t.Error(err)
		return
	}
	defer cl.Close()
	var took [partitions][]time.Duration
	var wg sync.WaitGroup
	for p := range int32(partitions) {
		wg.Go(func() {
			for ; ctx.Err() == nil; pause(10 * time.Millisecond) {
				if quiet.Load() {
					continue
				}
				begin := time.Now()
				if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Partition: p, Value: make([]byte, 200)}).FirstErr(); err == nil {
					took[p] = append(took[p], time.Since(begin))
				} else if ctx.Err() == nil {
					c.t.Errorf("%s-%d: %v", name, p, err)
				}
			}
		})
	}
	wg.Wait()
	all := slices.Concat(took[:]...)
	c.t.Logf("%s: %d writes, %s", name, len(all), spread(all))
}
