package standby

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// defaults has a cluster's values of ComparedKeys. Kafka may hide them.
type defaults map[string]string

const policyKey = "log.cleanup.policy"

// compared returns the defaults of both clusters, as they are once the configs have been copied.
func compared(v *View, c *describe.Catalog) (own, source defaults) {
	own = defaultsOf(v.Image, v.StaticConfig)
	for _, of := range c.Configs {
		for _, e := range of.Entries {
			if of.Resource == describe.ClusterDefaults && Copied(of.Resource, e.Name) {
				own[e.Name] = strings.TrimSpace(e.Value)
			}
		}
	}
	return own, c.Defaults
}

func (d defaults) compacts() bool { return strings.Contains(d[policyKey], "compact") }
func (d defaults) deletes() bool  { return strings.Contains(d[policyKey], "delete") }

// compactsTopic reports whether a cluster compacts a topic with these configs. c may be nil.
func (d defaults) compactsTopic(c *metadata.Config) bool {
	if policy, ok := c.Get(topicPolicyKey); ok {
		return strings.Contains(policy, "compact")
	}
	return d.compacts()
}

// MayCompact is false on a standby, unless its source is known to compact the topic too.
func MayCompact(img *metadata.Image, s pair.State, topic string) bool {
	return s.Role != pair.Standby || defaults(s.SourceDefaults).compactsTopic(img.Config(topicResource(topic)))
}

// compactedOnlyHere returns the topics from which a former primary may have removed records that
// the new one keeps.
func compactedOnlyHere(v *View) map[string]bool {
	c, own, only := v.Peer.Catalog, defaults(defaultsOf(v.Image, v.StaticConfig)), map[string]bool{}
	configs := map[metadata.Resource]*metadata.Config{}
	for _, of := range c.Configs {
		configs[of.Resource] = &of
	}
	for _, t := range c.Topics {
		of := topicResource(t.Name)
		only[t.Name] = own.compactsTopic(v.Image.Config(of)) && !defaults(c.Defaults).compactsTopic(configs[of])
	}
	return only
}

// limit returns infinity for a negative value, and 0 for none.
func (d defaults) limit(key string) float64 {
	n, _ := strconv.ParseFloat(d[key], 64)
	if n < 0 {
		return math.Inf(1)
	}
	return n
}

// retention returns the time of retention in seconds.
func (d defaults) retention() float64 {
	switch {
	case d["log.retention.ms"] != "":
		return d.limit("log.retention.ms") / 1000
	case d["log.retention.minutes"] != "":
		return d.limit("log.retention.minutes") * time.Minute.Seconds()
	}
	return d.limit("log.retention.hours") * time.Hour.Seconds()
}

// harms returns what a standby's own defaults would do to the records if it were the primary.
func harms(v *View, c *describe.Catalog) (out []string) {
	const bytes = "log.retention.bytes"
	own, source := compared(v, c)
	deletesAlone, compactsAlone := own.deletes() && !source.deletes(), own.compacts() && !source.compacts()
	stricterPolicy := source[policyKey] != "" && (deletesAlone || compactsAlone)
	lowerRetention := own.retention() < source.retention() || own.limit(bytes) < source.limit(bytes)
	if stricterPolicy || lowerRetention {
		add(&out, "This cluster's defaults keep fewer records than the source's. As the primary it would delete the others, and so would its standby. Give its brokers the source's log.retention and log.cleanup.policy.")
	}
	return append(out, ignoredACLs(v, c)...)
}
