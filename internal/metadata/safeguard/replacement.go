package safeguard

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// The controller's notes on the replacement of a lost broker are configs of a broker that doesn't
// exist. So they survive a change of the controller, and no client can change them.

// Notes is the resource with the notes.
var Notes = metadata.Resource{Type: metadata.ResourceBroker, Name: "-1"}

// The keys of the notes. NoteKey adds a partition to MoveNote and UncleanNote.
const (
	NotePrefix = "highwater.replace."
	// ObstacleNote says why some replicas of a lost broker aren't rebuilt.
	ObstacleNote = NotePrefix + "obstacle"
	// MoveNote is a Move as JSON.
	MoveNote = NotePrefix + "move/"
	// UncleanNote says that a replica outside the ISR may have records that the leader lacks.
	UncleanNote = NotePrefix + "unclean/"
	// AnyUncleanNote stands for an UncleanNote on every partition.
	AnyUncleanNote = UncleanNote + "any"
)

// NoteKey returns the key of a note on a partition.
func NoteKey(kind string, topic kafka.TopicID, partition int32) string {
	return fmt.Sprintf("%s%s/%d", kind, topic, partition)
}

// NoteKeys returns the keys of the notes of one kind.
func NoteKeys(image *metadata.Image, kind string) (keys []string) {
	for _, e := range image.Config(Notes).Under(kind) {
		keys = append(keys, e.Name)
	}
	return keys
}

// Move is a reassignment that the controller has started.
type Move struct {
	From   kafka.BrokerID   `json:"From"`
	To     kafka.BrokerID   `json:"To"`
	Before []kafka.BrokerID `json:"Before"` // the replicas, for a cancellation
}

// MoveOf returns the controller's move of a partition, unless it has ended or somebody has replaced
// it.
func MoveOf(image *metadata.Image, topic kafka.TopicID, id int32, p *metadata.Partition) (Move, bool) {
	if len(p.Adding) != 1 || len(p.Removing) != 1 {
		return Move{}, false
	}
	var m Move
	text, ok := image.ConfigValue(Notes, NoteKey(MoveNote, topic, id))
	ok = ok && json.Unmarshal([]byte(text), &m) == nil && m.From == p.Removing[0] && m.To == p.Adding[0]
	return m, ok && len(p.Replicas) == len(m.Before)+1 && !slices.ContainsFunc(m.Before, func(b kafka.BrokerID) bool { return !p.HasReplica(b) })
}
