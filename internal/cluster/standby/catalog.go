package standby

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Catalog is the part of a source's metadata that its standby needs.
type Catalog struct {
	Kafka   bool
	Hidden  bool // the internal topics are left out
	Topics  []Topic
	Configs []metadata.Config
	Quotas  []metadata.ClientQuota
	ACLs    []metadata.ACL // without IDs
	Users   []metadata.ScramCredential

	// Kafka shows only what the link may see, so absence proves nothing there. Gone has the topics
	// that it has called unknown, and Configs has an entry for each resource that it has described.
	Gone             []kafka.TopicID
	NoQuotas, NoACLs bool
	// Recovered means that the source holds deletions. Its metadata goes back to a copy, which may
	// lack topics and have outdated configs.
	Recovered bool `json:",omitempty"`

	NextProducer    kafka.ProducerID
	Features        map[string]int16
	Defaults        map[string]string // of ComparedKeys
	Settings        Settings          `json:",omitempty"` // empty from release 0.4.0
	Former          map[string]Former `json:",omitempty"` // by topic; "" is the default
	Listeners       []string
	Problems, Notes []string // as in Status
}

// Topic is a topic of the source.
type Topic struct {
	ID      kafka.TopicID
	Name    string
	Factor  int
	Tiered  bool     `json:",omitempty"`
	Leaders []Leader // by partition
}

// Leader is the leader of a partition of the source.
type Leader struct {
	ID    kafka.BrokerID
	Epoch kafka.LeaderEpoch
}

func (t Topic) offline() bool {
	return slices.ContainsFunc(t.Leaders, func(l Leader) bool { return l.ID == kafka.NoBroker })
}

// clientFeatures decide which records the coordinators write.
var clientFeatures = []string{"group.version", "share.version", "streams.version", "transaction.version"}

// ComparedKeys are usually in the brokers' files, which aren't copied. A difference would delete or
// refuse records after a promotion, or expose them.
var ComparedKeys = []string{
	"authorizer.class.name", defaultTombstones, "log.cleanup.policy", "log.message.timestamp.type", "log.retention.bytes", "log.retention.hours",
	"log.retention.minutes", "log.retention.ms", "message.max.bytes", "min.insync.replicas", "offsets.retention.minutes", everyoneKey,
}

// ClusterDefaults is the resource of the cluster-wide configs.
var ClusterDefaults = metadata.Resource{Type: metadata.ResourceBroker}

// Copied reports whether a standby takes a config from its source. Of the brokers' configs it takes
// only the cluster's defaults for logs.
func Copied(of metadata.Resource, key string) bool {
	if of.Type == metadata.ResourceBroker {
		forLogs := strings.HasPrefix(key, "log.") || strings.HasPrefix(key, "compression.") || key == "message.max.bytes"
		forMachines := key == "log.cleaner.threads" || strings.HasPrefix(key, "log.cleaner.io.") || key == "log.cleaner.dedupe.buffer.size"
		return of == ClusterDefaults && forLogs && !forMachines
	}
	return !strings.HasSuffix(key, ".throttled.replicas") && !strings.HasPrefix(key, "remote.") && !strings.HasPrefix(key, pair.Prefix)
}

// Local reports whether each cluster has its own topic of this name.
func Local(topic string) bool { return topic == kafka.RemoteLogMetadata }

// IsTiered reports whether a topic with these configs has remote storage. c may be nil.
func IsTiered(c *metadata.Config) bool {
	value, _ := c.Get(tieredKey)
	return isTrue(value)
}

// EnablesTier reports whether a topic's config turns remote storage on.
func EnablesTier(key string, value *string) bool {
	return key == tieredKey && value != nil && isTrue(*value)
}

