package metadata

import (
	"cmp"
	"iter"
	"math/bits"

	"github.com/highwater/highwater/internal/kafka"
)

// Changes lists the differences between two Images in a fixed order. It contains only names and
// IDs. The new state is in the new Image, and the previous state is in the old one.
type Changes struct {
	topics      sortedMap[idKey, *TopicChange]
	brokers     sortedSet[kafka.BrokerID]
	controllers sortedSet[kafka.BrokerID]
	features    sortedSet[string]
	configs     sortedMap[string, Resource]
	quotas      sortedMap[string, []QuotaEntity]
	acls        sortedMap[idKey, kafka.UUID]
	scram       sortedMap[string, ScramID]
	tokens      sortedSet[string]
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
	// Former is set with Created if the previous image had this ID too. It is the name there.
	Former string

	partitions, moved bitSet
}

// Partitions yields the numbers of the new or changed partitions in ascending order. It yields none
// if the whole topic was created or deleted.
func (t *TopicChange) Partitions() iter.Seq[int32] { return t.partitions.all }

// Moved yields those of Partitions that are new, or may have another leader or other replicas.
func (t *TopicChange) Moved() iter.Seq[int32] { return t.moved.all }

// bitSet is a set of partition numbers.
type bitSet []uint64

func (s *bitSet) add(n int32) {
	if missing := int(n/64) + 1 - len(*s); missing > 0 {
		*s = append(*s, make([]uint64, missing)...)
	}
	(*s)[n/64] |= 1 << (n % 64)
}

func (s bitSet) has(n int32) bool { return int(n/64) < len(s) && s[n/64]&(1<<(n%64)) != 0 }

func (s bitSet) all(yield func(int32) bool) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			if !yield(int32(64*i + bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}

// ScramID identifies a SCRAM credential.
type ScramID struct {
	Mechanism ScramMechanism
	User      string
}

func keys[K cmp.Ordered](s *sortedSet[K]) iter.Seq[K] {
	return func(yield func(K) bool) {
		reading(s).Scan(func(k K, _ struct{}) bool { return yield(k) })
	}
}

// Topics yields the topics that were created or deleted, or whose partitions changed. Deleted
// topics come first, and each group is ordered by ID.
//
//go:noinline
func (c *Changes) Topics() iter.Seq[*TopicChange] {
	return func(yield func(*TopicChange) bool) {
		for _, deleted := range []bool{true, false} {
			more := true
			reading(&c.topics).Scan(func(_ idKey, t *TopicChange) bool {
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
	t, _ := reading(&c.topics).Get(keyOf(id))
	return t
}

// Brokers yields the brokers that were registered, unregistered or changed.
//
//go:noinline
func (c *Changes) Brokers() iter.Seq[kafka.BrokerID] { return keys(&c.brokers) }

// Controllers yields the controllers that were registered, unregistered or changed.
//
//go:noinline
func (c *Changes) Controllers() iter.Seq[kafka.BrokerID] { return keys(&c.controllers) }

// Features yields the features with a newly finalized level, including metadata.version.
//
//go:noinline
func (c *Changes) Features() iter.Seq[string] { return keys(&c.features) }

// MetadataVersion reports whether the level of metadata.version was set.
//
//go:noinline
func (c *Changes) MetadataVersion() bool {
	return contains(&c.features, MetadataVersionFeature)
}

// Configs yields the resources with changed dynamic configs.
//
//go:noinline
func (c *Changes) Configs() iter.Seq[Resource] { return values(&c.configs) }

// ClientQuotas yields the entities with changed quotas.
//
//go:noinline
func (c *Changes) ClientQuotas() iter.Seq[[]QuotaEntity] { return values(&c.quotas) }

// ACLs yields the IDs of the ACLs that were added or removed.
//
//go:noinline
func (c *Changes) ACLs() iter.Seq[kafka.UUID] { return values(&c.acls) }

// AnyACL reports whether any ACL was added or removed.
//
//go:noinline
func (c *Changes) AnyACL() bool { return reading(&c.acls).Len() > 0 }

// Scrams yields the SCRAM credentials that were set or removed.
//
//go:noinline
func (c *Changes) Scrams() iter.Seq[ScramID] { return values(&c.scram) }

// DelegationTokens yields the IDs of the tokens that were created, changed or removed.
//
//go:noinline
func (c *Changes) DelegationTokens() iter.Seq[string] { return keys(&c.tokens) }

// ProducerIDs reports whether a block of producer IDs was allocated.
func (c *Changes) ProducerIDs() bool { return c.producerIDs }

// Empty reports whether nothing changed.
func (c *Changes) Empty() bool {
	n := reading(&c.topics).Len() + reading(&c.brokers).Len() + reading(&c.controllers).Len() + reading(&c.features).Len() +
		reading(&c.configs).Len() + reading(&c.quotas).Len() + reading(&c.acls).Len() + reading(&c.scram).Len() + reading(&c.tokens).Len()
	return n == 0 && !c.producerIDs && !c.zkMigration
}

func (c *Changes) topicCreated(id kafka.TopicID, name string) {
	next := &TopicChange{ID: id, Name: name, Created: true}
	if t := c.Topic(id); t != nil && t.Deleted {
		next.Former = t.Name
	}
	writing(&c.topics).Set(keyOf(id), next)
}

func (c *Changes) topicDeleted(id kafka.TopicID, name string) {
	c.last = nil
	if t, ok := reading(&c.topics).Get(keyOf(id)); ok && t.Created {
		name = t.Former
		if name == "" {
			writing(&c.topics).Delete(keyOf(id)) // no image has ever contained it
			return
		}
	}
	writing(&c.topics).Set(keyOf(id), &TopicChange{ID: id, Name: name, Deleted: true})
}

func (c *Changes) partitionChanged(topic *Topic, partition int32, moved bool) {
	t := c.last
	if t == nil || t.ID != topic.ID {
		var ok bool
		if t, ok = reading(&c.topics).Get(keyOf(topic.ID)); !ok {
			t = &TopicChange{ID: topic.ID, Name: topic.Name}
			writing(&c.topics).Set(keyOf(topic.ID), t)
		}
		c.last = t
	}
	if t.Created {
		return
	}
	t.partitions.add(partition)
	if moved {
		t.moved.add(partition)
	}
}

// add merges the changes that happened after c.
func (c *Changes) add(later *Changes) {
	reading(&later.topics).Scan(func(_ idKey, t *TopicChange) bool {
		switch {
		case t.Created:
			if t.Former != "" {
				c.topicDeleted(t.ID, t.Former)
			}
			c.topicCreated(t.ID, t.Name)
		case t.Deleted:
			c.topicDeleted(t.ID, t.Name)
		default:
			for p := range t.Partitions() {
				c.partitionChanged(&Topic{ID: t.ID, Name: t.Name}, p, t.moved.has(p))
			}
		}
		return true
	})
	addAll(&c.brokers, &later.brokers)
	addAll(&c.controllers, &later.controllers)
	addAll(&c.features, &later.features)
	addAll(&c.configs, &later.configs)
	addAll(&c.quotas, &later.quotas)
	addAll(&c.acls, &later.acls)
	addAll(&c.scram, &later.scram)
	addAll(&c.tokens, &later.tokens)
	c.producerIDs = c.producerIDs || later.producerIDs
	c.zkMigration = c.zkMigration || later.zkMigration
}

func addAll[K cmp.Ordered, V any](to, from *sortedMap[K, V]) {
	reading(from).Scan(func(k K, v V) bool { writing(to).Set(k, v); return true })
}
