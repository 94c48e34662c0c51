package client

import (
	"cmp"
	"slices"
	"sort"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// AllTopics returns the metadata of all topics.
func (a *Admin) AllTopics() (*kmsg.MetadataResponse, error) {
	return a.Metadata("listTopics", LookUpAllTopics())
}

// TopicNames returns the names of all topics, including internal ones.
func (a *Admin) TopicNames() ([]string, error) {
	resp, err := a.AllTopics()
	if err != nil {
		return nil, err
	}
	var out []string
	for _, t := range resp.Topics {
		if t.Topic != nil {
			out = append(out, *t.Topic)
		}
	}
	sort.Strings(out)
	return out, nil
}

// TopicPartitions returns the partitions of each topic. The error names the first topic that
// failed.
func (a *Admin) TopicPartitions(names []string) (map[string][]kmsg.MetadataResponseTopicPartition, error) {
	out, described := map[string][]kmsg.MetadataResponseTopicPartition{}, a.DescribeTopics(names)
	for _, name := range names {
		if err := described[name].Err; err != nil {
			return nil, err
		}
		out[name] = described[name].Partitions
	}
	return out, nil
}

// TopicResult is a topic's partitions in order, or why they are unknown.
type TopicResult struct {
	Partitions []kmsg.MetadataResponseTopicPartition
	Err        error
}

// DescribeTopics returns a result for each topic, from one request.
func (a *Admin) DescribeTopics(names []string) map[string]TopicResult {
	if len(names) == 0 {
		return nil
	}
	keys := make([]kafka.TopicPartition, len(names))
	for i, name := range names {
		keys[i].Topic = name
	}
	topics, err := a.TopicsOf("describeTopics", keys)
	if err == nil {
		err = CodeError(kerr.UnknownTopicOrPartition.Code, nil) // for those that the response leaves out
	}
	out := make(map[string]TopicResult, len(names))
	for _, name := range names {
		out[name] = TopicResult{Err: err}
	}
	for _, t := range topics {
		if t.Topic != nil {
			slices.SortFunc(t.Partitions, func(p, q kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(p.Partition, q.Partition) })
			out[*t.Topic] = TopicResult{t.Partitions, ErrorOf(CodeError(t.ErrorCode, nil))}
		}
	}
	return out
}

// DescribeTopic returns a topic's partitions.
func (a *Admin) DescribeTopic(name string) ([]kmsg.MetadataResponseTopicPartition, error) {
	t := a.DescribeTopics([]string{name})[name]
	return t.Partitions, t.Err
}

// TopicsOf returns the metadata of the partitions' topics.
func (a *Admin) TopicsOf(call string, keys []kafka.TopicPartition) ([]kmsg.MetadataResponseTopic, error) {
	var names []string
	asked := make(map[string]bool)
	for _, k := range keys {
		if !asked[k.Topic] {
			asked[k.Topic], names = true, append(names, k.Topic)
		}
	}
	resp, err := a.Metadata(call, LookUpTopics(names...))
	if err != nil {
		return nil, err
	}
	return resp.Topics, nil
}

// UnknownPartitions returns the partitions that don't exist. It skips topics with other errors.
func (a *Admin) UnknownPartitions(call string, keys []kafka.TopicPartition) (unknown []kafka.TopicPartition, err error) {
	topics, err := a.TopicsOf(call, keys)
	count := map[string]int{}
	for _, t := range topics {
		if t.Topic != nil && (t.ErrorCode == 0 || t.ErrorCode == kerr.UnknownTopicOrPartition.Code) {
			count[*t.Topic] = len(t.Partitions)
		}
	}
	for _, k := range keys {
		if n, ok := count[k.Topic]; ok && int(k.Partition) >= n {
			unknown = append(unknown, k)
		}
	}
	return unknown, err
}

// DeleteTopics deletes topics and returns the first error.
func (a *Admin) DeleteTopics(names []string) error {
	if len(names) == 0 {
		return nil
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = a.RequestTimeoutMillis()
	req.TopicNames = names // for versions up to 5
	for _, n := range names {
		rt := kmsg.NewDeleteTopicsRequestTopic()
		rt.Topic = kmsg.StringPtr(n)
		req.Topics = append(req.Topics, rt)
	}
	r, err := a.Controller("deleteTopics", req)
	if err != nil {
		return err
	}
	for _, res := range r.(*kmsg.DeleteTopicsResponse).Topics {
		if err := CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}
