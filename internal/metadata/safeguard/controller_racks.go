package safeguard

import (
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// RackFeature carries a controller's rack in its registration, which has no field for it.
func RackFeature(rack string) metadata.SupportedFeature {
	return metadata.SupportedFeature{Name: extension.RackFeaturePrefix + rack, Max: 1}
}

// ControllerRacks returns the racks that controllers have registered.
func ControllerRacks(image *metadata.Image) map[kafka.BrokerID]string {
	racks := map[kafka.BrokerID]string{}
	for c := range image.Controllers() {
		for _, f := range c.Features {
			if rack, ok := strings.CutPrefix(f.Name, extension.RackFeaturePrefix); ok {
				racks[c.ID] = rack
			}
		}
	}
	return racks
}
