//go:build integration

package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// cluster is one side of a mirror.
type cluster struct {
	*peer.Cluster
	t      *testing.T
	alias  string
	client *kgo.Client
	admin  *kadm.Client
}

var clusterIDs = map[string]string{"A": peer.DefaultClusterID, "B": "AAAAAAAAAAAAAAAAAAAAAg"}

// newCluster formats the nodes of a cluster without starting them.
func newCluster(t *testing.T, alias string, software peer.Software, size int, properties ...string) *cluster {
	t.Helper()
	properties = append([]string{
		"auto.create.topics.enable=false", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3",
		"group.min.session.timeout.ms=1000", fmt.Sprint("min.insync.replicas=", min(size, 2)),
	}, properties...)
	c := &cluster{Cluster: peer.NewCluster(t, size, peer.Options{Software: software, ClusterID: clusterIDs[alias], Properties: properties}), t: t, alias: alias}
	// Clients notice changes of the cluster quickly.
	c.ClientOptions = []kgo.Opt{
		kgo.UnknownTopicRetries(1000), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}
	c.client = c.Client()
	c.admin = kadm.NewClient(c.client)
	return c
}

func (c *cluster) createTopic(name string, partitions int32, configs ...string) {
	c.t.Helper()
	wait.For(c.t, "the creation of "+name, func() error {
		a, err := peer.CreateTopics(peer.NewTopic(name, partitions, int16(len(c.Nodes)), configs...)).RequestWith(c.t.Context(), c.client)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(a.Topics[0].ErrorCode)
	})
	wait.For(c.t, "the leaders of "+name, func() error { _, err := c.records(name); return err })
}

// alterTopic sets a config given as KEY=VALUE, or deletes one given as KEY.
func (c *cluster) alterTopic(name, config string) {
	c.t.Helper()
	key, value, set := strings.Cut(config, "=")
	change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: key}
	if set {
		change.Op, change.Value = kadm.SetConfig, &value
	}
	a, err := c.admin.AlterTopicConfigs(c.t.Context(), []kadm.AlterConfig{change}, name)
	must.Succeed(c.t, err)
	must.Succeed(c.t, a[0].Err)
	c.Settle()
}

func (c *cluster) growTopic(name string, partitions int) {
	c.t.Helper()
	a, err := c.admin.UpdatePartitions(c.t.Context(), partitions, name)
	must.Succeed(c.t, errors.Join(err, a.Error()))
	c.Settle()
}

// produce writes n records with the keys key-0, key-1, … and values that begin with prefix.
func (c *cluster) produce(topic string, n int, prefix string) {
	c.t.Helper()
	var records []*kgo.Record
	for i := range n {
		records = append(records, &kgo.Record{Topic: topic, Key: fmt.Append(nil, "key-", i), Value: fmt.Append(nil, prefix, "-", i),
			Headers: []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}}})
	}
	c.write(records...)
}

func (c *cluster) write(records ...*kgo.Record) {
	c.t.Helper()
	must.Succeed(c.t, c.client.ProduceSync(c.t.Context(), records...).FirstErr())
}

// transact writes records in one transaction.
func transact(ctx context.Context, producer *kgo.Client, end kgo.TransactionEndTry, records ...*kgo.Record) error {
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, end)
}

// commit sets a group's offsets for the partitions 0, 1, … of a topic.
func (c *cluster) commit(group, topic string, offsets ...int64) error {
	var all kadm.Offsets
	for p, offset := range offsets {
		all.AddOffset(topic, int32(p), offset, -1)
	}
	return c.admin.CommitAllOffsets(c.t.Context(), group, all)
}

func (c *cluster) mustCommit(group, topic string, offsets ...int64) {
	c.t.Helper()
	wait.For(c.t, "a commit of "+group, func() error { return c.commit(group, topic, offsets...) })
}

// aclFormat is an ACL as the recordings have it.
const aclFormat = "%s %s %s %s from %s %s %s"

func (c *cluster) createACLs(acls ...string) {
	c.t.Helper()
	q := kmsg.NewPtrCreateACLsRequest()
	for _, acl := range acls {
		var a kmsg.CreateACLsRequestCreation
		var resource, pattern, operation, permission string
		_, err := fmt.Sscanf(acl, aclFormat, &resource, &a.ResourceName, &pattern, &a.Principal, &a.Host, &operation, &permission)
		must.Succeed(c.t, errors.Join(err, a.ResourceType.UnmarshalText([]byte(resource)), a.Operation.UnmarshalText([]byte(operation)),
			a.ResourcePatternType.UnmarshalText([]byte(strings.TrimSuffix(pattern, ":"))), a.PermissionType.UnmarshalText([]byte(permission))))
		q.Creations = append(q.Creations, a)
	}
	a, err := q.RequestWith(c.t.Context(), c.client)
	must.Succeed(c.t, err)
	for _, r := range a.Results {
		must.Succeed(c.t, kerr.ErrorForCode(r.ErrorCode))
	}
}

// acls returns all ACLs, sorted.
func (c *cluster) acls() (out []string, err error) {
	q := &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	a, err := q.RequestWith(c.t.Context(), c.client)
	if err != nil {
		return nil, err
	}
	for _, r := range a.Resources {
		for _, acl := range r.ACLs {
			out = append(out, fmt.Sprintf(aclFormat, r.ResourceType, r.ResourceName, r.ResourcePatternType.String()+":", acl.Principal, acl.Host, acl.Operation, acl.PermissionType))
		}
	}
	slices.Sort(out)
	return out, kerr.ErrorForCode(a.ErrorCode)
}

