package sim

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replication"
)

var dangerousSteps = flag.Uint64("dangerous-steps", 10_000, "the number of steps in TestSafety")

// TestSafety asks package safety about a random step in a damaged cluster, carries the step out
// whatever the answer is, and then kills one more node. The real controller and real leaders show
// what happens to the partitions. They are called directly, without the simulated network and
// disks, and the quorum is judged by counting its running voters.
func TestSafety(t *testing.T) {
	t.Parallel()
	options, counts := controller.OptionsOf(properties()), map[string]int{}
	for seed := range *dangerousSteps {
		s := newStage(t, options, seed)
		before := s.describe()
		s.watch()
		name, verdict, completed := s.step(before)
		counts[fmt.Sprint(name, " ", verdict.Safe)]++
		fail := func(problem string) {
			t.Fatalf("seed %d, %s: %s\nbefore %+v\nafter  %+v\n%+v", seed, name, problem, before, s.describe(), verdict)
		}
		fine := completed && s.majority() && len(s.hurt) == 0 && !s.keepsTooFewCopies(before)
		if verdict.Safe && !fine {
			fail("a wrong yes")
		}
		for p := range s.hurt {
			if !slices.ContainsFunc(verdict.Reasons, func(r safety.Reason) bool { return r.Partition == p }) {
				fail(p + " was hurt, but is not listed")
			}
		}
		if !verdict.Safe {
			counts["refusals"]++
			if fine {
				counts["needless refusals"]++
			}
		}

		victim, hadMajority := s.some(1)[0], s.majority()
		var risk safety.Risk
		if i := slices.IndexFunc(verdict.Risks, func(r safety.Risk) bool { return r.Node == victim }); i >= 0 {
			risk = verdict.Risks[i]
			counts["warnings"]++
		}
		s.watch()
		s.kill(victim)
		warned := slices.Concat(risk.Offline, risk.NoWrites)
		for p := range s.hurt {
			// After a refusal, an eligible leader replica may have saved a partition unexpectedly.
			lost := slices.ContainsFunc(verdict.Reasons, func(r safety.Reason) bool { return r.Partition == p && r.Kind == safety.Offline })
			if !slices.Contains(warned, p) && !lost {
				fail(fmt.Sprintf("no warning that the failure of %d hurts %s", victim, p))
			}
		}
		if risk.Quorum != (hadMajority && !s.majority()) {
			fail(fmt.Sprintf("wrong about the quorum without %d", victim))
		}
		// Warnings also cover the time before earlier moves end, but the kill comes after that.
		if len(warned) > len(s.hurt) {
			counts["warnings with a partition too many"]++
			if !s.c.Image().ELREnabled() && !slices.ContainsFunc(before.Partitions, safety.Partition.Moving) {
				fail(fmt.Sprintf("a needless warning about %d", victim))
			}
		}
	}
	t.Log(counts)
	if 100*counts["needless refusals"] > counts["refusals"] {
		t.Error("more than 1 % of the refusals are needless")
	}
}

// stage is a controller whose records are committed at once. Each topic has one partition.
type stage struct {
	t       *testing.T
	rand    *rand.Rand
	c       *controller.Controller
	now     time.Time
	brokers int
	voters  []kafka.BrokerID
	down    map[kafka.BrokerID]bool
	minISR  map[string]int
	service map[string]service // by topic, when watch was called
	hurt    map[string]bool    // the partitions that have offered less at some moment since then
}

