package metadata

import (
	"iter"

	"github.com/tidwall/btree"

	"github.com/highwater/highwater/internal/kafka"
)

// Changes lists the differences between two Images in a fixed order. It contains only names and
// IDs. The new state is in the new Image, and the previous state is in the old one.
type Changes struct {
	topics      btree.Map[idKey, *TopicChange]
	brokers     btree.Set[kafka.BrokerID]
	controllers btree.Set[kafka.BrokerID]
	features    btree.Set[string]
	configs     btree.Map[string, Resource]
	quotas      btree.Map[string, []QuotaEntity]
	acls        btree.Map[idKey, kafka.UUID]
	scram       btree.Map[string, ScramID]
	tokens      btree.Set[string]
	producerIDs bool
	zkMigration bool

	last *TopicChange // the last changed topic; its records tend to be adjacent
}

// TopicChange describes the changes to one topic. A topic that was deleted and recreated counts as
// two topics with the same name.
type TopicChange struct {
	ID      kafka.TopicID
	Name    string
	Created bool // all its partitions are new
	Deleted bool

	partitions btree.Set[int32]
}

// Partitions yields the numbers of the new or changed partitions in ascending order. It yields none
// if the whole topic was created or deleted.
func (t *TopicChange) Partitions() iter.Seq[int32] { return keys(&t.partitions) }

// ScramID identifies a SCRAM credential.
type ScramID struct {
	Mechanism ScramMechanism
	User      string
}

func keys[K interface {
	~int8 | ~int32 | ~string
}](s *btree.Set[K]) iter.Seq[K] {
	return func(yield func(K) bool) { s.Scan(yield) }
}

// Topics yields the topics that were created or deleted, or whose partitions changed. Deleted
// topics come first, and each group is ordered by ID.
func (c *Changes) Topics() iter.Seq[*TopicChange] {
	return func(yield func(*TopicChange) bool) {
		for _, deleted := range []bool{true, false} {
			more := true
			c.topics.Scan(func(_ idKey, t *TopicChange) bool {
				if t.Deleted == deleted {
					more = yield(t)
				}
				return more
			})
			if !more {
				return
			}
		}
	}
}

// Topic returns the changes to a topic, or nil if there were none.
func (c *Changes) Topic(id kafka.TopicID) *TopicChange {
	t, _ := c.topics.Get(keyOf(id))
	return t
}

// Brokers yields the brokers that were registered, unregistered or changed.
func (c *Changes) Brokers() iter.Seq[kafka.BrokerID] { return keys(&c.brokers) }

// Controllers yields the controllers that were registered, unregistered or changed.
func (c *Changes) Controllers() iter.Seq[kafka.BrokerID] { return keys(&c.controllers) }

// Features yields the features with a newly finalized level, including metadata.version.
func (c *Changes) Features() iter.Seq[string] { return keys(&c.features) }

// MetadataVersion reports whether the level of metadata.version was set.
func (c *Changes) MetadataVersion() bool { return c.features.Contains(MetadataVersionFeature) }

// Configs yields the resources with changed dynamic configs.
func (c *Changes) Configs() iter.Seq[Resource] { return values(&c.configs) }

// ClientQuotas yields the entities with changed quotas.
func (c *Changes) ClientQuotas() iter.Seq[[]QuotaEntity] { return values(&c.quotas) }

// ACLs yields the IDs of the ACLs that were added or removed.
func (c *Changes) ACLs() iter.Seq[kafka.UUID] { return values(&c.acls) }

// AnyACL reports whether any ACL was added or removed.
func (c *Changes) AnyACL() bool { return c.acls.Len() > 0 }

// Scrams yields the SCRAM credentials that were set or removed.
func (c *Changes) Scrams() iter.Seq[ScramID] { return values(&c.scram) }

// DelegationTokens yields the IDs of the tokens that were created, changed or removed.
func (c *Changes) DelegationTokens() iter.Seq[string] { return keys(&c.tokens) }

// ProducerIDs reports whether a block of producer IDs was allocated.
func (c *Changes) ProducerIDs() bool { return c.producerIDs }

// Empty reports whether nothing changed.
func (c *Changes) Empty() bool {
	return c.topics.Len() == 0 && c.brokers.Len() == 0 && c.controllers.Len() == 0 && c.features.Len() == 0 && c.configs.Len() == 0 &&
		c.quotas.Len() == 0 && c.acls.Len() == 0 && c.scram.Len() == 0 && c.tokens.Len() == 0 && !c.producerIDs && !c.zkMigration
}

func (c *Changes) topicCreated(id kafka.TopicID, name string) {
	c.topics.Set(keyOf(id), &TopicChange{ID: id, Name: name, Created: true})
}

func (c *Changes) topicDeleted(id kafka.TopicID, name string) {
	c.last = nil
	if t, ok := c.topics.Get(keyOf(id)); ok && t.Created {
		c.topics.Delete(keyOf(id)) // no image has ever contained it
		return
	}
	c.topics.Set(keyOf(id), &TopicChange{ID: id, Name: name, Deleted: true})
}

func (c *Changes) partitionChanged(topic *Topic, partition int32) {
	t := c.last
	if t == nil || t.ID != topic.ID {
		var ok bool
		if t, ok = c.topics.Get(keyOf(topic.ID)); !ok {
			t = &TopicChange{ID: topic.ID, Name: topic.Name}
			c.topics.Set(keyOf(topic.ID), t)
		}
		c.last = t
	}
	if !t.Created {
		t.partitions.Insert(partition)
	}
}

// add merges the changes that happened after c.
func (c *Changes) add(later *Changes) {
	later.topics.Scan(func(_ idKey, t *TopicChange) bool {
		switch {
		case t.Created:
			c.topicCreated(t.ID, t.Name)
		case t.Deleted:
			c.topicDeleted(t.ID, t.Name)
		default:
			t.partitions.Scan(func(p int32) bool {
				c.partitionChanged(&Topic{ID: t.ID, Name: t.Name}, p)
				return true
			})
		}
		return true
	})
	addSet(&c.brokers, &later.brokers)
	addSet(&c.controllers, &later.controllers)
	addSet(&c.features, &later.features)
	addMap(&c.configs, &later.configs)
	addMap(&c.quotas, &later.quotas)
	addMap(&c.acls, &later.acls)
	addMap(&c.scram, &later.scram)
	addSet(&c.tokens, &later.tokens)
	c.producerIDs = c.producerIDs || later.producerIDs
	c.zkMigration = c.zkMigration || later.zkMigration
}

func addSet[K interface {
	~int8 | ~int32 | ~string
}](to, from *btree.Set[K]) {
	from.Scan(func(k K) bool { to.Insert(k); return true })
}

func addMap[V any](to, from *btree.Map[string, V]) {
	from.Scan(func(k string, v V) bool { to.Set(k, v); return true })
}
