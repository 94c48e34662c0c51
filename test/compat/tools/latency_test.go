//go:build integration

package tools

import (
	"testing"

	"github.com/highwater/highwater/test/peer"
)

// Kafka's tool creates its topic with one replica, which the rules of highwater init forbid.
func TestLatencyUnderRules(t *testing.T) {
	c := peer.NewCluster(t, 2, peer.Options{Software: peer.Highwater})
	for _, n := range c.Nodes {
		c.Configure(n, "highwater.topic.rules.min.replicas=2", "default.replication.factor=2", "offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1")
	}
	c.Start()
	c.Run("e2e-latency --topic probe --num-records 2 --producer-acks all --record-size 10", 0, "the cluster's default", "99.9th = ")
}
