package clusterview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

func reported(r extension.DurabilityReport) durability {
	var resp kmsg.DescribeLogDirsResponse
	extension.Durability.SetJSON(&resp.UnknownTags, r)
	return readDurability(&resp)
}

func TestDurabilityRisks(t *testing.T) {
	with := func(unsynced string) durability { return reported(extension.DurabilityReport{Unsynced: unsynced}) }
	durable, kafkas := with(""), readDurability(&kmsg.DescribeLogDirsResponse{})
	denied := readDurability(&kmsg.DescribeLogDirsResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code})
	flushing := readDurability(&kmsg.DescribeLogDirsResponse{})
	flushing.flushed["a"] = true
	f := func(want string, brokers ...durability) {
		t.Helper()
		v := laggingView()
		v.readTopics(laggingTopics)
		v.Partitions = v.Partitions[:1] // brokers 1 and 2 are in sync
		for i, d := range brokers {
			v.Reports[kafka.BrokerID(i+1)].durability = d
		}
		got := ""
		for _, n := range v.durabilityRisks() {
			got += fmt.Sprint(strings.Fields(n.Title)[0], n.Names)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("", durable, durable, durable)
	f("", kafkas, kafkas, kafkas)
	f("", durable, durable, kafkas)
	f("", durable, denied, durability{})
	f("", durable, flushing, durable)
	f("", with(".*"), kafkas, kafkas)
	f("", with("a"), with("a|b"), with(".*"))
	f("", durable, with("b"), durable)
	f("In-sync[1 2]", kafkas, kafkas, durable)
	f("Brokers[2 (a|b)]", durable, with("a|b"), durable)
	f("In-sync[1]Brokers[2 (.*)]", kafkas, with(".*"), durable)
}

func TestSlowSyncsOfDurableTopics(t *testing.T) {
	f := func(unsynced, want string) {
		t.Helper()
		type topics = []kmsg.DescribeLogDirsResponseDirTopic
		r := &Report{
			Dirs:       []kmsg.DescribeLogDirsResponseDir{{Dir: "/a", Topics: topics{{Topic: "a"}}}, {Dir: "/b", Topics: topics{{Topic: "b"}}}},
			durability: reported(extension.DurabilityReport{Unsynced: unsynced, Slow: []extension.SlowSyncs{{Dir: "/b", Count: 300, MeanMs: 180}}}),
		}
		if got := strings.Join(r.slowSyncs("It"), "\n"); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("", "/b. In the last minute, 300 syncs were slow, and took 180ms on average")
	f("a", "highwater.unsynced.topics")
	f("b", "")
}

func TestUnsyncedThatMatchesNoTopic(t *testing.T) {
	f := func(unsynced string, incomplete error, want string) {
		t.Helper()
		v := laggingView()
		v.readTopics(laggingTopics)
		v.Incomplete = incomplete
		for _, r := range v.Reports {
			r.durability = reported(extension.DurabilityReport{Unsynced: unsynced})
		}
		got := ""
		for _, n := range v.SafeguardNotices() {
			got += fmt.Sprint(n.Suspicion, n.Names)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f("", nil, "")
	f("a|typo", nil, "")
	f("typo", nil, "true [typo]")
	f("typo", kerr.TopicAuthorizationFailed, "")
}

func TestInvalidUnsyncedIsAFinding(t *testing.T) {
	v := laggingView()
	v.Reports[2].durability = reported(extension.DurabilityReport{Invalid: "not a list"})
	if got := v.SafeguardNotices(); len(got) != 1 || got[0].Suspicion || !strings.Contains(got[0].Advice, "not a list") {
		t.Errorf("got %v", got)
	}
}
