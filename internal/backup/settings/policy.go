package settings

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/metadata"
)

// Policy says which records the source removes from a topic. -1 is no limit.
type Policy struct {
	Compacts, Deletes                              bool
	RetentionMs, RetentionBytes, DeleteRetentionMs int64
}

// defaultKeys maps the keys of a topic to their keys in Catalog.Defaults.
var defaultKeys = map[string]string{
	"cleanup.policy":         "log.cleanup.policy",
	"delete.retention.ms":    "log.cleaner.delete.retention.ms",
	"max.message.bytes":      "message.max.bytes",
	"message.timestamp.type": "log.message.timestamp.type",
	"min.compaction.lag.ms":  "log.cleaner.min.compaction.lag.ms",
	"min.insync.replicas":    "min.insync.replicas",
	"retention.bytes":        "log.retention.bytes",
	"retention.ms":           "log.retention.ms",
}

// Policies returns the policy of each topic whose configs are known.
func Policies(s *backup.Settings) map[string]Policy {
	all, inherited := map[string]Policy{}, Inherited(s)
	for _, c := range s.Catalog.Configs {
		if c.Resource.Type != metadata.ResourceTopic {
			continue
		}
		value := func(key string) string {
			if own, ok := c.Get(key); ok {
				return own
			}
			return inherited[key]
		}
		all[c.Resource.Name] = Policy{
			Compacts:          strings.Contains(value("cleanup.policy"), "compact"),
			Deletes:           strings.Contains(value("cleanup.policy"), "delete"),
			RetentionMs:       limit(value("retention.ms")),
			RetentionBytes:    limit(value("retention.bytes")),
			DeleteRetentionMs: limit(value("delete.retention.ms")),
		}
	}
	return all
}

// Inherited returns the source's defaults that decide which records a topic takes and keeps, by
// the keys of a topic. It has each of them that any topic with known configs inherits.
func Inherited(s *backup.Settings) map[string]string {
	values := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(defaultKeys)) {
		if value := s.Catalog.Defaults[defaultKeys[key]]; value != "" {
			values[key] = value
		}
	}
	return values
}

func limit(value string) int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil {
		return -1
	}
	return max(n, -1)
}
