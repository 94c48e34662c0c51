//go:build integration

package extremes

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

// role is a kind of client, with its requests. A request that is listed twice comes twice as often.
// The first one must succeed before the others can.
type role struct {
	name       string
	controller bool // it talks to the controller's listener
	requests   []kmsg.Key
}

var roles = []role{
	{"classic", false, []kmsg.Key{kmsg.JoinGroup, kmsg.JoinGroup, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.SyncGroup, kmsg.SyncGroup,
		kmsg.Heartbeat, kmsg.OffsetCommit, kmsg.OffsetFetch, kmsg.LeaveGroup}},
	{"consumer", false, []kmsg.Key{kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat, kmsg.ConsumerGroupHeartbeat,
		kmsg.OffsetCommit, kmsg.OffsetFetch}},
	{"streams", false, []kmsg.Key{kmsg.StreamsGroupHeartbeat, kmsg.StreamsGroupHeartbeat, kmsg.StreamsGroupHeartbeat,
		kmsg.StreamsGroupHeartbeat, kmsg.OffsetCommit, kmsg.StreamsGroupDescribe, kmsg.StreamsGroupTopologyDescriptionUpdate}},
	{"share", false, []kmsg.Key{kmsg.ShareGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.ShareFetch, kmsg.ShareFetch, kmsg.ShareAcknowledge}},
	{"producer", false, []kmsg.Key{kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn,
		kmsg.TxnOffsetCommit, kmsg.EndTxn, kmsg.WriteTxnMarkers, kmsg.DescribeTransactions, kmsg.DescribeProducers}},
	{"operator", false, []kmsg.Key{kmsg.FindCoordinator, kmsg.ListGroups, kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe,
		kmsg.ShareGroupDescribe, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.OffsetCommit, kmsg.ListTransactions,
		kmsg.DescribeShareGroupOffsets, kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets}},
	{"leader", false, []kmsg.Key{kmsg.InitializeShareGroupState, kmsg.ReadShareGroupState, kmsg.WriteShareGroupState,
		kmsg.WriteShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary}},
	{"admin", false, []kmsg.Key{kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs,
		kmsg.IncrementalAlterConfigs, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
		kmsg.UpdateFeatures, kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.ListPartitionReassignments}},
	{"broker", true, []kmsg.Key{kmsg.BrokerRegistration, kmsg.BrokerHeartbeat, kmsg.BrokerHeartbeat, kmsg.BrokerHeartbeat, kmsg.AlterPartition,
		kmsg.AlterPartition, kmsg.AllocateProducerIDs, kmsg.AssignReplicasToDirs, kmsg.ControllerRegistration, kmsg.UnregisterBroker}},
}

// client is the state of one client. It learns from each response what to send next.
type client struct {
	role
	world *world
	r     *rand.Rand

	mu       sync.Mutex
	started  bool // the first request of its role has succeeded
	group    string
	member   string
	instance any // a string, or none
	epoch    int32
	others   []string // the members of its classic group
	assigns  bool     // the member ids that follow in this request are those of others
	session  int32    // the epoch of its share session
	offset   int64    // of the last record that it has acquired
	name     string   // its transactional id
	producer [2]int64 // id and epoch
	broker   [2]int64 // id and epoch
	topic    string   // the resource whose configs it changes
}

// begin makes the client a new process.
func (c *client) begin() {
	kind := c.role.name
	if kind == "classic" || kind == "consumer" {
		kind = "mixed" // so that groups change their protocol
	}
	if c.r.IntN(10) == 0 || slices.Contains([]string{"operator", "producer", "admin", "leader"}, kind) {
		kind = pick(c.r, "mixed", "streams", "share")
	}
	c.group, c.member, c.epoch, c.session = fmt.Sprint(kind, c.r.IntN(groupsOfAKind)), "", 0, 0
	if c.role.name != "classic" {
		c.member = fmt.Sprint("m", c.r.IntN(20)) // so that some clients have the same id
	}
	c.started = false
	c.instance = pick[any](c.r, none{}, none{}, fmt.Sprint("i", c.r.IntN(3)))
	c.name, c.producer = fmt.Sprint("x", c.r.IntN(50)), [2]int64{-1, -1}
	c.broker = [2]int64{int64(10 + c.r.IntN(8)), -1}
}

