package metadata_test

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

func TestConfigsOf(t *testing.T) {
	d, names := metadatatest.NewDelta(t), []string{"", "1"}
	types := []metadata.ResourceType{metadata.ResourceBroker, metadata.ResourceClientMetrics, metadata.ResourceGroup}
	for _, typ := range types {
		for _, name := range names {
			metadatatest.Replay(t, d, &schema.ConfigRecord{ResourceType: int8(typ), ResourceName: name, Name: "k", Value: new("v")})
		}
	}
	image, _ := d.Apply()
	for _, typ := range types {
		var got []metadata.Resource
		for c := range image.ConfigsOf(typ) {
			got = append(got, c.Resource)
		}
		if !slices.Equal(got, []metadata.Resource{{Type: typ}, {Type: typ, Name: "1"}}) {
			t.Errorf("type %v: %v", typ, got)
		}
	}
}
