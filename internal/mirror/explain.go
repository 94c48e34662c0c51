package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
)

// ClientChecker validates the properties of clients. kind is consumer, producer or admin.
type ClientChecker interface {
	// Names returns the properties that Kafka's client of this kind has.
	Names(kind string) []string
	// Value checks a single property.
	Value(kind, name, value string) error
	// Connection checks that addresses, stores and logins are usable, without connecting.
	Connection(kind string, c Client) error
}

var clientKinds = []string{"consumer", "producer", "admin"}

func (f *file) failed() bool {
	return slices.ContainsFunc(f.report.Findings, func(x config.Finding) bool { return x.Level == config.LevelError })
}

// note adds a finding, unless the report already has it.
func (f *file) note(level config.Level, key, fix, format string, args ...any) {
	finding := config.Finding{Level: level, Key: key, Line: f.Line(key), Text: fmt.Sprintf(format, args...), Fix: fix}
	if !slices.Contains(f.report.Findings, finding) {
		f.report.Add(finding)
	}
}

func (f *file) checkClusters() {
	const example = "Name the clusters, for example: clusters = A, B"
	list, ok := f.Get("clusters")
	f.clusters = splitList(list)
	if !ok {
		f.note(config.LevelError, "clusters", example, `Missing required configuration "clusters" which has no default value.`)
	} else if len(f.clusters) < 2 {
		f.note(config.LevelError, "clusters", example, "clusters needs at least two aliases.")
	}
	for i, alias := range f.clusters {
		if slices.Contains(f.clusters[:i], alias) {
			f.note(config.LevelError, "clusters", "Name each cluster once.", "clusters has %s twice.", alias)
		} else if kafka.CheckTopicName(alias) != "" {
			f.note(config.LevelError, "clusters", "Separate aliases with commas, and use only letters, digits, '-' and '_' in them.",
				"clusters has the alias %q, which can't be part of a topic's name.", alias)
		}
	}
}

// place is a key split into its prefix and the rest.
type place struct {
	scope
	key, prefix, name string
}

// locate splits a key at the longest prefix that names a flow or a cluster.
func (f *file) locate(key string) place {
	at := place{global, key, "", key}
	try := func(s scope, prefix string) {
		if name, ok := strings.CutPrefix(key, prefix); ok && len(prefix) > len(at.prefix) {
			at = place{s, key, prefix, name}
		}
	}
	for _, source := range f.clusters {
		// An alias such as "source" or "sync" may also be the first word of a global key.
		if lookup(key) == nil {
			try(inTarget, source+".")
		}
		for _, target := range f.clusters {
			if source != target {
				try(inFlow, source+"->"+target+".")
			}
		}
	}
	return at
}

// explain checks one key, and adds it to the report.
func (f *file) explain(name string) {
	value, _ := f.Get(name)
	value = strings.TrimSpace(value)
	at := f.locate(name)
	e := config.ReportKey{Key: name, Value: value, Line: f.Line(name), Effect: config.InForce.String()}
	if earlier := f.Earlier(name); earlier != nil {
		f.note(config.LevelMistake, name, "Keep only one.", "%s is also set in line %d. The last one wins.", name, earlier[0])
	}
	f.checkVariables(name, value)
	if secret(name) {
		e.Value = config.Hidden
	}
	switch k := lookup(at.name); {
	case strings.Contains(value, sinkConnector):
		e.Effect, e.Why = config.NoEffect.String(), "there is no such connector"
		f.note(config.LevelAdvice, name, "", "Kafka has no %s; the flow in the other direction does its job.", sinkConnector)
	case k != nil:
		f.explainKey(&e, at, k, value)
	case !f.explainClient(&e, at, value):
		f.explainUnknown(&e, at)
	}
	f.report.Keys = append(f.report.Keys, e)
}

var providerVariable = regexp.MustCompile(`\$\{([\w.-]+):[^}]*\}`)

// checkVariables finds variables that no provider has resolved. It quotes only those of a known
// provider, because other text may be part of a password.
func (f *file) checkVariables(key, value string) {
	providers, _ := f.Get("config.providers")
	for _, m := range providerVariable.FindAllStringSubmatch(value, -1) {
		variable, fix := "${…}", "Add its provider to config.providers."
		if slices.Contains(splitList(providers), m[1]) {
			variable, fix = m[0], "Give it a value where the mirror runs."
		}
		f.note(config.LevelMistake, key, fix, "The variable %s in %s was not resolved, so that text itself is used.", variable, key)
	}
}

