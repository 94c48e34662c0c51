package clusterview

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// A controller of Kafka or of 0.3.0 stores any value.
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
