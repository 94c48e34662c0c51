package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// The client may not describe the topic "hidden", nor the configs of "b".
func TestDigestFollowsWhatTheClientSees(t *testing.T) {
	file := combinedConfig(t)
	digestAfter := func(change func(*world)) string {
		w := newWorld(t)
		w.Config = func() *config.Broker { return file }
		w.Authorize = func(_ *rpc.Conn, a auth.Action) bool {
			return a.Name != "hidden" && (a.Name != "b" || a.Operation != kmsg.ACLOperationDescribeConfigs)
		}
		w.topic(1, "a", 2, 1, 2, 3)
		w.topic(2, "b", 1, 1, 2)
		change(w)
		req := kmsg.NewPtrMetadataRequest()
		req.Version, req.Topics = 12, []kmsg.MetadataRequestTopic{}
		extension.TopicsDigest.SetIf(&req.UnknownTags, true)
		return string(extension.TopicsDigest.Get(&call(w, w.Metadata, req, kmsg.NewPtrMetadataResponse()).UnknownTags))
	}
	unchanged := digestAfter(func(*world) {})
	f := func(name string, differs bool, change func(*world)) {
		t.Helper()
		if got := digestAfter(change); got == "" || (got != unchanged) != differs {
			t.Errorf("%s: the digest was %x and is %x", name, unchanged, got)
		}
	}
	setMinISR := func(kind metadata.ResourceType, name string) func(*world) {
		return func(w *world) {
			w.apply(&schema.ConfigRecord{ResourceType: int8(kind), ResourceName: name, Name: "min.insync.replicas", Value: new("3")})
		}
	}
	f("another broker", false, func(w *world) { w.ID = 2 })
	f("a hidden topic", false, func(w *world) { w.topic(3, "hidden", 1, 1) })
	f("a hidden config", false, setMinISR(metadata.ResourceTopic, "b"))
	f("another broker's default", false, setMinISR(metadata.ResourceBroker, "2"))
	f("a topic", true, func(w *world) { w.topic(3, "c", 1, 1) })
	f("a leader", true, func(w *world) { w.lead(1, 1, 2) })
	f("a config", true, setMinISR(metadata.ResourceTopic, "a"))
	f("the broker's dynamic default", true, setMinISR(metadata.ResourceBroker, "1"))
	f("a default of the broker", true, func(w *world) {
		w.Config = func() *config.Broker { return file.WithOwn(map[string]string{"log.flush.interval.messages": "1"}) }
	})
	f("an ISR", true, func(w *world) {
		c := schema.NewPartitionChangeRecord()
		c.TopicID, c.PartitionID, c.ISR = topicID(1), 1, []int32{1, 2}
		w.apply(c)
	})
}
