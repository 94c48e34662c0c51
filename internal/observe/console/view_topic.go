package console

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

type topicPage struct {
	Configs []configRow `json:"configs"`
	Note    string      `json:"note"` // why the configs are missing
	// Denied lists which of Read and Write the user lacks. ACLs has those that match the topic.
	Denied []string   `json:"denied"`
	ACLs   [][]string `json:"acls"`
}

type configRow struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Own   bool   `json:"own"` // set for this topic
}

// partitionDetail is what only the page of a partition's topic shows.
type partitionDetail struct {
	Epoch int32  `json:"epoch"`
	Start *int64 `json:"start"`
	End   *int64 `json:"end"` // the high watermark
	// Ends has the log end offset of each replica.
	Ends []*int64          `json:"ends"`
	Why  []string          `json:"why"`
	Tier *clusterview.Tier `json:"tier,omitempty"`
}

// describeTopic adds the details to the partitions of one topic, and reads its configs.
func describeTopic(k *connection, d *diagnosis, rows []partitionRow) *topicPage {
	name, l := rows[0].Topic, d.layout(k)
	var keys []kafka.TopicPartition
	hosted := map[int32][]kafka.TopicPartition{} // a broker answers for any other one with an error
	for _, row := range rows {
		key := kafka.TopicPartition{Topic: row.Topic, Partition: row.Partition}
		keys = append(keys, key)
		for _, id := range row.Replicas {
			hosted[int32(id)] = append(hosted[int32(id)], key)
		}
	}
	type replica struct {
		kafka.TopicPartition
		broker int32
	}
	type logEnd struct {
		replica
		offset int64
	}
	answers, _ := askAll(l, func(id int32, link *kgo.Broker) (found []logEnd, _ error) {
		for key, offset := range k.Offsets(link, hosted[id], client.DebuggingReplica, latest) {
			found = append(found, logEnd{replica{key, id}, offset})
		}
		return found, nil
	})
	logEnds := map[replica]int64{}
	for _, a := range answers {
		logEnds[a.replica] = a.offset
	}
	starts, ends := l.offsets(keys, earliest), l.offsets(keys, latest)
	for i, key := range keys {
		p, _ := d.Partition(key)
		detail := &partitionDetail{Epoch: p.LeaderEpoch, Start: known(starts, key), End: known(ends, key), Why: d.why(key), Tier: d.Tiers[key]}
		for _, id := range rows[i].Replicas {
			detail.Ends = append(detail.Ends, known(logEnds, replica{key, int32(id)}))
		}
		rows[i].partitionDetail = detail
	}
	configs, err := topicConfigs(k, name)
	page := &topicPage{Configs: list(configs), Denied: deniedOperations(k, name), ACLs: list(matchingACLs(k, name))}
	if err != nil {
		page.Note = err.Error()
	}
	return page
}

// deniedOperations asks a broker what the user may do with a topic. An error only means less
// evidence.
func deniedOperations(k *connection, name string) []string {
	allowed, err := allowedOnTopic(k, name)
	denied := []string{}
	for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite} {
		if err == nil && allowed&(1<<op) == 0 {
			denied = append(denied, strings.ToLower(op.String()))
		}
	}
	return denied
}

// matchingACLs returns nil if the user may not see them.
func matchingACLs(k *connection, name string) [][]string {
	if k.target.NoAuthorizer {
		return nil
	}
	r, err := k.Admin.Any("describeAcls", &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name,
		ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	if err != nil {
		return nil
	}
	rows, _ := aclRows(r)
	slices.SortFunc(rows, slices.Compare)
	return rows
}

// why explains the state of a partition.
func (d *diagnosis) why(key kafka.TopicPartition) []string {
	p, _ := d.Partition(key)
	lines, s := []string{}, d.state(p)
	if s == healthy || (s == unknown && d.outdated) {
		return lines
	} else if s == refusingWrites {
		lines = append(lines, d.shortage(p))
	}
	for _, f := range d.findings {
		if slices.Contains(d.OutOfSync(p), f.Broker) {
			lines = append(lines, findingText(f))
		}
	}
	return lines
}

func topicConfigs(k *connection, name string) ([]configRow, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}
	r, err := k.Admin.Any("describeConfigs", req)
	if err != nil {
		return nil, err
	}
	rows := []configRow{}
	for _, resource := range r.(*kmsg.DescribeConfigsResponse).Resources {
		if err := codeError(resource.ErrorCode, resource.ErrorMessage); err != nil {
			return nil, err
		}
		for _, c := range resource.Configs {
			rows = append(rows, configRow{c.Name, text(c.Value), c.Source == kmsg.ConfigSourceDynamicTopicConfig})
		}
	}
	slices.SortFunc(rows, func(a, b configRow) int { return cmp.Or(first(a.Own, b.Own), cmp.Compare(a.Name, b.Name)) })
	return rows, nil
}
