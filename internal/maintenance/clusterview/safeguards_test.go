package clusterview

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// A controller of Kafka stores any value.
func TestInvalidSafeguardIsNamed(t *testing.T) {
	for text, want := range map[string][]string{"1d": {safeguard.KeepDeletedKey}, "1000": nil, "0": nil} {
		d := metadata.NewDelta(metadata.Empty())
		metadatatest.Replay(t, d, &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: safeguard.KeepDeletedKey, Value: &text})
		image, _ := d.Apply()
		var got []string
		for _, n := range (&View{Safeguards: safeguard.StatusOf(image)}).SafeguardNotices() {
			got = append(got, n.Names...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the notices name %q, want %q", text, got, want)
		}
	}
}

func TestSimilarRacksAreNamed(t *testing.T) {
	var v View
	v.Racks.Racks = map[kafka.BrokerID]string{1: "east", 2: "East", 3: "west", 4: "west", 5: "east", 6: ""}
	want := []string{`"East" on brokers [2]`, `"east" on brokers [1 5]`}
	if got := v.SafeguardNotices(); len(got) != 1 || !slices.Equal(got[0].Names, want) || !got[0].Suspicion {
		t.Errorf("got %v, want %v", got, want)
	}
	v.Racks.Min = 2
	if got := v.SafeguardNotices(); len(got) != 1 || got[0].Suspicion {
		t.Errorf("with the rule for racks: got %v", got)
	}
}
