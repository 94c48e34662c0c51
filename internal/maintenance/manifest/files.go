package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Files is what all files ask for. The zero value is empty, and Read adds to it.
type Files struct {
	// OnlyCluster, unless it is empty, skips the resources whose label names another cluster.
	OnlyCluster string

	Documents int // that aren't empty, of any kind

	Topics map[string]*Topic
	Users  map[string]*User // by User.Name
	Notes  []string
	Errors []error

	// These are paused or unmanaged. They are neither changed nor pruned.
	idleTopics, idleUsers map[string]bool

	cluster   string // the first label strimzi.io/cluster
	clusterAt Place
	// otherCluster is a label that OnlyCluster has skipped.
	otherCluster string
}

// Place is a line of a file.
type Place struct {
	File string `json:"file,omitempty"`
	Line int    `json:"line,omitzero"`
}

func (p Place) String() string { return fmt.Sprintf("%s, line %d", p.File, p.Line) }

// Errorf returns an error that begins with the place.
func (p Place) Errorf(format string, args ...any) error {
	return fmt.Errorf("%v: "+format, append([]any{p}, args...)...)
}

// Topic is a KafkaTopic.
type Topic struct {
	Name string
	At   Place
	// 0 means the brokers' default for a new topic, and no change for an existing one.
	Partitions, Replicas int
	Config               map[string]string

	partitionsAt, replicasAt Place
	configAt                 map[string]Place
}

// PlaceOf returns the line of the config that a broker's message names, or else that of the topic.
func (t *Topic) PlaceOf(message string) Place {
	best, at := "", t.At
	for _, key := range sortedKeys(t.configAt) {
		if strings.Contains(message, key) && len(key) > len(best) {
			best, at = key, t.configAt[key]
		}
	}
	return at
}

// User is a KafkaUser.
type User struct {
	Name   string // as Kafka knows it: CN=shop for a certificate
	At     Place
	Secret *Secret // nil unless it logs in with SCRAM-SHA-512
	ACLs   []ACL   // sorted, without duplicates
	Quotas map[string]float64

	// twin is the name that it would have with the other kind of login. A resource owns both, so
	// that the old login ends when its authentication changes.
	twin string
}

// Secret says where a password is.
type Secret struct{ Name, Key string }

const tlsPrefix = "CN="

// hasPrefix reports whether a user belongs to a prefix. The CN= of a certificate only counts if the
// prefix has all of it. Otherwise the prefix C would take every user with a certificate.
func hasPrefix(user, prefix string) bool {
	if !strings.HasPrefix(prefix, tlsPrefix) {
		user = strings.TrimPrefix(user, tlsPrefix)
	}
	return strings.HasPrefix(user, prefix)
}

// quotaFields has the fields of a KafkaUser's quotas, and Kafka's keys for them.
var quotaFields = [][2]string{
	{"producerByteRate", "producer_byte_rate"}, {"consumerByteRate", "consumer_byte_rate"},
	{"requestPercentage", "request_percentage"}, {"controllerMutationRate", "controller_mutation_rate"},
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
