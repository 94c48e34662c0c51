package controller

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/schema"
)

// AlterPartitionReassignments handles API 45, versions 0 and 1. It moves replicas to other brokers,
// or cancels such a move.
func (c *Controller) AlterPartitionReassignments(x Context, req *kmsg.AlterPartitionAssignmentsRequest) Result {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange
	var records []Record
	rules := c.topicRules()
	for i := range req.Topics {
		t := &req.Topics[i]
		out := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		out.Topic = t.Topic
		for j := range t.Partitions {
			q := &t.Partitions[j]
			o := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			o.Partition = q.Partition
			r, err := c.reassign(rules, t.Topic, q, req.Version == 0 || req.AllowReplicationFactorChange)
			if err != nil {
				setError(&o.ErrorCode, &o.ErrorMessage, err)
				if err == error(kerr.NoReassignmentInProgress) {
					o.ErrorMessage = nil // like Kafka
				}
			} else if r != nil {
				records = append(disown(c.Image(), records, r), c.version(r))
			}
			out.Partitions = append(out.Partitions, o)
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(records) > MaxRecords {
		return Result{Response: schema.ErrorResponse(req, ErrTooLarge)}
	}
	return atomic(records, resp)
}

func (c *Controller) reassign(rules topicrules.Rules, topic string, q *kmsg.AlterPartitionAssignmentsRequestTopicPartition, anyFactor bool) (*schema.PartitionChangeRecord, error) {
	t := c.Image().Topic(topic)
	if t == nil {
		return nil, kerr.UnknownTopicOrPartition.With("Unable to find a topic named %s.", topic)
	}
	p, ok := t.Partition(q.Partition)
	if !ok {
		return nil, kerr.UnknownTopicOrPartition.With("Unable to find partition %s:%d.", topic, q.Partition)
	}
	if q.Replicas == nil {
		if p.Reassigning() && c.awaitsReports(&p) { // an added replica may have the best copy
			return nil, kerr.InvalidReplicaAssignment.With("Unable to revert partition assignment for %s:%d until its replicas have reported their logs.", topic, q.Partition)
		}
		return c.cancelReassignment(t, q.Partition, &p)
	}
	target := brokerIDs(q.Replicas)
	if err := c.checkAssignment(target, -1); err != nil {
		return nil, err
	}
	if was := factorOf(&p); !anyFactor && len(target) != was {
		return nil, kerr.InvalidReplicationFactor.With("The replication factor is changed from %d to %d", was, len(target))
	}
	// A new target may go back to the factor before a running reassignment, as a cancellation does.
	if err := c.checkNewLayout(rules, t, t.Len(), min(factorOf(&p), len(p.Replicas)-len(p.Adding)), len(target)); err != nil {
		return nil, err
	}
	// A reassignment may already be in progress. Replicas that it was adding and that are also in
	// the new target are still being added. Those that are not in the new target are now being
	// removed. Kafka leaves such a replica in both lists, and the reassignment never completes.
	ch := c.change(t, q.Partition, &p)
	ch.removing = slices.Sorted(slices.Values(withoutAll(p.Replicas, target)))
	ch.adding = slices.Sorted(slices.Values(withoutAll(target, withoutAll(p.Replicas, p.Adding))))
	ch.replicas = append(slices.Clone(target), ch.removing...)
	// Only the same target gives a held replica up. Other plans take the move for completed.
	if same := withoutAll(p.Replicas, p.Removing); ch.keepsOld && !containsAll(target, p.Removing) && !slices.Equal(target, same) {
		return nil, kerr.InvalidReplicaAssignment.With("Broker %d may have the last copy of some records of %s:%d. Start it, or give that copy up by reassigning to %v first.",
			p.Removing[0], topic, q.Partition, same)
	}
	if err := c.guard.checkPlan(t, q.Partition, &p, target); err != nil {
		return nil, err
	}
	ch.keepsOld, ch.mayWait = false, true
	// A replacement gets a record even for the same target, so that its note and throttle end.
	_, ch.newEpoch = safeguard.MoveOf(c.Image(), t.ID, q.Partition, &p)
	return ch.build(), nil
}

// cancelReassignment restores the replicas from before the reassignment, without those that were
// being added.
func (c *Controller) cancelReassignment(t *metadata.Topic, id int32, p *metadata.Partition) (*schema.PartitionChangeRecord, error) {
	if !p.Reassigning() {
		return nil, kerr.NoReassignmentInProgress
	}
	replicas, isr := withoutAll(p.Replicas, p.Adding), withoutAll(p.ISR, p.Adding)
	unclean := c.uncleanElection(t.Name)
	whole := func(b kafka.BrokerID) bool { return !p.Incomplete(b) }
	leavesOnlyIncomplete := len(isr) < len(p.ISR) && !slices.ContainsFunc(isr, whole)
	if len(isr) == 0 || leavesOnlyIncomplete {
		// Only replicas that were being added are whole and in sync. One of the others must become
		// the leader, and the records it lacks are lost.
		if len(replicas) == 0 {
			return nil, kerr.InvalidReplicaAssignment.With("Invalid replica assignment: addingReplicas contains all replicas.")
		}
		if !unclean {
			return nil, kerr.InvalidReplicaAssignment.With("Unable to revert partition assignment for %s:%d because it would require an unclean leader election.", t.Name, id)
		}
		isr = []kafka.BrokerID{replicas[0]}
		if i := slices.IndexFunc(replicas, func(b kafka.BrokerID) bool { return c.mayLead(b, p) }); i >= 0 {
			isr[0] = replicas[i]
		} else if c.Image().ELREnabled() {
			isr = nil // Kafka would put a fenced broker into the ISR
		}
	} else if err := c.guard.checkCancel(t, id, p); err != nil {
		return nil, err
	}
	ch := c.change(t, id, p)
	if unclean {
		ch.election = electUnclean
	}
	ch.isr, ch.replicas, ch.removing, ch.adding = isr, replicas, nil, nil
	return ch.build(), nil
}

// ListPartitionReassignments handles API 46, version 0.
func (c *Controller) ListPartitionReassignments(x Context, req *kmsg.ListPartitionReassignmentsRequest) Result {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	if req.Topics == nil {
		for p := range c.having(reassigning) {
			if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != p.Topic.Name {
				resp.Topics = append(resp.Topics, kmsg.ListPartitionReassignmentsResponseTopic{Topic: p.Topic.Name})
			}
			out := &resp.Topics[len(resp.Topics)-1]
			out.Partitions = append(out.Partitions, describeReassignment(p.ID, &p.Partition))
		}
		return Result{Response: resp}
	}
	for _, q := range req.Topics {
		t := c.Image().Topic(q.Topic)
		if t == nil {
			continue
		}
		out := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Name}
		for _, id := range slices.Compact(slices.Sorted(slices.Values(q.Partitions))) {
			if p, _ := t.Partition(id); p.Reassigning() {
				out.Partitions = append(out.Partitions, describeReassignment(id, &p))
			}
		}
		if out.Partitions != nil {
			resp.Topics = append(resp.Topics, out)
		}
	}
	return Result{Response: resp}
}

func describeReassignment(id int32, p *metadata.Partition) kmsg.ListPartitionReassignmentsResponseTopicPartition {
	o := kmsg.NewListPartitionReassignmentsResponseTopicPartition()
	o.Partition, o.Replicas = id, kafka.Int32s(p.Replicas)
	o.AddingReplicas, o.RemovingReplicas = kafka.Int32s(p.Adding), kafka.Int32s(p.Removing)
	return o
}
