package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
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
