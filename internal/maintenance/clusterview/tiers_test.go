package clusterview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// tieredView has a-0 with 1000 bytes. Its leader reports the backlog, unless that is nil.
func tieredView(backlog *balance.Backlog, topic, configs string) *View {
	v, key := laggingView(), kafka.TopicPartition{Topic: "a"}
	v.Reports[1].Sizes = map[kafka.TopicPartition]int64{key: 1000}
	if backlog != nil {
		v.Reports[1].backlogs = map[kafka.TopicPartition]balance.Backlog{key: *backlog}
	}
	v.readTopics(laggingTopics)
	v.Configs = map[string]map[string]string{topic: {}}
	for pair := range strings.FieldsSeq(configs) {
		key, value, _ := strings.Cut(pair, "=")
		v.Configs[topic][key] = value
	}
	return v
}

func TestUploadsBehind(t *testing.T) {
	f := func(backlog *balance.Backlog, pending int64, configs string, want bool) {
		t.Helper()
		v := tieredView(backlog, "a", "segment.bytes=100 remote.copy.lag.bytes=-1 "+configs)
		if got := v.behind(v.Partitions[0], &Tier{LocalStart: 5, Pending: pending}); got != want {
			t.Errorf("got %t", got)
		}
	}
	f(&balance.Backlog{Bytes: 300}, 9, "", false)
	f(&balance.Backlog{Bytes: 301}, 9, "", true)
	f(nil, 9, "", false)
	f(nil, 5, "", true)
	f(nil, 5, "remote.log.copy.disable=true", false)
	f(nil, 5, "remote.copy.lag.ms=-1", false)
}

func TestCatalogSettings(t *testing.T) {
	for configs, want := range map[string]string{
		"": "",
		"cleanup.policy=delete retention.ms=-1 retention.bytes=-1": "",
		"cleanup.policy=delete retention.ms=5 retention.bytes=0":   "retention.ms=5 retention.bytes=0",
		"cleanup.policy=compact retention.ms=5":                    "cleanup.policy=compact",
	} {
		got := ""
		for _, n := range tieredView(nil, catalogTopic, configs).TierNotices() {
			got += strings.Join(n.Names, " ")
		}
		if got != want {
			t.Errorf("%s: got %q", configs, got)
		}
	}
}

func TestMovesCountOnlyTheBacklog(t *testing.T) {
	for only, want := range map[bool]int64{true: 70, false: 1000} {
		v := tieredView(&balance.Backlog{Bytes: 70, Only: only}, "a", "")
		if got := v.BytesLeft(safety.Move{Partition: v.Partitions[0].ID, Replicas: []kafka.BrokerID{1, 2, 4}}); got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}

func TestRemoteFindings(t *testing.T) {
	offsets := tieredmsg.Ranges{{First: 50, Last: 99}}
	f := func(found tieredmsg.Findings, title, names string) {
		t.Helper()
		v := tieredView(nil, "a", "")
		v.Index[kafka.TopicPartition{Topic: catalogTopic}] = 0
		v.Reports[1].remote = map[kafka.TopicPartition]tieredmsg.Findings{{Topic: "a"}: found}
		if got := v.TierNotices(); len(got) != 1 || !strings.Contains(got[0].Title, title) || strings.Join(got[0].Names, " ") != names || got[0].Suspicion {
			t.Errorf("got %+v", got)
		}
	}
	const replica = "a-0 on broker 1 (offsets 50-99)"
	f(tieredmsg.Findings{NoCatalog: true}, "can't be read", "a-0")
	f(tieredmsg.Findings{Uncompared: true}, "doesn't say whether", "a-0")
	f(tieredmsg.Findings{Copy: true}, "another history", "a-0")
	f(tieredmsg.Findings{UnreadHeartbeat: "read k: denied"}, "read a heartbeat", "broker 1 (read k: denied)")
	f(tieredmsg.Findings{Unlisted: offsets}, "doesn't list", replica)
	f(tieredmsg.Findings{OnlyLocal: offsets}, "still has", replica)
	f(tieredmsg.Findings{Missing: offsets}, "neither", replica)
	f(tieredmsg.Findings{Unverified: offsets}, "fails to confirm", replica)
	f(tieredmsg.Findings{Diverged: offsets}, "leader lacks", replica)

	ending := tieredmsg.Findings{Awaited: []kafka.BrokerID{1}, UploadedEnd: 120}
	waits := func(why string, below int) {
		t.Helper()
		f(ending, "although tiering is off", fmt.Sprintf("a-0 for broker %d (%s; or give up all records below offset %d)", ending.Awaited[0], why, below))
	}
	waits("it has not confirmed its records", 120)
	ending.NotCopiedBack = offsets
	waits("it lacks the offsets 50-99", 100)
	ending.CannotCopyBack = "no space"
	waits("it can't copy the offsets 50-99: no space", 100)
	ending.Awaited[0] = 9
	waits("not in sync", 120)
	f(tieredmsg.Findings{Awaited: []kafka.BrokerID{1}}, "although tiering is off", "a-0 for broker 1 (it has not confirmed its records)")
	f(tieredmsg.Findings{NotCopiedBack: offsets}, "although tiering is off", "a-0 for broker 1 (it lacks the offsets 50-99)")
}

func TestMoveKeepsTheLastCopy(t *testing.T) {
	v := laggingView()
	v.Reports[1].remote = map[kafka.TopicPartition]tieredmsg.Findings{{Topic: "a"}: {OnlyLocal: tieredmsg.Ranges{{}}}}
	v.readTopics(laggingTopics)
	for stays, want := range map[kafka.BrokerID]bool{1: false, 2: true} {
		got := safety.Reassign(&v.Cluster, []safety.Move{{Partition: v.Partitions[0].ID, Replicas: []kafka.BrokerID{stays}}})
		if got.Has(safety.LastCopy) != want {
			t.Errorf("with only broker %d: %+v", stays, got.Reasons)
		}
	}
}
