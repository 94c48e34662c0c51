//go:build integration

package extremes

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/test/peer"
)

// settings are properties, or the configs of a resource.
type settings map[string]string

func parseSettings(lines ...string) settings {
	s := settings{}
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		s[key] = value
	}
	return s
}

func (s settings) lines() (all []string) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		all = append(all, key+"="+s[key])
	}
	return all
}

// busy makes everything that deletes or expires look for work all the time.
var busy = []string{
	"log.initial.task.delay.ms=1", "log.retention.check.interval.ms=20", "log.cleaner.backoff.ms=20", "remote.log.manager.task.interval.ms=20",
	"offsets.retention.check.interval.ms=20", "producer.id.expiration.check.interval.ms=20", "delegation.token.expiry.check.interval.ms=20",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=20", "transaction.remove.expired.transaction.cleanup.interval.ms=20",
	"share.coordinator.state.topic.prune.interval.ms=20", "share.coordinator.cold.partition.snapshot.interval.ms=20",
	"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
	"rlmm.config.remote.log.metadata.topic.num.partitions=1", "delegation.token.secret.key=secret",
	// Quotas are measured only if they are set.
	"remote.log.manager.copy.max.bytes.per.second=1000000000", "remote.log.manager.fetch.max.bytes.per.second=1000000000",
}

// notAmounts lists the numbers that are no time, size or count.
var notAmounts = regexp.MustCompile(`^(node|broker)\.id$|\.compression\.codec$|^highwater\.recovery\.leader\.epoch$`)

// clusterWide lists the broker's keys that a file can't have.
var clusterWide = regexp.MustCompile(`^highwater\.(min\.insync\.racks|replace\..*|deleted\.topics\..*)$`)

// A need is what a cluster can no longer do if a key has its largest value, because that value
// asks for it. Kafka can't do it either.
type need int

const (
	nothing      need = iota
	coordinators      // they lack their topic, wait for ever, or refuse all members
	writes            // they are refused, or wait for ever
	otherNodes        // an election or a retry may be put off for ever
)

var givesUp = map[string]need{
	"offsets.topic.num.partitions": coordinators, "offsets.topic.replication.factor": coordinators,
	"transaction.state.log.num.partitions": coordinators, "transaction.state.log.replication.factor": coordinators,
	"share.coordinator.state.topic.num.partitions": coordinators, "share.coordinator.state.topic.replication.factor": coordinators,
	"group.initial.rebalance.delay.ms": coordinators, "group.min.session.timeout.ms": coordinators,

	"controller.quorum.election.timeout.ms": otherNodes, "controller.quorum.election.backoff.max.ms": otherNodes,
	"controller.quorum.retry.backoff.ms": otherNodes, "replica.fetch.backoff.ms": otherNodes,

	"highwater.log.dir.reserve.bytes": writes,

	"highwater.topic.rules.min.replicas": writes, "highwater.topic.rules.min.insync.replicas": writes, // no topic can be created
}

// amounts returns the keys of a table that have a time, a size or a count, and an effect.
func amounts(table *config.Table) []*config.Key {
	return slices.DeleteFunc(slices.Clone(table.Keys), func(k *config.Key) bool {
		return largestOf[k.Type] == 0 || k.Effect == config.NoEffect || k.Effect == config.Refused || notAmounts.MatchString(k.Name)
	})
}

var largestOf = map[config.Type]int64{config.Short: math.MaxInt16, config.Int: math.MaxInt32, config.Long: math.MaxInt64}

// largest returns the largest number that is accepted, or 0.
func largest(k *config.Key, accepts func(value string) bool) string {
	low, high := int64(0), largestOf[k.Type]
	if accepts(fmt.Sprint(high)) {
		return fmt.Sprint(high)
	}
	low = max(k.DefaultValue().Int, 0)
	if !accepts(fmt.Sprint(low)) {
		low = 0
	}
	for high-low > 1 {
		if middle := low + (high-low)/2; accepts(fmt.Sprint(middle)) {
			low = middle
		} else {
			high = middle
		}
	}
	return fmt.Sprint(low)
}

// parse checks the properties as part of a node's file.
func (s settings) parse() (*config.Broker, error) {
	all := parseSettings("process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@localhost:9093",
		"listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093", "controller.listener.names=CONTROLLER")
	maps.Copy(all, s)
	return config.NewBroker(config.NewProperties(all))
}

var keyName = regexp.MustCompile(`[a-z]+(\.[a-z]+)+`)

// raise gives a broker's key the largest value that a file can have. It first raises the keys that
// limit this one, such as a maximum, which it takes from the error.
func (s settings) raise(k *config.Key, raised ...*config.Key) {
	raised = append(raised, k)
	checkWith := func(value string) error {
		changed := maps.Clone(s)
		changed[k.Name] = value
		_, err := changed.parse()
		return err
	}
	if err := checkWith(fmt.Sprint(largestOf[k.Type])); err != nil {
		for _, name := range keyName.FindAllString(err.Error(), -1) {
			if other := config.BrokerTable.Lookup(name); other != nil && largestOf[other.Type] > 0 && !slices.Contains(raised, other) {
				s.raise(other, raised...)
			}
		}
	}
	s[k.Name] = largest(k, func(value string) bool { return checkWith(value) == nil })
}

