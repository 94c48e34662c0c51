package mirror

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// scope is a place in the file at which a key has an effect.
type scope int

const (
	global   scope = 1 << iota // without a prefix
	inFlow                     // after A->B.
	inTarget                   // after the alias of a cluster

	connector = global | inFlow
	anywhere  = global | inFlow | inTarget
)

// key describes a key of the file without its prefix.
type key struct {
	name  string
	where scope
	kind  kind
	def   string
	// doc says what the key does, or why it has no effect if kind is unused.
	doc string
}

// kind is a type of value.
type kind struct {
	name, valid string // name is "" for a key without effect
	// check returns what is wrong with a value, or "".
	check func(value string) string
}

const classPrefix = "org.apache.kafka.connect.mirror."

var (
	anyText = kind{name: "STRING", check: func(string) string { return "" }}
	unused  = kind{check: anyText.check}
	text    = kind{name: "STRING", check: func(v string) string { return unless(v != "", "it is empty") }}
	boolean = kind{"BOOLEAN", "[true, false]", choice("true", "false").check}
	count   = number(1, math.MaxInt32)
	// interval is a number of seconds. Kafka turns a job off with a negative one.
	interval     = number(math.MinInt64, math.MaxInt64).except(0)
	milliseconds = number(1, math.MaxInt64)
	factor       = number(-1, math.MaxInt16).except(0)
	patterns     = kind{name: "LIST", check: func(v string) string {
		_, err := compilePattern(splitList(v))
		return unless(err == nil, fmt.Sprintf("it is not a list of regular expressions, in which .* stands for any text: %v", err))
	}}
	namePart = kind{name: "STRING", check: func(v string) string {
		return cmp.Or(unless(v != "", "it is empty; for copies with unchanged names, remove the empty aliases and the empty separator, and set replication.policy.class to "+
			classPrefix+"IdentityReplicationPolicy, which continues where Kafka's MirrorMaker has stopped"),
			unless(kafka.CheckTopicName("a"+v) == "", "a topic's name can have only letters, digits, '.', '-' and '_'"))
	}}
	byteConverter = classes("org.apache.kafka.connect.converters.ByteArrayConverter")
)

func unless(ok bool, problem string) string {
	if ok {
		return ""
	}
	return problem
}

func number(least, most int64) kind {
	return kind{"LONG", fmt.Sprintf("[%d,...,%d]", least, most), func(v string) string {
		n, err := strconv.ParseInt(v, 10, 64)
		return unless(err == nil && n >= least && n <= most, fmt.Sprintf("it is not a whole number from %d to %d", least, most))
	}}
}

func (k kind) except(bad int64) kind {
	return kind{k.name, k.valid, func(v string) string {
		if n, err := strconv.ParseInt(v, 10, 64); err == nil && n == bad {
			return fmt.Sprintf("it can't be %d", bad)
		}
		return k.check(v)
	}}
}

func choice(words ...string) kind {
	return kind{"STRING", "[" + strings.Join(words, ", ") + "]", func(v string) string {
		return unless(slices.Contains(words, strings.ToLower(v)), "it is not one of "+strings.Join(words, ", "))
	}}
}

// classes accepts a list of the Java classes whose work is built in.
func classes(builtIn ...string) kind {
	return kind{"CLASS", "[" + strings.Join(builtIn, ", ") + "]", func(v string) string {
		for _, class := range splitList(v) {
			if !slices.ContainsFunc(builtIn, func(b string) bool { return b == class || strings.HasSuffix(b, "."+class) }) {
				return "Highwater can't run the Java class " + class
			}
		}
		return ""
	}}
}

func splitList(s string) (list []string) {
	for item := range strings.SplitSeq(s, ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			list = append(list, item)
		}
	}
	return list
}

const (
	noREST    = "processes coordinate through the target cluster, and need no REST server"
	noWorker  = "it tunes Kafka Connect's worker"
	neverSkip = "a record that the target refuses is never skipped; its partition waits"
)

