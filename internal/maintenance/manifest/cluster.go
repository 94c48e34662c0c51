package manifest

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Cluster is what the brokers have said. It needs only the topics that are listed or pruned, and
// the users only if some are.
type Cluster struct {
	Topics  map[string]*LiveTopic
	Visible []string // the names of all topics that the login may see
	Brokers []int32  // those that are live
	// Moves is set while any partition is being reassigned, or if that is unknown.
	Moves bool
	// Defaults has the values of a topic without configs of its own. A key is missing if the
	// brokers don't show it, or disagree.
	Defaults map[string]string

	Users        map[string]*LiveUser // by name, without "User:"
	NoAuthorizer bool
	// Others describes the ACLs and quotas that belong to no single user.
	Others []string
	// SharedACLs are those of the wildcard and of groups, which may apply to any user.
	SharedACLs []ACL

	Logins Logins
}

// LiveTopic is an existing topic.
type LiveTopic struct {
	ID       kafka.TopicID
	Replicas []int // of each partition, once its move has ended
	Moving   bool
	Config   map[string]string // its own
	InForce  map[string]string // with those that it inherits
}

// LiveUser is a name that has a credential, an ACL or a quota.
type LiveUser struct {
	Mechanisms []string
	ACLs       []ACL
	Quotas     map[string]float64
}

// The mechanisms of credentials. A KafkaUser has only the second.
const (
	Scram256 = "SCRAM-SHA-256"
	Scram512 = "SCRAM-SHA-512"
)

// User returns the user of this name, which it adds if necessary.
func (c *Cluster) User(name string) *LiveUser {
	if c.Users == nil {
		c.Users = map[string]*LiveUser{}
	}
	if c.Users[name] == nil {
		c.Users[name] = &LiveUser{Quotas: map[string]float64{}}
	}
	return c.Users[name]
}

// AddACL adds an ACL of a principal such as User:shop.
func (c *Cluster) AddACL(principal string, a ACL) {
	name, isUser := strings.CutPrefix(principal, "User:")
	if !isUser || !isUserName(name) {
		c.Others, c.SharedACLs = append(c.Others, "the ACL of "+principal+" to "+a.String()), append(c.SharedACLs, a)
		return
	}
	u := c.User(name)
	u.ACLs = append(u.ACLs, a)
}

// isUserName excludes the wildcard, whose ACLs are also those of the nodes and of this run.
func isUserName(name string) bool { return name != "*" && name != "" }

// isInternal reports whether the brokers themselves keep their state in a topic.
func isInternal(topic string) bool {
	return kafka.IsInternalTopic(topic) || topic == kafka.RemoteLogMetadata || topic == kafka.ClusterMetadataTopic
}

var throttleKeys = []string{"leader.replication.throttled.replicas", "follower.replication.throttled.replicas"}

// ofRunningMove reports whether a config belongs to a move. Tools throttle a topic before its own
// partitions begin to move, with a list of replicas. The value "*" is an operator's lasting choice.
func (c *Cluster) ofRunningMove(t *LiveTopic, key string) bool {
	if !slices.Contains(throttleKeys, key) {
		return false
	}
	return t.Moving || (c.Moves && strings.Contains(t.Config[key], ":"))
}
