package inspect

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// metaNode is a file or a directory in kafka-metadata-shell. Directories are listed lazily because
// an image may have a million partitions.
type metaNode struct {
	text string                      // contents of a file
	list func() []string             // the names in a directory; nil for a file
	open func(name string) *metaNode // returns nil if there is no such name
}

func (n *metaNode) directory() bool { return n.list != nil }

// names returns the sorted names in a directory.
func (n *metaNode) names() []string {
	list := n.list()
	slices.Sort(list)
	return list
}

func metaFile(text string) *metaNode { return &metaNode{text: text} }

// metaDir returns a directory with the given entries.
func metaDir(entries map[string]*metaNode) *metaNode {
	return &metaNode{
		list: func() (names []string) {
			for name := range entries {
				names = append(names, name)
			}
			return names
		},
		open: func(name string) *metaNode { return entries[name] },
	}
}

// metaList returns a directory with one entry per element. key returns an element's name.
func metaList[T any](all iter.Seq[T], key func(T) string, get func(name string) (T, bool), node func(T) *metaNode) *metaNode {
	return &metaNode{
		list: func() (names []string) {
			for x := range all {
				names = append(names, key(x))
			}
			return names
		},
		open: func(name string) *metaNode {
			x, ok := get(name)
			if !ok || key(x) != name {
				return nil
			}
			return node(x)
		},
	}
}

// search returns a function that finds an element by its name.
func search[T any](all iter.Seq[T], key func(T) string) func(string) (T, bool) {
	return func(name string) (found T, ok bool) {
		for x := range all {
			if key(x) == name {
				return x, true
			}
		}
		return found, false
	}
}

func atoi[T ~int32](name string) (T, bool) {
	n, err := strconv.ParseInt(name, 10, 32)
	return T(n), err == nil
}

// metadataTree returns the root directory for an image.
func metadataTree(i *metadata.Image) *metaNode {
	at := i.Provenance()
	stamp := time.UnixMilli(at.Timestamp).UTC()
	when := stamp.Format("2006-01-02T15:04:05")
	if stamp.Nanosecond() > 0 {
		when = stamp.Format("2006-01-02T15:04:05.000")
	}
	topicID := func(t *metadata.Topic) string { return t.ID.String() }
	aclID := func(a *metadata.ACL) string { return a.ID.String() }
	quota := func(q *metadata.ClientQuota) string { return quotaDirectory(q.Entity) }
	resource := func(c *metadata.Config) string { return resourceName(c.Resource) }
	byID := func(name string) (kafka.UUID, bool) {
		id, err := tool.ParseUUID(name)
		return id, err == nil
	}
	return metaDir(map[string]*metaNode{
		"local": metaDir(map[string]*metaNode{"version": metaFile(kafka.Release), "commitId": metaFile(tool.Commit())}),
		"image": metaDir(map[string]*metaNode{
			"provenance":  metaFile(fmt.Sprintf("offset %d, epoch %d, time %sZ[UTC]", at.Offset, at.Epoch, when)),
			"features":    featuresNode(i),
			"producerIds": metaDir(map[string]*metaNode{"nextProducerId": metaFile(strconv.FormatInt(int64(i.NextProducerID()), 10))}),
			"cluster": metaDir(map[string]*metaNode{
				"brokers": metaList(i.Brokers(), func(b *metadata.Broker) string { return strconv.Itoa(int(b.ID)) }, func(name string) (*metadata.Broker, bool) {
					id, ok := atoi[kafka.BrokerID](name)
					b := i.Broker(id)
					return b, ok && b != nil
				}, func(b *metadata.Broker) *metaNode { return metaFile(brokerText(b)) }),
				"controllers": metaList(i.Controllers(), func(c *metadata.Controller) string { return strconv.Itoa(int(c.ID)) }, func(name string) (*metadata.Controller, bool) {
					id, ok := atoi[kafka.BrokerID](name)
					c := i.Controller(id)
					return c, ok && c != nil
				}, func(c *metadata.Controller) *metaNode { return metaFile(controllerText(c)) }),
			}),
			"topics": metaDir(map[string]*metaNode{
				"byName": metaList(i.Topics(), func(t *metadata.Topic) string { return t.Name }, func(name string) (*metadata.Topic, bool) {
					t := i.Topic(name)
					return t, t != nil
				}, topicNode),
				"byId": metaList(i.Topics(), topicID, func(name string) (*metadata.Topic, bool) {
					id, ok := byID(name)
					t := i.TopicByID(kafka.TopicID(id))
					return t, ok && t != nil
				}, topicNode),
			}),
			"configs":      metaList(i.Configs(), resource, search(i.Configs(), resource), configNode),
			"clientQuotas": metaList(i.ClientQuotas(), quota, search(i.ClientQuotas(), quota), quotaNode),
			"acls": metaDir(map[string]*metaNode{"byId": metaList(i.ACLs(), aclID, func(name string) (*metadata.ACL, bool) {
				id, ok := byID(name)
				a := i.ACL(id)
				return a, ok && a != nil
			}, func(a *metadata.ACL) *metaNode { return metaFile(aclText(a)) })}),
			"scram": metaDir(map[string]*metaNode{"SCRAM-SHA-256": scramNode(i, metadata.ScramSHA256), "SCRAM-SHA-512": scramNode(i, metadata.ScramSHA512)}),
			"delegationToken": metaList(i.DelegationTokens(), func(t *metadata.DelegationToken) string { return t.ID }, func(name string) (*metadata.DelegationToken, bool) {
				t := i.DelegationToken(name)
				return t, t != nil
			}, func(t *metadata.DelegationToken) *metaNode { return metaFile(tokenText(t)) }),
		}),
	})
}