func (f *file) explainKey(e *config.ReportKey, at place, k *key, value string) {
	switch problem := k.kind.check(value); {
	case k.kind.name == "":
		e.Effect, e.Why = config.NoEffect.String(), k.doc
	case k.where&at.scope == 0:
		f.misplaced(e, at, f.example(k.where)+at.name)
	case problem != "":
		fix := "Correct the value."
		if k.kind.name == "CLASS" {
			fix = "Remove the key, or use one of " + k.kind.valid + "."
		} else if strings.Contains(value, "#") {
			fix = "Put the comment on a line of its own."
		}
		f.note(config.LevelError, at.key, fix, "Invalid value %s for configuration %s: %s.", e.Value, at.key, problem)
	case k.name == "transforms" && value != "":
		class, _ := f.Get(at.key + "." + splitList(value + ",?")[0] + ".type")
		f.note(config.LevelError, at.key, "Remove the key, or keep this flow on Kafka's MirrorMaker.",
			"%s is set, but Highwater can't run the Java class %s.", at.key, strings.TrimSpace(class))
	case strings.HasPrefix(k.name, "topics") && slices.ContainsFunc(splitList(value), func(s string) bool { return strings.ContainsAny(s, ` #"';`) }),
		strings.HasPrefix(k.name, "groups") && strings.Contains(value, " #"):
		f.note(config.LevelMistake, at.key, "Separate patterns with commas, without quotes, and put a comment on a line of its own.",
			"%s has a pattern that no name matches.", at.key)
	case k.name == "topics" && value == "":
		f.note(config.LevelMistake, at.key, "Write .* for all topics.", "%s is empty, so no topic is copied.", at.key)
	default:
		e.Type, e.Default, e.Valid, e.Doc = k.kind.name, k.def, k.kind.valid, k.doc
	}
}

// example returns a prefix with which a key has an effect.
func (f *file) example(where scope) string {
	switch {
	case where&inFlow != 0:
		return "SOURCE->TARGET."
	case where&global != 0:
		return ""
	}
	return "TARGET."
}

func (f *file) misplaced(e *config.ReportKey, at place, right string) {
	e.Effect, e.Why = config.NoEffect.String(), "it is in the wrong place"
	f.note(config.LevelMistake, at.key, "Write "+right+".", "%s has no effect in this place, as in Kafka.", at.key)
}

// clientProperty splits a name such as source.consumer.fetch.min.bytes. kind is "" for a property
// of all clients.
func clientProperty(at place) (kind, property string) {
	name := at.name
	if at.scope == inFlow {
		name = strings.TrimPrefix(strings.TrimPrefix(name, "source."), "target.")
	}
	if kind, property, _ = strings.Cut(name, "."); slices.Contains(clientKinds, kind) {
		return kind, strings.TrimPrefix(property, "override.")
	}
	return "", at.name
}

// explainClient returns false if the key is not a property of a client.
func (f *file) explainClient(e *config.ReportKey, at place, value string) bool {
	kind, property := clientProperty(at)
	owners := slices.DeleteFunc(slices.Clone(clientKinds), func(k string) bool {
		return (kind != "" && k != kind) || !slices.Contains(f.checker.Names(k), property)
	})
	if len(owners) == 0 {
		return false
	}
	owner := owners[0]
	cluster := map[string]string{"consumer": "SOURCE.", "producer": "TARGET.", "admin": "CLUSTER."}[owner]
	placed := (connects(property) && at.scope != inFlow) || (HasEffect("", property) && at.scope == inTarget)
	if kind != "" {
		// The producer of the copies reads a flow's keys only with "override".
		forSyncs := at.scope == inFlow && kind == "producer" && !strings.HasPrefix(at.name, "producer.override.")
		overrides := at.scope == inFlow && strings.HasPrefix(at.name, "producer.override.")
		placed = at.scope != global && (!forSyncs || connects(property)) && overrides == strings.Contains(at.name, ".override.")
	}
	switch err := f.checker.Value(owner, property, value); {
	case property == "interceptor.classes" && value != "" && placed:
		f.note(config.LevelError, at.key, "Remove the key.", "%s is set, but Highwater can't run the Java class %s.", at.key, value)
	case !HasEffect(owner, property):
		e.Effect, e.Why = config.NoEffect.String(), "the mirror fills its batches and waits for all in-sync replicas by itself"
	case !placed:
		f.misplaced(e, at, cluster+owner+"."+property)
	case err != nil:
		f.note(config.LevelError, at.key, "Correct the value.", "%s: %v", at.key, err)
	default:
		e.Doc = "A property of the clients."
	}
	return true
}