// topicShape is a topic's number of partitions, and the configs that are set on it.
type topicShape struct {
	Partitions int
	Configs    map[string]string
}

// topics returns all topics but those of the coordinators.
func (c *cluster) topics() (map[string]topicShape, error) {
	listed, err := c.admin.ListTopics(c.t.Context())
	if err != nil {
		return nil, err
	}
	described, err := c.admin.DescribeTopicConfigs(c.t.Context(), listed.Names()...)
	out := map[string]topicShape{}
	for _, topic := range described {
		shape := topicShape{Partitions: len(listed[topic.Name].Partitions), Configs: map[string]string{}}
		for _, config := range topic.Configs {
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
				shape.Configs[config.Key] = config.MaybeValue()
			}
		}
		out[topic.Name], err = shape, errors.Join(err, topic.Err)
	}
	return out, err
}

// awaitMembers waits until a group has n members and is not in a rebalance.
func (c *cluster) awaitMembers(group string, n int) {
	c.t.Helper()
	wait.For(c.t, fmt.Sprintf("%d members of %s", n, group), func() error {
		described, err := c.admin.DescribeGroups(c.t.Context(), group)
		if g := described[group]; err == nil && (len(g.Members) != n || (g.State != "Stable" && g.State != "Empty")) {
			return fmt.Errorf("it has %d members in the state %q (error: %v)", len(g.Members), g.State, g.Err)
		}
		return err
	})
}

// awaitReplicas waits until every node says that all replicas are in sync.
func (c *cluster) awaitReplicas() {
	c.t.Helper()
	wait.For(c.t, "all replicas of "+c.alias, func() error {
		for _, n := range c.Nodes {
			a, err := kmsg.NewPtrMetadataRequest().RequestWith(c.t.Context(), c.client.Broker(n.ID()))
			if err != nil {
				c.client.ForceMetadataRefresh() // the client forgets a node while it is fenced
				return err
			}
			for _, topic := range a.Topics {
				for _, p := range topic.Partitions {
					if len(p.ISR) < len(p.Replicas) {
						return fmt.Errorf("%s-%d has the ISR %v", *topic.Topic, p.Partition, p.ISR)
					}
				}
			}
		}
		return nil
	})
}

// cursor reads a topic piece by piece. Unlike a consumer, it knows when it has reached the end.
type cursor struct {
	cluster   *cluster
	topic     string
	committed bool // whether it leaves out aborted and open transactions
	next      map[int32]int64
}

func (c *cluster) cursor(topic string, committed bool) *cursor {
	return &cursor{cluster: c, topic: topic, committed: committed, next: map[int32]int64{}}
}

// advance visits the records that have arrived since the last call.
func (c *cursor) advance(visit func(*kgo.Record)) error {
	m, err := c.cluster.admin.Metadata(c.cluster.t.Context(), c.topic)
	if err != nil {
		return err
	}
	topic := m.Topics[c.topic]
	err = topic.Err
	for _, p := range topic.Partitions.Sorted() {
		for more := true; more && err == nil; {
			more, err = c.fetch(topic.ID, p, visit)
		}
	}
	if err != nil {
		return fmt.Errorf("read %s on %s: %w", c.topic, c.cluster.alias, err)
	}
	return nil
}

func (c *cursor) fetch(id kadm.TopicID, p kadm.PartitionDetail, visit func(*kgo.Record)) (more bool, err error) {
	q, wanted := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = p.Partition, c.next[p.Partition], 1<<20
	q.Topics = []kmsg.FetchRequestTopic{{Topic: c.topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	options := kgo.ProcessFetchPartitionOpts{Topic: c.topic, Partition: p.Partition, Offset: wanted.FetchOffset}
	if c.committed {
		q.IsolationLevel, options.IsolationLevel = 1, kgo.ReadCommitted()
	}
	a, err := q.RequestWith(c.cluster.t.Context(), c.cluster.client.Broker(int(p.Leader)))
	if err != nil {
		return false, err
	}
	if len(a.Topics) == 0 {
		return false, fmt.Errorf("no partitions, and error code %d", a.ErrorCode)
	}
	fetched, next := kgo.ProcessFetchPartition(options, &a.Topics[0].Partitions[0], decompressor, nil)
	for _, r := range fetched.Records {
		visit(r)
	}
	c.next[p.Partition] = next
	end := fetched.HighWatermark
	if c.committed {
		end = fetched.LastStableOffset
	}
	return next < end, fetched.Err
}

var decompressor = kgo.DefaultDecompressor()

// records returns the committed records of a topic, partition by partition.
func (c *cluster) records(topic string) (out []*kgo.Record, err error) {
	err = c.cursor(topic, true).advance(func(r *kgo.Record) { out = append(out, r) })
	return out, err
}

func (c *cluster) mustRecords(topic string) (out []*kgo.Record) {
	c.t.Helper()
	wait.For(c.t, "the records of "+topic, func() (err error) { out, err = c.records(topic); return err })
	return out
}
