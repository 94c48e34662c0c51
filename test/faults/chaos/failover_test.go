//go:build system

package chaos

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	ourFailovers   = flag.Int("failovers", 0, "how often TestFailover times each failure with Highwater")
	kafkaFailovers = flag.Int("kafka-failovers", 0, "how often TestFailover times each failure but the zone's with Kafka")
	chosenFailures = flag.String("failures", "", "a regular expression for the failures of TestFailover: "+
		"broker/stop, broker/drop, link/cut, controller/stop, controller/drop, process/kill, zone/stop, zone/drop")
)

// outage is a type of failure that TestFailover times.
type outage struct {
	name    string
	methods []string
	zones   bool // it hits a zone of six brokers and three controllers, not one of three combined nodes
	// active says whether it hits the active controller. The trials take these values in turn.
	active []bool
	goals  []goal
}

// goal is something that an outage is timed until. A broker is both a follower and a leader, so its
// silence has two.
type goal struct {
	name   string
	median time.Duration
	// reached reports whether a partition has recovered in this respect.
	reached func(*trial, kmsg.MetadataResponseTopicPartition) bool
}

var outages = []outage{
	{name: "broker", methods: []string{"stop", "drop"}, active: []bool{false}, goals: []goal{
		{"a follower is silent", 1500 * time.Millisecond, (*trial).followerLeft},
		{"a leader is silent", 2 * time.Second, (*trial).leaderReplaced},
	}},
	{name: "link", methods: []string{"cut"}, active: []bool{false}, goals: []goal{
		{"the link to a follower is cut", 1500 * time.Millisecond, (*trial).takesWrite},
	}},
	{name: "controller", methods: []string{"stop", "drop"}, active: []bool{true}, goals: []goal{
		{"a leader and active controller is silent", 3 * time.Second, (*trial).leaderReplaced},
	}},
	{name: "process", methods: []string{"kill"}, active: []bool{true, false}, goals: []goal{
		{"a process ends", 200 * time.Millisecond, (*trial).takesWrite},
	}},
	{name: "zone", methods: []string{"stop", "drop"}, zones: true, active: []bool{true, false}, goals: []goal{
		{"a zone goes dark", 3 * time.Second, (*trial).takesWrite},
	}},
}

// TestFailover times how soon a cluster with default settings recovers from each outage. The clock
// starts just before the fault, and stops when the last partition has recovered. Only brokers that
// are alive get requests, so the figures contain no client's timeout or backoff. The test fails if
// a median of Highwater misses its goal.
func TestFailover(t *testing.T) {
	if *ourFailovers+*kafkaFailovers == 0 || !inNetwork(t, 9) {
		return
	}
	chosen, err := regexp.Compile(*chosenFailures)
	if err != nil {
		t.Fatal(err)
	}
	rng := random(t)
	var rows []timing
	f := func(name string, software peer.Software, zones bool, trials int) {
		t.Run(name, func(t *testing.T) {
			var m *mixture
			for _, o := range outages {
				for _, method := range o.methods {
					if trials == 0 || o.zones != zones || !chosen.MatchString(o.name+"/"+method) {
						continue
					}
					if m == nil {
						m = startForFailover(t, software, zones)
					}
					rows = append(rows, o.measure(m, rng, method, trials)...)
				}
			}
		})
	}
	f("highwater", peer.Highwater, false, *ourFailovers)
	f("zones", peer.Highwater, true, *ourFailovers)
	f("kafka", peer.Kafka, false, *kafkaFailovers)
	reportTimings(t, rows)
}

// timing is a row of the result.
type timing struct {
	name, method string
	software     peer.Software
	took         []time.Duration
	goal         time.Duration // for the median; 0: none
}

