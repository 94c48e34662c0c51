package describe

import (
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/kafka"
)

// Address returns host:port.
func Address(host string, port int32) string {
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	return fmt.Sprintf("%s:%d", host, port)
}

// TopicOf converts a topic of a Metadata response. A reassignment doesn't raise its factor.
func TopicOf(t kmsg.MetadataResponseTopic) standby.Topic {
	topic := standby.Topic{ID: t.TopicID, Name: Text(t.Topic), Factor: math.MaxInt16, Leaders: make([]standby.Leader, len(t.Partitions))}
	for _, p := range t.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(topic.Leaders) {
			topic.Factor = min(topic.Factor, len(p.Replicas))
			topic.Leaders[p.Partition] = standby.Leader{ID: kafka.BrokerID(p.Leader), Epoch: kafka.LeaderEpoch(p.LeaderEpoch)}
		}
	}
	return topic
}
