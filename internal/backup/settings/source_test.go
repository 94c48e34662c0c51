package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

const plain = "org.apache.kafka.common.security.plain.PlainLoginModule required "

func login(t *testing.T, c *highwatertest.Cluster, user string) Source {
	l, err := backuploop.NewLogin(map[string]string{
		"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": fmt.Sprintf(`%s username=%q password="hush";`, plain, user),
	}, nil)
	must.Succeed(t, err)
	n := backuploop.NewNetwork(t.Context(), l, "")
	t.Cleanup(func() { n.Close(); l.Close() })
	return Source{n, []describe.Broker{{ID: 1, Address: c.Brokers()[0]}}}
}

// startSource has three users. root may do everything, most all but ClusterAction and one prefix,
// and few may only describe the topic state.
func startSource(t *testing.T) (*highwatertest.Cluster, []describe.Topic) {
	set := highwatertest.Property
	c := highwatertest.Start(t,
		set("listener.security.protocol.map", "CLIENT:SASL_PLAINTEXT"), set("sasl.enabled.mechanisms", "PLAIN"),
		set("listener.name.client.plain.sasl.jaas.config", plain+`user_root="hush" user_most="hush" user_few="hush";`),
		set("authorizer.class.name", config.StandardAuthorizer), set("super.users", "User:ANONYMOUS;User:root"),
		set("log.retention.hours", "1"), set("offsets.topic.num.partitions", "1"), set("delegation.token.secret.key", "hush"),
		highwatertest.Topic("orders", 1), highwatertest.Topic("state", 1, highwatertest.Config("cleanup.policy", "compact")))
	root := login(t, c, "root")
	r := root.reader(root.Brokers[0])
	alter := func(kind kmsg.ConfigResourceType, name, key, value string) {
		resp := describe.Call[*kmsg.IncrementalAlterConfigsResponse](r, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}},
		}}})
		must.Succeed(t, r.Err)
		must.Succeed(t, kerr.ForCode(resp.Resources[0].ErrorCode))
	}
	acl := func(user string, permission kmsg.ACLPermissionType, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType) {
		describe.Call[kmsg.Response](r, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
			Principal: "User:" + user, PermissionType: permission, Operation: op, ResourceType: kind, ResourceName: name, ResourcePatternType: pattern, Host: "*",
		}}})
	}
	alter(kmsg.ConfigResourceTypeBroker, "", "log.retention.bytes", "7000000")
	alter(kmsg.ConfigResourceTypeBroker, "1", "listener.name.client.ssl.key.password", "hush")
	alter(kmsg.ConfigResourceTypeGroupConfig, "billing", "share.auto.offset.reset", "earliest")
	alter(kmsg.ConfigResourceTypeClientMetrics, "all", "interval.ms", "5000")
	describe.Call[kmsg.Response](r, kmsg.NewPtrCreateDelegationTokenRequest())
	describe.Call[kmsg.Response](r, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: "ann", Mechanism: 1, Iterations: 4096, Salt: []byte("salt"), SaltedPassword: make([]byte, 32),
	}}})
	const allow, literal = kmsg.ACLPermissionTypeAllow, kmsg.ACLResourcePatternTypeLiteral
	for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs} {
		acl("most", allow, op, kmsg.ACLResourceTypeCluster, "kafka-cluster", literal)
		acl("most", allow, op, kmsg.ACLResourceTypeTopic, "*", literal)
		acl("few", allow, op, kmsg.ACLResourceTypeTopic, "state", literal)
	}
	acl("most", kmsg.ACLPermissionTypeDeny, kmsg.ACLOperationAll, kmsg.ACLResourceTypeTopic, "hr.", kmsg.ACLResourcePatternTypePrefixed)
	wait.Equal(t, 7, func() int { all, _ := r.ACLs(); return len(all) })

	var topics []describe.Topic
	for _, name := range []string{"orders", "state"} {
		m := describe.Call[*kmsg.MetadataResponse](r, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
		topics = append(topics, describe.Topic{ID: m.Topics[0].TopicID, Name: name, Leaders: make([]describe.Leader, 1)})
	}
	wait.For(t, "a commit", func() error {
		describe.Call[kmsg.Response](r, &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"billing"}})
		resp := describe.Call[*kmsg.OffsetCommitResponse](r, &kmsg.OffsetCommitRequest{Group: "billing", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "orders", TopicID: topics[0].ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5, Metadata: new("m")}},
		}}})
		return kerr.ForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	return c, topics
}

func denied(text string, names ...string) backup.Lack {
	return backup.Lack{Kind: backup.Denied, Text: text, Names: names}
}

