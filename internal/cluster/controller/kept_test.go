package controller

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
)

// withKeptTopic has deleted t, whose replica on broker 2 was out of sync.
func withKeptTopic(t *testing.T) (*cluster, undelete.Topic) {
	k := sitesWith(t, 1, 2)
	k.alterISR(1, "t", 0, 1)
	k.setSafeguard(safeguard.KeepDeletedKey, "60000", "")
	k.do(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}})
	return k, undelete.Named(k.c.Image(), "t")[0]
}

// storeAsKafka sets a config of the cluster without any check.
func (k *cluster) storeAsKafka(key, value string) {
	k.apply(Result{Records: []Record{configRecord(clusterDefaults, key, &value)}})
}

func TestImpossibleSources(t *testing.T) {
	f := func(s undelete.Source, restored bool) {
		t.Helper()
		k, entry := withKeptTopic(t)
		k.do(calls.Undelete.Request(undelete.Command{Deletion: entry.Deletion(), Name: "t", Sources: []undelete.Source{s}}))
		if got := k.c.Image().Topic("t") != nil; got != restored {
			t.Errorf("%+v: restored is %t", s, got)
		}
	}
	f(undelete.Source{Broker: 1, Complete: true}, true)
	f(undelete.Source{Broker: 2, LastEpoch: 1000}, true)
	f(undelete.Source{Broker: 2, Complete: true}, false)
	f(undelete.Source{Broker: 1, Complete: true, Missing: true}, false)
	f(undelete.Source{Broker: 1, LastEpoch: math.MaxInt32 - 1}, false)
}

func TestOnlyValidRetentionErases(t *testing.T) {
	k, entry := withKeptTopic(t)
	f := func(value string, age time.Duration, want bool) {
		t.Helper()
		k.storeAsKafka(safeguard.KeepDeletedKey, value)
		k.apply(k.c.keeper.expire(k.now.Add(age)))
		if got := undelete.Has(k.c.Image(), entry.ID); got != want {
			t.Errorf("with %s, kept is %t after %s", value, got, age)
		}
	}
	f("7d", time.Hour, true)
	f("-1", time.Hour, true)
	k, entry = withKeptTopic(t)
	f("0", time.Second, true) // it was deleted under a value of one minute
	f("1000", time.Minute-time.Second, true)
	f("0", time.Minute, false)
}

func TestCoordinatorsTopicsAreProtected(t *testing.T) {
	for _, name := range []string{kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic, kafka.ShareGroupStateTopic} {
		k := sitesWith(t, 1)
		k.create(name, 1, 1)
		f := func(list string, stays bool) {
			t.Helper()
			k.setSafeguard(safeguard.ProtectedTopicsKey, list, "")
			k.do(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}})
			if got := k.c.Image().Topic(name) != nil; got != stays {
				t.Errorf("with %q, %s exists: %t", list, name, got)
			}
		}
		f("", true)
		f("orders", true)
		f("__.*,!"+name, true)
		k.setSafeguard(safeguard.ProtectedTopicsKey, "!orders", "no topic's name")
		k.apply(Result{Records: []Record{{&schema.RegisterBrokerRecord{BrokerID: 9, Fenced: true}, 3}}}) // of Kafka
		f("!"+name, false)
	}
}

func TestMistakenPatterns(t *testing.T) {
	k, key := sitesWith(t, 1), safeguard.ProtectedTopicsKey
	k.setSafeguard(key, `a,b-.*,c[0-9]*,d\w*,e\d{4},(f-)*`, "")
	k.setSafeguard(key, "orders-*", ".*")
	k.setSafeguard(key, "orders*", ".*")
	k.setSafeguard(key, `t\d{1,3}`, "comma")
	k.setSafeguard(key, "a b", "comma")
	k.setSafeguard(key, "(", "not a regular expression")
	k.storeAsKafka(key, "(,a")
	k.setSafeguard(key, "(", "") // lowering is always allowed
}

func TestNotesAreNoKeptTopics(t *testing.T) {
	k := sitesWith(t, 1)
	k.apply(Result{Records: []Record{note(safeguard.ObstacleNote, "x")}})
	if !k.c.keeper.due.IsZero() {
		t.Error("the controller checks entries, although there is none")
	}
}

func TestKeptTopicOutlivesItsConfig(t *testing.T) {
	for _, keep := range []time.Duration{time.Minute, time.Hour} {
		k, entry := withKeptTopic(t)
		if keep == time.Hour {
			k.setSafeguard(safeguard.KeepDeletedKey, "3600000", "")
			k.apply(k.c.keeper.expire(k.now))
		}
		k.do(&kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: minISRKey, Value: new("1")}}}}})
		if safeguard.Of(k.c.Image()).KeepDeleted != 0 {
			t.Fatal("the config wasn't removed")
		}
		for _, age := range []time.Duration{keep - time.Second, keep} {
			k.apply(k.c.keeper.expire(k.now.Add(age)))
			if got := undelete.Has(k.c.Image(), entry.ID); got != (age < keep) {
				t.Errorf("after %v of %v, kept is %t", age, keep, got)
			}
		}
	}
}

