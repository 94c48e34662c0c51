package quota

import (
	"iter"
	"slices"

	"github.com/highwater/highwater/internal/metadata"
)

// Limits contains the quotas of users and client ids. A nil *Limits has none.
type Limits struct {
	values map[entity]float64
	levels [len(keys)][]level // the levels at which each kind has quotas, in order of precedence
}

// Kind is a resource that a quota limits.
type Kind uint8

// The kinds of quota. All are rates per second.
const (
	Produce  Kind = iota // bytes of Produce requests
	Fetch                // bytes of Fetch responses
	Request              // hundredths of a second in handlers
	Mutation             // partitions created or deleted
)

var keys = [...]string{
	Produce: "producer_byte_rate", Fetch: "consumer_byte_rate", Request: "request_percentage", Mutation: "controller_mutation_rate",
}

// Group identifies the clients that share a quota. An empty name stands for all names.
type Group struct {
	Kind           Kind
	User, ClientID string
}

// match is how an entity refers to users or client ids. A smaller value takes precedence.
type match uint8

const (
	byName match = iota
	byDefault
	absent
)

type level struct{ user, clientID match }

// entity is the key of a quota. Its Group contains only the names that match byName.
type entity struct {
	level
	Group
}

// NewLimits indexes the quotas of users and client ids. It returns nil if there are none.
func NewLimits(quotas iter.Seq[*metadata.ClientQuota]) *Limits {
	l := &Limits{values: make(map[entity]float64)}
	for q := range quotas {
		var e entity
		e.user, e.User = component(q, "user")
		e.clientID, e.ClientID = component(q, "client-id")
		for _, v := range q.Values {
			kind := slices.Index(keys[:], v.Key)
			if kind < 0 || e.level == (level{absent, absent}) || !(v.Value > 0) { // NaN can be stored
				continue
			}
			e.Kind = Kind(kind)
			l.values[e] = v.Value
			if at, found := slices.BinarySearchFunc(l.levels[kind], e.level, level.compare); !found {
				l.levels[kind] = slices.Insert(l.levels[kind], at, e.level)
			}
		}
	}
	if len(l.values) == 0 {
		return nil
	}
	return l
}

// compare orders levels by precedence. The user counts more than the client id.
func (a level) compare(b level) int {
	if a.user != b.user {
		return int(a.user) - int(b.user)
	}
	return int(a.clientID) - int(b.clientID)
}

func component(q *metadata.ClientQuota, entityType string) (match, string) {
	for _, e := range q.Entity {
		switch {
		case e.Type != entityType:
		case e.Name == nil:
			return byDefault, ""
		default:
			return byName, *e.Name
		}
	}
	return absent, ""
}

// Find returns a client's most specific quota of a kind, or 0 if it has none. A default gives each
// name a quota of its own. As in Kafka, it doesn't cover the empty client id.
func (l *Limits) Find(kind Kind, user, clientID string) (Group, float64) {
	if l == nil {
		return Group{}, 0
	}
	for _, at := range l.levels[kind] {
		if clientID == "" && at.clientID != absent {
			continue
		}
		e, group := entity{at, Group{Kind: kind}}, Group{Kind: kind}
		e.User, group.User = at.user.names(user)
		e.ClientID, group.ClientID = at.clientID.names(clientID)
		if limit, ok := l.values[e]; ok {
			return group, limit
		}
	}
	return Group{}, 0
}

// names returns how a name appears in a quota's entity and in the group that shares the quota.
func (m match) names(name string) (inEntity, inGroup string) {
	switch m {
	case byName:
		return name, name
	case byDefault:
		return "", name
	}
	return "", ""
}

// ConnectionRates returns connection_creation_rate by address or host name. The default has the
// key "".
func ConnectionRates(quotas iter.Seq[*metadata.ClientQuota]) map[string]int {
	rates := make(map[string]int)
	for q := range quotas {
		m, host := component(q, "ip")
		for _, v := range q.Values {
			if m != absent && v.Key == "connection_creation_rate" && v.Value >= 1 {
				rates[host] = int(v.Value)
			}
		}
	}
	return rates
}