const tieredKey = "remote.storage.enable"

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// CatalogOf returns the catalog of a cluster. static is a broker's file.
func CatalogOf(img *metadata.Image, static map[string]string) *Catalog {
	c := &Catalog{NextProducer: img.NextProducerID(), Features: maps.Collect(img.Features()), Defaults: defaultsOf(img, static), Listeners: listeners(img)}
	c.Recovered, c.Former = hasFlag(img, ClusterDefaults, holdKey), formerOf(img)
	c.Settings = settingsOf(img, static)
	for t := range img.Topics() {
		topic := Topic{ID: t.ID, Name: t.Name, Tiered: IsTiered(img.Config(topicResource(t.Name)))}
		for _, p := range t.Partitions() {
			topic.Factor, topic.Leaders = len(p.Replicas)-len(p.Adding), append(topic.Leaders, Leader{p.Leader, p.LeaderEpoch})
		}
		if !Local(t.Name) {
			c.Topics = append(c.Topics, topic)
		}
	}
	for of := range img.Configs() {
		entries := slices.DeleteFunc(slices.Clone(of.Entries), func(e metadata.ConfigEntry) bool { return !Copied(of.Resource, e.Name) })
		if len(entries) > 0 {
			c.Configs = append(c.Configs, metadata.Config{Resource: of.Resource, Entries: entries})
		}
	}
	for q := range img.ClientQuotas() {
		c.AddQuota(*q)
	}
	for a := range img.ACLs() {
		c.ACLs = append(c.ACLs, rule(a))
	}
	for u := range img.Scrams() {
		c.Users = append(c.Users, *u)
	}
	if len(slices.Collect(img.DelegationTokens())) > 0 {
		add(&c.Notes, "The source's delegation tokens are not copied.")
	}
	if on := safeguard.StatusOf(img).On; len(on) > 0 {
		add(&c.Notes, "Each cluster has its own %s. Set them on the standby too, or they end with a switch.", few(slices.Sorted(maps.Keys(on))))
	}
	if err := CheckNodes(img); err != nil {
		add(&c.Problems, "In the source, %v.", err)
	}
	return c
}

// AddQuota leaves out the values that aren't finite. They limit nothing, and JSON has none.
func (c *Catalog) AddQuota(q metadata.ClientQuota) {
	q.Values = slices.DeleteFunc(slices.Clone(q.Values), func(v metadata.QuotaValue) bool { return math.IsNaN(v.Value) || math.IsInf(v.Value, 0) })
	c.Quotas = append(c.Quotas, q)
}

func topicResource(name string) metadata.Resource {
	return metadata.Resource{Type: metadata.ResourceTopic, Name: name}
}

func rule(a *metadata.ACL) metadata.ACL {
	r := *a
	r.ID = kafka.UUID{}
	return r
}

func defaultsOf(img *metadata.Image, static map[string]string) map[string]string {
	values := map[string]string{}
	for _, key := range ComparedKeys {
		values[key] = defaultOf(img, static, key)
	}
	values[everyoneKey] = strconv.FormatBool(isTrue(static[everyoneKey])) // the authorizer only reads the file
	return values
}

func defaultOf(img *metadata.Image, static map[string]string, key string) string {
	dynamic, _ := img.ConfigValue(ClusterDefaults, key)
	return strings.TrimSpace(cmp.Or(dynamic, static[key], builtInDefault(key)))
}

func listeners(img *metadata.Image) (names []string) {
	for b := range img.Brokers() {
		for _, e := range b.Endpoints {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *Catalog) goneSet() map[kafka.TopicID]bool {
	gone := make(map[kafka.TopicID]bool, len(c.Gone))
	for _, id := range c.Gone {
		gone[id] = true
	}
	return gone
}

// ByID returns the topics by their IDs.
func (c *Catalog) ByID() map[kafka.TopicID]*Topic {
	topics := make(map[kafka.TopicID]*Topic, len(c.Topics))
	for i := range c.Topics {
		topics[c.Topics[i].ID] = &c.Topics[i]
	}
	return topics
}

func (c *Catalog) tiered() (names []string) {
	for _, t := range c.Topics {
		if t.Tiered {
			names = append(names, t.Name)
		}
	}
	return names
}
