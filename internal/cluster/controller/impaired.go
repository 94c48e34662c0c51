package controller

// This file bypasses replicas whose log directory is slow or full. Package liveness measures the
// directories. As for an absent broker, a partition changes only where that can't make things
// worse: enough members of its ISR must have proved that their disks are far better.
//
// The change begins a new leader epoch, also if the leader stays. That makes the leader forget the
// follower's progress, and refuse its fetches until it has read the change. It then stops fetching
// by itself (see package replica). Otherwise the high watermark would go on waiting for it, as for
// any follower that is about to join.

import (
	"slices"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// setDisks replaces the descriptions of the brokers' directories.
func (h *heartbeats) setDisks(all []liveness.Disks) {
	for _, p := range h.brokers { // any order
		p.disks = liveness.Disks{}
	}
	for _, d := range all {
		if p := h.get(d.Broker); p != nil && p.epoch == d.Epoch {
			p.disks = d
		}
	}
}

// disk returns what is known about the directory of a replica. That is nothing while all are well.
func (h *heartbeats) disk(id kafka.BrokerID, p *metadata.Partition) liveness.Disk {
	if b := h.get(id); b != nil && b.disks.Dirs != nil {
		return b.disks.Of(p.Directory(id))
	}
	return liveness.Disk{}
}

// hurts reports whether the replicas in a directory should be bypassed. Without a better peer, they
// would not stop fetching, and would return at once.
func hurts(d liveness.Disk) bool { return d.HasBetterPeer && (d.Slow || d.Full) }

// withoutImpaired returns the record that bypasses one member of a partition's ISR, or nil.
func (c *Controller) withoutImpaired(t *metadata.Topic, id int32, p *metadata.Partition) *schema.PartitionChangeRecord {
	if p.Leader == kafka.NoBroker {
		return nil
	}
	if r := c.bypass(t, id, p, p.Leader); r != nil {
		return r
	}
	for _, b := range p.ISR {
		// A reassignment would wait for a replica that it adds.
		if b != p.Leader && !slices.Contains(p.Adding, b) {
			if r := c.bypass(t, id, p, b); r != nil {
				return r
			}
		}
	}
	return nil
}

func (c *Controller) bypass(t *metadata.Topic, id int32, p *metadata.Partition, b kafka.BrokerID) *schema.PartitionChangeRecord {
	bad := c.heart.disk(b, p)
	if !hurts(bad) {
		return nil
	}
	fit := slices.DeleteFunc(slices.Clone(p.ISR), func(o kafka.BrokerID) bool {
		return !c.heart.disk(o, p).CanReplace(bad) || c.heart.absent(o) || !c.mayLead(o, p)
	})
	// The replica stops fetching only while its own min.insync.replicas is met. Otherwise it would
	// return.
	minISR := max(c.minISROn(p.Leader, t.Name, p), c.minISROn(b, t.Name, p))
	ch := c.change(t, id, p)
	ch.acceptable = func(o kafka.BrokerID) bool { return o != b && (o == p.Leader || slices.Contains(fit, o)) }
	switch {
	case len(fit) >= kafka.SafeISR(minISR) && c.spans(p, fit):
		ch.isr = without(p.ISR, b)
	case b == p.Leader && bad.Full && len(fit) >= max(minISR, 1) && c.spans(p, fit):
		// It takes no records anyway. It stays in the ISR until it lags.
	default:
		return nil
	}
	r := ch.build()
	if r != nil && r.Leader == noLeaderChange {
		r.Leader = int32(p.Leader)
	}
	return r
}
