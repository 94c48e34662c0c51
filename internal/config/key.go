package config

import (
	"sort"
	"strings"
)

// Type is the type of a property's value. The numbers are the same as in the protocol
// (DescribeConfigs).
type Type int8

// The types of Kafka's ConfigDef.
const (
	Boolean  Type = 1
	String   Type = 2
	Int      Type = 3
	Short    Type = 4
	Long     Type = 5
	Double   Type = 6
	List     Type = 7
	Class    Type = 8
	Password Type = 9
)

func (t Type) String() string {
	switch t {
	case Boolean:
		return "BOOLEAN"
	case String:
		return "STRING"
	case Int:
		return "INT"
	case Short:
		return "SHORT"
	case Long:
		return "LONG"
	case Double:
		return "DOUBLE"
	case List:
		return "LIST"
	case Class:
		return "CLASS"
	case Password:
		return "PASSWORD"
	}
	return "UNKNOWN"
}

// Importance is the importance that Kafka assigns to a key.
type Importance int8

// The three levels of importance.
const (
	High Importance = iota
	Medium
	Low
)

func (i Importance) String() string { return [...]string{"HIGH", "MEDIUM", "LOW"}[i] }

// Update defines how a broker's key can be changed while the node is running.
type Update int8

// Kafka's dynamic update modes. NoUpdate is for keys of topics and groups, which have no such mode.
const (
	NoUpdate    Update = iota
	ReadOnly           // only in the file, which requires a restart
	PerBroker          // only for a single broker
	ClusterWide        // as the cluster's default or, for testing, for a single broker
)

func (u Update) String() string {
	return [...]string{"-", "read-only", "per-broker", "cluster-wide"}[u]
}

// Key describes one property. Everything about a key is in its row of a table_*.go file.
type Key struct {
	Name       string
	Type       Type
	Default    string // the default as text; see Null and Required
	Null       bool   // the default is null
	Required   bool   // there is no default
	Check      Check  // nil allows every value of the type
	Importance Importance
	Update     Update
	Internal   bool // not in Kafka's documentation; only described if it is set
	Deprecated bool
	// Synonyms contains other keys that can set this one, in order of precedence. For the key of a
	// topic or group, these are the broker keys that provide its default.
	Synonyms []Synonym
	Doc      string // one sentence, in our own words
	Ours     bool   // Kafka doesn't have this key
	// Former marks a key of Kafka 3.9 that Kafka 4 has removed. Such a key is also Internal, so
	// that tools don't copy its default to Kafka 4.
	Former bool
	// Effect defines what setting the key does here. The change that makes the program read a key
	// must set InForce; a test compares this with the sources. Why is the reason if the key has no
	// effect or is refused, as a sentence fragment.
	Effect Effect
	Why    string
}

// Synonym is another key that can set the value. Its value is multiplied by Factor.
type Synonym struct {
	Name   string
	Factor int64 // 1, or milliseconds per minute or hour
}

func syn(names ...string) []Synonym {
	out := make([]Synonym, len(names))
	for i, n := range names {
		f := int64(1)
		if name, unit, ok := strings.Cut(n, "*"); ok {
			n = name
			switch unit {
			case "60000":
				f = 60000
			case "3600000":
				f = 3600000
			default:
				panic("config: factor " + unit)
			}
		}
		out[i] = Synonym{n, f}
	}
	return out
}

// Table contains all keys of one area.
type Table struct {
	Area   string
	Keys   []*Key // in the order in which Kafka defines and checks them
	byName map[string]*Key
	sorted []*Key
}

func newTable(area string, keys ...[]*Key) *Table {
	t := &Table{Area: area, byName: make(map[string]*Key)}
	for _, ks := range keys {
		for _, k := range ks {
			if t.byName[k.Name] != nil {
				panic("config: key twice: " + k.Name)
			}
			t.byName[k.Name] = k
			t.Keys = append(t.Keys, k)
		}
	}
	t.sorted = append([]*Key(nil), t.Keys...)
	sort.Slice(t.sorted, func(i, j int) bool { return t.sorted[i].Name < t.sorted[j].Name })
	return t
}

// withBrokerDocs gives each key without a description that of the broker key that provides its
// default.
func (t *Table) withBrokerDocs() *Table {
	for _, k := range t.Keys {
		if k.Doc == "" && len(k.Synonyms) > 0 {
			k.Doc = BrokerTable.Lookup(k.Synonyms[0].Name).Doc
		}
	}
	return t
}

// Lookup returns the key with the given name, or nil.
func (t *Table) Lookup(name string) *Key { return t.byName[name] }

// Sorted returns the keys sorted by name. The slice is shared and must not be modified.
func (t *Table) Sorted() []*Key { return t.sorted }

// The properties of each kind of resource.
var (
	BrokerTable        = newTable("broker", brokerKeys, formerBrokerKeys, ownBrokerKeys)
	TopicTable         = newTable("topic", topicKeys, formerTopicKeys).withBrokerDocs()
	GroupTable         = newTable("group", groupKeys).withBrokerDocs()
	ClientMetricsTable = newTable("client-metrics", clientMetricsKeys)
	// UserQuotaTable contains the quotas of users, of client ids, and of combinations of both.
	// IPQuotaTable contains the quotas of addresses.
	UserQuotaTable = newTable("user quota", userQuotaKeys)
	IPQuotaTable   = newTable("ip quota", ipQuotaKeys)
	// BrokerQuotaTable contains the replication throttles, which only exist as dynamic broker
	// configs.
	BrokerQuotaTable = newTable("broker quota", brokerQuotaKeys)
)
