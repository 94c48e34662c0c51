package safeguard

import (
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// IsTiered reports whether a topic has remote.storage.enable=true.
func IsTiered(image *metadata.Image, topic string) bool {
	value, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, "remote.storage.enable")
	return topic != kafka.RemoteLogMetadata && strings.EqualFold(strings.TrimSpace(value), "true")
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
