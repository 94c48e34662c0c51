package mirror

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
)

// Config is the content of an mm2.properties.
type Config struct {
	Clusters []string
	// Flows has a flow for each pair of clusters, also for those that don't run.
	Flows []*Flow
	// HTTP is the listener for metrics, or nil.
	HTTP *config.HTTP
}

// Flow returns the flow between two clusters, or nil.
func (c *Config) Flow(source, target string) *Flow {
	for _, f := range c.Flows {
		if f.Source == source && f.Target == target {
			return f
		}
	}
	return nil
}

// Describes reports whether a file is meant for a mirror, not for a node.
func Describes(p *config.Properties) bool {
	return slices.ContainsFunc(p.Keys(), func(name string) bool {
		return name == "clusters" || name == "source.cluster.alias" || strings.Contains(name, "->")
	})
}

// Load reads the properties of a file, in which variables are already resolved. The config is nil
// if the report has an error. checker validates the properties of clients.
func Load(name string, p *config.Properties, checker ClientChecker) (*Config, *config.Report) {
	f := &file{Properties: p, checker: checker, report: &config.Report{
		File: name, Roles: []string{"mirror"}, Flows: []string{},
		Keys: []config.ReportKey{}, Checklist: []config.CheckItem{}, Findings: []config.Finding{},
	}}
	f.checkClusters()
	if f.failed() {
		return nil, f.report
	}
	for _, key := range p.FileOrder() {
		f.explain(key)
	}
	c := &Config{Clusters: f.clusters, HTTP: f.http()}
	if f.failed() {
		return nil, f.report
	}
	for _, source := range f.clusters {
		for _, target := range f.clusters {
			if source != target {
				c.Flows = append(c.Flows, pair{f, source, target}.flow())
			}
		}
	}
	f.checkFlows(c)
	if f.failed() {
		return nil, f.report
	}
	return c, f.report
}

// file is an mm2.properties that is being read.
type file struct {
	*config.Properties
	checker  ClientChecker
	clusters []string
	report   *config.Report
}

// under returns the settings whose keys begin with a prefix, by the rest of their keys.
func (f *file) under(prefix string) Client {
	out := make(Client)
	for _, key := range f.Keys() {
		if name, ok := strings.CutPrefix(key, prefix); ok {
			value, _ := f.Get(key)
			out[name] = Setting{key, strings.TrimSpace(value)}
		}
	}
	return out
}

// client returns the properties of a cluster's consumer, producer or admin client. Those under the
// prefixes in more override them.
func (f *file) client(cluster, kind string, more ...string) Client {
	c := f.under("")
	maps.Copy(c, f.under(cluster+"."))
	maps.DeleteFunc(c, func(name string, _ Setting) bool { return !connects(name) })
	for _, prefix := range append([]string{cluster + "." + kind + "."}, more...) {
		maps.Copy(c, f.under(prefix))
	}
	return c
}

// pair reads the keys of one flow. All values have been checked.
type pair struct {
	*file
	source, target string
}

func (p pair) prefix() string { return p.source + "->" + p.target + "." }

// setting returns the value of a key at the place that wins, or its default. As in Kafka, a flow's
// key overrides a global one, which overrides a cluster's.
func (p pair) setting(name string) Setting {
	k := lookup(name)
	for _, at := range []struct {
		scope
		prefix string
	}{{inFlow, p.prefix()}, {global, ""}, {inTarget, p.target + "."}} {
		if value, ok := p.Get(at.prefix + name); ok && k.where&at.scope != 0 {
			return Setting{at.prefix + name, strings.TrimSpace(value)}
		}
	}
	return Setting{name, k.def}
}

func (p pair) text(name string) string { return p.setting(name).Value }

func (p pair) is(name, word string) bool { return strings.EqualFold(p.text(name), word) }

func (p pair) number(name string) int64 {
	n, _ := strconv.ParseInt(p.text(name), 10, 64) // 0 for a key without a default
	return n
}

func (p pair) millis(name string) time.Duration {
	return duration.Millis(p.number(name))
}

