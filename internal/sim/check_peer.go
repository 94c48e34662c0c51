package sim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/quorum/raft"
)

// peerCheck treats each node as if it were running Kafka, and fails for every message that would
// terminate such a process (K12): two leaders in one epoch, a high watermark that decreases,
// INVALID_REQUEST for the partition, a request that names its receiver as the sender, and a
// BeginQuorumEpoch without an address for the receiver's listener.
type peerCheck struct {
	noCheck
	// leaders contains the leader of each epoch, as named in any message.
	leaders map[kafka.LeaderEpoch]kafka.BrokerID
}

func newPeerCheck(c *RaftCluster) *peerCheck {
	return &peerCheck{noCheck: noCheck{c}, leaders: make(map[kafka.LeaderEpoch]kafka.BrokerID)}
}

func (k *peerCheck) named(from, to kafka.BrokerID, epoch, leader int32) {
	if leader < 0 {
		return
	}
	at, is := kafka.LeaderEpoch(epoch), kafka.BrokerID(leader)
	if was, ok := k.leaders[at]; ok && was != is {
		k.c.w.Fail("K12", "node %d tells node %d that %d leads epoch %d, which %d leads", from, to, is, at, was)
	}
	k.leaders[at] = is
}

// message is called when node to responds to a request, which proves that the request has arrived
// there.
func (k *peerCheck) message(from, to kafka.BrokerID, req kmsg.Request, resp kmsg.Response) {
	switch q := req.(type) {
	case *kmsg.VoteRequest:
		if kafka.BrokerID(q.Topics[0].Partitions[0].CandidateID) == to {
			k.c.w.Fail("K12", "node %d asks node %d for a vote in its own name", from, to)
		}
	case *kmsg.BeginQuorumEpochRequest:
		p := &q.Topics[0].Partitions[0]
		if kafka.BrokerID(p.LeaderID) == to {
			k.c.w.Fail("K12", "node %d tells node %d that it leads", from, to)
		}
		k.named(from, to, p.LeaderEpoch, p.LeaderID)
		if q.Version > 0 && len(q.LeaderEndpoints) == 0 {
			k.c.w.Fail("K12", "node %d begins epoch %d without an address for node %d", from, p.LeaderEpoch, to)
		}
	case *kmsg.EndQuorumEpochRequest:
		p := &q.Topics[0].Partitions[0]
		k.named(from, to, p.LeaderEpoch, p.LeaderID)
	}
	code, epoch, leader := partitionAnswer(resp)
	if code == kerr.InvalidRequest.Code {
		k.c.w.Fail("K12", "node %d answers node %d with INVALID_REQUEST for the partition: %s", to, from, requestText(req))
	}
	if leader >= 0 {
		k.named(to, from, epoch, leader)
	}
}

// answered checks a response against the state of the receiving node.
func (k *peerCheck) answered(n *raftNode, by kafka.BrokerID, _ time.Time, req kmsg.Request, resp kmsg.Response) {
	m, ok := resp.(*kmsg.FetchResponse)
	if !ok || len(m.Topics) != 1 || m.Topics[0].Partitions[0].ErrorCode != 0 {
		return
	}
	p := &m.Topics[0].Partitions[0]
	if n.role.Role != raft.Follower || p.CurrentLeader.LeaderEpoch != int32(n.role.Epoch) || p.DivergingEpoch.EndOffset >= 0 || p.SnapshotID.EndOffset >= 0 {
		return
	}
	if p.HighWatermark >= 0 && p.HighWatermark < n.hw {
		k.c.w.Fail("K12", "node %d answers node %d with the high watermark %d, which already has %d", by, n.id, p.HighWatermark, n.hw)
	}
}

// partitionAnswer returns the error code, epoch and leader that a response contains for the
// partition. leader is -1 if the response names none.
func partitionAnswer(resp kmsg.Response) (code int16, epoch, leader int32) {
	switch m := resp.(type) {
	case *kmsg.VoteResponse:
		if len(m.Topics) == 1 {
			p := &m.Topics[0].Partitions[0]
			return p.ErrorCode, p.LeaderEpoch, p.LeaderID
		}
	case *kmsg.BeginQuorumEpochResponse:
		if len(m.Topics) == 1 {
			p := &m.Topics[0].Partitions[0]
			return p.ErrorCode, p.LeaderEpoch, p.LeaderID
		}
	case *kmsg.EndQuorumEpochResponse:
		if len(m.Topics) == 1 {
			p := &m.Topics[0].Partitions[0]
			return p.ErrorCode, p.LeaderEpoch, p.LeaderID
		}
	case *kmsg.FetchResponse:
		if len(m.Topics) == 1 {
			p := &m.Topics[0].Partitions[0]
			return p.ErrorCode, p.CurrentLeader.LeaderEpoch, p.CurrentLeader.LeaderID
		}
	case *kmsg.FetchSnapshotResponse:
		if len(m.Topics) == 1 {
			p := &m.Topics[0].Partitions[0]
			return p.ErrorCode, p.CurrentLeader.LeaderEpoch, p.CurrentLeader.LeaderID
		}
	}
	return 0, -1, -1
}
