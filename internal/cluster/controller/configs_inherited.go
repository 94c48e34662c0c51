package controller

import (
	"maps"
	"slices"
)

// WithoutInherited returns the configs that a resource will have after a change, without the
// unchanged ones that validate refuses already. An older Kafka has accepted those, and they must
// not block other changes.
//
// Kafka 4.4 skips unknown keys when it replays the log, so its next snapshot loses them. We keep
// them, because Kafka 3 may still run on some nodes, or come back.
func WithoutInherited(before, after map[string]string, validate func(map[string]string) error) map[string]string {
	before, after = maps.Clone(before), maps.Clone(after)
	for {
		key, found := refusedKey(before, validate)
		if !found {
			return after
		}
		if value, kept := after[key]; kept && value == before[key] {
			delete(after, key)
		}
		delete(before, key)
	}
}

// refusedKey returns a key without which the error of validate is gone, or is another one. It isn't
// enough to validate each key alone: some values are valid only together.
func refusedKey(configs map[string]string, validate func(map[string]string) error) (key string, found bool) {
	refusal := validate(configs)
	if refusal == nil {
		return "", false
	}
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		others := maps.Clone(configs)
		delete(others, key)
		if err := validate(others); err == nil || err.Error() != refusal.Error() {
			return key, true
		}
	}
	return "", false
}
