package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// withTieredTopic returns a cluster with the topics tiered and plain on the brokers 1 and 2.
func withTieredTopic(t *testing.T) *cluster {
	k := newCluster(t, bootstrap(metadata.LatestProductionVersion), "remote.log.storage.system.enable", "true")
	k.run(1, 2)
	k.create("tiered", -1, -1, []int32{1, 2})
	k.create("plain", -1, -1, []int32{1, 2})
	if code, text := setTopicConfig(k, "tiered", "remote.storage.enable", "true"); code != 0 {
		t.Fatal(text)
	}
	return k
}

func TestDefaultPolicySparesTieredTopics(t *testing.T) {
	k := withTieredTopic(t)
	f := func(broker, policy string, want int16) {
		t.Helper()
		if code, text := alterOne(k, kmsg.ConfigResourceTypeBroker, broker, "log.cleanup.policy", kmsg.IncrementalAlterConfigOpSet, &policy); code != want {
			t.Errorf("%q for broker %q: error %d (%s), want %d", policy, broker, code, text, want)
		}
	}
	f("", "compact", kerr.InvalidConfig.Code)
	f("", "delete, compact", kerr.InvalidConfig.Code)
	f("2", "compact", kerr.InvalidConfig.Code)
	f("", "delete", 0)
	setTopicConfig(k, "tiered", "cleanup.policy", "delete")
	f("", "compact", 0)
}

func TestEndOfTieringNeedsEveryBroker(t *testing.T) {
	k := withTieredTopic(t)
	k.run(3) // it has no replica
	setTopicConfig(k, "tiered", "remote.log.delete.on.disable", "true")
	refused := func(brokers string) {
		t.Helper()
		check := func(code int16, text string) {
			t.Helper()
			if code != kerr.InvalidConfig.Code || !strings.Contains(text, brokers) {
				t.Fatalf("error %d (%s), want one that names %s", code, text, brokers)
			}
		}
		check(setTopicConfig(k, "tiered", "remote.storage.enable", "false"))
		check(alterOne(k, kmsg.ConfigResourceTypeTopic, "tiered", "remote.storage.enable", kmsg.IncrementalAlterConfigOpDelete, nil))
		omits := k.do(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "tiered",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "remote.log.delete.on.disable", Value: new("true")}}}}}).(*kmsg.AlterConfigsResponse).Resources[0]
		check(omits.ErrorCode, *omits.ErrorMessage)
	}
	accepted := func(topic, key, value string) {
		t.Helper()
		if code, text := setTopicConfig(k, topic, key, value); code != 0 {
			t.Fatal(text)
		}
	}
	refused("[1 2 3]")
	accepted("tiered", "remote.log.copy.disable", "true")
	accepted("plain", "remote.storage.enable", "false")

	for id := int32(1); id <= 2; id++ {
		k.gone(id)
		k.register(id, 2, func(r *kmsg.BrokerRegistrationRequest) {
			f := safeguard.EndingFeature(id == 1)
			r.Features = append(r.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MaxSupportedVersion: f.Max})
		})
	}
	k.gone(3)
	refused("[3]")
	k.do(givingUp(3))
	accepted("tiered", "remote.storage.enable", "false")
}

