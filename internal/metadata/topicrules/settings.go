package topicrules

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// The keys.
const (
	Prefix           = "highwater.topic.rules."
	MinReplicasKey   = "highwater.topic.rules.min.replicas"
	MinISRKey        = "highwater.topic.rules.min.insync.replicas"
	MaxPartitionsKey = "highwater.topic.rules.max.partitions"
	MaxRetentionKey  = "highwater.topic.rules.max.retention.ms"
	UncleanKey       = "highwater.topic.rules.unclean.elections"
	ExemptKey        = "highwater.topic.rules.exempt"
)

// Keys lists all keys.
var Keys = []string{MinReplicasKey, MinISRKey, MaxPartitionsKey, MaxRetentionKey, UncleanKey, ExemptKey}

// Rules has the values of the keys. The zero value allows everything. Its JSON form is part of the
// protocol.
type Rules struct {
	MinReplicas    int      `json:"minReplicas,omitzero"`
	MinISR         int      `json:"minISR,omitzero"`
	MaxPartitions  int      `json:"maxPartitions,omitzero"`
	MaxRetentionMS int64    `json:"maxRetentionMs,omitzero"`
	NoUnclean      bool     `json:"noUnclean,omitzero"`
	Exempt         []string `json:"exempt,omitzero"` // prefixes of names
}

// Source returns the text of a key, if it has one.
type Source func(key string) (string, bool)

// Of takes each key from the first source that has a valid value. Kafka's controller stores any.
func Of(sources ...Source) Rules {
	value := func(name string) config.Value {
		key := config.BrokerTable.Lookup(name)
		for _, source := range sources {
			if text, ok := source(name); ok {
				if v, err := key.Parse(text); err == nil {
					return v
				}
			}
		}
		return key.DefaultValue()
	}
	return Rules{
		MinReplicas:    int(value(MinReplicasKey).Int),
		MinISR:         int(value(MinISRKey).Int),
		MaxPartitions:  int(value(MaxPartitionsKey).Int),
		MaxRetentionMS: max(value(MaxRetentionKey).Int, 0),
		NoUnclean:      !value(UncleanKey).Bool,
		// An empty prefix, as after a trailing comma, would exempt every topic.
		Exempt: slices.DeleteFunc(slices.Clone(value(ExemptKey).List), func(prefix string) bool { return prefix == "" }),
	}
}

// CheckSetting returns why a dynamic broker config must not get a value, or nil.
func CheckSetting(key, text string, clusterWide bool) error {
	known := slices.Contains(Keys, key)
	switch near := config.Nearest(key, Keys); {
	case !known && near != "":
		return kerr.InvalidConfig.With("%s would have no effect. Did you mean %s?", key, near)
	case !known && strings.HasPrefix(key, Prefix):
		return kerr.InvalidConfig.With("%s would have no effect. The rules are %s.", key, strings.Join(Keys, ", "))
	case !known:
		return nil
	case !clusterWide:
		return kerr.InvalidConfig.With("Set %s for the whole cluster, with --entity-default.", key)
	}
	v, err := config.BrokerTable.Lookup(key).Parse(text)
	if err != nil {
		return kerr.InvalidConfig.With("%v", err)
	}
	for _, prefix := range v.List {
		if prefix != "" && kafka.CheckTopicName(prefix) != "" {
			return kerr.InvalidConfig.With("No topic's name can begin with %q. %s takes prefixes without wildcards, such as test-.", prefix, key)
		}
	}
	return nil
}
