package standbyagent

import (
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

var errNoFeed = errors.New("the standby doesn't copy it now; see highwater standby status")

var errOnlyInBackup = errors.New("the cluster is being restored, and brokers can't read the backup")

// HasPartition implements scrub.Primary. A source that doesn't answer may have any partition. So
// no records are given up during a restore, which would then finish without them.
func (a *Agent) HasPartition(id kafka.TopicIDPartition) bool {
	k := a.snapshot()
	t := k.image.TopicByID(id.TopicID)
	hasSource := k.state.Role == pair.Standby || k.state.Role == pair.Restoring
	if !hasSource || t == nil || describe.Local(t.Name) {
		return false
	}
	if !standby.MayCopyFrom(k.peer, k.state) {
		return true
	}
	_, listed := leaderOf(k.peer.Catalog, id)
	return listed
}

// AskLeader implements scrub.Primary.
func (a *Agent) AskLeader(id kafka.TopicIDPartition, req kmsg.Request) (kmsg.Response, error) {
	k := a.snapshot()
	if k.state.Role == pair.Restoring {
		return nil, errOnlyInBackup
	}
	if !standby.MayCopyFrom(k.peer, k.state) {
		return nil, cmp.Or(k.unreached, errNoFeed)
	}
	leader, _ := leaderOf(k.peer.Catalog, id)
	i := slices.IndexFunc(k.peer.Brokers, func(b describe.Broker) bool { return b.ID == leader })
	if i < 0 {
		return nil, errMoving
	}
	if k.state.PeerIsKafka {
		asConsumer(req)
	}
	return a.o.Network.Peer(k.peer.Brokers[i].Address, req, slow)
}

func leaderOf(c *describe.Catalog, id kafka.TopicIDPartition) (_ kafka.BrokerID, listed bool) {
	for _, t := range c.Topics {
		if t.ID == id.TopicID && !t.Tiered && int(id.Partition) < len(t.Leaders) {
			return t.Leaders[id.Partition].ID, true
		}
	}
	return kafka.NoBroker, false
}

// asConsumer lets a repair's request need no other permission than the Copier's.
func asConsumer(req kmsg.Request) {
	switch q := req.(type) {
	case *kmsg.FetchRequest:
		q.ReplicaID, q.ReplicaState.ID, q.Rack = -1, -1, ""
	case *kmsg.ListOffsetsRequest:
		q.ReplicaID = -1
	}
}
