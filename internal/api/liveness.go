package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Observe takes the evidence about other nodes that their requests and connections give. It may be
// nil, and must not block.
type Observe func(liveness.Event)

// sign reports a request as a sign of life, and later the end of its connection. The caller has
// checked that the sender is allowed to act as a node.
func (o Observe) sign(r *rpc.Request, e liveness.Event) {
	if o == nil || r.Forwarded || e.Node < 0 {
		return
	}
	if r.Conn.OnClose == nil {
		id := r.Conn.ID
		r.Conn.OnClose = func() { o(liveness.Event{Kind: liveness.Closed, Conn: id}) }
	}
	e.Conn = r.Conn.ID
	o(e)
}

// observe reports the requests to a controller that name the node that sends them.
func (c *Controller) observe(r *rpc.Request, req kmsg.Request) {
	fetch := func(cluster *string, id int32) {
		if cluster == nil || *cluster == c.ClusterID {
			c.Observe.sign(r, liveness.Event{Kind: liveness.MetadataFetch, Node: kafka.BrokerID(id)})
		}
	}
	switch q := req.(type) {
	case *kmsg.BrokerHeartbeatRequest:
		c.Observe.sign(r, liveness.Event{Kind: liveness.Heartbeat, Node: kafka.BrokerID(q.BrokerID), Epoch: kafka.BrokerEpoch(q.BrokerEpoch), Report: liveness.ReportOf(q), Disks: liveness.DisksOf(q)})
	case *kmsg.FetchRequest:
		if q.Version >= 15 {
			fetch(q.ClusterID, q.ReplicaState.ID)
		} else {
			fetch(q.ClusterID, q.ReplicaID)
		}
	case *kmsg.FetchSnapshotRequest:
		fetch(q.ClusterID, q.ReplicaID)
	case *kmsg.VoteRequest:
		if len(q.Topics) == 1 && len(q.Topics[0].Partitions) == 1 {
			fetch(q.ClusterID, q.Topics[0].Partitions[0].CandidateID)
		}
	case *kmsg.BeginQuorumEpochRequest:
		if len(q.Topics) == 1 && len(q.Topics[0].Partitions) == 1 {
			fetch(q.ClusterID, q.Topics[0].Partitions[0].LeaderID)
		}
	}
}
