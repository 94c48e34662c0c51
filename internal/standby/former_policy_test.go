package standby

import (
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/schema"
)

func TestCompactionEndedAfter(t *testing.T) {
	f := func(want bool, inFile string, changes ...*schema.ConfigRecord) {
		t.Helper()
		d := metadatatest.NewDelta(t)
		metadatatest.Replay(t, d, metadatatest.Topic(1, "orders"))
		img, _ := d.Apply()
		for _, change := range changes {
			d = metadata.NewDelta(img)
			for _, r := range append(NotePolicy(img, []*schema.ConfigRecord{change}, noon), change) {
				metadatatest.Replay(t, d, r)
			}
			img, _ = d.Apply()
		}
		ended := compactionEndedAfter(&View{Image: img, StaticConfig: map[string]string{policyKey: inFile}})
		if got := ended("orders", pair.Fork{CaughtUpAt: noon}); got != want {
			t.Errorf("got %t, want %t", got, want)
		}
		if ended("orders", pair.Fork{CaughtUpAt: noon + 2*cutMargin.Milliseconds()}) {
			t.Error("a change long before the fork counts")
		}
	}
	topic := func(policy string) *schema.ConfigRecord {
		return &schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: "orders", Name: topicPolicyKey, Value: &policy}
	}
	cluster := func(policy string) *schema.ConfigRecord {
		return &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: policyKey, Value: &policy}
	}
	f(false, "")
	f(false, "", topic("delete"))
	f(false, "", cluster("delete"))
	f(false, "", topic("compact"), topic("compact,delete"))
	f(true, "", topic("compact"), topic("delete"))
	f(true, "", cluster("compact"), cluster("delete"))
	f(true, "", cluster("compact"), topic("delete"))
	f(true, "compact", topic("delete"))
	f(true, "compact", cluster("delete"))
}
