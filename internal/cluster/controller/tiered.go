package controller

// This file has what the controller decides about tiered topics.

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// checkDefaultPolicy refuses a default of brokers that would make a tiered topic compacted. That
// topic's own cleanup.policy couldn't get such a value either.
func (c *Controller) checkDefaultPolicy(ch configChange, before string) error {
	if ch.name != "log.cleanup.policy" || ch.value == nil || *ch.value == before {
		return nil
	}
	if !slices.ContainsFunc(strings.Split(*ch.value, ","), func(p string) bool { return strings.TrimSpace(p) == "compact" }) {
		return nil
	}
	img := c.Image()
	for t := range img.Topics() {
		_, hasOwn := img.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, "cleanup.policy")
		if !hasOwn && safeguard.IsTiered(img, t.Name) {
			return kerr.InvalidConfig.With("The tiered topic '%s' would inherit this log.cleanup.policy, but can't be compacted. First set cleanup.policy=delete on each tiered topic.", t.Name)
		}
	}
	return nil
}
