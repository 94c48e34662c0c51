package safeguard

import (
	"slices"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// Feature belongs into the registration of each broker and controller.
var Feature = metadata.SupportedFeature{Name: extension.SafeguardsFeature, Max: 1}

// Obeys reports whether the node that has registered these features obeys the safeguards.
func Obeys(features []metadata.SupportedFeature) bool {
	return slices.ContainsFunc(features, func(f metadata.SupportedFeature) bool { return f.Name == Feature.Name && f.Max >= Feature.Max })
}

// IgnoringAdvice says what to do about the nodes that Ignoring returns.
const IgnoringAdvice = "Run Highwater on them, or unregister them with kafka-cluster.sh if they are gone."

// Ignoring returns the registered brokers and controllers that don't obey the safeguards, sorted.
func Ignoring(image *metadata.Image) (ids []kafka.BrokerID) {
	for b := range image.Brokers() {
		if !Obeys(b.Features) {
			ids = append(ids, b.ID)
		}
	}
	for c := range image.Controllers() {
		if !Obeys(c.Features) {
			ids = append(ids, c.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Status is what a broker tells the tools. Its JSON form is part of the protocol.
type Status struct {
	On       map[string]string `json:"on"` // the keys that are switched on, and their values; or nil
	Ignoring []kafka.BrokerID  `json:"ignoring,omitempty"`
	Invalid  []string          `json:"invalid,omitempty"` // the keys that are off because of their values

	Moves    int    `json:"moves,omitempty"`    // that rebuild replicas of a lost broker
	Obstacle string `json:"obstacle,omitempty"` // see ObstacleNote
	Rolling  bool   `json:"rolling,omitempty"`  // the broker has heard from a roll lately
}

// StatusOf returns the zero value if all safeguards are meant to be off, and their moves have
// ended.
func StatusOf(image *metadata.Image) Status {
	s := Status{On: map[string]string{}, Moves: len(NoteKeys(image, MoveNote))}
	for _, key := range Keys {
		text, ok := image.ConfigValue(clusterDefaults, key)
		if !ok {
			continue
		}
		if _, err := config.BrokerTable.Lookup(key).Parse(text); err != nil {
			s.Invalid = append(s.Invalid, key)
		} else if exceeds(Parse(key, &text), Parse(key, nil)) {
			s.On[key] = text
		}
	}
	if len(s.On) > 0 {
		s.Ignoring = Ignoring(image)
		s.Obstacle, _ = image.ConfigValue(Notes, ObstacleNote)
	} else if s.Moves == 0 && s.Invalid == nil {
		return Status{}
	}
	return s
}

// Value returns the value of a key.
func (s Status) Value(key string) config.Value { return Parse(key, new(s.On[key])) }
