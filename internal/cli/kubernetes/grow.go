package kubernetes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// addVoters completes the quorum. A new controller adds itself, but not one that was removed once,
// or that was started when fewer voters were wanted.
func (f *finisher) addVoters(v *view) error {
	for _, id := range f.voters() {
		if v.Votes(id) {
			continue
		}
		// The leader may still remember an earlier volume of the node.
		var newest *client.QuorumReplica
		for i, o := range v.quorum.Observers {
			if o.ReplicaID == int32(id) && (newest == nil || o.LastFetchTimestamp > newest.LastFetchTimestamp) {
				newest = &v.quorum.Observers[i]
			}
		}
		if newest == nil {
			return fmt.Errorf("node %d has not fetched the metadata yet", id)
		}
		f.say("Adding node %d to the quorum.", id)
		return progress(v.conn.AddVoter(*newest, controllerListener, f.host(id), controllerPort))
	}
	return nil
}

// addReplicas replicates the partitions that have few replicas only because the cluster had few
// brokers. grownFrom is that number of brokers, or 0 if it is unknown.
func (f *finisher) addReplicas(v *view, grownFrom int) error {
	var cordoned []kafka.BrokerID // by the removal of an earlier broker with the same id
	for _, b := range v.Brokers {
		if grownFrom > 0 && int(b.ID) >= grownFrom && b.Live && b.Cordoned {
			cordoned = append(cordoned, b.ID)
		}
	}
	if len(cordoned) > 0 {
		f.say("Removing the cordon of the brokers %v.", cordoned)
		return progress(v.conn.Cordon(cordoned, false))
	}
	internal, others := map[string]int{}, f.number("default.replication.factor")
	for _, t := range internalTopics {
		internal[t.Name] = f.number(t.ReplicationFactorKey)
	}
	moves := moreReplicas(v.Cluster, func(p balance.Partition) int {
		if f.goal.AllTopics && len(p.Replicas) == grownFrom && grownFrom < f.goal.Nodes {
			return cmp.Or(internal[p.ID.Topic], others)
		}
		return internal[p.ID.Topic]
	})
	if len(moves) == 0 {
		if f.goal.Throttle > 0 && grownFrom > 0 && grownFrom < f.goal.Nodes {
			return v.conn.Move(nil) // an interrupted job leaves its throttle behind
		}
		return nil
	}
	verdict := safety.Reassign(v.Cluster, moves)
	if err := objection("add replicas", verdict); err != nil {
		return err
	}
	for _, text := range verdict.Unchecked {
		f.say("Note: %s.", text)
	}
	f.say("Adding replicas to %s.", tool.Many(len(moves), "partition"))
	return progress(v.conn.Move(moves))
}

// moreReplicas plans the wanted number of replicas, as far as there are open brokers.
func moreReplicas(c *safety.Cluster, wanted func(balance.Partition) int) []safety.Move {
	return c.Layout().Resize(func(p balance.Partition) int { return max(len(p.Replicas), wanted(p)) })
}

// setMinISR applies the settings that a node's file only determines when the cluster or the topic
// is created. It leaves a default alone that an operator has set since the value last changed.
func (f *finisher) setMinISR(v *view, s state) error {
	for _, t := range internalTopics {
		n := f.number(t.MinISRKey)
		if n > 0 && slices.ContainsFunc(v.Partitions, func(p safety.Partition) bool {
			return p.ID.Topic == t.Name && (p.MinISR < n || p.MinISR > max(n, f.goal.Nodes))
		}) {
			f.say("Setting %s=%d for %s.", minISRKey, n, t.Name)
			return progress(v.conn.SetMinISR(t.Name, n))
		}
	}
	// All replicas are in sync, so no value can make a partition refuse writes.
	n := f.number(minISRKey)
	if s.Data[minISRKey] == strconv.Itoa(n) {
		return nil
	}
	f.say("Setting %s=%d as the default.", minISRKey, n)
	if err := v.conn.SetMinISR("", n); err != nil {
		return err
	}
	return progress(f.changeState(s, map[string]any{minISRKey: strconv.Itoa(n)}))
}
