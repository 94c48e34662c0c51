package hints

import (
	"encoding/json"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// NoteKey is the key of the Note among the controller's notes, safeguard.Notes.
const NoteKey = "highwater.silent.brokers"

// Note names the brokers that clients should leave. Its JSON form is in the metadata log.
type Note struct {
	// ControllerEpoch is the only epoch of the quorum in which the note counts. The next controller
	// may be Kafka's or an older one, which would never remove it.
	ControllerEpoch kafka.LeaderEpoch `json:"controllerEpoch"`
	// Round is a metadata offset. It grows when more leaders have left a silent broker. A
	// connection gets each hint once in a round.
	Round   kafka.Offset `json:"round"`
	Brokers []Process    `json:"brokers"`
}

// Process is one registration of a broker.
type Process struct {
	ID    kafka.BrokerID    `json:"id"`
	Epoch kafka.BrokerEpoch `json:"epoch"`
}

// Registered reports whether the process has been neither unregistered nor replaced.
func (p Process) Registered(image *metadata.Image) bool {
	b := image.Broker(p.ID)
	return b != nil && b.Epoch == p.Epoch
}

// NoteOf returns the note in an image, and whether there is one. A malformed note is empty.
func NoteOf(image *metadata.Image) (n Note, exists bool) {
	text, exists := image.ConfigValue(safeguard.Notes, NoteKey)
	if !exists || json.Unmarshal([]byte(text), &n) != nil {
		return Note{}, exists
	}
	return n, true
}

// Text returns the value for NoteKey.
func (n Note) Text() string {
	b, _ := json.Marshal(n) // never fails for this type
	return string(b)
}
