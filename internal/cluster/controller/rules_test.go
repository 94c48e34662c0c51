package controller

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/topicrules"
)

// ruledCluster has four brokers, and the topic "old", which breaks all the rules that it then gets.
func ruledCluster(t *testing.T) *cluster {
	k := newCluster(t, bootstrap(33), minISRKey, "2")
	k.run(1, 2, 3, 4)
	k.ruled(k.creation("old", 12, 2, "min.insync.replicas=1", "retention.ms=9000", "unclean.leader.election.enable=true"), "")
	for key, value := range map[string]string{
		topicrules.MinReplicasKey: "3", topicrules.MinISRKey: "2", topicrules.MaxPartitionsKey: "10",
		topicrules.MaxRetentionKey: "5000", topicrules.UncleanKey: "false", topicrules.ExemptKey: "test-",
	} {
		k.setSafeguard(key, value, "")
	}
	k.setSafeguard("log.retention.ms", "4000", "")
	return k
}

func creationRequest(topic string, partitions int32, factor int16, configs ...string) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: factor}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	return &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}}
}

// verdict is the outcome of a change.
type verdict struct {
	code    int16
	message *string
}

func (k *cluster) creation(topic string, partitions int32, factor int16, configs ...string) verdict {
	r := k.do(creationRequest(topic, partitions, factor, configs...)).(*kmsg.CreateTopicsResponse).Topics[0]
	return verdict{r.ErrorCode, r.ErrorMessage}
}

// ruled expects POLICY_VIOLATION with a text, or success if the text is empty.
func (k *cluster) ruled(v verdict, text string) {
	k.t.Helper()
	message := ""
	if v.message != nil {
		message = *v.message
	}
	if (text == "" && v.code != 0) || (text != "" && v.code != kerr.PolicyViolation.Code) || !strings.Contains(message, text) {
		k.t.Errorf("got error %d %q, want %q", v.code, message, text)
	}
}

func TestRulesForNewTopics(t *testing.T) {
	k := ruledCluster(t)
	k.ruled(k.creation("a", 1, 2, "min.insync.replicas=2"), "The topic a would have a replication factor of 2, against the rule highwater.topic.rules.min.replicas=3. An operator")
	k.ruled(k.creation("a", 1, 1, "min.insync.replicas=2"), "factor of only 1, against the rule highwater.topic.rules.min.insync.replicas=2")
	k.ruled(k.creation("a", 1, 3, "min.insync.replicas=1"), "have min.insync.replicas=1, against")
	k.ruled(k.creation("a", 11, 3), "have 11 partitions, against the rule highwater.topic.rules.max.partitions=10")
	k.ruled(k.creation("a", 1, 3, "retention.ms=5001"), "have retention.ms=5001, against")
	k.ruled(k.creation("a", 1, 3, "retention.ms=-1", "cleanup.policy=compact,delete"), "keep its records forever")
	k.ruled(k.creation("a", 1, 3, "cleanup.policy="), "keep its records forever")
	k.ruled(k.creation("a", 1, 3, "unclean.leader.election.enable= TRUE"), "highwater.topic.rules.unclean.elections=false")
	manual := k.create("a", -1, -1, []int32{1})
	k.ruled(verdict{manual.ErrorCode, manual.ErrorMessage}, "min.replicas=3")
	if k.c.Image().Topic("a") != nil {
		t.Error("a refused topic exists")
	}

	k.ruled(k.creation("defaults", -1, -1), "")
	k.ruled(k.creation("limits", 10, 3, "retention.ms=5000"), "")
	k.ruled(k.creation("compacted", 1, 3, "retention.ms=-1", "cleanup.policy=compact"), "")
	for _, exempt := range []string{"test-a", kafka.RemoteLogMetadata, "__consumer_offsets"} {
		k.ruled(k.creation(exempt, 50, 1), "")
	}
	k.ruled(k.creation("__mine", 50, 1), "min.replicas")

	k.setSafeguard("log.retention.ms", "6000", "")
	k.ruled(k.creation("b", -1, -1), "have retention.ms=6000")
}

