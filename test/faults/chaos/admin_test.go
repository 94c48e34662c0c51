//go:build integration

package chaos

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var adminKills = flag.Int("admin-kills", 0, "how often controllers are killed during administrative operations; 0: 12 times")

// ledger knows in which states each object of the cluster may be. An object is a topic with its
// partitions and configs, a user's quotas, or a user's SCRAM credentials. A state is described by a
// text, and the text of a missing object is empty.
type ledger struct {
	c          *cluster
	acked      atomic.Int64
	mu         sync.Mutex          // guards the fields below
	may        map[string][]string // one state, or two if the last change got an error
	errs       map[string]int      // how often changes got each error
	unexpected []error             // responses with an error that is not in expected
}

func newLedger(c *cluster) *ledger {
	return &ledger{c: c, may: map[string][]string{}, errs: map[string]int{}}
}

// expected holds the errors that a change may get while controllers or brokers are down. If a
// controller dies before it responds, the broker sends the request to the next one, as in Kafka.
// The first one may already have made the change. Then the second one finds that a topic exists,
// that it has enough partitions, or that there is nothing to delete.
var expected = []error{
	kerr.NotController, kerr.RequestTimedOut, kerr.InvalidReplicaAssignment,
	kerr.TopicAlreadyExists, kerr.InvalidPartitions, kerr.UnknownTopicOrPartition, kerr.ResourceNotFound,
}

// change sends a request that changes objects. after contains the state of each object after the
// change, and results returns the error code for each. change returns false if the result of any of
// them is not known. The caller must then leave all of them alone.
func (l *ledger) change(rng *rand.Rand, q kmsg.Request, version int16, after map[string]string, results func(kmsg.Response) map[string]int16) bool {
	l.mu.Lock()
	for key, state := range after {
		if len(l.may[key]) == 0 {
			l.may[key] = []string{""}
		}
		l.may[key] = []string{l.may[key][0], state}
	}
	l.mu.Unlock()
	var a kmsg.Response
	var err error
	for range 100 { // more than enough, unless all nodes are down
		a, err = call(l.c.Nodes[rng.IntN(len(l.c.Nodes))].Addr(), q, version)
		var refused *net.OpError
		if !errors.As(err, &refused) || refused.Op != "dial" {
			break
		}
		pause(time.Millisecond) // the request was not sent, so ask another node
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.errs["no response"]++
		return false
	}
	known := true
	codes := results(a)
	for key, state := range after {
		code, ok := codes[key]
		if err := kerr.ErrorForCode(code); !ok || err != nil {
			l.errs[fmt.Sprint(err)]++
			if !slices.Contains(expected, err) {
				l.unexpected = append(l.unexpected, fmt.Errorf("%T for %s: %v; it may be %q", q, key, err, l.may[key]))
			}
			known = false
			continue
		}
		l.may[key] = []string{state}
		l.acked.Add(1)
	}
	return known
}

// topicState is the state of a topic that exists.
type topicState struct {
	replicas [][]int32
	configs  map[string]string
}

func (s topicState) String() string {
	return fmt.Sprintf("%d partitions on %v with %v", len(s.replicas), s.replicas, s.configs)
}

// someReplicas places the replicas of n partitions on the nodes 1 to 3.
func someReplicas(rng *rand.Rand, n, factor int) (out [][]int32) {
	for range n {
		var r []int32
		for _, i := range rng.Perm(3)[:factor] {
			r = append(r, int32(i+1))
		}
		out = append(out, r)
	}
	return out
}

func someConfigs(rng *rand.Rand) map[string]string {
	return map[string]string{"retention.ms": strconv.Itoa(1e9 + rng.IntN(1e9)), "segment.bytes": strconv.Itoa(1e8 + rng.IntN(1e8)), "max.message.bytes": strconv.Itoa(1e6 + rng.IntN(1e6))}
}

// newTopic returns a topic in the given state, for a CreateTopics request.
func newTopic(name string, s topicState) kmsg.CreateTopicsRequestTopic {
	t := peer.NewTopic(name, -1, -1)
	for p, r := range s.replicas {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: r})
	}
	for k, v := range s.configs {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k, Value: &v})
	}
	return t
}

// topic creates one topic.
func (l *ledger) topic(rng *rand.Rand, name string, s topicState) bool {
	key := "topic " + name
	return l.change(rng, peer.CreateTopics(newTopic(name, s)), 4, map[string]string{key: s.String()}, func(a kmsg.Response) map[string]int16 {
		return map[string]int16{key: a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode}
	})
}

