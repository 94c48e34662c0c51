package zktree

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Contents is the metadata in a tree.
type Contents struct {
	// Records are in the order in which Kafka copies them. They have no fields beyond version 0.
	Records []schema.Record
	Image   *metadata.Image // after Records
	// Deleting has the topics that wait for their deletion. Records leaves them out.
	Deleting []string
	// Reassigning is set if /admin/reassign_partitions exists. Records has the moves in progress.
	Reassigning bool
	// Problems has an error for each node that Records lacks. Such a tree must not be copied.
	Problems []error

	tree       znode.Tree
	unreadable map[string]error // by path
}

// parser builds Contents.
type parser struct {
	*Contents
	passwords *Passwords
	delta     *metadata.Delta
	frame     []byte // scratch space
}

// Parse decodes a tree. It doesn't look at the nodes of ParseControl.
func Parse(tree znode.Tree, passwords *Passwords) *Contents {
	p := parser{&Contents{tree: tree, unreadable: map[string]error{}}, passwords, metadata.NewDelta(metadata.Empty()), nil}
	_, p.Reassigning = tree[reassignmentPath]
	p.each(topicsDir+"*", p.topic)
	p.each(nodeConfigs+"*", p.brokerConfig)
	for _, pattern := range quotaPatterns {
		p.each(pattern, p.quotas)
	}
	p.each(producerPath, p.producerIDs)
	p.each(literalACLs+"*/*", p.acls)
	p.each(prefixedACLs+"*/*", p.acls)
	p.each(tokensDir+"*", p.token)
	p.Image, _ = p.delta.Apply()
	return p.Contents
}

// each adds the records of the nodes that match a pattern.
func (p *parser) each(pattern string, convert func(path string) ([]schema.Record, error)) {
	for _, path := range p.tree.Match(pattern) {
		records, err := convert(path)
		for i := 0; err == nil && i < len(records); i++ {
			err = p.fits(records[i])
		}
		for i := 0; err == nil && i < len(records); i++ {
			err = p.delta.Replay(metadata.Provenance{}, records[i])
		}
		if err != nil {
			p.unreadable[path] = err
			p.Problems = append(p.Problems, fmt.Errorf("cannot copy the znode %s: %w", path, err))
			continue
		}
		p.Records = append(p.Records, records...)
	}
}

// fits returns an error if the metadata log can't hold a record. ZooKeeper allows longer texts.
func (p *parser) fits(r schema.Record) (err error) {
	p.frame, err = schema.AppendFrame(p.frame[:0], r, 0)
	return err
}

func (p *parser) topic(path string) ([]schema.Record, error) {
	name := base(path)
	if _, ok := p.tree[deletionsDir+name]; ok {
		p.Deleting = append(p.Deleting, name)
		return nil, nil
	}
	if why := kafka.CheckTopicName(name); why != "" {
		return nil, errors.New(why)
	}
	var t topicNode
	if err := json.Unmarshal(p.tree[path].Data, &t); err != nil {
		return nil, err
	}
	id, err := kafka.ParseUUID(t.ID)
	switch other := p.delta.Image().TopicByID(id); {
	case err != nil || id.IsZero():
		return nil, errors.New("it has no valid topic_id; a controller with inter.broker.protocol.version 2.8 or later adds one")
	case other != nil:
		return nil, fmt.Errorf("the topic %s has the same topic_id", other.Name)
	case len(t.Replicas) == 0:
		return nil, errors.New("it has no partitions")
	}
	configs, err := p.config(topicConfigs+name, metadata.Resource{Type: metadata.ResourceTopic, Name: name})
	if err != nil {
		return nil, damaged(topicConfigs+name, err)
	}
	records := append([]schema.Record{&schema.TopicRecord{Name: name, TopicID: id}}, configs...)
	for n := range int32(len(t.Replicas)) {
		r, err := p.partition(&t, n, partitionPath(name, n)+"/state")
		if err != nil {
			return nil, err
		}
		r.TopicID = id
		records = append(records, r)
	}
	return records, nil
}

func (p *parser) partition(t *topicNode, n int32, path string) (*schema.PartitionRecord, error) {
	r := schema.NewPartitionRecord()
	r.PartitionID, r.Replicas = n, t.Replicas[n]
	r.AddingReplicas, r.RemovingReplicas = append([]int32{}, t.Adding[n]...), append([]int32{}, t.Removing[n]...)
	if len(r.Replicas) == 0 || slices.Min(r.Replicas) < 0 {
		return nil, fmt.Errorf("partition %d has no valid replicas", n)
	}
	// A partition without a state has never had a leader, so all its replicas are equal.
	s := stateNode{Leader: r.Replicas[0], ISR: r.Replicas}
	node, ok := p.tree[path]
	if ok {
		s = stateNode{}
		if err := json.Unmarshal(node.Data, &s); err != nil {
			return nil, damaged(path, err)
		}
	}
	if len(s.ISR) == 0 || (s.Leader != -1 && !slices.Contains(r.Replicas, s.Leader)) || s.Recovery>>1 != 0 {
		return nil, damaged(path, fmt.Errorf("the leader %d, the ISR %v or the recovery state doesn't fit the replicas %v", s.Leader, s.ISR, r.Replicas))
	}
	r.Leader, r.LeaderEpoch, r.ISR, r.LeaderRecoveryState, r.PartitionEpoch = s.Leader, s.LeaderEpoch, s.ISR, s.Recovery, node.Version
	return r, nil
}