func newStage(t *testing.T, o controller.Options, seed uint64) *stage {
	r := rand.New(rand.NewPCG(seed, 0))
	s := &stage{t: t, rand: r, now: time.Unix(1e9, 0), brokers: 3 + r.IntN(4), down: map[kafka.BrokerID]bool{}, minISR: map[string]int{}}
	o.ClusterID, o.Rand, o.SessionTimeout, o.LeaderImbalanceCheckInterval = "stage", r, longTimeouts.Session, 5*time.Minute
	s.c = controller.New(o, metadata.Empty(), 1, 0, s.now)
	var boot []controller.Record
	elr := metadata.FeatureSetting{Name: metadata.EligibleLeaderReplicasVersionFeature, Level: int16(r.IntN(2))}
	for _, m := range metadata.Bootstrap(metadata.BootstrapOptions{Version: 33, Features: []metadata.FeatureSetting{elr}}) {
		boot = append(boot, controller.Record{Message: m})
	}
	res, err := s.c.Activate(false, boot)
	if err != nil {
		t.Fatal(err)
	}
	s.commit(res)
	q := kmsg.NewPtrBrokerRegistrationRequest()
	for _, f := range append([]string{metadata.MetadataVersionFeature}, metadata.FeatureNames()...) {
		q.Features = append(q.Features, kmsg.BrokerRegistrationRequestFeature{Name: f, MaxSupportedVersion: 99})
	}
	for id := range byte(s.brokers) {
		q.BrokerID, q.ClusterID, q.IncarnationID, q.LogDirs = int32(id), o.ClusterID, [16]byte{1, id}, [][16]byte{{2, id}}
		s.ask(q)
		s.heartbeat(kafka.BrokerID(id), false)
	}
	first := r.IntN(s.brokers) // voters beyond the brokers are only controllers
	for i := range []int{1, 2, 3, 3, 3, 4, 5, 5}[r.IntN(8)] {
		s.voters = append(s.voters, kafka.BrokerID(first+i))
	}
	for _, name := range siteTopics {
		s.ask(createRequest(placedTopic(name, 0, 1, s.factor())))
		s.setMinISR(name, []int{1, 1, 2, 2, 2, 3}[r.IntN(6)])
	}
	for range r.IntN(5) {
		topic, id := siteTopics[r.IntN(3)], s.some(1)[0]
		switch r.IntN(5) {
		case 0, 1: // a node dies, and may return without catching up
			s.kill(id)
			if !s.majority() || r.IntN(2) == 0 {
				s.now = s.now.Add(2 * time.Second)
				delete(s.down, id)
				s.heartbeat(id, false)
			}
		case 2: // a follower falls behind
			if l := s.leader(topic); l != nil {
				s.replicate(l, id)
				s.alter(topic, l.Tick(s.now.Add(time.Hour)))
			}
		default: // a move begins, and one replica may catch up
			s.reassign(safety.Move{Partition: kafka.TopicPartition{Topic: topic}, Replicas: s.some(s.factor())})
			s.catchUp(topic, id)
		}
	}
	return s
}

func (s *stage) step(c *safety.Cluster) (name string, v safety.Verdict, completed bool) {
	topic, nodes := siteTopics[s.rand.IntN(3)], s.some(1+s.rand.IntN(4)/3)
	var moves []safety.Move
	switch s.rand.IntN(9) {
	case 0, 1, 2:
		name, v = "stop", safety.Stop(c, nodes...)
		for _, id := range nodes {
			if s.rand.IntN(2) == 0 {
				s.heartbeat(id, true)
			}
			s.kill(id)
		}
	case 3, 4:
		name, v = "drain", safety.Drain(c, nodes...)
		moves, _ = safety.DrainPlan(c, nodes...)
	case 5, 6:
		moves = []safety.Move{{Partition: kafka.TopicPartition{Topic: topic}, Replicas: s.some(s.factor())}}
		name, v = "reassign", safety.Reassign(c, moves)
	case 7:
		n := s.minISR[topic] + 1 + s.rand.IntN(2)
		name, v = "min-isr", safety.SetMinISR(c, n, topic)
		s.setMinISR(topic, n)
	default:
		i := s.rand.IntN(len(s.voters))
		name, v = "remove-controller", safety.RemoveController(c, s.voters[i])
		if len(s.voters) > 1 {
			s.voters = slices.Delete(s.voters, i, i+1)
		}
	}
	for _, m := range moves {
		s.reassign(m)
	}
	completed = name != "remove-controller" || len(s.voters) < len(c.Voters)
	for _, topic := range siteTopics {
		for _, id := range s.partition(topic).Adding {
			s.catchUp(topic, id)
		}
		completed = completed && (name != "drain" || !slices.ContainsFunc(nodes, s.partition(topic).HasReplica))
	}
	for _, m := range moves {
		p := s.partition(m.Partition.Topic)
		completed = completed && !p.Reassigning() && slices.Equal(p.Replicas, m.Replicas)
	}
	return name, v, completed
}

// keepsTooFewCopies reports whether a step has lowered a partition's number of replicas below its
// min.insync.replicas. No probe shows that, because writes go on.
func (s *stage) keepsTooFewCopies(before *safety.Cluster) bool {
	return slices.ContainsFunc(before.Partitions, func(was safety.Partition) bool {
		n := len(s.partition(was.ID.Topic).Replicas)
		return n < was.MinISR && n < len(was.Target()) && n < len(was.Replicas)-len(was.Adding)
	})
}

func (s *stage) describe() *safety.Cluster {
	var voters []safety.Voter
	for _, id := range s.voters {
		voters = append(voters, safety.Voter{ID: id, Live: !s.down[id]})
	}
	return describeSite(s.c.Image(), voters, func(topic string) int { return s.minISR[topic] })
}

func (s *stage) watch() {
	s.service, s.hurt = map[string]service{}, map[string]bool{}
	for _, name := range siteTopics {
		s.service[name] = s.probe(name)
	}
}

// probe writes with acks=all.
func (s *stage) probe(topic string) service {
	l := s.leader(topic)
	if l == nil {
		return offline
	}
	s.replicate(l, kafka.NoBroker)
	if l.CheckAppend(-1) != nil || l.HighWatermark() == 0 {
		return refusing
	}
	return writable
}