// topics creates up to three topics with one request, changes them, and deletes some of them.
func (l *ledger) topics(rng *rand.Rand, name string) {
	states, after := map[string]topicState{}, map[string]string{}
	var create []kmsg.CreateTopicsRequestTopic
	for i := range 1 + rng.IntN(3) {
		n := fmt.Sprintf("%s-%c", name, 'a'+i)
		s := topicState{someReplicas(rng, 1+rng.IntN(12), 2+rng.IntN(2)), someConfigs(rng)}
		states[n], after["topic "+n] = s, s.String()
		create = append(create, newTopic(n, s))
	}
	if !l.change(rng, peer.CreateTopics(create...), 4, after, func(a kmsg.Response) map[string]int16 {
		codes := map[string]int16{}
		for _, t := range a.(*kmsg.CreateTopicsResponse).Topics {
			codes["topic "+t.Topic] = t.ErrorCode
		}
		return codes
	}) {
		return
	}
	for _, n := range slices.Sorted(maps.Keys(states)) {
		s, known := states[n], true
		for _, do := range rng.Perm(3) {
			known = known && l.changeTopic(rng, n, &s, do)
			if !known {
				break
			}
		}
		if known && rng.IntN(2) == 0 {
			q := kmsg.NewPtrDeleteTopicsRequest()
			q.TimeoutMillis, q.TopicNames = 30_000, []string{n}
			l.change(rng, q, 5, map[string]string{"topic " + n: ""}, func(a kmsg.Response) map[string]int16 {
				return map[string]int16{"topic " + n: a.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode}
			})
		}
	}
}

// changeTopic adds partitions, changes configs, or moves all partitions.
func (l *ledger) changeTopic(rng *rand.Rand, name string, s *topicState, do int) bool {
	key := "topic " + name
	switch do {
	case 0:
		more := someReplicas(rng, 1+rng.IntN(8), len(s.replicas[0]))
		s.replicas = append(slices.Clone(s.replicas), more...)
		q := kmsg.NewPtrCreatePartitionsRequest()
		q.TimeoutMillis = 30_000
		t := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: int32(len(s.replicas))}
		for _, r := range more {
			t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: r})
		}
		q.Topics = append(q.Topics, t)
		return l.change(rng, q, 3, map[string]string{key: s.String()}, func(a kmsg.Response) map[string]int16 {
			return map[string]int16{key: a.(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode}
		})
	case 1:
		s.configs = someConfigs(rng)
		s.configs["cleanup.policy"] = "compact"
		delete(s.configs, "segment.bytes")
		q := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "segment.bytes", Op: kmsg.IncrementalAlterConfigOpDelete})
		for k, v := range s.configs {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: k, Value: &v})
		}
		q.Resources = append(q.Resources, r)
		return l.change(rng, q, 1, map[string]string{key: s.String()}, func(a kmsg.Response) map[string]int16 {
			return map[string]int16{key: a.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode}
		})
	}
	s.replicas = someReplicas(rng, len(s.replicas), len(s.replicas[0]))
	q := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	q.TimeoutMillis = 30_000
	t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: name}
	for p, r := range s.replicas {
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(p), Replicas: r})
	}
	q.Topics = append(q.Topics, t)
	return l.change(rng, q, 0, map[string]string{key: s.String()}, func(a kmsg.Response) map[string]int16 {
		r := a.(*kmsg.AlterPartitionAssignmentsResponse)
		code := r.ErrorCode
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				code = cmp.Or(code, p.ErrorCode)
			}
		}
		return map[string]int16{key: code}
	})
}

// quotas sets three quotas of a user, changes them, and removes them again half of the time.
func (l *ledger) quotas(rng *rand.Rand, user string) {
	for i := range 3 {
		values := map[string]float64{}
		for _, k := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage"} {
			values[k] = float64(1 + rng.IntN(1e6))
		}
		if i == 2 {
			if rng.IntN(2) == 0 {
				return
			}
			clear(values)
		}
		if !l.quota(rng, user, values) {
			return
		}
	}
}

// quota sets the quotas of a user, and removes those that are not in values.
func (l *ledger) quota(rng *rand.Rand, user string, values map[string]float64) bool {
	key, state := "quotas "+user, ""
	entry := kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &user}}}
	for _, k := range []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage"} {
		v, ok := values[k]
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: k, Value: v, Remove: !ok})
	}
	if len(values) > 0 {
		state = fmt.Sprint(values)
	}
	q := kmsg.NewPtrAlterClientQuotasRequest()
	q.Entries = append(q.Entries, entry)
	return l.change(rng, q, 1, map[string]string{key: state}, func(a kmsg.Response) map[string]int16 {
		return map[string]int16{key: a.(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode}
	})
}

