package lagloop

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/lag"
)

func TestReasonsNameNoHiddenTopic(t *testing.T) {
	delta := metadatatest.NewDelta(t)
	metadatatest.Replay(t, delta, metadatatest.Topic(1, "pay-roll"), metadatatest.Topic(2, "open"))
	image, _ := delta.Apply()
	l := &Loop{o: Options{Image: func() *metadata.Image { return image }}}
	f := &lag.Facts{Name: "open", Events: []lag.Event{{Reason: "{pay-roll=3, open=1}, lost [pay-roll-2] of pay-roll."}}}
	l.hide([]*lag.Facts{f}, func(_ kmsg.ACLResourceType, name string) bool { return name == "open" })
	if got := f.Events[0].Reason; got != "{…=3, open=1}, lost […] of …" {
		t.Error(got)
	}
}
