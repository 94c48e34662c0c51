package api

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// oneShard keeps all groups in one shard, which responds immediately.
type oneShard struct {
	*coordinatortest.Runner[*group.Shard]
}

func (oneShard) Partition(string) int32 { return 0 }
func (oneShard) Led() []int32           { return []int32{0} }

func (s oneShard) Do(_ int32, op func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	c := s.Runner.Do(op)
	done(c.Response, c.Err)
}

// TestConsumerGroupAuthorization tests which permissions a client needs and that neither a regular
// expression nor a description reveals topics it may not describe.
func TestConsumerGroupAuthorization(t *testing.T) {
	w := newWorld(t)
	version := schema.NewFeatureLevelRecord()
	version.Name, version.FeatureLevel = metadata.GroupVersionFeature, 1
	w.apply(version)
	w.topic(1, "open", 1, 1)
	w.topic(2, "secret", 1, 1)
	c := combinedConfig(t)
	w.Config = func() *config.Broker { return c }
	var denied []string // "DESCRIBE topic"
	w.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
		return !slices.Contains(denied, a.Operation.String()+" "+a.Name)
	}
	g := &Groups{Broker: w.Broker, Shards: oneShard{coordinatortest.New(t, schema.LogGroup, w.Image(), func() *group.Shard {
		return group.New(group.Options{Config: w.Config, NewID: func() kafka.UUID { return kafka.UUID{1} }})
	})}}
	beat := func(epoch int32, names []string, regex *string) *kmsg.ConsumerGroupHeartbeatResponse {
		t.Helper()
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID, req.MemberEpoch = 1, "g", "m", epoch
		req.SubscribedTopicNames, req.SubscribedTopicRegex = names, regex
		if epoch == 0 {
			req.RebalanceTimeoutMillis, req.Topics = 1000, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		return call(w, g.ConsumerGroupHeartbeat, req, new(kmsg.ConsumerGroupHeartbeatResponse))
	}
	describe := func() kmsg.ConsumerGroupDescribeResponseGroup {
		t.Helper()
		req := kmsg.NewPtrConsumerGroupDescribeRequest()
		req.Version, req.Groups = 1, []string{"g"}
		return call(w, g.ConsumerGroupDescribe, req, new(kmsg.ConsumerGroupDescribeResponse)).Groups[0]
	}

	denied = []string{"READ g"}
	if got := beat(0, []string{"open"}, nil); got.ErrorCode != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("without READ: %d", got.ErrorCode)
	}
	denied = []string{"DESCRIBE secret"}
	if got := beat(0, []string{"open", "secret"}, nil); got.ErrorCode != kerr.TopicAuthorizationFailed.Code || got.ErrorMessage != nil {
		t.Errorf("without DESCRIBE of a topic: %+v", got)
	}
	every := ".*"
	first := beat(0, nil, &every)
	got := beat(first.MemberEpoch, nil, nil)
	if got.ErrorCode != 0 || got.Assignment == nil || len(got.Assignment.Topics) != 1 || got.Assignment.Topics[0].TopicID != topicID(1) {
		t.Errorf("a regular expression gives %+v", got)
	}
	if d := describe(); d.ErrorCode != 0 || len(d.Members) != 1 {
		t.Errorf("described as %+v", d)
	}
	denied = []string{"DESCRIBE open"}
	if d := describe(); d.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(d.Members) != 0 {
		t.Errorf("described without DESCRIBE of its topic as %+v", d)
	}
	denied = []string{"DESCRIBE g"}
	if d := describe(); d.ErrorCode != kerr.GroupAuthorizationFailed.Code {
		t.Errorf("described without DESCRIBE as %+v", d)
	}

	version.FeatureLevel = 0
	w.apply(version)
	if got := beat(0, []string{"open"}, nil); got.ErrorCode != kerr.UnsupportedVersion.Code || !strings.Contains(*got.ErrorMessage, "version") {
		t.Errorf("without group.version: %+v", got)
	}
}

func combinedConfig(t testing.TB) *config.Broker {
	t.Helper()
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "log.dirs": "/x", "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
		"controller.listener.names": "CONTROLLER", "controller.quorum.voters": "1@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	return c
}
