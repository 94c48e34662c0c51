package safeguard

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// CheckCatalog returns an error if a topic must keep its records, because it lists the remote
// segments of another one. Kafka doesn't flag it as internal, so scripts take it for a user's.
func CheckCatalog(image *metadata.Image, topic string) error {
	if topic != kafka.RemoteLogMetadata {
		return nil
	}
	for t := range image.Topics() {
		if IsTiered(image, t.Name) {
			return kerr.PolicyViolation.With("Without the records of %s, the remote records of topic '%s' can't be read.", topic, t.Name)
		}
	}
	for t := range undelete.All(image) {
		if layout, ok := t.Layout(image); !t.Restoring && t.Name != topic && (!ok || layout.Tiered()) {
			return kerr.PolicyViolation.With("Without the records of %s, the remote records of the deleted topic '%s' can't be restored. See highwater undelete --list.", topic, t.Name)
		}
	}
	return nil
}