func (f *file) explainUnknown(e *config.ReportKey, at place) {
	e.Effect, e.Value = "unknown", config.Hidden
	if strings.ContainsAny(at.key, `"';+/`) || (!strings.Contains(at.key, ".") && len(at.key) > 20) {
		// The line continues a secret, and its backslash is missing.
		e.Key = config.Hidden
		f.report.Add(config.Finding{Level: config.LevelMistake, Line: e.Line, Text: "This line sets no known key.",
			Fix: "If it continues the line before it, end that line with a backslash."})
		return
	}
	if at.scope == global && strings.Contains(at.key, "->") {
		f.note(config.LevelMistake, at.key, "Write SOURCE->TARGET.KEY without blanks, with two of the aliases "+strings.Join(f.clusters, ", ")+".",
			"%s names no flow, and is ignored.", at.key)
		return
	}
	fix := "Remove it."
	if _, rest, _ := strings.Cut(at.key, "."); at.scope == global && (lookup(rest) != nil || connects(rest)) {
		fix = "Begin it with one of the aliases " + strings.Join(f.clusters, ", ") + "."
	} else if right := f.suggest(at); right != "" {
		fix = "Did you mean " + right + "?"
	} else if slices.Contains(f.clusters, at.key) {
		fix = "Write SOURCE->TARGET.KEY without blanks."
	}
	f.note(config.LevelMistake, at.key, fix, "%s is unknown, and is ignored.", at.key)
}

// suggest returns the key that was probably meant, or "".
func (f *file) suggest(at place) string {
	if successor := renamed[at.name]; successor != "" {
		return at.prefix + successor
	}
	kind, property := clientProperty(at)
	names := f.checker.Names("admin")
	if kind != "" {
		names = f.checker.Names(kind)
	} else {
		for _, k := range keys {
			names = append(names, k.name)
		}
	}
	if near := config.Nearest(property, names); near != "" {
		return strings.TrimSuffix(at.key, property) + near
	}
	return ""
}

func (f *file) http() *config.HTTP {
	h, err := config.ParseHTTP(f.Map())
	if bad, ok := errors.AsType[*config.Error](err); ok {
		f.note(config.LevelError, bad.Key, "", "%s", bad.Text)
	}
	return h
}

// checkFlows finds the problems that involve several keys.
func (f *file) checkFlows(c *Config) {
	for _, flow := range c.Flows {
		if !flow.Runs() {
			continue
		}
		p := pair{f, flow.Source, flow.Target}
		p.checkClient(flow.Target, "producer", flow.Clients.Producer)
		p.checkClient(flow.Target, "admin", flow.Clients.TargetAdmin)
		p.checkClient(flow.Target, "admin", flow.Clients.Worker)
		if other := c.Flows[slices.IndexFunc(c.Flows, func(o *Flow) bool { return o.Runs() && o.Target == flow.Target && o.Group == flow.Group })]; other != flow {
			f.note(config.LevelError, flow.Target+".group.id", "Remove the key.", "The flows %s and %s would share one group.", other, flow)
		}
		if flow.Enabled {
			f.report.Flows = append(f.report.Flows, flow.String())
			p.checkCopy(flow, c.Flow(flow.Target, flow.Source))
			p.checkReadiness(flow)
		}
	}
	if len(f.report.Flows) == 0 {
		f.note(config.LevelMistake, "", fmt.Sprintf("Turn one on, for example: %s->%s.enabled = true", f.clusters[0], f.clusters[1]), "No flow is enabled, so nothing is copied.")
	}
}

func (p pair) checkClient(cluster, kind string, c Client) {
	if c["bootstrap.servers"].Value == "" {
		key := cluster + ".bootstrap.servers"
		p.note(config.LevelError, key, "Add "+key+" = HOST:PORT", "The cluster %s has no address.", cluster)
		return
	}
	if err := p.checker.Connection(kind, c); err != nil {
		// The client's message names a property, which may have any prefix in the file.
		key := ""
		for _, name := range slices.Sorted(maps.Keys(c)) {
			if strings.Contains(err.Error(), name) || (len(c[name].Value) > 3 && strings.Contains(err.Error(), c[name].Value) && key == "") {
				key = c[name].Key
			}
		}
		p.note(config.LevelError, key, "Correct the settings of this cluster.", "The clients of %s can't start: %v", cluster, err)
	}
}

