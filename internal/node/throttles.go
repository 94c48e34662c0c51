package node

import (
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/replica"
)

// setThrottles passes the replication rates to the replicas.
func (b *brokerSide) setThrottles(c *config.Broker) {
	window := quotaWindow(c.ReplicationQuotaWindowNum(), c.ReplicationQuotaWindowSizeSeconds())
	leader, follower := b.replicas.Throttles()
	leader.SetRate(c.LeaderReplicationThrottledRate(), window)
	follower.SetRate(c.FollowerReplicationThrottledRate(), window)
	b.replicas.ReplacementThrottle().SetRate(c.HighwaterReplaceLostBrokersBytesPerSecond(), window)
}

// throttled returns this broker's partitions in a list of throttled replicas. The list is either
// "*" or has entries like "partition:broker".
func throttled(c *config.Broker, list []string) (t replica.Throttled) {
	for _, entry := range list {
		if entry == "*" {
			return replica.Throttled{All: true}
		}
		partition, broker, _ := strings.Cut(entry, ":")
		if id, err := strconv.Atoi(broker); err != nil || id != int(c.NodeID) {
			continue
		}
		if p, err := strconv.ParseInt(partition, 10, 32); err == nil {
			if t.Partitions == nil {
				t.Partitions = make(map[int32]bool)
			}
			t.Partitions[int32(p)] = true
		}
	}
	return t
}