// keys lists the keys of the file. The scopes and defaults are those of Kafka's MirrorMaker.
var keys = []key{
	{"clusters", global, text, "", "The aliases of the clusters."},
	{"enabled", connector, boolean, "false", "Whether the flow copies."},
	{"source.cluster.alias", connector, namePart, "", "The source's alias in the names of topics."},
	{"target.cluster.alias", connector, namePart, "", "The target's alias in the names of topics."},

	{"topics", connector, patterns, ".*", "The topics to copy."},
	{"topics.exclude", connector, patterns, `mm2.*\.internal, .*\.replica, __.*`, "The topics to leave out."},
	{"heartbeats.replication.enabled", connector, boolean, "true", "Copy heartbeats even if topics doesn't match them."},
	{"refresh.topics.enabled", connector, boolean, "true", "Look for new topics and partitions."},
	{"refresh.topics.interval.seconds", connector, interval, "600", "How often to look for new topics and partitions."},
	{"replication.factor", connector, factor, "2", "The replication factor of new copies; -1 is the target's default."},
	{"replication.policy.class", connector, classes(classPrefix+"DefaultReplicationPolicy", classPrefix+"IdentityReplicationPolicy"),
		classPrefix + "DefaultReplicationPolicy", "How copies are named: with the source's alias in front, or unchanged."},
	{"replication.policy.separator", connector, namePart, ".", "What stands between an alias and a topic's name."},
	{"replication.policy.internal.topic.separator.enabled", connector, boolean, "true", "Use the separator in the names of internal topics too."},
	{"highwater.on.gap", connector, choice("continue", "stop"), "continue", "What a partition does if the source has lost records that were not copied."},

	{"sync.topic.configs.enabled", connector, boolean, "true", "Keep the configs of copies up to date."},
	{"sync.topic.configs.interval.seconds", connector, interval, "600", "How often to copy topic configs."},
	{"config.properties.exclude", connector, patterns, "follower.replication.throttled.replicas, leader.replication.throttled.replicas, " +
		"message.timestamp.difference.max.ms, log.message.timestamp.before.max.ms, log.message.timestamp.after.max.ms, " +
		"message.timestamp.type, unclean.leader.election.enable, min.insync.replicas", "The topic configs to leave out."},
	{"use.defaults.from", inFlow, choice("source", "target"), "target", "Which cluster's defaults a copy has."},
	{"sync.topic.acls.enabled", connector, boolean, "true", "Copy the ACLs of topics, except permissions to write."},
	{"sync.topic.acls.interval.seconds", connector, interval, "600", "How often to copy ACLs."},

	{"groups", connector, patterns, ".*", "The groups that get checkpoints."},
	{"groups.exclude", connector, patterns, "console-consumer-.*, connect-.*, __.*", "The groups to leave out."},
	{"refresh.groups.enabled", connector, boolean, "true", "Look for new groups."},
	{"refresh.groups.interval.seconds", connector, interval, "600", "How often to look for new groups."},
	{"emit.checkpoints.enabled", connector, boolean, "true", "Write the translated offsets of groups to the checkpoints topic."},
	{"emit.checkpoints.interval.seconds", connector, interval, "60", "How often to write checkpoints."},
	{"sync.group.offsets.enabled", connector, boolean, "false", "Also commit translated offsets for groups that have no members on the target."},
	{"sync.group.offsets.interval.seconds", connector, interval, "60", "How often to commit translated offsets."},
	{"emit.offset-syncs.enabled", connector, boolean, "true", "Write the pairs of offsets that translation needs."},
	{"offset-syncs.topic.location", connector, choice("source", "target"), "source", "The cluster that has the offset syncs."},
	{"offset.lag.max", connector, number(0, math.MaxInt64), "100", "The number of records after which an offset sync is due."},
	{"emit.heartbeats.enabled", connector, boolean, "true", "Write heartbeats to the target."},
	{"emit.heartbeats.interval.seconds", connector, interval, "1", "How often to write a heartbeat."},

	{"exactly.once.source.support", inTarget, choice("disabled", "preparing", "enabled"), "disabled", "Copy records into this cluster in transactions, together with their position."},
	{"exactly.once.support", connector, choice("requested", "required"), "requested", "Refuse to start unless the flow copies exactly once."},
	{"transaction.boundary", inFlow, choice("poll", "interval"), "poll", "Commit a transaction after each fetch, or at intervals."},
	{"transaction.boundary.interval.ms", inFlow, milliseconds, "60000", "The length of a transaction with transaction.boundary=interval."},
	{"offset.flush.interval.ms", inTarget, milliseconds, "1000", "How often positions are saved without exactly-once. Kafka's default is 60000."},
	{"tasks.max", connector, count, "", "The largest number of processes that copy. Without it, all do."},
	{"group.id", inTarget, text, "", "The group in which processes share the work, by default SOURCE-mm2."},
	{"session.timeout.ms", inTarget, number(100, math.MaxInt32), "10000", "How long the others wait for a process that has failed."},
	{"admin.timeout.ms", connector, milliseconds, "60000", "How long a periodic job may take."},

	{"checkpoints.topic.replication.factor", connector, factor, "3", "The replication factor of the checkpoints topic."},
	{"heartbeats.topic.replication.factor", connector, factor, "3", "The replication factor of the heartbeats topic."},
	{"offset-syncs.topic.replication.factor", connector, factor, "3", "The replication factor of the offset syncs topic."},
	{"offset.storage.topic", global | inTarget, text, "", "The topic of positions, by default mm2-offsets.SOURCE.internal."},
	{"offset.storage.partitions", global | inTarget, factor, "25", "The number of partitions of the positions topic."},
	{"offset.storage.replication.factor", global | inTarget, factor, "3", "The replication factor of the positions topic."},
	{"status.storage.topic", global | inTarget, text, "", "The status topic, by default mm2-status.SOURCE.internal."},
	{"status.storage.partitions", global | inTarget, factor, "5", "The number of partitions of the status topic."},
	{"status.storage.replication.factor", global | inTarget, factor, "3", "The replication factor of the status topic."},
	{"config.storage.topic", global | inTarget, text, "", "The config topic, by default mm2-configs.SOURCE.internal."},
	{"config.storage.replication.factor", global | inTarget, factor, "3", "The replication factor of the config topic."},

	{"highwater.http.listener", global, anyText, "", "Where to serve metrics and health checks, for example http://:9404."},
	{"highwater.http.open", global, boolean, "false", "Whether anybody may read metrics and health checks, on any address."},
	{"highwater.http.users", global, anyText, "", "The users who may read metrics, as NAME:PASSWORD,…"},

	{"connector.class", anywhere, classes(classPrefix+SourceConnector, classPrefix+CheckpointConnector, classPrefix+HeartbeatConnector, classPrefix+sinkConnector),
		"", "Each flow runs all three connectors."},
	{"topic.filter.class", connector, classes(classPrefix + "DefaultTopicFilter"), classPrefix + "DefaultTopicFilter", "Select topics by topics and topics.exclude."},
	{"group.filter.class", connector, classes(classPrefix + "DefaultGroupFilter"), classPrefix + "DefaultGroupFilter", "Select groups by groups and groups.exclude."},
	{"config.property.filter.class", connector, classes(classPrefix + "DefaultConfigPropertyFilter"), classPrefix + "DefaultConfigPropertyFilter", "Select configs by config.properties.exclude."},
	{"forwarding.admin.class", connector, classes("org.apache.kafka.clients.admin.ForwardingAdmin"), "", "Send admin requests straight to the clusters."},
	{"metric.reporters", anywhere, classes("org.apache.kafka.common.metrics.JmxReporter"), "", "Metrics are served at highwater.http.listener."},
	{"key.converter", anywhere, byteConverter, "", "Keys are copied as bytes."},
	{"value.converter", anywhere, byteConverter, "", "Values are copied as bytes."},
	{"header.converter", anywhere, byteConverter, "", "Headers are copied as bytes."},
	{"transforms", connector, anyText, "", "Records are copied unchanged, so this must be empty."},
	{"offsets.storage.topic", inFlow, text, "", "The topic of positions of this flow."},

	{"name", anywhere, unused, "", "the connectors have fixed names"},
	{"dedicated.mode.enable.internal.rest", global, unused, "", noREST},
	{"listeners", global | inTarget, unused, "", noREST},
	{"consumer.poll.timeout.ms", connector, unused, "", "records are copied as soon as they arrive"},
	{"metric.names.formats", connector, unused, "", "metrics have the names of the format legacy"},
	{"tasks.max.enforce", connector, unused, "", noWorker},
	{"config.action.reload", connector, unused, "", "the file is read once"},
	{"predicates", connector, unused, "", "there are no transforms"},
	{"heartbeat.interval.ms", inTarget, unused, "", "a process sends ten heartbeats in each session.timeout.ms"},
	{"rebalance.timeout.ms", inTarget, unused, "", noWorker},
	{"scheduled.rebalance.max.delay.ms", anywhere, unused, "", "the others take over as soon as a process has left"},
	{"offset.flush.timeout.ms", anywhere, unused, "", noWorker},
	{"connect.protocol", anywhere, unused, "", noWorker},
}

