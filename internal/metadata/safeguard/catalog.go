package safeguard

import (
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

// CheckCatalog returns an error if a topic must keep its records, because it lists the remote
// segments of another one. Kafka doesn't flag it as internal, so scripts take it for a user's.
func CheckCatalog(image *metadata.Image, topic string) error {
	if topic != kafka.RemoteLogMetadata {
		return nil
	}
	for t := range image.Topics() {
		value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}, "remote.storage.enable")
		if t.Name != topic && strings.EqualFold(strings.TrimSpace(value), "true") {
			return kerr.PolicyViolation.With("Without the records of %s, the remote records of topic '%s' can't be read.", topic, t.Name)
		}
	}
	return nil
}