func (s *stage) leader(topic string) *replication.Leader {
	p := s.partition(topic)
	if p.Leader == kafka.NoBroker || s.down[p.Leader] {
		return nil
	}
	o := replication.LeaderOptions{ID: p.Leader, MinISR: kafka.MinISR(s.minISR[topic]), LagMax: time.Minute, Cluster: func(id kafka.BrokerID) (replication.Broker, bool) {
		b := s.c.Image().Broker(id)
		return replication.Broker{Epoch: b.Epoch, Fenced: b.Fenced, ControlledShutdown: b.ShuttingDown}, true
	}}
	return replication.NewLeader(o, replication.Partition{Replicas: p.Replicas, ISR: p.ISR, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch}, 0, 0, s.now)
}

// replicate appends a record, and lets all members of the ISR but one fetch it.
func (s *stage) replicate(l *replication.Leader, except kafka.BrokerID) {
	l.Appended(1, s.now)
	for _, id := range l.ISR() {
		if id != except {
			s.fetch(l, id)
		}
	}
}

func (s *stage) fetch(l *replication.Leader, id kafka.BrokerID) replication.Effects {
	if l == nil || s.down[id] {
		return replication.Effects{}
	}
	e, err := l.FollowerFetched(s.now, id, s.c.Image().Broker(id).Epoch, l.LogEnd(), 0, l.LogEnd())
	if err != nil {
		s.t.Fatal(err)
	}
	return e
}

func (s *stage) catchUp(topic string, id kafka.BrokerID) {
	s.alter(topic, s.fetch(s.leader(topic), id))
}

func (s *stage) alter(topic string, e replication.Effects) {
	if e.Alter == nil {
		return
	}
	p := kmsg.AlterPartitionRequestTopicPartition{LeaderEpoch: int32(e.Alter.LeaderEpoch), PartitionEpoch: int32(e.Alter.PartitionEpoch)}
	for _, m := range e.Alter.ISR {
		p.NewEpochISR = append(p.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: int32(m.ID), BrokerEpoch: int64(m.Epoch)})
	}
	b := s.c.Image().Broker(s.partition(topic).Leader)
	s.ask(&kmsg.AlterPartitionRequest{BrokerID: int32(b.ID), BrokerEpoch: int64(b.Epoch),
		Topics: []kmsg.AlterPartitionRequestTopic{{TopicID: s.c.Image().Topic(topic).ID, Partitions: []kmsg.AlterPartitionRequestTopicPartition{p}}}})
}

func (s *stage) reassign(m safety.Move) {
	s.ask(assignRequest(m.Partition.Topic, 0, kafka.Int32s(m.Replicas)...))
}

func (s *stage) setMinISR(topic string, n int) {
	s.minISR[topic] = n
	s.ask(topicConfigRequest(topic, minISRKey, fmt.Sprint(n)))
}

func (s *stage) heartbeat(id kafka.BrokerID, shutdown bool) {
	s.c.HeartbeatArrived(id, s.c.Image().Broker(id).Epoch, s.now)
	s.ask(&kmsg.BrokerHeartbeatRequest{BrokerID: int32(id), BrokerEpoch: int64(s.c.Image().Broker(id).Epoch), CurrentMetadataOffset: s.c.NextOffset(), WantShutdown: shutdown})
}

func (s *stage) kill(id kafka.BrokerID) {
	s.down[id] = true
	s.c.SetSuspects(liveness.Suspects{At: s.now, Brokers: []liveness.Suspect{{ID: id, Epoch: s.c.Image().Broker(id).Epoch, Ended: true}}})
	s.commit(s.c.Tick(s.now))
}

func (s *stage) ask(q kmsg.Request) {
	q.SetVersion(q.MaxVersion())
	res, _ := s.c.Handle(controller.Context{Now: s.now}, q)
	s.commit(res)
}

func (s *stage) commit(res controller.Result) {
	if err := s.c.Apply(s.c.NextOffset(), res.Records, s.now); err != nil {
		s.t.Fatal(err)
	}
	for name, was := range s.service {
		if s.probe(name) < was {
			s.hurt[name+"-0"] = true
		}
	}
}

func (s *stage) partition(topic string) *metadata.Partition {
	p, _ := s.c.Image().Topic(topic).Partition(0)
	return &p
}

func (s *stage) majority() bool {
	return 2*len(slices.DeleteFunc(slices.Clone(s.voters), func(id kafka.BrokerID) bool { return s.down[id] })) > len(s.voters)
}

func (s *stage) factor() int { return min(s.brokers, []int{1, 2, 3, 3, 3, 4}[s.rand.IntN(6)]) }

func (s *stage) some(n int) (ids []kafka.BrokerID) {
	for _, id := range s.rand.Perm(s.brokers)[:n] {
		ids = append(ids, kafka.BrokerID(id))
	}
	return ids
}
