package client

// This file builds the requests of the common lookups. Admin sends them as Kafka's AdminClient
// does. The console and MirrorMaker send them over their own connections, and go on with the
// brokers that answer.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// LookUpTopics returns the Metadata request for the brokers and for these topics, which may be
// none. It creates no topic.
func LookUpTopics(names ...string) *kmsg.MetadataRequest {
	req := LookUpAllTopics()
	req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	for i, name := range names {
		req.Topics[i].Topic = &name
	}
	return req
}

// LookUpAllTopics returns the Metadata request for the brokers and all topics.
func LookUpAllTopics() *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	return req
}

// LookUpOffsets returns a consumer's request for the offsets of partitions at a timestamp.
func LookUpOffsets(partitions []kafka.TopicPartition, timestamp int64, readCommitted bool) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	if readCommitted {
		req.IsolationLevel = 1
	}
	ByTopic(partitions, func(topic string, ids []int32) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, id := range ids {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp, p.CurrentLeaderEpoch = id, timestamp, -1
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	})
	return req
}

// LookUpCommits returns the request for all committed offsets of groups.
func LookUpCommits(groups ...string) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, id := range groups {
		req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: id, MemberEpoch: -1})
	}
	return req
}

// Metadata sends a request of LookUpTopics or LookUpAllTopics to any broker.
func (a *Admin) Metadata(call string, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error) {
	resp, err := a.Any(call, req)
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.MetadataResponse), nil
}