const groupsOfAKind = 30

// next returns the client's next request and client id.
func (c *client) next() (kmsg.Request, string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.group == "" || c.r.IntN(60) == 0 {
		c.begin()
	}
	req := pick(c.r, c.requests...).Request()
	if !c.started && c.r.IntN(2) == 0 {
		req = c.requests[0].Request()
	}
	f := c.fill(req, pick(c.r, 0, 0, 0.03, 0.1, 0.3))
	versions := c.world.versions[req.Key()]
	req.SetVersion(pick(c.r, versions[1], versions[0]+int16(c.r.IntN(int(versions[1]-versions[0])+1))))
	c.world.spare(req)
	id := "extremes"
	if f.extreme() {
		id = f.spoiled(id)
	}
	return req, id
}

// fill sets the fields of a request. Each gets an extreme value with the given probability.
func (c *client) fill(req kmsg.Request, odds float64) *filler {
	f := &filler{r: c.r, odds: odds}
	f.usual = func(field string, t reflect.Type) any { return c.usual(f, kmsg.Key(req.Key()), field, t) }
	c.assigns = false
	f.fill(reflect.ValueOf(req).Elem(), "")
	return f
}

// usual returns what a good client would put into a field of a request.
func (c *client) usual(f *filler, key kmsg.Key, field string, t reflect.Type) any {
	if v := c.usualForCluster(key, field); v != nil {
		return v
	}
	list, joins := t.Kind() == reflect.Slice, c.epoch == 0
	switch field {
	case "Group", "GroupID", "Groups", "GroupIDs", "CoordinatorKey", "CoordinatorKeys":
		return c.group
	case "MemberID":
		if c.assigns && len(c.others) > 0 {
			return pick(c.r, c.others...)
		}
		return c.member
	case "GroupAssignment":
		c.assigns = true
	case "InstanceID":
		return c.instance
	case "Generation", "MemberEpoch":
		if c.role.name == "operator" || c.role.name == "producer" {
			return -1
		}
		return c.epoch
	case "SessionTimeoutMillis", "RebalanceTimeoutMillis", "TransactionTimeoutMillis":
		return pick(c.r, 20, 100, 300, 1000)
	case "ProtocolType":
		return "consumer"
	case "Name", "Protocol":
		return "range"
	case "Metadata":
		if !list {
			return "text"
		}
		var m kmsg.ConsumerMemberMetadata
		f.fill(reflect.ValueOf(&m).Elem(), "")
		m.Version = int16(c.r.IntN(4))
		return m.AppendTo(nil)
	case "MemberAssignment":
		var a kmsg.ConsumerMemberAssignment
		f.fill(reflect.ValueOf(&a).Elem(), "")
		return a.AppendTo(nil)
	case "Topics":
		if key == kmsg.ConsumerGroupHeartbeat && joins {
			return some(0)
		}
		return c.anyTopic()
	case "Topic", "SubscribedTopicNames", "TopicNames":
		if key == kmsg.StreamsGroupHeartbeat {
			return c.group + "-changelog"
		}
		return c.anyTopic()
	case "SourceTopics":
		if t.Kind() == reflect.String {
			return "t0"
		}
	case "TopicID":
		return c.world.topicID(c.anyTopic())
	case "Partition", "Partitions":
		return pick(c.r, 0, 0, 1, 2)
	case "SubscribedTopicRegex":
		return pick[any](c.r, none{}, none{}, none{}, none{}, "t.*")
	case "ServerAssignor":
		return pick[any](c.r, none{}, "uniform", "range")
	case "Topology":
		if !joins {
			return none{}
		}
		return true
	case "Subtopologies":
		return some(1)
	case "ActiveTasks", "StandbyTasks", "WarmupTasks":
		if joins || field != "ActiveTasks" {
			return some(0)
		}
	case "SourceTopicRegex", "RepartitionSinkTopics", "RepartitionSourceTopics", "CopartitionGroups", "ForgottenTopicsData", "StatesFilter",
		"TypesFilter", "StateFilters", "ProducerIDFilters", "Configs":
		if list {
			return some(0)
		}
	case "TaskOffsets", "TaskEndOffsets":
		return pick[any](c.r, none{}, none{}, some(1))
	case "SubtopologyID", "ProcessID", "Key", "Value":
		return "0"
	case "ShareSessionEpoch":
		return c.session
	case "MaxBytes", "MaxRecords", "BatchSize", "PartitionMaxBytes":
		return 5
	case "AcknowledgementBatches":
		return some(min(c.session, 1))
	case "AcknowledgeTypes":
		if list {
			return some(1)
		}
		return c.r.IntN(4)
	case "FirstOffset", "LastOffset", "StartOffset", "Offset":
		if c.role.name == "share" {
			return c.offset
		}
		return c.r.IntN(20)
	case "DeliveryState":
		return pick(c.r, 0, 2, 4)
	case "StateEpoch", "LeaderEpoch", "PartitionEpoch", "DeliveryCount":
		return pick(c.r, 0, 0, 1, 2)
	case "TransactionalID", "TransactionalIDs":
		return c.name
	case "ProducerID":
		return c.producer[0]
	case "ProducerEpoch":
		return c.producer[1]
	case "Commit", "Committed", "RequireStable", "VerifyOnly":
		return c.r.IntN(2) == 0
	}
	return nil
}

