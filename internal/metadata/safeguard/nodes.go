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
const IgnoringAdvice = "Run Highwater 0.4.0 or later on them, or unregister them with kafka-cluster.sh if they are gone."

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

	Moves    int    `json:"moves,omitempty"`    // that rebuild replicas of a lost broker
	Obstacle string `json:"obstacle,omitempty"` // see ObstacleNote
	Rolling  bool   `json:"rolling,omitempty"`  // the broker has heard from a roll lately
}

// StatusOf returns the zero value if all safeguards are off, and their moves have ended.
func StatusOf(image *metadata.Image) Status {
	on := map[string]string{}
	for _, key := range Keys {
		if text, ok := image.ConfigValue(clusterDefaults, key); ok && exceeds(Parse(key, &text), Parse(key, nil)) {
			on[key] = text
		}
	}
	moves := len(NoteKeys(image, MoveNote))
	switch {
	case len(on) == 0 && moves == 0:
		return Status{}
	case len(on) == 0:
		return Status{On: on, Moves: moves}
	}
	obstacle, _ := image.ConfigValue(Notes, ObstacleNote)
	return Status{On: on, Ignoring: Ignoring(image), Moves: moves, Obstacle: obstacle}
}

// Value returns the value of a key.
func (s Status) Value(key string) config.Value { return Parse(key, new(s.On[key])) }