func TestRulesForConfigs(t *testing.T) {
	k := ruledCluster(t)
	k.ruled(k.creation("new", 1, 3, "cleanup.policy=compact", "retention.ms=-1"), "")
	set := func(topic, key, value, refusal string) {
		t.Helper()
		code, text := setTopicConfig(k, topic, key, value)
		k.ruled(verdict{code, &text}, refusal)
	}
	set("new", "min.insync.replicas", "1", "rules.min.insync.replicas")
	set("new", "unclean.leader.election.enable", "true", "rules.unclean.elections")
	set("new", "cleanup.policy", "delete", "forever")
	replaced := k.do(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "new",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}}}}}).(*kmsg.AlterConfigsResponse).Resources[0]
	k.ruled(verdict{replaced.ErrorCode, replaced.ErrorMessage}, "forever")

	set("old", "segment.ms", "60000", "")
	set("old", "retention.ms", "8000", "")
	set("old", "retention.ms", "8001", "rules.max.retention.ms")
	set("old", "min.insync.replicas", "2", "")
	set("old", "min.insync.replicas", "1", "rules.min.insync.replicas")
	k.setSafeguard(topicrules.ExemptKey, "test-,old", "")
	set("old", "min.insync.replicas", "1", "")
}

func TestRulesForPartitionsAndReplicas(t *testing.T) {
	k := ruledCluster(t)
	k.create("new", -1, -1, []int32{1, 2, 3})
	grow := func(topic string, count int32) verdict {
		r := k.do(&kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}}).(*kmsg.CreatePartitionsResponse).Topics[0]
		return verdict{r.ErrorCode, r.ErrorMessage}
	}
	k.ruled(grow("new", 11), "rules.max.partitions")
	k.ruled(grow("new", 10), "")
	k.ruled(grow("old", 13), "rules.max.partitions")

	move := func(topic string, to ...int32) verdict {
		r := k.do(&kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: to}},
		}}}).(*kmsg.AlterPartitionAssignmentsResponse).Topics[0].Partitions[0]
		return verdict{r.ErrorCode, r.ErrorMessage}
	}
	k.ruled(move("new", 1, 2), "rules.min.replicas")
	k.ruled(move("new", 1, 2, 4), "")
	k.ruled(move("new", 1, 4), "rules.min.replicas")
	was := kafka.Int32s(k.partition("old", 0).Replicas)
	k.ruled(move("old", was[0]), "rules.min.replicas")
	k.ruled(move("old", 1, 2, 3, 4), "")
	k.ruled(move("old", was...), "")
}

func TestOnlyAnOperatorsRestoreIsExempt(t *testing.T) {
	k := ruledCluster(t)
	for operates, refusal := range map[bool]string{true: "", false: "forever"} {
		x := Context{Now: k.now, Operates: func() bool { return operates }}
		create := creationRequest("restored", 1, 3, "retention.ms=-1")
		extension.CreatesRestored.SetIf(&create.UnknownTags, true)
		created := k.c.CreateTopics(x, create).Response.(*kmsg.CreateTopicsResponse).Topics[0]
		k.ruled(verdict{created.ErrorCode, created.ErrorMessage}, refusal)

		alter := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "old",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}}}}}
		extension.AltersRestored.SetIf(&alter.UnknownTags, true)
		altered := k.c.IncrementalAlterConfigs(x, alter).Response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0]
		k.ruled(verdict{altered.ErrorCode, altered.ErrorMessage}, refusal)
	}
}

func TestRulesInTheFile(t *testing.T) {
	k := newCluster(t, bootstrap(33), topicrules.MinReplicasKey, "2")
	k.run(1, 2)
	k.ruled(k.creation("a", 1, 1), "min.replicas=2")
	k.setSafeguard(topicrules.MinReplicasKey, "0", "")
	k.ruled(k.creation("a", 1, 1), "")
}

func TestMistakenRules(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1)
	k.setSafeguard("highwater.topic.rule.min.replicas", "3", "Did you mean highwater.topic.rules.min.replicas?")
	k.setSafeguard("highwater.topic.rules.replication.factor", "3", "The rules are highwater.topic.rules.min.replicas, ")
	k.setSafeguard(topicrules.MinReplicasKey, "three", "three")
	k.setSafeguard(topicrules.ExemptKey, "test-*", "without wildcards")
	if _, text := alterOne(k, kmsg.ConfigResourceTypeBroker, "1", topicrules.MinReplicasKey, kmsg.IncrementalAlterConfigOpSet, new("3")); !strings.Contains(text, "--entity-default") {
		t.Errorf("a rule for one broker: %q", text)
	}
}