// TestLargestBrokerValues runs two nodes with each of the broker's keys at its largest value, which
// is how operators say "never" or "unlimited". The nodes must start, stay within their memory, and
// keep what clients have given them.
//
// One key may hide the fault of another, for example by delaying a check for ever. So each key gets
// its own cluster. With -short, a cluster has several keys that are far apart in the table.
func TestLargestBrokerValues(t *testing.T) {
	byNeed := map[need][]*config.Key{}
	for _, k := range amounts(config.BrokerTable) {
		if !clusterWide.MatchString(k.Name) {
			byNeed[givesUp[k.Name]] = append(byNeed[givesUp[k.Name]], k)
		}
	}
	for lacking, keys := range byNeed {
		clusters := len(keys)
		if testing.Short() {
			clusters = (len(keys) + keysPerCluster - 1) / keysPerCluster
		}
		for first := range clusters {
			t.Run(keys[first].Name, func(t *testing.T) {
				t.Parallel()
				nodes := 2
				if lacking == otherNodes {
					nodes = 1
				}
				s := parseSettings(slices.Concat(peer.TieredInDir(t.TempDir(), nodes), busy)...)
				for i := first; i < len(keys); i += clusters {
					s.raise(keys[i])
					t.Logf("%s=%s", keys[i].Name, s[keys[i].Name])
				}
				newTrial(t, nodes, s).run(lacking)
			})
		}
	}
}

// keysPerCluster keeps the short test at about 20 seconds.
const keysPerCluster = 12

// TestLargestResourceValues does the same for the keys of topics, groups, subscriptions to clients'
// metrics, and quotas. Each topic and each group has one such key.
func TestLargestResourceValues(t *testing.T) {
	t.Parallel()
	s := parseSettings(slices.Concat(peer.TieredInDir(t.TempDir(), 2), busy)...)
	for _, k := range amounts(config.BrokerTable) {
		if strings.HasPrefix(k.Name, "group.") && strings.Contains(k.Name, ".max.") {
			s.raise(k)
		}
	}
	r := newTrial(t, 2, s)
	r.topics, r.groups = nil, nil
	for _, k := range amounts(config.TopicTable) {
		r.topics = append(r.topics, k.Name)
	}
	for _, k := range amounts(config.GroupTable) {
		r.groups = append(r.groups, k.Name)
	}
	r.configure = func() {
		for _, k := range amounts(config.TopicTable) {
			for _, kind := range topicKinds {
				r.setLargest(kmsg.ConfigResourceTypeTopic, k.Name+kind.suffix, k)
			}
		}
		for _, k := range amounts(config.GroupTable) {
			kind, _, _ := strings.Cut(k.Name, ".")
			r.setLargest(kmsg.ConfigResourceTypeGroupConfig, k.Name+"-"+kind, k)
		}
		for _, k := range amounts(config.ClientMetricsTable) {
			r.setLargest(kmsg.ConfigResourceTypeClientMetrics, k.Name, k)
		}
		for _, k := range amounts(config.BrokerQuotaTable) {
			r.setLargest(kmsg.ConfigResourceTypeBroker, "1", k)
		}
		for _, k := range amounts(config.BrokerTable) {
			if clusterWide.MatchString(k.Name) {
				r.setLargest(kmsg.ConfigResourceTypeBroker, "", k)
			}
		}
		for entity, table := range map[string]*config.Table{"user": config.UserQuotaTable, "ip": config.IPQuotaTable} {
			for _, k := range table.Keys {
				r.setLargestQuota(entity, k)
			}
		}
	}
	r.run(nothing)
}

// setLargest sets the largest value of a resource's key that the cluster accepts.
func (r *trial) setLargest(kind kmsg.ConfigResourceType, name string, k *config.Key) {
	alter := func(value string, validateOnly bool) error {
		return r.try(&kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kind, ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: k.Name, Value: &value}},
		}}})
	}
	value := largest(k, func(value string) bool {
		_, err := k.Parse(value)
		return err == nil && alter(value, true) == nil
	})
	if err := alter(value, false); err != nil {
		r.t.Errorf("%s of %s: %v", k.Name, name, err)
	}
}

// setLargestQuota sets a quota for all users or addresses.
func (r *trial) setLargestQuota(entity string, k *config.Key) {
	value := math.MaxFloat64
	if k.Type != config.Double {
		value = math.Floor(math.Nextafter(float64(largestOf[k.Type])+1, 0))
	}
	if err := r.try(&kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: entity}}, Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: k.Name, Value: value}},
	}}}); err != nil {
		r.t.Errorf("%s: %v", k.Name, err)
	}
}