// failing fails one request.
type failing struct {
	backup.Network
	left int
}

func (f *failing) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	f.left--
	if f.left == 0 {
		return nil, errors.New("lost")
	}
	return f.Network.Request(address, req, timeout)
}

// leaderless shows every partition as offline.
type leaderless struct{ backup.Network }

func (l leaderless) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	resp, err := l.Network.Request(address, req, timeout)
	if m, ok := resp.(*kmsg.MetadataResponse); ok {
		m.Topics[0].Partitions[0].Leader = -1
	}
	return resp, err
}

func TestSource(t *testing.T) {
	c, topics := startSource(t)
	state := Policy{Compacts: true, RetentionMs: 3_600_000, RetentionBytes: 7_000_000, DeleteRetentionMs: 86_400_000}
	read := func(t *testing.T, user string, withSecrets bool, want ...backup.Lack) *backup.Settings {
		t.Helper()
		s, lacks, err := login(t, c, user).Read(topics, withSecrets)
		must.Succeed(t, err)
		equal(t, lacks, want)
		equal(t, Policies(s)["state"], state)
		return s
	}
	t.Run("plain store", func(t *testing.T) {
		s := read(t, "root", false)
		equal(t, s.Secrets, []string{
			"SCRAM user ann", "any delegation tokens that the login may not list",
			"config listener.name.client.ssl.key.password of broker 1", "delegation tokens of User:root",
		})
		equal(t, s.Catalog.Defaults["allow.everyone.if.no.acl.found"], "false")
		equal(t, s.Catalog.Defaults["log.cleaner.min.compaction.lag.ms"], "0")
		equal(t, fmt.Sprint(s.Catalog.Configs[1:]),
			"[{{2 orders} []} {{2 state} [{cleanup.policy compact}]} {{16 all} [{interval.ms 5000}]} {{32 billing} [{share.auto.offset.reset earliest}]}]")
		stored, err := json.Marshal(s)
		if err != nil || strings.Contains(string(stored), "hush") || s.Catalog.Users != nil {
			t.Errorf("%s, %v", stored, err)
		}
	})
	t.Run("encrypted store", func(t *testing.T) {
		s := read(t, "root", true)
		equal(t, len(s.Catalog.Users), 1)
		equal(t, slices.Contains(s.Secrets, "SCRAM user ann"), false)
	})
	t.Run("without ClusterAction", func(t *testing.T) {
		s := read(t, "most", true, denied(noGroupConfigs, "billing"), denied(topicsHidden, "hr.*"))
		equal(t, s.Secrets[0], "SCRAM user ann")
		equal(t, s.Access, backup.AccessByACLs)
	})
	t.Run("nothing on the cluster", func(t *testing.T) {
		s := read(t, "few", true, denied(noClusterConfigs), denied(noTopicConfigs, "orders"), denied(noACLs), denied(notAllTopics))
		equal(t, len(Policies(s)), 1)
		equal(t, s.Access, backup.AccessUnknown)
	})
	t.Run("offsets", func(t *testing.T) {
		f := func(user string, topics []describe.Topic, want []backup.GroupOffset, wantLacks ...backup.Lack) {
			t.Helper()
			got, lacks, err := login(t, c, user).Offsets(topics)
			must.Succeed(t, err)
			equal(t, got, want)
			equal(t, lacks, wantLacks)
		}
		f("root", topics, []backup.GroupOffset{{Group: "billing", Topic: "orders", Offset: 5, Metadata: "m"}})
		f("root", topics[1:], nil)
		f("most", topics, nil, denied(noOffsets, "billing"))
		f("few", topics, nil, denied(notAllGroups))
	})
	t.Run("offline coordinator", func(t *testing.T) {
		root := login(t, c, "root")
		_, lacks, err := Source{leaderless{root.Network}, root.Brokers}.Offsets(topics)
		must.Succeed(t, err)
		equal(t, lacks, []backup.Lack{{Kind: backup.Behind, Text: noCoordinator, Names: []string{"__consumer_offsets-0"}}})
	})
	t.Run("each lost request is an error", func(t *testing.T) {
		root := login(t, c, "root")
		for n := 1; ; n++ {
			network := &failing{root.Network, n}
			s := Source{network, root.Brokers}
			_, _, readErr := s.Read(topics, false)
			_, _, offsetsErr := s.Offsets(topics)
			if network.left > 0 {
				return
			}
			if readErr == nil && offsetsErr == nil {
				t.Errorf("request %d was lost in silence", n)
			}
		}
	})
}
