package sim

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// TestDangerousSteps asks package safety about one random step in a damaged cluster, carries the
// step out whatever the answer is, and then kills one more node. Writes over the simulated network
// show what still works. It checks:
//
//	A1: after a yes, the step completes, the quorum commits, and no partition is worse off
//	A2: a refusal names everything that the step hurts
//	A3: the answer warns of everything that the next failure hurts
func TestDangerousSteps(t *testing.T) {
	reach := []string{"harmless kills", "kills that hurt a partition", "kills that end the quorum"}
	for _, step := range []string{"stop", "drain", "reassign", "min-isr", "remove-controller"} {
		reach = append(reach, step+" safe=true", step+" safe=false")
	}
	sum := sweep(t, 300, runDangerousStep, reach...)
	// A short run is too small a sample for a rate, so it may have five.
	if sum["needless refusals"] > max(sum["refusals"]/100, 5) {
		t.Errorf("%d of %d refusals are needless, which is more than 1 %%", sum["needless refusals"], sum["refusals"])
	}
}

func runDangerousStep(w *World) (*RaftCluster, error) {
	s := newSite(w)
	return s.RaftCluster, s.play(s.takeStep)
}

func (s *site) takeStep() {
	s.setUp()
	for range s.rand.IntN(4) {
		s.damage()
	}
	state, before := s.describe(), s.probe()
	name, verdict, completed := s.step(state)
	s.Log("%s in %+v: %+v", name, *state, verdict)
	s.Stats[fmt.Sprint(name, " safe=", verdict.Safe)]++
	if !verdict.Safe {
		s.Stats["refusals"]++
	}
	if !s.settle() {
		s.must(verdict.Has(safety.NoQuorum), "A1", "%s ends the quorum of %+v: %+v", name, *state, verdict)
		s.killAny()
		return
	}
	after := s.probe()
	hurt := worse(before, after)
	if s.finishMoves() {
		after = s.probe()
		hurt = append(hurt, worse(before, after)...)
	}
	fine := completed() && len(hurt) == 0
	s.must(fine || !verdict.Safe, "A1", "a wrong yes to %s in %+v: completed %v, hurt %v", name, *state, completed(), hurt)
	for _, p := range hurt {
		listed := slices.ContainsFunc(verdict.Reasons, func(r safety.Reason) bool { return r.Partition == p })
		s.must(listed, "A2", "%s hurts %s in %+v: %+v", name, p, *state, verdict)
	}
	if fine && !verdict.Safe {
		s.Stats["needless refusals"]++
		s.Stats["needless refusals of "+name]++
	}
	s.checkNextFailure(verdict, after)
}

// step asks about a random step and begins it. New replicas copy nothing until finishMoves.
func (s *site) step(c *safety.Cluster) (name string, v safety.Verdict, completed func() bool) {
	topic, nodes := s.anyTopic(), s.some(1+s.rand.IntN(4)/3)
	switch s.rand.IntN(9) {
	case 0, 1, 2:
		v = safety.Stop(c, nodes...)
		s.stop(nodes...)
		return "stop", v, func() bool { return true }
	case 3, 4:
		v = safety.Drain(c, nodes...)
		moves, _ := safety.DrainPlan(c, nodes...)
		for _, m := range moves {
			s.reassign(m.Partition.Topic, m.Replicas)
		}
		return "drain", v, func() bool {
			return !slices.ContainsFunc(siteTopics, func(t string) bool { return slices.ContainsFunc(nodes, s.partition(t).HasReplica) })
		}
	case 5, 6:
		to := s.some(s.factor())
		v = safety.Reassign(c, []safety.Move{{Partition: kafka.TopicPartition{Topic: topic}, Replicas: to}})
		s.reassign(topic, to)
		return "reassign", v, func() bool { p := s.partition(topic); return !p.Reassigning() && slices.Equal(p.Replicas, to) }
	case 7:
		n := s.minISR(topic) + 1 + s.rand.IntN(2)
		v = safety.SetMinISR(c, n, topic)
		s.configure(topic, minISRKey, n)
		return "min-isr", v, func() bool { return s.minISR(topic) == n }
	}
	n := s.node(c.Voters[s.rand.IntN(len(c.Voters))].ID)
	v = safety.RemoveController(c, n.id)
	s.askController(&kmsg.RemoveRaftVoterRequest{ClusterID: new(clusterID), VoterID: int32(n.id), VoterDirectoryID: n.dir})
	return "remove-controller", v, func() bool { return !s.leader().role.Voters.Contains(n.key()) }
}

// checkNextFailure kills one more node, and compares the harm with the verdict's warnings.
func (s *site) checkNextFailure(v safety.Verdict, before []service) {
	victim := s.killAny()
	var risk safety.Risk
	if i := slices.IndexFunc(v.Risks, func(r safety.Risk) bool { return r.Node == victim }); i >= 0 {
		risk = v.Risks[i]
	}
	commits := s.settle()
	s.must(risk.Quorum != commits, "A3", "without node %d, the quorum commits: %v; %+v", victim, commits, v)
	if !commits {
		s.Stats["kills that end the quorum"]++
		return
	}
	hurt := worse(before, s.probe())
	for _, p := range hurt {
		// An eligible leader replica may have saved a partition that the verdict gave up.
		lost := slices.ContainsFunc(v.Reasons, func(r safety.Reason) bool { return r.Partition == p && r.Kind == safety.Offline })
		s.must(lost || slices.Contains(risk.Offline, p) || slices.Contains(risk.NoWrites, p), "A3", "the failure of node %d hurts %s: %+v", victim, p, v)
	}
	if len(hurt) > 0 {
		s.Stats["kills that hurt a partition"]++
	} else {
		s.Stats["harmless kills"]++
	}
}

// worse returns the partitions that offer less than before.
func worse(before, after []service) (partitions []string) {
	for i, topic := range siteTopics {
		if after[i] < before[i] {
			partitions = append(partitions, topic+"-0")
		}
	}
	return partitions
}