// interval returns how often a job runs, or 0 if it is off.
func (p pair) interval(job string) time.Duration {
	if !p.is(job+".enabled", "true") {
		return 0
	}
	return duration.Of(max(p.number(job+".interval.seconds"), 0), time.Second)
}

func (p pair) pattern(name string) pattern {
	compiled, _ := compilePattern(splitList(p.text(name)))
	return compiled
}

func (p pair) topics() filter { return filter{p.pattern("topics"), p.pattern("topics.exclude")} }

func (p pair) keepsNames() bool {
	return strings.HasSuffix(p.text("replication.policy.class"), "IdentityReplicationPolicy")
}

func (p pair) flow() *Flow {
	opposite := pair{p.file, p.target, p.source}
	f := &Flow{
		Source: p.source, Target: p.target, Enabled: p.is("enabled", "true"),
		Policy: Policy{
			Identity:  p.keepsNames(),
			Separator: p.text("replication.policy.separator"), InternalSeparator: ".",
		},
		RefreshTopics: p.interval("refresh.topics"), RefreshGroups: p.interval("refresh.groups"),
		Heartbeats:   p.interval("emit.heartbeats"),
		AdminTimeout: p.millis("admin.timeout.ms"), SessionTimeout: p.millis("session.timeout.ms"),
		ReplicationFactor: int16(p.number("replication.factor")),
		EmitSyncs:         p.is("emit.offset-syncs.enabled", "true"),
		SyncsOnTarget:     p.is("offset-syncs.topic.location", "target"),
		OffsetLagMax:      p.number("offset.lag.max"),
		ExactlyOnce:       p.is("exactly.once.source.support", "enabled"),
		SaveInterval:      p.millis("offset.flush.interval.ms"),
		Group:             cmp.Or(p.text("group.id"), p.source+"-mm2"),
		MaxTasks:          int(p.number("tasks.max")),

		sourceAlias:     cmp.Or(p.text("source.cluster.alias"), p.source),
		targetAlias:     cmp.Or(p.text("target.cluster.alias"), p.target),
		topics:          p.topics(),
		groups:          filter{p.pattern("groups"), p.pattern("groups.exclude")},
		selections:      splitList(p.text("topics")),
		groupSelections: splitList(p.text("groups")),
		returns:         opposite.is("enabled", "true"),
		returnsNames:    opposite.keepsNames(),
		returned:        opposite.topics(),
		excludedConfigs: p.pattern("config.properties.exclude"),
		sourceDefaults:  p.is("use.defaults.from", "source"),
		copyHeartbeats:  p.is("heartbeats.replication.enabled", "true"),
		properties:      p.connectorProperties(),
	}
	if p.is("replication.policy.internal.topic.separator.enabled", "true") {
		f.Policy.InternalSeparator = f.Policy.Separator
	}
	if f.Enabled {
		f.SyncConfigs, f.SyncACLs = p.interval("sync.topic.configs"), p.interval("sync.topic.acls")
	}
	if f.Enabled && f.EmitSyncs {
		f.Checkpoints = p.interval("emit.checkpoints")
	}
	if f.Checkpoints > 0 {
		f.SyncGroupOffsets = p.interval("sync.group.offsets")
	}
	if f.ExactlyOnce {
		f.SaveInterval = 0
	}
	if f.ExactlyOnce && p.is("transaction.boundary", "interval") {
		f.SaveInterval = p.millis("transaction.boundary.interval.ms")
	}
	f.Topics, f.Clients = p.internalTopics(f), p.clients(f)
	f.StopAtGap = p.is("highwater.on.gap", "stop") || strings.EqualFold(f.Clients.Consumer["auto.offset.reset"].Value, "none")
	if f.Enabled {
		decisive := []any{f.sourceAlias, f.targetAlias, f.Policy, splitList(p.text("topics")), splitList(p.text("topics.exclude")),
			f.copyHeartbeats, f.ExactlyOnce, f.ReadsCommitted(), f.Topics.Positions.Name}
		f.Fingerprint = fmt.Sprintf("%08x", crc32.ChecksumIEEE(toJSON(decisive)))
	}
	return f
}

