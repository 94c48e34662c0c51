package zktree

import (
	"cmp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// document is what a znode should contain, in one spelling and with its passwords in clear text.
type document struct {
	text string
	// epoch is the partition epoch for a partition's state, and otherwise 0.
	epoch int32
}

var emptyConfig = document{text: encode(configNode{1, map[string]string{}})}

// view contains the documents for a part of an image, by path.
type view struct {
	image *metadata.Image
	docs  map[string]document
}

// viewOf returns the documents that may differ between two images with these changes. It lacks
// those that have no meaning in ZooKeeper, such as the configs of groups.
func viewOf(image *metadata.Image, changes *metadata.Changes) map[string]document {
	v := view{image, map[string]document{}}
	for c := range changes.Topics() {
		v.topic(c)
	}
	for r := range changes.Configs() {
		v.config(r)
	}
	for entity := range changes.ClientQuotas() {
		v.quotas(entity)
	}
	for id := range changes.Scrams() {
		v.quotas([]metadata.QuotaEntity{{Type: "user", Name: &id.User}})
	}
	if changes.AnyACL() {
		v.acls()
	}
	for id := range changes.DelegationTokens() {
		v.token(id)
	}
	if next := int64(image.NextProducerID()); changes.ProducerIDs() && next > 0 {
		const block = 1000
		v.put(producerPath, producerNode{Version: 1, Broker: -1, First: max(next-block, 0), Last: next - 1})
	}
	return v.docs
}

func (v view) put(path string, node any) { v.docs[path] = document{text: encode(node)} }

func (v view) topic(c *metadata.TopicChange) {
	t := v.image.TopicByID(c.ID)
	if t == nil {
		return
	}
	node := topicNode{3, t.ID.String(), map[int32][]int32{}, map[int32][]int32{}, map[int32][]int32{}}
	for n, p := range t.Partitions() {
		node.Replicas[n] = kafka.Int32s(p.Replicas)
		if len(p.Adding) > 0 {
			node.Adding[n] = kafka.Int32s(p.Adding)
		}
		if len(p.Removing) > 0 {
			node.Removing[n] = kafka.Int32s(p.Removing)
		}
		if c.Created || c.Deleted {
			v.partition(t, n)
		}
	}
	for n := range c.Partitions() {
		v.partition(t, n)
	}
	v.put(topicsDir+t.Name, node)
	v.docs[topicsDir+t.Name+"/partitions"] = document{}
	v.config(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name})
}

func (v view) partition(t *metadata.Topic, n int32) {
	if p, ok := t.Partition(n); ok {
		path := partitionPath(t.Name, n)
		v.docs[path] = document{}
		v.docs[path+"/state"] = document{encode(stateNode{1, int32(p.Leader), int32(p.LeaderEpoch), kafka.Int32s(p.ISR), int8(p.Recovery)}), int32(p.PartitionEpoch)}
	}
}

func (v view) config(r metadata.Resource) {
	node := configNode{1, map[string]string{}}
	if c := v.image.Config(r); c != nil {
		for _, e := range c.Entries {
			node.Config[e.Name] = e.Value
		}
	}
	switch {
	case r.Type == metadata.ResourceTopic && v.image.Topic(r.Name) != nil:
		v.put(topicConfigs+r.Name, node)
	case r.Type == metadata.ResourceBroker && len(node.Config) > 0:
		v.put(nodeConfigs+cmp.Or(r.Name, defaultName), node)
	}
}

func (v view) quotas(entity []metadata.QuotaEntity) {
	var path []string
	for _, q := range quotaDirs {
		if i := slices.IndexFunc(entity, func(e metadata.QuotaEntity) bool { return e.Type == q.entity }); i >= 0 {
			name := defaultName
			if entity[i].Name != nil {
				name = escape(*entity[i].Name)
			}
			path = append(path, q.dir, name)
		}
	}
	node := configNode{1, map[string]string{}}
	if q := v.image.ClientQuota(entity); q != nil {
		for _, value := range q.Values {
			node.Config[value.Key] = formatQuota(value)
		}
	}
	if len(entity) == 1 && entity[0].Type == "user" && entity[0].Name != nil {
		for m, name := range mechanisms {
			if c := v.image.Scram(metadata.ScramMechanism(m), *entity[0].Name); c != nil {
				node.Config[name] = formatScram(c)
			}
		}
	}
	if len(node.Config) > 0 {
		v.put(configDir+strings.Join(path, "/"), node)
	}
}

func (v view) acls() {
	entries := map[string][]aclEntry{}
	for a := range v.image.ACLs() {
		path := aclDirs.name(a.PatternType) + resourceTypes.name(a.ResourceType) + "/" + a.ResourceName
		entries[path] = append(entries[path], aclEntry{a.Principal, permissions.name(a.Permission), operations.name(a.Operation), a.Host})
	}
	for path, list := range entries { // in any order
		slices.SortFunc(list, func(a, b aclEntry) int {
			return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Permission, b.Permission), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host))
		})
		v.put(path, aclNode{1, list})
	}
}

func (v view) token(id string) {
	t := v.image.DelegationToken(id)
	if t == nil {
		return
	}
	node := tokenNode{3, t.ID, escape(t.Owner), escape(t.Requester), []string{}, t.Issued, t.MaxTime, t.Expiration}
	for _, renewer := range t.Renewers {
		node.Renewers = append(node.Renewers, escape(renewer))
	}
	v.put(tokensDir+id, node)
}

// storable reports whether ZooKeeper accepts a document's path, and brokers look for it there.
func storable(path string) bool {
	return !slices.ContainsFunc(strings.Split(path, "/")[1:], func(name string) bool { return !znode.ValidName(name) }) &&
		(strings.HasPrefix(path, topicsDir) || slices.ContainsFunc(Patterns, func(pattern string) bool { return znode.Matches(pattern, path) }))
}