// sinkConnector appears in guides, but was never part of Kafka.
const sinkConnector = "MirrorSinkConnector"

// families lists the keys that are known by their beginning, which is in name.
var families = []key{
	{"config.providers", global, anyText, "", "It resolves ${…} in values."},
	{"offset.storage.", global | inTarget, text, "", "A config of the positions topic."},
	{"status.storage.", global | inTarget, text, "", "A config of the status topic."},
	{"config.storage.", global | inTarget, text, "", "A config of the config topic."},
	{"listener.name.http.", global, text, "", "A TLS setting of highwater.http.listener."},
	{"errors.", connector, unused, "", neverSkip},
	{"transforms.", connector, unused, "", "there are no transforms"},
	{"predicates.", connector, unused, "", "there are no transforms"},
	{"key.converter.", anywhere, unused, "", "keys are copied as bytes"},
	{"value.converter.", anywhere, unused, "", "values are copied as bytes"},
	{"header.converter.", anywhere, unused, "", "headers are copied as bytes"},
	{"rest.", global | inTarget, unused, "", noREST},
	{"listeners.", global | inTarget, unused, "", noREST},
	{"access.control.", global | inTarget, unused, "", noREST},
	{"plugin.", anywhere, unused, "", "there are no Java plugins"},
	{"task.", global | inTarget, unused, "", noWorker},
	{"worker.", global | inTarget, unused, "", noWorker},
}

