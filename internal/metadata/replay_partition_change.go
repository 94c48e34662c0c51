package metadata

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// noLeaderChange in a PartitionChangeRecord leaves the leader and the leader epoch unchanged.
const noLeaderChange = -2

// replayPartitionChange replaces the parts of a partition's state that the record contains. The
// partition epoch is always incremented. The leader epoch is incremented if the record contains a
// leader, even if it is the current one.
func (d *Delta) replayPartitionChange(at Provenance, r *schema.PartitionChangeRecord) error {
	t, err := d.topic(r.TopicID)
	if err != nil {
		return err
	}
	p, ok := t.Partition(r.PartitionID)
	if !ok {
		return fmt.Errorf("no partition %s-%d", t.Name, r.PartitionID)
	}
	d.elections.count(&p, r)
	changed, err := p.Changed(r)
	if err != nil {
		return fmt.Errorf("partition %s-%d: %w", t.Name, r.PartitionID, err)
	}
	if d.OnPartitionChange != nil {
		d.OnPartitionChange(at, kafka.TopicPartition{Topic: t.Name, Partition: r.PartitionID}, p, changed)
	}
	return d.setPartition(t, r.PartitionID, &changed)
}

// Changed returns the partition's state after a PartitionChangeRecord. If the record has no
// directories, the current ones keep their positions.
func (p Partition) Changed(r *schema.PartitionChangeRecord) (Partition, error) {
	// A reassignment can add a replica to the ISR and elect it in one record. That looks like an
	// unclean election, except that a leader was there to vouch for the replica. An unclean
	// election leaves only the new leader in the ISR, and leaves the partition recovering. Only a
	// leader's request ends a recovery, and it may be the one that completes the reassignment.
	to, recovery := kafka.BrokerID(r.Leader), p.Recovery
	if r.LeaderRecoveryState != -1 {
		var err error
		if recovery, err = recoveryState(r.LeaderRecoveryState); err != nil {
			return p, err
		}
	}
	joins := slices.Contains(p.Adding, to) || len(r.ISR) > 1
	vouched := p.Leader != kafka.NoBroker && recovery == Recovered && joins
	if (to >= 0 && !p.InISR(to) && !slices.Contains(p.ELR, to) && !vouched) || (to != p.Leader && p.Incomplete(to)) {
		p.CleanSince, p.LastUnclean = p.LeaderEpoch+1, p.kindOfElecting(to)
	}
	// A ranked replica that is reported as whole again may win an election that only looks clean.
	if p.Leader == kafka.NoBroker && r.Directories != nil && slices.ContainsFunc(p.Replicas, p.Ranked) {
		p.CleanSince, p.LastUnclean = p.LeaderEpoch+1, Automatic
	}
	replicas := p.Replicas
	if r.Replicas != nil {
		replicas = brokerIDs(r.Replicas)
	}
	if r.Directories != nil {
		p.Directories = r.Directories
	}
	if len(p.Directories) == 0 {
		p.Directories = nil // all DirMigrating, regardless of their number
	} else if len(p.Directories) != len(replicas) {
		return p, fmt.Errorf("%d directories for %d replicas", len(p.Directories), len(replicas))
	}
	p.Replicas = replicas
	if r.ISR != nil {
		p.ISR = brokerIDs(r.ISR)
	}
	if r.RemovingReplicas != nil {
		p.Removing = brokerIDs(r.RemovingReplicas)
	}
	if r.AddingReplicas != nil {
		p.Adding = brokerIDs(r.AddingReplicas)
	}
	if r.EligibleLeaderReplicas != nil {
		p.ELR = brokerIDs(r.EligibleLeaderReplicas)
	}
	if r.LastKnownELR != nil {
		p.LastKnownELR = brokerIDs(r.LastKnownELR)
	}
	if r.Leader != noLeaderChange {
		p.Leader = kafka.BrokerID(r.Leader)
		p.LeaderEpoch++
	}
	p.Recovery = recovery
	p.PartitionEpoch++
	return p, nil
}

// kindOfElecting classifies the unclean election of a replica, by the state before it.
func (p *Partition) kindOfElecting(leader kafka.BrokerID) UncleanKind {
	lastLeaderReturns := slices.Contains(p.Trusted(), leader) && !p.Incomplete(leader)
	if lastLeaderReturns || slices.ContainsFunc(p.Replicas, p.Ranked) {
		return Automatic
	}
	return Forced
}