func TestNoRestorationAsInternalTopic(t *testing.T) {
	const name = "__consumer_offsets"
	k, entry := withKeptTopic(t)
	k.do(calls.Undelete.Request(undelete.Command{Deletion: entry.Deletion(), Name: name, Sources: []undelete.Source{{Broker: 1}}}))
	if k.c.Image().Topic(name) != nil {
		t.Error("it was restored")
	}
}

// A coordinator may have been down for all that time, with a commit under way.
func TestAgeEndsNoTransaction(t *testing.T) {
	k, entry := withKeptTopic(t)
	k.now = k.now.Add(2 * k.c.opt.Config.TransactionMaxTimeout())
	k.do(calls.Undelete.Request(undelete.Command{Deletion: entry.Deletion(), Name: "t", Sources: []undelete.Source{{Broker: 1}}}))
	if got, ok := undelete.Get(k.c.Image(), entry.ID); !ok || !got.Restoring || got.Untracked {
		t.Errorf("after a late restoration, the entry is %+v", got)
	}
}

// A broker without tiered storage doesn't start with such a replica, and a standby can't copy it.
func TestRestorationOfTieredTopic(t *testing.T) {
	f := func(role pair.Role, want string) {
		t.Helper()
		k := sitesWith(t, 1, 2)
		k.apply(Result{Records: []Record{configRecord(metadata.Resource{Type: metadata.ResourceTopic, Name: "t"}, "remote.storage.enable", new("true"))}})
		k.setSafeguard(safeguard.KeepDeletedKey, "60000", "")
		k.do(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: new("t")}}})
		k.apply(Result{Records: appendConfigs(nil, pair.State{Role: role}.Record())})
		command := undelete.Command{Deletion: undelete.Named(k.c.Image(), "t")[0].Deletion(), Name: "t", Sources: []undelete.Source{{Broker: 1}}}
		resp := k.do(calls.Undelete.Request(command)).(*kmsg.AlterPartitionAssignmentsResponse)
		if k.c.Image().Topic("t") != nil {
			t.Errorf("with the role %q, it was restored", role)
		} else if !strings.Contains(*resp.ErrorMessage, want) {
			t.Errorf("got %q, want %q", *resp.ErrorMessage, want)
		}
	}
	f(pair.None, "remote.log.storage.system.enable")
	f(pair.Primary, "would cost the standby")
}

// While the other cluster is the primary, its coordinators end the transactions.
func TestStandbyTracksNoOutcomes(t *testing.T) {
	k, entry := withKeptTopic(t)
	f := func(role pair.Role, untracked bool) {
		t.Helper()
		s := pair.State{Version: pair.Of(k.c.Image()).Version, Role: role}
		res, err := k.c.pairing.run(new(Context), &standby.Command{State: &s})
		if err != nil {
			t.Fatal(err)
		}
		k.apply(res)
		if got, ok := undelete.Get(k.c.Image(), entry.ID); !ok || got.Untracked != untracked {
			t.Errorf("as %v, the entry is %+v", role, got)
		}
	}
	f(pair.Primary, false)
	f(pair.Standby, true)
	f(pair.Primary, true)
}

func TestKeptTopicNoticesKafkaAtOnce(t *testing.T) {
	f := func(registration schema.Record, retention string, failover bool) {
		t.Helper()
		k, entry := withKeptTopic(t)
		if !entry.Unmixed {
			t.Fatal("the cluster already has a node of Kafka")
		}
		k.storeAsKafka(safeguard.KeepDeletedKey, retention)
		k.apply(Result{Records: []Record{{Message: registration}}})
		if failover {
			k.c = New(k.c.opt, k.replayed(), k.c.Epoch()+1, k.c.NextOffset(), k.now)
		}
		for !k.c.Deadline().After(k.now) {
			k.apply(k.c.Tick(k.now))
		}
		if entry, ok := undelete.Get(k.c.Image(), entry.ID); !ok || entry.Unmixed || entry.Retention != 60000 {
			t.Errorf("after a %T, with failover=%t, the entry is %+v", registration, failover, entry)
		}
	}
	f(&schema.RegisterBrokerRecord{BrokerID: 9, Fenced: true}, "60000", false)
	f(&schema.RegisterBrokerRecord{BrokerID: 9, Fenced: true}, "7d", false)
	f(&schema.RegisterControllerRecord{ControllerID: 9}, "60000", false)
	f(&schema.RegisterControllerRecord{ControllerID: 9}, "60000", true)
}
