package safeguard

import (
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// IsTiered reports whether a topic has remote.storage.enable=true.
func IsTiered(image *metadata.Image, topic string) bool {
	value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, "remote.storage.enable")
	return topic != kafka.RemoteLogMetadata && strings.EqualFold(strings.TrimSpace(value), "true")
}

// EndingLevel says how a broker takes part in the end of a topic's tiering, which
// tiered/ending.go describes.
type EndingLevel int16

// The levels of extension.TieredEndingFeature.
const (
	// EndsAtOnce is the level of Kafka, which deletes the objects and the remote records at once.
	EndsAtOnce EndingLevel = iota
	// EndsWithoutStore gives up no records, but lacks the settings to report or to copy them back.
	EndsWithoutStore
	EndsWithReports
)

// EndingFeature belongs into a broker's registration.
func EndingFeature(hasStore bool) metadata.SupportedFeature {
	if hasStore {
		return metadata.SupportedFeature{Name: extension.TieredEndingFeature, Max: int16(EndsWithReports)}
	}
	return metadata.SupportedFeature{Name: extension.TieredEndingFeature, Max: int16(EndsWithoutStore)}
}

// EndingLevelOf returns the level that a broker has registered.
func EndingLevelOf(b *metadata.Broker) EndingLevel {
	for _, f := range b.Features {
		if f.Name == extension.TieredEndingFeature {
			return EndingLevel(f.Max)
		}
	}
	return EndsAtOnce
}

// AcceptedLossNote is a key among the Notes, to which NoteKey adds a tiered partition. Its value is
// the leader epoch that an unclean election has begun, if an operator or the topic's config has
// asked for that. The record of the election looks the same when a last leader merely returns.
const AcceptedLossNote = "highwater.tiered.accepted-loss/"

// AcceptsLoss reports whether the leader of an epoch may go on without the uploaded records that
// it lacks.
func AcceptsLoss(image *metadata.Image, topic kafka.TopicID, partition int32, epoch kafka.LeaderEpoch) bool {
	value, _ := image.ConfigValue(Notes, NoteKey(AcceptedLossNote, topic, partition))
	return value == strconv.Itoa(int(epoch))
}
