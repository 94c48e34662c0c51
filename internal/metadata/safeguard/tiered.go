package safeguard

import (
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// IsTiered reports whether a topic has remote.storage.enable=true.
func IsTiered(image *metadata.Image, topic string) bool {
	value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, "remote.storage.enable")
	return topic != kafka.RemoteLogMetadata && strings.EqualFold(strings.TrimSpace(value), "true")
}
