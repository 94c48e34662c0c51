package node

import (
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/quota"
)

// setThrottles passes the replication rates to the replicas.
func (b *brokerSide) setThrottles(c *config.Broker) {
	window := quota.Window{Samples: c.ReplicationQuotaWindowNum(), Sample: c.ReplicationQuotaWindowSize()}
	leader, follower := b.replicas.Throttles()
	leader.SetRate(c.LeaderReplicationThrottledRate(), window)
	follower.SetRate(c.FollowerReplicationThrottledRate(), window)
	b.replicas.ReplacementThrottle().SetRate(c.HighwaterReplaceLostBrokersBytesPerSecond(), window)
}