// credentials sets the SCRAM credentials of three users with one request, changes them, and deletes
// them again half of the time. Kafka allows only one change per user and request.
func (l *ledger) credentials(rng *rand.Rand, name string) {
	for i := range 3 {
		if i == 2 && rng.IntN(2) == 0 {
			return
		}
		q, after := kmsg.NewPtrAlterUserSCRAMCredentialsRequest(), map[string]string{}
		for _, user := range []string{name + "-a", name + "-b", name + "-c"} {
			if i == 2 {
				q.Deletions = append(q.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: user, Mechanism: 1})
				after["credentials "+user] = ""
				continue
			}
			u := kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				Name: user, Mechanism: 1, Iterations: int32(4096 + rng.IntN(1000)), Salt: []byte("salt"), SaltedPassword: []byte(strings.Repeat("p", 32)),
			}
			q.Upsertions = append(q.Upsertions, u)
			after["credentials "+user] = fmt.Sprintf("%d iterations", u.Iterations)
		}
		if !l.change(rng, q, 0, after, func(a kmsg.Response) map[string]int16 {
			codes := map[string]int16{}
			for _, r := range a.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
				codes["credentials "+r.User] = r.ErrorCode
			}
			return codes
		}) {
			return
		}
	}
}

// states returns the state of every object, as one node describes it. With led, every partition
// must have a leader.
func states(addr string, led bool) (map[string]string, error) {
	out := map[string]string{}
	all := kmsg.NewPtrMetadataRequest()
	all.Topics = nil
	a, err := call(addr, all, 12)
	if err != nil {
		return nil, err
	}
	configs := kmsg.NewPtrDescribeConfigsRequest()
	topics := map[string]topicState{}
	for _, t := range a.(*kmsg.MetadataResponse).Topics {
		s := topicState{replicas: make([][]int32, len(t.Partitions)), configs: map[string]string{}}
		for _, p := range t.Partitions {
			if int(p.Partition) >= len(t.Partitions) || (led && p.Leader < 0) {
				return nil, fmt.Errorf("partition %s-%d of %d has leader %d", *t.Topic, p.Partition, len(t.Partitions), p.Leader)
			}
			s.replicas[p.Partition] = p.Replicas
		}
		topics[*t.Topic] = s
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: *t.Topic})
	}
	if a, err = call(addr, configs, 4); err != nil {
		return nil, err
	}
	for _, r := range a.(*kmsg.DescribeConfigsResponse).Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
			return nil, fmt.Errorf("configs of %s: %w", r.ResourceName, err)
		}
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				topics[r.ResourceName].configs[c.Name] = *c.Value
			}
		}
	}
	for name, s := range topics {
		out["topic "+name] = s.String()
	}
	quotas := kmsg.NewPtrDescribeClientQuotasRequest()
	quotas.Components = append(quotas.Components, kmsg.DescribeClientQuotasRequestComponent{EntityType: "user", MatchType: 2})
	if a, err = call(addr, quotas, 1); err != nil {
		return nil, err
	}
	for _, e := range a.(*kmsg.DescribeClientQuotasResponse).Entries {
		values := map[string]float64{}
		for _, v := range e.Values {
			values[v.Key] = v.Value
		}
		out["quotas "+*e.Entity[0].Name] = fmt.Sprint(values)
	}
	if a, err = call(addr, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest(), 0); err != nil {
		return nil, err
	}
	for _, r := range a.(*kmsg.DescribeUserSCRAMCredentialsResponse).Results {
		for _, c := range r.CredentialInfos {
			out["credentials "+r.User] += fmt.Sprintf("%d iterations", c.Iterations)
		}
	}
	return out, nil
}

