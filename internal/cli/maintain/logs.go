package maintain

// This file has what recover-records, rewind-groups and tiered share.

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/saved"
	"github.com/highwater/highwater/internal/standby"
)

// pairStatus returns what highwater standby status shows.
func (m *maintenance) pairStatus(details bool) (*standby.Answer, error) {
	return calls.Standby.Answer(m.Admin.Any("describeCluster", calls.Standby.Request(standby.Query{Kind: standby.AskStatus, WithDetails: details})))
}

// connectToPrimary is connect, but refuses a standby. Kafka has no role, and a user may not be
// allowed to see it.
func (m *maintenance) connectToPrimary() error {
	if err := m.connect(); err != nil {
		return err
	}
	if a, err := m.pairStatus(false); err == nil && !a.State.Role.Serves() {
		return fmt.Errorf("this cluster's role is %s; name only the primary in --bootstrap-server", a.State.Role)
	}
	return nil
}

// logsOf returns the bounds of partitions, and the way to their records.
func (m *maintenance) logsOf(partitions ...kafka.TopicPartition) (map[kafka.TopicPartition]*saved.Log, error) {
	const earliest, latest = -2, -1
	logs := map[kafka.TopicPartition]*saved.Log{}
	if len(partitions) == 0 {
		return logs, nil
	}
	starts := m.Admin.ListOffsets(partitions, earliest)
	m.Admin.ReadCommitted = true
	stable := m.Admin.ListOffsets(partitions, latest)
	m.Admin.ReadCommitted = false
	ends := m.Admin.ListOffsets(partitions, latest)
	for _, tp := range partitions {
		if err := cmp.Or(starts[tp].Err, stable[tp].Err, ends[tp].Err); err != nil {
			return nil, fmt.Errorf("ask for the offsets of %v: %w", tp, err)
		}
		logs[tp] = &saved.Log{Start: starts[tp].Offset, LastStable: stable[tp].Offset, End: ends[tp].Offset, Fetch: m.Admin.NewFetcher(tp).Fetch}
	}
	return logs, nil
}

func (m *maintenance) configsOf(topic string) (map[string]string, error) {
	req, values := kmsg.NewPtrDescribeConfigsRequest(), map[string]string{}
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	resp, err := m.Admin.Any("describeConfigs", req)
	if err != nil {
		return nil, err
	}
	for _, resource := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		if err := client.CodeError(resource.ErrorCode, resource.ErrorMessage); err != nil {
			return nil, err
		}
		for _, c := range resource.Configs {
			values[c.Name] = tool.OrNull(c.Value)
		}
	}
	return values, nil
}
