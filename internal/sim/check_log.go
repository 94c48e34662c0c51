package sim

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
)

// logCheck compares logs. If two logs have a batch with the same offset and epoch, they are equal
// up to that batch (K2). A new leader has everything committed before its epoch (K3). Committed
// records are never truncated (K5). Synced records survive a crash (S1). Damaged batches are not
// served (S5).
type logCheck struct {
	noCheck
	known map[place]batchSeen
}

type place struct {
	base  kafka.Offset
	epoch kafka.LeaderEpoch
}

type batchSeen struct {
	last kafka.Offset
	sum  uint64
	// before is the epoch of the previous batch, or -1 if it is unknown. If batches at the same
	// offset are always equal, as are the epochs before them, then entire logs are equal by
	// induction.
	before kafka.LeaderEpoch
}

func newLogCheck(c *RaftCluster) *logCheck {
	return &logCheck{noCheck: noCheck{c}, known: make(map[place]batchSeen)}
}

// appended is called for each batch added to a log.
func (k *logCheck) appended(n *raftNode, e entry, before kafka.LeaderEpoch) {
	at := place{e.base, e.epoch}
	is := batchSeen{e.last, e.sum, before}
	was, ok := k.known[at]
	if ok && (was.last != is.last || was.sum != is.sum || (was.before >= 0 && before >= 0 && was.before != before)) {
		k.c.w.Fail("K2", "node %d has another batch at offset %d of epoch %d: %+v, not %+v", n.id, e.base, e.epoch, is, was)
	}
	if !ok || was.before < 0 {
		k.known[at] = is
	}
}

func (k *logCheck) observe(n *raftNode, s *raft.Status) {
	if s.Role != raft.Leader || (n.role.Role == raft.Leader && n.role.Epoch == s.Epoch) {
		return
	}
	at := n.log.StartOffset()
	if n.rotten && len(n.log.entries) > 0 {
		at = max(at, n.log.entries[0].base) // a restart may bring back records below a snapshot
	}
	end := n.log.EndOffset()
	for o := at; ; o++ {
		c, ok := k.c.commit.of[o]
		if !ok {
			return
		}
		if c.in >= s.Epoch {
			continue
		}
		if o >= end {
			k.c.w.Fail("K3", "the log of leader %d of epoch %d ends at %d, offset %d is committed in epoch %d", n.id, s.Epoch, end, o, c.in)
			return
		}
		if e, ok := entryAt(n.log.entries, o); !ok || e.epoch != c.epoch {
			k.c.w.Fail("K3", "leader %d of epoch %d has at offset %d epoch %d, committed in epoch %d is one of %d", n.id, s.Epoch, o, e.epoch, c.in, c.epoch)
			return
		}
	}
}

func (k *logCheck) message(from, to kafka.BrokerID, _ kmsg.Request, resp kmsg.Response) {
	m, ok := resp.(*kmsg.FetchResponse)
	if !ok || len(m.Topics) != 1 || !k.c.node(to).rotten {
		return
	}
	for buf := m.Topics[0].Partitions[0].RecordBatches; len(buf) > 0; {
		b, rest, err := record.Next(buf)
		if err != nil || b == nil || k.known[place{b.BaseOffset(), b.PartitionLeaderEpoch()}].sum != sumOf(b) {
			k.c.w.Fail("S5", "node %d sends node %d a damaged batch", to, from)
			return
		}
		buf = rest
	}
}

func (k *logCheck) truncated(n *raftNode, end kafka.Offset) {
	if end < n.hw {
		k.c.w.Fail("K5", "node %d truncates to %d, below its high watermark %d", n.id, end, n.hw)
	}
	committed := k.c.commit.of
	for _, e := range n.log.entries {
		if e.last < end {
			continue
		}
		// A node that hasn't learned of a newer epoch yet may still follow the leader of an older
		// one. Its copy didn't count when the record was committed in the newer epoch.
		if c, ok := committed[e.base]; ok && c.epoch == e.epoch && c.in <= n.role.Epoch {
			k.c.w.Fail("K5", "node %d truncates to %d and loses offset %d of epoch %d, which is committed", n.id, end, e.base, e.epoch)
		}
	}
}

// recovered checks that the log after a start has everything that was durable before. It may also
// contain older batches because only whole segments are deleted.
func (k *logCheck) recovered(n *raftNode) {
	if len(n.durable) == 0 {
		return
	}
	i := 0
	for i < len(n.log.entries) && n.log.entries[i].last < n.durable[0].base {
		i++
	}
	for j, e := range n.durable {
		if i+j >= len(n.log.entries) || n.log.entries[i+j] != e {
			k.c.w.Fail("S1", "node %d lost the synced batch at offset %d of epoch %d; it has %d..%d", n.id, e.base, e.epoch, n.log.StartOffset(), n.log.EndOffset())
			return
		}
	}
}

// recoveredWithRot checks the end of a log that has a flipped bit. After a crash, a damaged last
// batch looks like a torn sector. The node may drop that batch, if it knows that its end is torn.
func (k *logCheck) recoveredWithRot(n *raftNode, l raftloop.Log) {
	if len(n.durable) == 0 {
		return
	}
	switch last := n.durable[len(n.durable)-1]; {
	case l.EndOffset() > last.last:
	case l.EndOffset() == last.base && raftloop.EndsAtTear(l):
		k.c.Stats["flipped bits taken for a torn end"]++
	default:
		k.c.w.Fail("S1", "node %d silently drops synced records from offset %d on", n.id, l.EndOffset())
	}
}