// faults compares every node with the ledger, and all nodes with each other. Each replica must also
// have the directory of its partition, and no other partitions may have one.
func (l *ledger) faults() (out []string) {
	var first map[string]string
	for _, n := range l.c.Nodes {
		now, err := states(n.Addr(), true)
		if err != nil {
			return []string{fmt.Sprintf("node %d: %v", n.ID(), err)}
		}
		if first == nil {
			first = now
		}
		for key, may := range l.may {
			if is := now[key]; !slices.Contains(may, is) || is != first[key] {
				out = append(out, fmt.Sprintf("node %d, %s:\nis     %q\nmay be %q\nnode 1 %q", n.ID(), key, is, may, first[key]))
			}
		}
		dirs, err := filepath.Glob(filepath.Join(n.Data(), "admin-*"))
		if err != nil {
			return []string{err.Error()}
		}
		for _, d := range dirs {
			base := filepath.Base(d)
			topic := base[:strings.LastIndex(base, "-")]
			if strings.HasSuffix(base, "-delete") || strings.HasSuffix(base, "-stray") {
				continue // a topic that was deleted while its replica was down leaves a stray
			}
			if now["topic "+topic] == "" {
				out = append(out, fmt.Sprintf("node %d has the directory %s of a deleted topic", n.ID(), base))
			}
		}
	}
	return append(out, l.missingDirs()...)
}

// missingDirs returns the replicas without a directory.
func (l *ledger) missingDirs() (out []string) {
	all := kmsg.NewPtrMetadataRequest()
	all.Topics = nil
	a, err := call(l.c.Nodes[0].Addr(), all, 12)
	if err != nil {
		return []string{err.Error()}
	}
	for _, t := range a.(*kmsg.MetadataResponse).Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				dir := filepath.Join(l.c.Nodes[id-1].Data(), fmt.Sprintf("%s-%d", *t.Topic, p.Partition))
				if _, err := os.Stat(dir); err != nil {
					out = append(out, err.Error())
				}
			}
		}
	}
	return out
}

// verify waits until there are no faults. Reassignments may need some time.
func (l *ledger) verify(when string) {
	l.c.t.Helper()
	err := wait.Poll(func() error {
		if faults := l.faults(); len(faults) > 0 {
			return fmt.Errorf("%d faults:\n%s", len(faults), strings.Join(faults[:min(len(faults), 10)], "\n"))
		}
		return nil
	})
	if err != nil {
		l.c.t.Errorf("%s: %v", when, err)
	}
}

// TestAdminKill kills random controllers of a cluster of three during administrative operations.
// Afterwards, every acknowledged change should exist completely on every node. A change that got an
// error may exist or not, but never in part.
func TestAdminKill(t *testing.T) {
	rng := random(t)
	rounds := cmp.Or(*adminKills, sized(12, 6))
	c := newCluster(t)
	l := newLedger(c)
	createReplicated(t, c.Nodes[0].Addr(), topic, 1, 3)
	c.await(3) // all brokers are registered
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for worker := range 8 {
		rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
		wg.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				name := fmt.Sprintf("admin-%d-%d", worker, i)
				switch worker % 4 {
				case 0, 1:
					l.topics(rng, name)
				case 2:
					l.quotas(rng, name)
				case 3:
					l.credentials(rng, name)
				}
				pause(5 * time.Millisecond) // otherwise errors are the most frequent result
			}
		})
	}
	progress := func(when string) time.Duration {
		begin, want := time.Now(), l.acked.Load()+20
		wait.Until(t, "20 changes "+when, func() bool { return l.acked.Load() >= want })
		return time.Since(begin)
	}
	progress("after the start")
	var resumed []time.Duration
	kills, active := 0, 0
	for kills < rounds {
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
		victims := []peer.Node{c.Nodes[rng.IntN(3)]}
		leader := c.activeController()
		if leader != nil && rng.IntN(2) == 0 {
			victims[0] = leader
		}
		if other := c.Nodes[rng.IntN(3)]; rng.IntN(4) == 0 && other != victims[0] {
			victims = append(victims, other) // without a majority, all changes in progress fail
		}
		for _, v := range victims {
			if v == leader {
				active++
			}
			if err := v.Kill(); err != nil {
				t.Fatal(err)
			}
			kills++
		}
		pause(time.Duration(rng.IntN(500)) * time.Millisecond)
		for _, v := range victims {
			if _, err := v.Start(); err != nil {
				t.Fatal(err)
			}
		}
		resumed = append(resumed, progress(fmt.Sprintf("after %d kills", kills)))
	}
	close(stop)
	wg.Wait()
	for _, err := range l.unexpected[:min(len(l.unexpected), 10)] {
		t.Error(err)
	}
	unknown := 0
	for _, may := range l.may {
		if len(may) > 1 {
			unknown++
		}
	}
	t.Logf("%d kills, %d of the active controller; %d changes of %d objects acknowledged; %d objects whose last change got an error: %v; next 20 changes after a start: %s",
		kills, active, l.acked.Load(), len(l.may), unknown, l.errs, spread(resumed))
	l.verify("after the last kill")
	for _, n := range c.Nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	c.Start()
	l.verify("after all nodes were killed")
}