func (p pair) internalTopics(f *Flow) InternalTopics {
	single := func(name, prefix string) NewTopic {
		factor := p.setting(prefix + "replication.factor")
		return NewTopic{name, 1, int16(p.number(prefix + "replication.factor")), map[string]string{"cleanup.policy": "compact"}, factor.Key}
	}
	storage := func(name, prefix string) NewTopic {
		t := single(cmp.Or(p.text(prefix+"topic"), "mm2-"+name+"."+p.source+".internal"), prefix)
		if lookup(prefix+"partitions").def != "" {
			t.Partitions = int32(p.number(prefix + "partitions"))
		}
		more := p.under(p.target + "." + prefix)
		maps.Copy(more, p.under(prefix))
		for _, own := range []string{"topic", "partitions", "replication.factor", "cleanup.policy"} {
			delete(more, own)
		}
		maps.Copy(t.Configs, more.Values())
		return t
	}
	other := f.targetAlias
	if f.SyncsOnTarget {
		other = f.sourceAlias
	}
	t := InternalTopics{
		Positions:   storage("offsets", "offset.storage."),
		Status:      storage("status", "status.storage."),
		Configs:     storage("configs", "config.storage."),
		Heartbeats:  single(HeartbeatsTopic, "heartbeats.topic."),
		Checkpoints: single(f.Policy.internalName(f.sourceAlias, "checkpoints"), "checkpoints.topic."),
		Syncs:       single(f.Policy.internalName("mm2-offset-syncs", other), "offset-syncs.topic."),
	}
	t.Positions.Name = cmp.Or(p.text("offsets.storage.topic"), t.Positions.Name)
	return t
}

func (p pair) clients(f *Flow) Clients {
	// A cluster's key overrides the flow's key for both clusters, but not the one for its own side.
	of := func(side, cluster, kind string) Client {
		c := p.under(p.prefix() + kind + ".")
		maps.Copy(c, p.client(cluster, kind, p.prefix()+side+"."+kind+"."))
		return c
	}
	c := Clients{
		Consumer:    of("source", p.source, "consumer"),
		Producer:    p.client(p.target, "producer", p.prefix()+"producer.override."),
		SourceAdmin: of("source", p.source, "admin"),
		TargetAdmin: of("target", p.target, "admin"),
		Worker:      p.client(p.target, "worker"),
		SyncWriter:  of("source", p.source, "producer"),
		SyncReader:  of("source", p.source, "consumer"),
	}
	if _, given := c.Consumer[isolationKey]; !given { // Kafka's default would commit aborted records
		c.Consumer[isolationKey] = Setting{p.source + ".consumer." + isolationKey, "read_committed"}
	}
	for _, name := range strings.Fields(tuning[""]) {
		if s, ok := p.under(p.target + ".")[name]; ok {
			c.Worker[name] = s
		}
	}
	if f.SyncsOnTarget {
		c.SyncWriter, c.SyncReader = of("target", p.target, "producer"), of("target", p.target, "consumer")
	}
	return c
}

// connectorProperties returns the properties that Kafka's MirrorMaker would give its connectors,
// except those that may be secret.
func (p pair) connectorProperties() map[string]string {
	all := p.under("")
	maps.DeleteFunc(all, func(name string, _ Setting) bool {
		k := lookup(name)
		return k == nil || k.where&connector != connector
	})
	for _, side := range [][2]string{{"source.", p.source}, {"target.", p.target}} {
		for _, kind := range []string{"cluster", "consumer", "producer", "admin"} {
			for name, s := range p.client(side[1], kind) { // any order: it fills a map
				all[side[0]+kind+"."+name] = s
			}
		}
		all[side[0]+"cluster.alias"] = Setting{Value: cmp.Or(p.text(side[0]+"cluster.alias"), side[1])}
	}
	all["enabled"] = p.setting("enabled")
	maps.Copy(all, p.under(p.prefix()))
	maps.DeleteFunc(all, func(name string, _ Setting) bool { return secret(name) })
	return all.Values()
}

// secret reports whether the value of a key must not be shown or stored.
func secret(key string) bool {
	return config.Secret(key) || strings.HasSuffix(key, "keystore.key") || strings.HasSuffix(key, ".users") || strings.Contains(key, "user.info")
}
