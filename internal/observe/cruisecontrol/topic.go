package cruisecontrol

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// topic describes the topic with the reports. A count below 1 means the cluster's default.
type topic struct {
	name                string
	partitions          int32
	replicas            int16
	minISR, retentionMS int64
}

var errNoResult = errors.New("the response has no result for the topic")

func (t topic) create(ctx context.Context, cl kmsg.Requestor) error {
	configs := []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("delete")}, {Name: "retention.ms", Value: new(fmt.Sprint(t.retentionMS))}}
	if t.minISR > 0 {
		configs = append(configs, kmsg.CreateTopicsRequestTopicConfig{Name: "min.insync.replicas", Value: new(fmt.Sprint(t.minISR))})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: t.name, NumPartitions: cmp.Or(t.partitions, -1), ReplicationFactor: cmp.Or(t.replicas, -1), Configs: configs}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil || len(resp.Topics) != 1 {
		return cmp.Or(err, errNoResult)
	}
	return kerr.ForCode(resp.Topics[0].ErrorCode)
}

// update gives an existing topic its retention and its partitions. Cruise Control's reporter only
// does that if both counts are set.
func (t topic) update(ctx context.Context, cl kmsg.Requestor) error {
	if t.partitions < 1 || t.replicas < 1 {
		return nil
	}
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("delete")}, {Name: "retention.ms", Value: new(fmt.Sprint(t.retentionMS))}}}}
	altered, err := alter.RequestWith(ctx, cl)
	if err != nil || len(altered.Resources) != 1 {
		return cmp.Or(err, errNoResult)
	}
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: t.name, Count: t.partitions}}
	grown, err := grow.RequestWith(ctx, cl)
	if err != nil || len(grown.Topics) != 1 {
		return cmp.Or(err, errNoResult)
	}
	if code := grown.Topics[0].ErrorCode; code != kerr.InvalidPartitions.Code { // it has enough
		err = kerr.ForCode(code)
	}
	return cmp.Or(kerr.ForCode(altered.Resources[0].ErrorCode), err)
}