func (p *parser) brokerConfig(path string) ([]schema.Record, error) {
	return p.config(path, metadata.Resource{Type: metadata.ResourceBroker, Name: strings.TrimSuffix(base(path), defaultName)})
}

func (p *parser) config(path string, of metadata.Resource) (records []schema.Record, err error) {
	var c configNode
	if err := decode(p.tree[path].Data, &c); err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(c.Config)) {
		value := c.Config[key]
		if of.Type == metadata.ResourceBroker && isPassword(key) {
			if value, err = p.passwords.decrypt(value); err != nil {
				return nil, fmt.Errorf("decrypt %s: %w", key, err)
			}
		}
		r := &schema.ConfigRecord{ResourceType: int8(of.Type), ResourceName: of.Name, Name: key, Value: &value}
		if err := p.fits(r); err != nil {
			return nil, fmt.Errorf("%.100s is too long for KRaft; shorten or delete it with kafka-configs: %w", key, err)
		}
		records = append(records, r)
	}
	return records, nil
}

// quotas also converts a user's SCRAM credentials.
func (p *parser) quotas(path string) (records []schema.Record, err error) {
	var c configNode
	if err := decode(p.tree[path].Data, &c); err != nil {
		return nil, err
	}
	var entity []schema.ClientQuotaRecordEntityData
	var name string
	for pair := range slices.Chunk(strings.Split(strings.TrimPrefix(path, configDir), "/"), 2) {
		if name, err = url.QueryUnescape(pair[1]); err != nil {
			return nil, err
		}
		i := slices.IndexFunc(quotaDirs, func(q quotaDir) bool { return q.dir == pair[0] })
		e := schema.ClientQuotaRecordEntityData{EntityType: quotaDirs[i].entity}
		if pair[1] != defaultName {
			e.EntityName = new(name)
		}
		entity = append(entity, e)
	}
	for _, key := range slices.Sorted(maps.Keys(c.Config)) {
		if mechanism := mechanisms.value(key); mechanism >= 0 && parent(path)+"/" == userConfigs {
			r, err := parseScram(name, mechanism, c.Config[key])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", key, err)
			}
			records = append(records, r)
			continue
		}
		value, ok := java.ParseDouble(c.Config[key])
		if !ok {
			return nil, fmt.Errorf("the quota %s is not a number; delete it with kafka-configs", key)
		}
		records = append(records, &schema.ClientQuotaRecord{Entity: entity, Key: key, Value: value})
	}
	return records, nil
}

func (p *parser) producerIDs(path string) ([]schema.Record, error) {
	block := producerNode{Last: -1}
	if err := decode(p.tree[path].Data, &block); err != nil || block.Last < 0 {
		return nil, err
	}
	return []schema.Record{&schema.ProducerIdsRecord{BrokerID: block.Broker, BrokerEpoch: -1, NextProducerID: block.Last + 1}}, nil
}

func (p *parser) acls(path string) (records []schema.Record, err error) {
	var node aclNode
	if err := decode(p.tree[path].Data, &node); err != nil {
		return nil, err
	}
	seen := map[aclEntry]bool{}
	for _, a := range node.ACLs {
		r := schema.AccessControlEntryRecord{ResourceType: resourceTypes.value(base(parent(path))), ResourceName: base(path),
			PatternType: aclDirs.value(parent(parent(path)) + "/"), Principal: a.Principal, Host: a.Host,
			Operation: operations.value(a.Operation), PermissionType: permissions.value(a.Permission)}
		if min(r.ResourceType, r.Operation, r.PermissionType) < 0 || !strings.Contains(a.Principal, ":") {
			return nil, fmt.Errorf("the ACL %s has an unknown type, principal, operation or permission", encode(a))
		}
		a.Permission, a.Operation = permissions.name(r.PermissionType), operations.name(r.Operation)
		if !seen[a] {
			seen[a] = true
			// ZooKeeper has no ids. Any unique one will do.
			sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", path, len(records)))
			r.ID = kafka.UUID(sum[:16])
			records = append(records, &r)
		}
	}
	return records, nil
}

func (p *parser) token(path string) ([]schema.Record, error) {
	var t tokenNode
	err := decode(p.tree[path].Data, &t)
	if err != nil || t.ID == "" {
		return nil, err
	}
	principal := func(escaped string) string {
		s, bad := url.QueryUnescape(escaped)
		if bad != nil || !strings.Contains(s, ":") {
			err = fmt.Errorf("%q is not a principal", escaped)
		}
		return s
	}
	r := &schema.DelegationTokenRecord{TokenID: t.ID, Owner: principal(t.Owner), Requester: principal(cmp.Or(t.Requester, t.Owner)),
		Renewers: []string{}, IssueTimestamp: t.Issued, MaxTimestamp: t.MaxTime, ExpirationTimestamp: t.Expiration}
	for _, renewer := range t.Renewers {
		r.Renewers = append(r.Renewers, principal(renewer))
	}
	return []schema.Record{r}, err
}

// Replicas returns the partitions that each broker has a replica of, in order.
func (c *Contents) Replicas() map[kafka.BrokerID][]kafka.TopicPartition {
	out := map[kafka.BrokerID][]kafka.TopicPartition{}
	for t := range c.Image.Topics() {
		for n, p := range t.Partitions() {
			for _, id := range p.Replicas {
				out[id] = append(out[id], kafka.TopicPartition{Topic: t.Name, Partition: n})
			}
		}
	}
	return out
}