func reportTimings(t *testing.T, rows []timing) {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "failure\tmethod\tsoftware\ttrials\tmedian\tmin\tmax")
	for _, r := range rows {
		n := len(r.took)
		if n == 0 {
			continue
		}
		slices.Sort(r.took)
		median := (r.took[(n-1)/2] + r.took[n/2]) / 2
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%.3f\t%.3f\t%.3f\n", r.name, r.method, r.software, n, median.Seconds(), r.took[0].Seconds(), r.took[n-1].Seconds())
		if r.software == peer.Highwater && r.goal > 0 && median > r.goal {
			t.Errorf("%s (%s): the median is %v, and the goal %v", r.name, r.method, median, r.goal)
		}
	}
	if err := table.Flush(); err != nil {
		t.Fatal(err)
	}
	t.Logf("in seconds:\n%s", &text)
}

// zoneOf returns the zone of a node. Each of three combined nodes is alone in its zone.
func zoneOf(id int) int { return id % 3 }

func startForFailover(t *testing.T, software peer.Software, zones bool) *mixture {
	members := slices.Repeat([]member{{software: software, roles: both}}, 3)
	if zones {
		members = append(ourMembers(6, broker), ourMembers(3, controller)...)
		for i := range 6 {
			members[i].properties = []string{fmt.Sprint("broker.rack=zone-", zoneOf(i+1))}
		}
	}
	m := layout{members: members, places: places(len(members))}.startServing(t)
	createReplicated(t, m.Nodes[0].Addr(), topic, int32(2*len(m.Nodes)), 3, "min.insync.replicas=2")
	m.topics = []string{topic}
	return m
}

// measure runs the trials of one method.
func (o outage) measure(m *mixture, rng *rand.Rand, method string, trials int) (rows []timing) {
	software := m.Nodes[0].Software()
	took := make([]map[bool][]time.Duration, len(o.goals)) // by goal, and by whether the active controller was hit
	for g := range took {
		took[g] = map[bool][]time.Duration{}
	}
	for i := range trials {
		active := o.active[i%len(o.active)]
		x := newTrial(m, rng, active)
		times := x.run(method, o.goals)
		m.t.Logf("%s/%s of node %d, active controller %v: %v", o.name, method, x.victims[0].ID(), active, times)
		for g, d := range times {
			took[g][active] = append(took[g][active], d)
		}
	}
	for g, goal := range o.goals {
		rows = append(rows, timing{goal.name, method, software, slices.Concat(took[g][true], took[g][false]), goal.median})
		if len(o.active) > 1 {
			rows = append(rows, timing{"  with the active controller", method, software, took[g][true], 0}, timing{"  without it", method, software, took[g][false], 0})
		}
	}
	return rows
}

// trial is one failure.
type trial struct {
	*mixture
	partitions []kmsg.MetadataResponseTopicPartition // before the failure
	controller peer.Node                             // the active one before the failure
	victims    []peer.Node                           // the nodes of one zone
	alive      []peer.Node                           // the brokers that get requests during the failure
}

// newTrial waits until the cluster is whole, writes to it for a random time, and chooses a zone.
func newTrial(m *mixture, rng *rand.Rand, active bool) *trial {
	x := &trial{mixture: m, partitions: m.awaitPreferred(), alive: m.Nodes}
	// The random part covers the longest period: that of the heartbeats in Kafka, and of the
	// fetches in Highwater.
	period := map[peer.Software]time.Duration{peer.Kafka: 2 * time.Second, peer.Highwater: 500 * time.Millisecond}[m.Nodes[0].Software()]
	for end := time.Now().Add(time.Second + time.Duration(rng.Int64N(int64(period)))); time.Now().Before(end); pause(10 * time.Millisecond) {
		x.timeAll((*trial).takesWrite, time.Now())
	}
	x.controller = m.active()
	zone := zoneOf(x.controller.ID())
	if !active {
		zone = zoneOf(zone + 1 + rng.IntN(2))
	}
	x.victims = slices.DeleteFunc(slices.Clone(m.members), func(n peer.Node) bool { return zoneOf(n.ID()) != zone })
	return x
}