func TestOnlyWantedElectionsAcceptLoss(t *testing.T) {
	f := func(topic string, commanded, byConfig, want bool) {
		t.Helper()
		k := withTieredTopic(t)
		setTopicConfig(k, topic, "unclean.leader.election.enable", fmt.Sprint(byConfig))
		id := k.c.Image().Topic(topic).ID
		elect := func(leader int32) {
			r := schema.NewPartitionChangeRecord()
			r.PartitionID = 0
			r.TopicID, r.Leader, r.ISR, r.LeaderRecoveryState = id, leader, []int32{leader}, int8(metadata.Recovering)
			k.apply(k.c.NoteAcceptedLosses(Result{Records: []Record{k.c.version(r)}, Commanded: commanded}))
		}
		k.apply(Result{Records: []Record{note(safeguard.NoteKey(safeguard.AcceptedLossNote, kafka.TopicID{9}, 0), "1")}})
		k.alterISR(1, topic, 0, 1)
		elect(2)
		if got := safeguard.AcceptsLoss(k.c.Image(), id, 0, k.partition(topic, 0).LeaderEpoch); got != want {
			t.Errorf("%s, commanded %v, by config %v: the loss is accepted: %v", topic, commanded, byConfig, got)
		}
		if notes := safeguard.NoteKeys(k.c.Image(), safeguard.AcceptedLossNote); len(notes) != 1 {
			t.Errorf("the notes are %v, want either the new one or that of the deleted topic", notes)
		}
	}
	f("tiered", true, false, true)
	f("tiered", false, true, true)
	f("tiered", false, false, false)
	f("plain", true, true, false)
}

func TestReturningLeaderAcceptsNoLoss(t *testing.T) {
	f := func(commanded bool) {
		t.Helper()
		k := withTieredTopic(t)
		setTopicConfig(k, "tiered", "unclean.leader.election.enable", "true")
		id := k.c.Image().Topic("tiered").ID
		crash, back := schema.NewPartitionChangeRecord(), schema.NewPartitionChangeRecord()
		crash.TopicID, crash.PartitionID, crash.Leader, crash.ISR, crash.LastKnownELR = id, 0, -1, []int32{}, []int32{1}
		back.TopicID, back.PartitionID, back.Leader, back.ISR, back.LeaderRecoveryState = id, 0, 1, []int32{1}, int8(metadata.Recovering)
		k.apply(Result{Records: []Record{k.c.version(crash)}})
		k.apply(k.c.NoteAcceptedLosses(Result{Records: []Record{k.c.version(back)}, Commanded: commanded}))
		if got := safeguard.AcceptsLoss(k.c.Image(), id, 0, k.partition("tiered", 0).LeaderEpoch); got != commanded {
			t.Errorf("commanded %v: the loss is accepted: %v", commanded, got)
		}
	}
	f(false)
	f(true)
}

func TestAdoption(t *testing.T) {
	k := withTieredTopic(t)
	f := func(a safeguard.Adoption, want int16) {
		t.Helper()
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		calls.AdoptTiered.Field.SetJSON(&req.UnknownTags, a)
		res, _ := k.c.Handle(Context{}, req)
		if got := res.Response.(*kmsg.AlterPartitionAssignmentsResponse).ErrorCode; got != want {
			t.Fatalf("%+v gives the error %d, want %d", a, got, want)
		}
		k.apply(res)
	}
	adoption := func(name string, id kafka.TopicID, epoch kafka.LeaderEpoch) safeguard.Adoption {
		return safeguard.Adoption{Name: name, ID: id, Partitions: 2, ReplicationFactor: 1, LeaderEpoch: epoch}
	}
	id := kafka.TopicID{7}
	f(adoption("plain", id, 5), kerr.TopicAlreadyExists.Code)
	f(adoption("new", k.c.Image().Topic("plain").ID, 5), kerr.TopicAlreadyExists.Code)
	f(adoption("new", kafka.TopicID{}, 5), kerr.InvalidRequest.Code)
	f(adoption("new", id, 0), kerr.InvalidRequest.Code)
	f(adoption(kafka.RemoteLogMetadata, id, 5), kerr.InvalidRequest.Code)
	f(adoption("new", id, 5), 0)
	f(adoption("new", id, 5), 0)
	if epoch := k.partition("new", 1).LeaderEpoch; k.c.Image().Topic("new").ID != id || epoch != 5 || !safeguard.IsTiered(k.c.Image(), "new") {
		t.Errorf("the topic has another id, isn't tiered, or has the epoch %d", epoch)
	}
}