// anyTopic returns the name of a topic. The administrators create and delete those that begin with
// c. The internal ones are named too, because some requests don't check what they write to.
func (c *client) anyTopic() string {
	if c.role.name == "admin" || c.role.name == "broker" || c.r.IntN(10) == 0 {
		return fmt.Sprint("c", c.r.IntN(4))
	}
	if c.r.IntN(30) == 0 {
		return pick(c.r, internalTopics...)
	}
	return pick(c.r, "t0", "t0", "t1")
}

var (
	topicConfigs = []string{"retention.ms", "retention.bytes", "segment.ms", "segment.jitter.ms", "segment.bytes", "segment.index.bytes",
		"index.interval.bytes", "min.insync.replicas", "flush.ms", "flush.messages", "max.message.bytes", "min.cleanable.dirty.ratio",
		"max.compaction.lag.ms", "file.delete.delay.ms", "cleanup.policy", "leader.replication.throttled.replicas"}
	groupConfigs = []string{"consumer.session.timeout.ms", "consumer.heartbeat.interval.ms", "share.record.lock.duration.ms",
		"share.auto.offset.reset", "streams.num.standby.replicas", "streams.initial.rebalance.delay.ms"}
)

// usualForCluster is usual for the fields that only the controller's requests have.
func (c *client) usualForCluster(key kmsg.Key, field string) any {
	switch key {
	case kmsg.CreateTopics, kmsg.CreatePartitions, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs:
		group := key != kmsg.CreateTopics && c.topic == c.group
		switch field {
		case "Resources":
			c.topic = pick(c.r, c.group, c.anyTopic())
		case "ResourceType":
			return map[bool]kmsg.ConfigResourceType{false: kmsg.ConfigResourceTypeTopic, true: kmsg.ConfigResourceTypeGroupConfig}[group]
		case "ResourceName":
			return c.topic
		case "NumPartitions", "Count":
			return 1 + c.r.IntN(4)
		case "ReplicationFactor":
			return 1 + c.r.IntN(2)
		case "ReplicaAssignment", "Assignment":
			return none{}
		case "Configs":
			return some(c.r.IntN(2))
		case "Name":
			return pick(c.r, map[bool][]string{false: topicConfigs, true: groupConfigs}[group]...)
		case "Value":
			return pick(c.r, "1", "2000000", "2147483647", "9223372036854775807")
		}
	case kmsg.CreateACLs, kmsg.DeleteACLs:
		return map[string]any{"ResourceType": kmsg.ACLResourceTypeTopic, "ResourceName": c.anyTopic(), "Principal": "User:ann", "Host": "*",
			"ResourcePatternType": kmsg.ACLResourcePatternTypeLiteral, "Operation": kmsg.ACLOperationRead, "PermissionType": kmsg.ACLPermissionTypeAllow}[field]
	case kmsg.AlterClientQuotas:
		return map[string]any{"Entity": some(1), "Type": pick(c.r, "user", "client-id"), "Name": "ann", "Value": 1000.0,
			"Key": pick(c.r, "producer_byte_rate", "request_percentage", "controller_mutation_rate")}[field]
	case kmsg.AlterUserSCRAMCredentials:
		return map[string]any{"Deletions": some(c.r.IntN(2)), "Name": fmt.Sprint("u", c.r.IntN(9)), "Mechanism": 1, "Iterations": 4096,
			"Salt": []byte("salt"), "SaltedPassword": make([]byte, 32)}[field]
	}
	switch field {
	case "TimeoutMillis":
		return 30_000
	case "Feature":
		return pick(c.r, "metadata.version", "group.version", "kraft.version")
	case "UpgradeType", "MaxVersionLevel":
		return 1
	case "Replicas", "NewISR":
		return pick(c.r, nodeID, 10, 11)
	case "BrokerID", "ControllerID":
		return c.broker[0]
	case "BrokerEpoch", "CurrentMetadataOffset":
		return c.broker[1]
	case "ClusterID":
		return peer.DefaultClusterID
	case "IncarnationID", "LogDirs", "ID":
		return [16]byte{0: 1, 15: byte(c.broker[0])}
	case "OfflineLogDirs", "CordonedLogDirs":
		return pick[any](c.r, none{}, none{}, none{}, [16]byte{0: 1, 15: byte(c.broker[0])})
	case "Listeners", "Features":
		return some(c.r.IntN(2))
	}
	return nil
}

