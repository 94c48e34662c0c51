package controller

import (
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// checkSafeguardTypo refuses a key that is nearly a safeguard's. Like Kafka, the controller stores
// unknown broker configs, so only the disaster would show the mistake.
func checkSafeguardTypo(ch configChange) error {
	if key := config.Nearest(ch.name, safeguard.Keys); ch.value != nil && key != "" && key != ch.name {
		return kerr.InvalidConfig.With("%s would have no effect. Did you mean %s?", ch.name, key)
	}
	return nil
}
