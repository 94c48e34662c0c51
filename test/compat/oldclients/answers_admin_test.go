//go:build integration

package oldclients

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const appLogin = "\x00app\x00secret"

func commit(version int16, topic string, offset, timestamp int64, metadata string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: version, Group: "group", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Timestamp: timestamp, Metadata: &metadata}}}}}
}

func committed(version int16, topic string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: version, Group: "group", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
}

func commits(c *conversation) {
	topic := c.topic("committed")
	wait.For(c.t, "the coordinator", func() error {
		_, err := c.admin.FetchOffsets(c.t.Context(), "group")
		return err
	})
	for version := range int16(2) {
		c.ask("without a timestamp", commit(version, topic, 7, -1, "note"))
		c.ask("that offset", committed(version, topic))
		c.ask("with a timestamp", commit(version, topic, 8, time.Now().UnixMilli(), ""))
		c.ask("too much metadata", commit(version, topic, 9, -1, strings.Repeat("x", 5000)))
		c.ask("an unknown topic", commit(version, "unknown", 9, -1, ""))
		c.ask("the last offset", committed(1, topic))
	}
	stranger := commit(1, topic, 9, -1, "")
	stranger.Generation, stranger.MemberID = 3, "stranger"
	c.ask("an unknown member", stranger)
}

func createTopics(version int16, topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	req := peer.CreateTopics(topics...)
	req.Version = version
	return req
}

func describeConfigs(kind kmsg.ConfigResourceType, name string, keys ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}}}
}

func topics(c *conversation) {
	for version := range int16(2) {
		name := fmt.Sprint("created-", version)
		c.ask("new", createTopics(version, peer.NewTopic(name, 2, 1, "segment.ms=5000000")))
		c.ask("again", createTopics(version, peer.NewTopic(name, 2, 1)))
		c.ask("defaults", createTopics(version, peer.NewTopic(name+"-defaults", -1, -1)))
		c.ask("no partitions", createTopics(version, peer.NewTopic("none", 0, 1)))
		c.ask("an unknown key", createTopics(version, peer.NewTopic("none", 1, 1, "no.such.key=1")))
	}
	trial := createTopics(1, peer.NewTopic("tried", 1, 1))
	trial.ValidateOnly = true
	c.ask("only validated", trial)
	c.Settle()
	c.ask("a topic", describeConfigs(kmsg.ConfigResourceTypeTopic, "created-0", "segment.ms", "retention.ms", "cleanup.policy"))
	c.ask("a broker", describeConfigs(kmsg.ConfigResourceTypeBroker, "1", "node.id", "num.io.threads", "delegation.token.secret.key"))
	c.ask("an unknown topic", describeConfigs(kmsg.ConfigResourceTypeTopic, "tried"))
	c.ask("one known, one unknown", &kmsg.DeleteTopicsRequest{TopicNames: []string{"created-0", "tried"}, TimeoutMillis: 60_000})
}

func replicas(c *conversation) {
	topic := c.topic("replica")
	c.call(produce(2, topic, threeMessages(1)))
	for _, topic := range []string{topic, "unknown"} {
		for version := range int16(2) {
			for epoch := range int32(2) {
				c.ask(fmt.Sprint(topic, ", epoch ", epoch), &kmsg.OffsetForLeaderEpochRequest{Version: version, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
					{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{LeaderEpoch: epoch}}}}})
			}
		}
		c.ask(topic, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}})
		for _, dir := range []string{c.Nodes[0].Data(), "/nowhere"} {
			c.ask(topic, &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{
				{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: []int32{0}}}}}})
		}
		c.ask(topic, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{
			{ProducerID: 7777, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}}}}})
	}
}

func acls(c *conversation) {
	topic := c.topic("guarded")
	tryAsApp := func(what string) {
		c.Settle()
		c.login = appLogin
		c.ask(what, produce(0, topic, threeMessages(0)))
		c.ask(what, fetch(0, 2, plenty, topic))
		c.ask(what, listOffset(topic, -1, 1))
		c.ask(what, commit(1, topic, 1, -1, ""))
		c.ask(what, createTopics(0, peer.NewTopic("forbidden", 1, 1)))
		c.ask(what, &kmsg.DeleteTopicsRequest{TopicNames: []string{"forbidden"}, TimeoutMillis: 60_000})
		c.login = ""
	}
	allow := func(version int16, name string, pattern kmsg.ACLResourcePatternType) {
		c.ask(name, &kmsg.CreateACLsRequest{Version: version, Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: pattern, Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow}}})
	}
	describe := func(version int16) {
		c.ask("all", &kmsg.DescribeACLsRequest{Version: version, ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny})
	}
	tryAsApp("without an ACL")
	allow(0, topic, kmsg.ACLResourcePatternTypeLiteral)
	allow(1, "prefix", kmsg.ACLResourcePatternTypePrefixed)
	tryAsApp("with an ACL for the topic")
	describe(0)
	c.ask("all", &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{
		{ResourceType: kmsg.ACLResourceTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}})
	c.Settle()
	describe(1)
	c.login = "\x00app\x00wrong"
	c.ask("a wrong password", listOffset(topic, -1, 1))
}

func tokens(c *conversation) {
	c.varying = []string{"IssueTimestamp", "ExpiryTimestamp", "MaxTimestamp", "TokenID", "HMAC"}
	create := &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: -1}
	c.ask("without a login", create)
	c.login = appLogin
	token, answered := c.ask("new", create).(*kmsg.CreateDelegationTokenResponse)
	if !answered {
		c.t.Fatal("the node has closed the connection")
	}
	wait.Until(c.t, "the token", func() bool {
		return len(c.call(&kmsg.DescribeDelegationTokenRequest{Version: 1}).(*kmsg.DescribeDelegationTokenResponse).TokenDetails) > 0
	})
	c.ask("all", &kmsg.DescribeDelegationTokenRequest{})
	c.ask("known", &kmsg.RenewDelegationTokenRequest{HMAC: token.HMAC, RenewTimeMillis: -1})
	c.ask("unknown", &kmsg.RenewDelegationTokenRequest{HMAC: []byte("unknown"), RenewTimeMillis: -1})
	c.ask("known", &kmsg.ExpireDelegationTokenRequest{HMAC: token.HMAC, ExpiryPeriodMillis: -1})
}