// renamed maps the keys that Kafka 4.0 removed to their successors.
var renamed = map[string]string{
	"topics.blacklist":            "topics.exclude",
	"groups.blacklist":            "groups.exclude",
	"config.properties.blacklist": "config.properties.exclude",
}

// lookup returns the key with a name, or nil.
func lookup(name string) *key {
	if i := slices.IndexFunc(keys, func(k key) bool { return k.name == name }); i >= 0 {
		return &keys[i]
	}
	if i := slices.IndexFunc(families, func(k key) bool { return strings.HasPrefix(name, k.name) }); i >= 0 {
		return &families[i]
	}
	return nil
}

// connects reports whether a client property is about reaching a cluster. These may stand without
// a client's prefix, and then apply to all clients.
func connects(property string) bool {
	return property == "bootstrap.servers" || property == "security.protocol" || strings.HasPrefix(property, "ssl.") || strings.HasPrefix(property, "sasl.")
}

// tuning lists the other client properties that have an effect, by the prefix of their client.
var tuning = map[string]string{
	"":         "client.id request.timeout.ms retry.backoff.ms retry.backoff.max.ms metadata.max.age.ms connections.max.idle.ms socket.connection.setup.timeout.ms",
	"consumer": "isolation.level auto.offset.reset fetch.min.bytes fetch.max.bytes fetch.max.wait.ms max.partition.fetch.bytes check.crcs client.rack",
	"producer": "compression.type compression.gzip.level compression.lz4.level compression.zstd.level enable.idempotence transaction.timeout.ms buffer.memory",
}

// HasEffect reports whether a property of a consumer, producer or admin client has an effect.
func HasEffect(client, property string) bool {
	return connects(property) || slices.Contains(strings.Fields(tuning[""]+" "+tuning[client]), property)
}
