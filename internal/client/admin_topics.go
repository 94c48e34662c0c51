package client

import (
	"sort"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// AllTopics returns the metadata of all topics.
func (a *Admin) AllTopics() (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = nil
	req.AllowAutoTopicCreation = false
	r, err := a.Any("listTopics", req)
	if err != nil {
		return nil, err
	}
	return r.(*kmsg.MetadataResponse), nil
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
	out := map[string][]kmsg.MetadataResponseTopicPartition{}
	for _, name := range names {
		partitions, err := a.DescribeTopic(name)
		if err != nil {
			return nil, err
		}
		out[name] = partitions
	}
	return out, nil
}

// DescribeTopic returns a topic's partitions.
func (a *Admin) DescribeTopic(name string) ([]kmsg.MetadataResponseTopicPartition, error) {
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &name
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{t}, false
	r, err := a.Any("describeTopics", req)
	if err != nil {
		return nil, err
	}
	topics := r.(*kmsg.MetadataResponse).Topics
	if len(topics) == 0 {
		return nil, CodeError(kerr.UnknownTopicOrPartition.Code, nil)
	}
	if err := CodeError(topics[0].ErrorCode, nil); err != nil {
		return nil, err
	}
	return topics[0].Partitions, nil
}

// TopicsOf returns the metadata of the partitions' topics.
func (a *Admin) TopicsOf(call string, keys []kafka.TopicPartition) ([]kmsg.MetadataResponseTopic, error) {
	meta := kmsg.NewPtrMetadataRequest()
	meta.AllowAutoTopicCreation, meta.Topics = false, []kmsg.MetadataRequestTopic{}
	asked := make(map[string]bool)
	for _, k := range keys {
		if !asked[k.Topic] {
			asked[k.Topic] = true
			t := kmsg.NewMetadataRequestTopic()
			t.Topic = kmsg.StringPtr(k.Topic)
			meta.Topics = append(meta.Topics, t)
		}
	}
	r, err := a.Any(call, meta)
	if err != nil {
		return nil, err
	}
	return r.(*kmsg.MetadataResponse).Topics, nil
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