// learn takes the ids and epochs from a response.
func (c *client) learn(resp kmsg.Response) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = c.started || (resp.Key() == c.requests[0].Int16() && succeeded(reflect.ValueOf(resp)))
	epoch := func(code int16, epoch int32) {
		if code == 0 || code == kerr.UnknownMemberID.Code || code == kerr.FencedMemberEpoch.Code {
			c.epoch = max(epoch, 0)
		}
	}
	session := func(code int16) {
		if code == 0 {
			c.session++
		} else if code != kerr.InvalidRequest.Code {
			c.session = 0
		}
	}
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		switch r.ErrorCode {
		case 0, kerr.MemberIDRequired.Code:
			c.member, c.epoch, c.others = r.MemberID, r.Generation, nil
		case kerr.UnknownMemberID.Code, kerr.FencedInstanceID.Code:
			c.member = ""
		}
		for _, m := range r.Members {
			c.others = append(c.others, m.MemberID)
		}
	case *kmsg.SyncGroupResponse:
		c.started = c.started && r.ErrorCode != kerr.RebalanceInProgress.Code && r.ErrorCode != kerr.UnknownMemberID.Code
	case *kmsg.ConsumerGroupHeartbeatResponse:
		epoch(r.ErrorCode, r.MemberEpoch)
	case *kmsg.StreamsGroupHeartbeatResponse:
		epoch(r.ErrorCode, r.MemberEpoch)
	case *kmsg.ShareGroupHeartbeatResponse:
		epoch(r.ErrorCode, r.MemberEpoch)
	case *kmsg.ShareAcknowledgeResponse:
		session(r.ErrorCode)
	case *kmsg.ShareFetchResponse:
		session(r.ErrorCode)
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				for _, a := range p.AcquiredRecords {
					c.offset = a.FirstOffset
				}
			}
		}
	case *kmsg.InitProducerIDResponse:
		if r.ErrorCode == 0 {
			c.producer = [2]int64{r.ProducerID, int64(r.ProducerEpoch)}
		}
	case *kmsg.EndTxnResponse:
		if r.ErrorCode == 0 && r.Version >= 5 {
			c.producer = [2]int64{r.ProducerID, int64(r.ProducerEpoch)}
		}
	case *kmsg.BrokerRegistrationResponse:
		if r.ErrorCode == 0 {
			c.broker[1] = r.BrokerEpoch
		}
	case *kmsg.CreateTopicsResponse:
		for _, t := range r.Topics {
			if t.ErrorCode == 0 && t.TopicID != [16]byte{} {
				c.world.topics.Store(t.Topic, t.TopicID)
			}
		}
	}
}