func featuresNode(i *metadata.Image) *metaNode {
	version := "Optional.empty"
	if i.MetadataVersion() != 0 {
		version = "Optional[" + i.MetadataVersion().String() + "]"
	}
	entries := map[string]*metaNode{"metadataVersion": metaFile(version)}
	for name, level := range i.Features() {
		if name != metadata.MetadataVersionFeature {
			entries["finalized_"+name] = metaFile(strconv.Itoa(int(level)))
		}
	}
	return metaDir(entries)
}

func topicNode(t *metadata.Topic) *metaNode {
	return &metaNode{
		list: func() []string {
			names := []string{"name", "id"}
			for id := range t.Partitions() {
				names = append(names, strconv.Itoa(int(id)))
			}
			return names
		},
		open: func(name string) *metaNode {
			switch name {
			case "name":
				return metaFile(t.Name)
			case "id":
				return metaFile(t.ID.String())
			}
			id, ok := atoi[int32](name)
			p, exists := t.Partition(id)
			if !ok || !exists {
				return nil
			}
			return metaFile(partitionText(&p))
		},
	}
}

// javaList formats elements like Java's List.toString.
func javaList[T any](list []T) string {
	out := make([]string, len(list))
	for i, x := range list {
		out[i] = fmt.Sprint(x)
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func partitionText(p *metadata.Partition) string {
	dirs := p.Directories
	if dirs == nil {
		dirs = make([]kafka.DirectoryID, len(p.Replicas))
		for i := range dirs {
			dirs[i] = kafka.DirMigrating
		}
	}
	recovery := "RECOVERED"
	if p.Recovery == metadata.Recovering {
		recovery = "RECOVERING"
	}
	return fmt.Sprintf("PartitionRegistration(replicas=%s, directories=%s, isr=%s, removingReplicas=%s, addingReplicas=%s, elr=%s, lastKnownElr=%s, leader=%d, leaderRecoveryState=%s, leaderEpoch=%d, partitionEpoch=%d)",
		javaList(p.Replicas), javaList(dirs), javaList(p.ISR), javaList(p.Removing), javaList(p.Adding), javaList(p.ELR), javaList(p.LastKnownELR), p.Leader, recovery, p.LeaderEpoch, p.PartitionEpoch)
}

func endpointsText(list []metadata.Endpoint) string {
	list = slices.SortedFunc(slices.Values(list), func(a, b metadata.Endpoint) int { return cmp.Compare(a.Name, b.Name) })
	out := make([]string, len(list))
	for i, e := range list {
		protocol := strconv.Itoa(int(e.Protocol))
		if names := []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}; int(e.Protocol) < len(names) && e.Protocol >= 0 {
			protocol = names[e.Protocol]
		}
		out[i] = fmt.Sprintf("Endpoint(listenerName='%s', securityProtocol=%s, host='%s', port=%d)", e.Name, protocol, e.Host, e.Port)
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func supportedText(list []metadata.SupportedFeature) string {
	list = slices.SortedFunc(slices.Values(list), func(a, b metadata.SupportedFeature) int { return cmp.Compare(a.Name, b.Name) })
	out := make([]string, len(list))
	for i, f := range list {
		levels := fmt.Sprintf("%d-%d", f.Min, f.Max)
		switch f.Max {
		case f.Min:
			levels = strconv.Itoa(int(f.Min))
		case 1<<15 - 1:
			levels = fmt.Sprintf("%d+", f.Min)
		}
		out[i] = f.Name + ": " + levels
	}
	return "{" + strings.Join(out, ", ") + "}"
}

func brokerText(b *metadata.Broker) string {
	rack := "Optional.empty"
	if b.Rack != nil {
		rack = "Optional[" + *b.Rack + "]"
	}
	cordoned := "null"
	if b.CordonedDirs != nil {
		cordoned = javaList(b.CordonedDirs)
	}
	return fmt.Sprintf("BrokerRegistration(id=%d, epoch=%d, incarnationId=%s, listeners=%s, supportedFeatures=%s, rack=%s, fenced=%t, inControlledShutdown=%t, isMigratingZkBroker=%t, directories=%s, cordonedDirectories=%s)",
		b.ID, b.Epoch, b.Incarnation, endpointsText(b.Endpoints), supportedText(b.Features), rack, b.Fenced, b.ShuttingDown, b.MigratingZk, javaList(b.LogDirs), cordoned)
}

func controllerText(c *metadata.Controller) string {
	return fmt.Sprintf("ControllerRegistration(id=%d, incarnationId=%s, zkMigrationReady=%t, listeners=%s, supportedFeatures=%s)",
		c.ID, c.Incarnation, c.ZkMigrationReady, endpointsText(c.Endpoints), supportedText(c.Features))
}

func resourceName(r metadata.Resource) string {
	kinds := map[metadata.ResourceType]string{metadata.ResourceTopic: "TOPIC", metadata.ResourceBroker: "BROKER", metadata.ResourceBrokerLogger: "BROKER_LOGGER",
		metadata.ResourceClientMetrics: "CLIENT_METRICS", metadata.ResourceGroup: "GROUP"}
	if r.Name == "" {
		return kinds[r.Type]
	}
	return kinds[r.Type] + ":" + r.Name
}

func configNode(c *metadata.Config) *metaNode {
	entries := make(map[string]*metaNode, len(c.Entries))
	for _, e := range c.Entries {
		entries[e.Name] = metaFile(e.Value)
	}
	return metaDir(entries)
}

// quotaDirectory returns the name of an entity's directory, such as clientId(a)_user(b). Default
// entities are called <default>, whereas Kafka's shell has no name for them and fails.
func quotaDirectory(entity []metadata.QuotaEntity) string {
	escape := strings.NewReplacer(`\`, `\\`, "(", `\(`, ")", `\)`)
	var out []string
	for _, kind := range [][2]string{{"client-id", "clientId"}, {"ip", "ip"}, {"user", "user"}} {
		for _, e := range entity {
			if e.Type != kind[0] {
				continue
			}
			name := "<default>"
			if e.Name != nil {
				name = escape.Replace(*e.Name)
			}
			out = append(out, kind[1]+"("+name+")")
		}
	}
	return strings.Join(out, "_")
}

func quotaNode(q *metadata.ClientQuota) *metaNode {
	entries := make(map[string]*metaNode, len(q.Values))
	for _, v := range q.Values {
		entries[v.Key] = metaFile(java.FormatDouble(v.Value))
	}
	return metaDir(entries)
}

// The names of Kafka's enums for access control, by number.
var (
	aclResources   = []string{"UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"}
	aclPatterns    = []string{"UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"}
	aclOperations  = []string{"UNKNOWN", "ANY", "ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "CREATE_TOKENS", "DESCRIBE_TOKENS", "TWO_PHASE_COMMIT"}
	aclPermissions = []string{"UNKNOWN", "ANY", "DENY", "ALLOW"}
)

func enumName(names []string, n int8) string {
	if n < 0 || int(n) >= len(names) {
		n = 0
	}
	return names[n]
}

func aclText(a *metadata.ACL) string {
	return fmt.Sprintf("StandardAcl[resourceType=%s, resourceName=%s, patternType=%s, principal=%s, host=%s, operation=%s, permissionType=%s]",
		enumName(aclResources, a.ResourceType), a.ResourceName, enumName(aclPatterns, a.PatternType), a.Principal, a.Host, enumName(aclOperations, a.Operation), enumName(aclPermissions, a.Permission))
}

func scramNode(i *metadata.Image, m metadata.ScramMechanism) *metaNode {
	return &metaNode{
		list: func() (names []string) {
			for c := range i.Scrams() {
				if c.Mechanism == m {
					names = append(names, c.User)
				}
			}
			return names
		},
		open: func(user string) *metaNode {
			c := i.Scram(m, user)
			if c == nil {
				return nil
			}
			return metaFile(fmt.Sprintf("ScramCredentialData(salt=%s, storedKey=%s, serverKey=%s, iterations=%d)",
				hex.EncodeToString(c.Salt), hex.EncodeToString(c.StoredKey), hex.EncodeToString(c.ServerKey), c.Iterations))
		},
	}
}

func tokenText(t *metadata.DelegationToken) string {
	return fmt.Sprintf("DelegationTokenDatatokenId=%s(owner=%s(tokenRequester=%s(renewers=%s, issueTimestamp=%d, maxTimestamp=%d), expiryTimestamp=%d",
		t.ID, t.Owner, t.Requester, strings.Join(t.Renewers, " "), t.Issued, t.MaxTime, t.Expiration)
}