// awaitPreferred waits until all nodes fetch metadata, all replicas are in sync, and the preferred
// ones lead. It returns the partitions of the first topic.
func (m *mixture) awaitPreferred() (out []kmsg.MetadataResponseTopicPartition) {
	m.t.Helper()
	begin := time.Now().UnixMilli()
	wait.Until(m.t, "all nodes to fetch metadata", func() bool {
		q := m.state()
		fetched := slices.DeleteFunc(slices.Concat(q.CurrentVoters, q.Observers), func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return r.LastFetchTimestamp < begin
		})
		return len(fetched) >= len(m.members)
	})
	wait.Until(m.t, "the preferred leaders", func() bool {
		m.await(3)
		v, err := m.describe()
		m.must(err)
		out = v.Topics[0].Partitions
		if !slices.ContainsFunc(out, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader != p.Replicas[0] }) {
			return m.disagreement(3) == nil
		}
		// The next look at the leaders shows whether this worked.
		_, _ = call(m.Nodes[0].Addr(), kmsg.NewPtrElectLeadersRequest(), 1)
		return false
	})
	return out
}

// run causes the failure, returns the time until each goal was reached, and ends the failure.
func (x *trial) run(method string, goals []goal) []time.Duration {
	x.alive = except(x.Nodes, x.victims...)
	undo := func() { x.must(apply()) }
	begin := time.Now()
	switch method {
	case "stop":
		x.Freeze(x.victims...)
		undo = func() { x.Thaw(x.victims...) }
	case "drop":
		x.must(apply(between(x.victims, except(x.members, x.victims...))...))
	case "cut": // between the two nodes that aren't the active controller
		x.must(apply(between(x.victims, except(x.alive, x.controller))...))
		x.alive = x.Nodes
	case "kill":
		x.must(x.victims[0].Kill())
		undo = func() { x.Start(x.victims...) }
	}
	took := make([]time.Duration, len(goals))
	var wg sync.WaitGroup
	for i, g := range goals {
		wg.Go(func() { took[i] = x.timeAll(g.reached, begin).Round(time.Millisecond) })
	}
	wg.Wait()
	undo()
	return took
}

// timeAll returns the time from begin until a condition has held for every partition.
func (x *trial) timeAll(reached func(*trial, kmsg.MetadataResponseTopicPartition) bool, begin time.Time) time.Duration {
	var wg sync.WaitGroup
	for _, p := range x.partitions {
		wg.Go(func() {
			// Longer pauses cost 1 % of precision, and leave the CPU to the nodes.
			for ; !reached(x, p); pause(max(5*time.Millisecond, time.Since(begin)/100)) {
				if time.Since(begin) > 2*time.Minute {
					x.t.Errorf("partition %d did not recover", p.Partition)
					return
				}
			}
		})
	}
	wg.Wait()
	return time.Since(begin)
}

// leaderAt returns the leader that a broker names for a partition, or nil if that one isn't alive.
func (x *trial) leaderAt(n peer.Node, partition int32) peer.Node {
	v, err := x.view(n)
	if err != nil {
		return nil
	}
	for _, p := range v.Topics[0].Partitions {
		if p.Partition == partition && x.isAlive(p.Leader) {
			return x.Nodes[p.Leader-1]
		}
	}
	return nil
}

func (x *trial) isAlive(id int32) bool { return id > 0 && slices.Contains(x.alive, x.Nodes[id-1]) }

// takesWrite reports whether the partition's leader acknowledges a write with acks=all.
func (x *trial) takesWrite(p kmsg.MetadataResponseTopicPartition) bool {
	leader := x.leaderAt(x.alive[int(p.Partition)%len(x.alive)], p.Partition)
	if leader == nil {
		return false
	}
	_, err := produce(leader.Addr(), topic, p.Partition, acksAll)
	return err == nil
}

// followerLeft is takesWrite for the partitions that have not lost their leader.
func (x *trial) followerLeft(p kmsg.MetadataResponseTopicPartition) bool {
	return !x.isAlive(p.Leader) || x.takesWrite(p)
}

// leaderReplaced reports whether all brokers that are alive name one of them as the leader.
func (x *trial) leaderReplaced(p kmsg.MetadataResponseTopicPartition) bool {
	return !slices.ContainsFunc(x.alive, func(n peer.Node) bool { return x.leaderAt(n, p.Partition) == nil })
}
