package client

import (
	"context"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// brokers returns the ids of all brokers.
func (a *Admin) brokers(call string) ([]int32, error) {
	req := LookUpTopics()
	r, err := a.Any(call, req)
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, b := range r.(*kmsg.MetadataResponse).Brokers {
		ids = append(ids, b.NodeID)
	}
	return ids, nil
}

// DescribeCluster returns the cluster's id and its brokers, or its controllers in controller mode.
func (a *Admin) DescribeCluster(fenced bool) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = fenced
	if a.OnControllers {
		req.EndpointType = 2
	}
	r, err := a.Any("listNodes", req)
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.DescribeClusterResponse)
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	sort.Slice(resp.Brokers, func(i, j int) bool { return resp.Brokers[i].NodeID < resp.Brokers[j].NodeID })
	return resp, nil
}

// PeekClusterID returns the id of the cluster that this client acts on, or "" if it can't be had
// within limit. It asks for Metadata, which a standby answers with its primary's id unless the
// client is local. Each bootstrap node is asked once, in the order of all other calls. A silent one
// is not passed over, because it may answer those calls, and be of another cluster.
func (a *Admin) PeekClusterID(limit time.Duration) string {
	ctx, cancel := context.WithTimeout(a.Context, min(limit, a.Config.Duration("request.timeout.ms")))
	defer cancel()
	for _, seed := range a.seeds {
		req := LookUpTopics()
		resp, err := req.RequestWith(ctx, seed)
		if err == nil && resp.ClusterID != nil {
			return *resp.ClusterID
		}
		if err == nil || ctx.Err() != nil || FinalError(err) != nil {
			break
		}
	}
	return ""
}

// QuorumState is the relevant partition of a DescribeQuorum response.
type QuorumState struct {
	*kmsg.DescribeQuorumResponseTopicPartition
	Leader *QuorumReplica
	Nodes  map[int32][]config.Endpoint // by node id
}

// QuorumReplica is a voter or an observer.
type QuorumReplica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

// DescribeQuorum returns the state of the metadata quorum.
func (a *Admin) DescribeQuorum() (*QuorumState, error) {
	t := kmsg.NewDescribeQuorumRequestTopic()
	t.Topic, t.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{{}}
	extension.UnreachedVoters.SetIf(&t.Partitions[0].UnknownTags, true)
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = append(req.Topics, t)
	r, err := a.Controller("describeMetadataQuorum", req)
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.DescribeQuorumResponse)
	if err := CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, Exception("UnknownServerException", "The node did not describe exactly one partition of __cluster_metadata.")
	}
	q := &QuorumState{DescribeQuorumResponseTopicPartition: &resp.Topics[0].Partitions[0], Nodes: make(map[int32][]config.Endpoint)}
	if err := CodeError(q.ErrorCode, q.ErrorMessage); err != nil {
		return nil, err
	}
	for _, n := range resp.Nodes {
		for _, l := range n.Listeners {
			q.Nodes[n.NodeID] = append(q.Nodes[n.NodeID], config.Endpoint{Listener: l.Name, Host: l.Host, Port: int(l.Port)})
		}
	}
	for i := range q.CurrentVoters {
		if q.CurrentVoters[i].ReplicaID == q.LeaderID {
			q.Leader = &q.CurrentVoters[i]
		}
	}
	if q.Leader == nil { // a leader removed as a voter remains leader until its removal is committed
		return nil, &JavaError{Class: "java.util.NoSuchElementException", Text: "No value present"}
	}
	return q, nil
}
