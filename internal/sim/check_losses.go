package sim

// R8: a broker reports the records that it gives up, and no others.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
)

// forcedRestorations is the name in Stats of the restorations from an incomplete copy.
const forcedRestorations = "forced restorations"

// checkLosses checks that a fault explains each loss in the broker's ledgers. That is damage to the
// partition's files on some node, the loss of a disk, or a power failure in a topic that isn't
// durable. A producer with acks=1 explains the truncation of its records. So does an operator who
// forces the restoration of a deleted topic from an incomplete copy.
func (b *broker) checkLosses() {
	c := b.n.c
	for _, l := range b.replicas.Losses() {
		c.Stats["reported losses: "+string(l.Cause)]++
		c.w.Log("n%d reports the loss of %s of %v: %s", b.n.id, l.Offsets(), l.TopicPartition(), l.Cause)
		if string(l.Cause) == "acks-1" && c.net.stats[acksOneRequests] > 0 {
			continue
		}
		// A follower can't tell whether the last leader of an unsynced topic has lost anything.
		inDoubt := string(l.Cause) == "truncated"
		if c.Stats[forcedRestorations] > 0 && (inDoubt || string(l.Cause) == "synced-end") {
			continue
		}
		unsynced := !c.w.durable() || l.Topic == looseTopic
		explains := func(n *raftNode) bool {
			return n.hadFault(l.TopicPartition()) || n.lostSynced || (unsynced && (n.lostEnds || inDoubt))
		}
		if !slices.ContainsFunc(c.nodes, explains) {
			c.w.Fail("R8", "no fault has cost %v any records, but node %d reports %+v", l.TopicPartition(), b.n.id, l)
		}
	}
}

// checkReported checks an offset that a repair has just given up. The other replicas may have
// deleted it, and an operator may have named it.
func (b *broker) checkReported(tp kafka.TopicPartition, offset kafka.Offset) {
	r, err := b.replicas.Lookup(tp.Topic, tp.Partition)
	if err != nil || offset < r.Log().LogStartOffset() || slices.ContainsFunc(r.Findings(), func(f repair.Finding) bool { return f.Lost }) {
		return
	}
	for _, l := range b.replicas.Losses() {
		if l.TopicPartition() == tp && l.First <= offset && offset <= l.Last {
			b.n.c.Stats["given-up ranges that were reported"]++
			return
		}
	}
	b.n.c.w.Fail("R8", "node %d has given up offset %d of %v in silence", b.n.id, offset, tp)
}
