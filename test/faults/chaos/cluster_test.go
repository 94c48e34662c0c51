//go:build integration || system

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// cluster is three nodes, each of which is both a broker and a controller.
type cluster struct {
	*peer.Cluster
	t      *testing.T
	topics []string
}

func newCluster(t *testing.T, properties ...string) *cluster {
	t.Helper()
	return newClusterAt(t, nil, properties...)
}

func newClusterAt(t *testing.T, places []peer.Place, properties ...string) *cluster {
	t.Helper()
	return newClusterIn(t, t.TempDir(), places, properties...)
}

func newClusterIn(t *testing.T, home string, places []peer.Place, properties ...string) *cluster {
	t.Helper()
	o := peer.Options{Software: peer.Software(*brokerFlag), Home: home, Properties: properties, Places: places}
	c := &cluster{Cluster: peer.NewCluster(t, 3, o), t: t, topics: []string{topic}}
	c.Start()
	return c
}

func last(s string, n int) string { return s[max(len(s)-n, 0):] }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// byID returns a node. The ids are consecutive.
func (c *cluster) byID(id int32) peer.Node { return c.Nodes[int(id)-c.Nodes[0].ID()] }

// view requests the topics' metadata from one node.
func (c *cluster) view(n peer.Node) (*kmsg.MetadataResponse, error) {
	q := kmsg.NewPtrMetadataRequest()
	for _, name := range c.topics {
		q.Topics = append(q.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	a, err := call(n.Addr(), q, 12)
	if err != nil {
		return nil, err
	}
	return a.(*kmsg.MetadataResponse), nil
}

// describe requests the topics' metadata from any node.
func (c *cluster) describe() (m *kmsg.MetadataResponse, err error) {
	for _, n := range c.Live() {
		if m, err = c.view(n); err == nil {
			return m, nil
		}
	}
	return nil, err
}

// await waits until every partition has the given number of in-sync replicas, and all nodes agree
// on this and on the partition's leader.
func (c *cluster) await(isr int) time.Duration {
	c.t.Helper()
	return wait.For(c.t, fmt.Sprint(isr, " replicas in sync"), func() error { return c.disagreement(isr) })
}

func (c *cluster) disagreement(isr int) error {
	leaders := map[string][2]int32{}
	for _, n := range c.Live() {
		m, err := c.view(n)
		if err != nil {
			return fmt.Errorf("node %d: %w", n.ID(), err)
		}
		for _, t := range m.Topics {
			if t.ErrorCode != 0 || len(t.Partitions) == 0 {
				return fmt.Errorf("node %d doesn't know %s: error code %d", n.ID(), *t.Topic, t.ErrorCode)
			}
			for _, p := range t.Partitions {
				name, leader := fmt.Sprintf("%s-%d", *t.Topic, p.Partition), [2]int32{p.Leader, p.LeaderEpoch}
				if before, ok := leaders[name]; len(p.ISR) != isr || p.Leader < 0 || (ok && before != leader) {
					return fmt.Errorf("node %d says that %s has leader %d in epoch %d and ISR %v", n.ID(), name, p.Leader, p.LeaderEpoch, p.ISR)
				}
				leaders[name] = leader
			}
		}
	}
	return nil
}

// activeController returns the leader of the metadata quorum, or nil if there is none.
func (c *cluster) activeController() peer.Node {
	for _, n := range c.Live() {
		q := kmsg.NewPtrDescribeQuorumRequest()
		q.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
		a, err := call(n.Controller(), q, 1)
		if err != nil {
			continue
		}
		if r := a.(*kmsg.DescribeQuorumResponse); r.ErrorCode == 0 && r.Topics[0].Partitions[0].ErrorCode == 0 {
			return c.byID(r.Topics[0].Partitions[0].LeaderID)
		}
	}
	return nil
}

// load is a set of clients that write to their own topics until they are stopped.
type load struct {
	c     *cluster
	books []*book
	stop  context.CancelFunc
	wait  sync.WaitGroup
}

// load creates a topic for each client and starts the clients.
func (c *cluster) load(kinds []kind, configs ...string) *load {
	c.t.Helper()
	ctx, cancel := context.WithCancel(c.t.Context())
	l := &load{c: c, stop: cancel}
	c.topics = nil
	for _, k := range kinds {
		b := newLightBook(topic + "-" + k.name)
		createReplicated(c.t, c.Nodes[0].Addr(), b.topic, partitions, 3, configs...)
		c.topics, l.books = append(c.topics, b.topic), append(l.books, b)
	}
	c.await(3)
	for i, k := range kinds {
		l.wait.Go(func() {
			if err := k.load(ctx, l.books[i], c.Addrs()); err != nil {
				l.books[i].fail(err)
			}
		})
	}
	l.progress("at first")
	return l
}

// progress waits until each client has received one more acknowledgement in each partition and
// returns how long that took, to the millisecond.
func (l *load) progress(when string) time.Duration {
	l.c.t.Helper()
	begin := time.Now()
	for _, b := range l.books {
		var before [partitions]int64
		for p := range before {
			before[p] = b.counts[p].Load()
		}
		for p := range before {
			for ; b.counts[p].Load() == before[p]; pause(time.Millisecond) {
				if time.Since(begin) > wait.Patience {
					b.report(l.c.t)
					l.c.t.Fatalf("%s: nothing was acknowledged in %s-%d for %v", when, b.topic, p, wait.Patience)
				}
			}
		}
	}
	return time.Since(begin)
}

// finish stops the clients and compares their records with the logs, leaving the nodes stopped.
func (l *load) finish() {
	l.c.t.Helper()
	l.end()
	l.c.Stop()
	l.c.compare()
}

// end stops the clients and compares their records with those that the brokers return.
func (l *load) end() {
	t := l.c.t
	t.Helper()
	l.stop()
	done := make(chan struct{})
	go func() { l.wait.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(3 * time.Minute):
		t.Fatal("the clients do not come to an end")
	}
	for _, b := range l.books {
		b.report(t)
		b.verify(t, l.c.Addrs()...)
		t.Logf("%s: %d records acknowledged, %d read meanwhile, slowest acknowledgement %v", b.topic, len(b.acks), len(b.reads), b.slowest.Round(time.Millisecond))
	}
}

// checkGoal fails the test if something took too long, but only with -timed. On a busy machine,
// a duration says nothing about the node.
func checkGoal(t *testing.T, what string, took, goal time.Duration) {
	t.Helper()
	if *timed && took > goal {
		t.Errorf("%s took %v, and the goal is %v", what, took, goal)
	}
}

// spread formats the median and maximum of some durations for a log line.
func spread(ds []time.Duration) string {
	if len(ds) == 0 {
		return "none"
	}
	slices.Sort(ds)
	return fmt.Sprintf("median %v, worst %v", ds[len(ds)/2].Round(time.Millisecond), ds[len(ds)-1].Round(time.Millisecond))
}

// leader returns a node that is a partition leader, and the partitions it leads.
func (c *cluster) leader(rng *rand.Rand) (peer.Node, []int32) {
	c.t.Helper()
	m, err := c.describe()
	if err != nil {
		c.t.Fatal(err)
	}
	id := m.Topics[0].Partitions[rng.IntN(partitions)].Leader
	var led []int32
	for _, p := range m.Topics[0].Partitions {
		if p.Leader == id {
			led = append(led, p.Partition)
		}
	}
	return c.Nodes[id-1], led
}

// failover returns the time from a kill to the first acknowledgement by a new leader. It counts
// only records sent after the kill to a partition that lost its leader.
func (b *book) failover(since time.Time, led []int32) (time.Duration, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := len(b.acks) - 1; i >= 0 && b.acks[i].acked.After(since); i-- {
		if a := &b.acks[i]; a.sent.After(since) && slices.Contains(led, a.partition) {
			first := a.acked
			for ; i >= 0 && b.acks[i].acked.After(since); i-- {
				if a := &b.acks[i]; a.sent.After(since) && slices.Contains(led, a.partition) {
					first = a.acked
				}
			}
			return first.Sub(since), true
		}
	}
	return 0, false
}

// compare checks that all replicas of every partition are byte for byte identical.
func (c *cluster) compare() {
	c.t.Helper()
	for _, name := range c.topics {
		for p := range partitions {
			var first []byte
			for _, n := range c.Nodes {
				files, err := filepath.Glob(filepath.Join(n.Data(), fmt.Sprintf("%s-%d", name, p), "*.log"))
				if err != nil || len(files) == 0 {
					c.t.Fatalf("node %d, %s-%d: %v %v", n.ID(), name, p, files, err)
				}
				var all []byte
				for _, f := range files { // sorted by name and therefore by offset
					b, err := os.ReadFile(f)
					if err != nil {
						c.t.Fatal(err)
					}
					all = append(all, b...)
				}
				if first == nil {
					first = all
				} else if !slices.Equal(first, all) {
					c.t.Errorf("%s-%d has %d bytes on node 1 and %d on node %d, and they differ", name, p, len(first), len(all), n.ID())
				}
			}
		}
	}
}

// random returns the source of a test's random choices and logs the seed for repeating them.
func random(t *testing.T) *rand.Rand {
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d", s)
	return rand.New(rand.NewPCG(s, 0))
}

// shortSessions lets a cluster detect a failure within a second or two. With Kafka's defaults, this
// takes ten to thirty seconds.
var shortSessions = []string{
	"broker.session.timeout.ms=1500", "broker.heartbeat.interval.ms=300", "replica.lag.time.max.ms=1500",
	"controller.quorum.fetch.timeout.ms=800", "controller.quorum.election.timeout.ms=500", "controller.quorum.request.timeout.ms=800",
}

// fencings returns how many times the controller fenced a broker, according to a node's metadata
// log. Call it before the nodes are stopped because stopping a node also fences it.
func fencings(t *testing.T, n peer.Node) int {
	t.Helper()
	count := 0
	for line := range strings.Lines(metadataLog(t, n)) {
		if (strings.Contains(line, `"BROKER_REGISTRATION_CHANGE_RECORD"`) && strings.Contains(line, `"fenced":1`)) || strings.Contains(line, `"FENCE_BROKER_RECORD"`) {
			count++
		}
	}
	return count
}

// metadataLog returns the first segment of a node's metadata log, with a line for each record.
func metadataLog(t *testing.T, n peer.Node) string {
	t.Helper()
	out, err := peer.Tool(peer.Highwater, "dump-log", "--cluster-metadata-decoder", "--files", n.Data()+"/__cluster_metadata-0/00000000000000000000.log").CombinedOutput()
	if err != nil {
		t.Fatalf("dump-log: %v\n%s", err, last(string(out), 1000))
	}
	return string(out)
}