func (p pair) checkCopy(flow, opposite *Flow) {
	p.checkClient(flow.Source, "consumer", flow.Clients.Consumer)
	p.checkClient(flow.Source, "admin", flow.Clients.SourceAdmin)
	if from, to := flow.Clients.Consumer["bootstrap.servers"], flow.Clients.Producer["bootstrap.servers"]; from.Value == to.Value && from.Value != "" {
		p.note(config.LevelMistake, to.Key, "Give each alias the addresses of its own cluster.", "%s copies within one cluster.", flow)
	}
	for _, selection := range flow.selections {
		if topic := literal(selection); topic != "" {
			if why, fix := flow.leftOut(topic); why != "" {
				p.note(config.LevelMistake, p.setting("topics").Key, fix, "%s leaves out the topic %s, because %s.", flow, topic, why)
			}
		}
	}
	for _, group := range flow.ExcludedGroups() {
		p.note(config.LevelMistake, p.setting("groups").Key, excludedGroupFix, "%s leaves out the group %s, because groups.exclude matches it.", flow, group)
	}
	committedOnly := flow.ReadsCommitted()
	isolation := "Remove " + flow.Clients.Consumer[isolationKey].Key + "."
	switch required := p.setting("exactly.once.support"); {
	case strings.EqualFold(required.Value, "required") && !(flow.ExactlyOnce && committedOnly):
		p.note(config.LevelError, required.Key, cmp.Or(unless(committedOnly, isolation), "Set "+flow.Target+".exactly.once.source.support = enabled"),
			"%s is required, but %s doesn't copy exactly once.", required.Key, flow)
	case flow.ExactlyOnce && !committedOnly:
		p.note(config.LevelMistake, flow.Target+".exactly.once.source.support", isolation,
			"%s copies exactly once, but also copies aborted records and commits them.", flow)
	}
	for _, alias := range []string{flow.sourceAlias, flow.targetAlias} {
		if opposite.Enabled && strings.Contains(alias, flow.Policy.Separator) {
			p.note(config.LevelError, "clusters", "Choose another alias, or another replication.policy.separator.",
				"The alias %s contains the separator %q, so copies would be copied back without end.", alias, flow.Policy.Separator)
		}
	}
	if flow.Policy.Identity && opposite.Policy.Identity && opposite.Enabled && p.sameAsOpposite("topics") && p.sameAsOpposite("topics.exclude") {
		p.note(config.LevelMistake, p.setting("replication.policy.class").Key, "Give each flow topics of its own, or use the default policy.",
			"Both directions copy the same topics under the same names, so neither copies them. Their records would run in circles.")
	}
	if wanted := p.setting("sync.group.offsets.enabled"); strings.EqualFold(wanted.Value, "true") && flow.Checkpoints == 0 {
		p.note(config.LevelMistake, wanted.Key, "Turn on emit.checkpoints.enabled and emit.offset-syncs.enabled.",
			"%s has no effect in %s without checkpoints.", wanted.Key, flow)
	}
}

func (p pair) sameAsOpposite(key string) bool {
	return p.text(key) == pair{p.file, p.target, p.source}.text(key)
}

// checkReadiness lists what a flow needs so that consumers can continue after its source is lost.
func (p pair) checkReadiness(flow *Flow) {
	item := func(ok bool, text, fix string) {
		p.report.Checklist = append(p.report.Checklist, config.CheckItem{OK: ok, Text: flow.String() + ": " + text, Fix: unless(ok, fix)})
	}
	item(flow.Checkpoints > 0, "the target has checkpoints of the groups", "Turn on emit.checkpoints.enabled and emit.offset-syncs.enabled.")
	item(flow.ReadsCommitted(), "aborted records are not copied", "Remove "+flow.Clients.Consumer[isolationKey].Key+".")
	item(flow.ReplicationFactor != 1 && flow.Topics.Positions.ReplicationFactor != 1 && flow.Topics.Checkpoints.ReplicationFactor != 1,
		"copies, positions and checkpoints have several replicas",
		"Set replication.factor, offset.storage.replication.factor and checkpoints.topic.replication.factor to 3.")
}
