package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// loss says what a user loses because a setting has no effect here, and what to do about it.
type loss struct{ lost, fix string }

const (
	useHTTP       = "Set highwater.http.listener, and read the metrics there with Prometheus or a client of Jolokia."
	useAgent      = " To replace a separate jmx_exporter, add -javaagent:jmx_prometheus_javaagent-VERSION.jar=HOST:PORT:FILE to KAFKA_OPTS."
	keepConfluent = "Keep the key while you may go back to Confluent Server."
)

var (
	noJMX           = loss{"no JMX port opens, so monitoring that uses it gets nothing", useHTTP + useAgent}
	noCruiseControl = loss{"Cruise Control gets no metrics from this broker, so it can't rebalance the cluster", "Add " + cruiseControlReporter + " to metric.reporters."}
	noJavaSecurity  = loss{"Java's security providers and their rules, such as a FIPS mode, don't apply",
		"Limit TLS with ssl.enabled.protocols and ssl.cipher.suites. If you need the provider, keep this node on Kafka."}
)

// foreignKeys contains the beginnings of keys that other distributions and plug-ins read. The first
// match counts.
var foreignKeys = []struct {
	prefix string
	loss
}{
	{"confluent.tier.", loss{"records that are only in Confluent's tiered storage can't be read, and no more are copied there",
		"If a topic has used tiered storage, keep this broker on Confluent Server. Removing the key brings no records back."}},
	{"confluent.balancer.", loss{"nothing moves replicas by itself to balance the brokers", "Move them with kafka-reassign-partitions. " + keepConfluent}},
	{"confluent.metrics.reporter.", loss{"Control Center gets no metrics from this node", useHTTP}},
	{"confluent.telemetry.", loss{"Confluent's telemetry gets no metrics from this node", useHTTP}},
	{"confluent.metadata.", loss{"there is no metadata service, so its tokens and role bindings don't apply", "Express the roles as ACLs." + stayOnKafka}},
	{"confluent.authorizer.", loss{"role bindings and the rules of groups don't apply", "Express them as ACLs." + stayOnKafka}},
	{"confluent.security.event.", loss{"no audit events are written to topics", "The node's log has the authorizer's decisions. " + keepConfluent}},
	{"confluent.schema.registry.", loss{"the broker doesn't validate the schemas of records", "Validate them in the producers. " + keepConfluent}},
	{"confluent.cluster.link.", loss{"cluster links copy nothing", "Copy the topics with highwater mirror-maker. " + keepConfluent}},
	{"confluent.http.server.", loss{"Confluent's REST API is not served", "Run a REST proxy as a process of its own. " + keepConfluent}},
	{"kafka.rest.", loss{"Confluent's REST API is not served", "Run a REST proxy as a process of its own. " + keepConfluent}},
	{"confluent.", loss{"the feature of Confluent Server that it configures doesn't exist here", keepConfluent}},
	{"cruise.control.", noCruiseControl},
	{"client.quota.callback.static.", loss{"the limits of Strimzi's quota plug-in don't apply", insteadOfStrimziQuotas}},
	{"ldap.", loss{"neither users nor groups come from LDAP", "Create the users with SCRAM, and give each its ACLs." + stayOnKafka}},
	{"jmx.", noJMX}, // the images make this of KAFKA_JMX_PORT
}

// lossOf returns what is lost because a key has no effect, or nothing if that isn't a feature. Most
// keys without effect only tune Kafka.
func (b *Broker) lossOf(name string) loss {
	text := trim(b.static[name])
	namesYammerReporter := strings.Contains(text, strimziYammerReporter) || strings.Contains(text, oldStrimziYammerReporter)
	if (strings.HasPrefix(name, ReporterPrefix) || namesYammerReporter) && !b.UsesStrimziReporter() {
		class := strimziReporter
		if strings.Contains(b.static["kafka.metrics.reporters"], oldStrimziYammerReporter) {
			class = oldStrimziReporter // Kafka wouldn't start with the newer one
		}
		return loss{"the port of Strimzi's metrics reporter stays closed", "Add " + class + " to metric.reporters."}
	}
	k := BrokerTable.Lookup(name)
	if k == nil {
		if strings.HasPrefix(name, "cruise.control.") && b.ReportsToCruiseControl() {
			return loss{}
		}
		for _, f := range foreignKeys {
			if strings.HasPrefix(name, f.prefix) {
				if strings.EqualFold(text, "false") && (strings.HasSuffix(name, "enable") || strings.HasSuffix(name, "enabled") || strings.HasSuffix(name, "feature")) {
					return loss{"nothing is lost, because it turns a feature off", "Keep the key while you may go back to the software that reads it."}
				}
				return f.loss
			}
		}
		listener, _, key := splitListenerKey(name)
		if protocol := b.Protocols[strings.ToUpper(listener)]; key == "principal.builder.class" && protocol == "PLAINTEXT" && text != BrokerTable.Lookup(key).Default && !builtIn(key, text) {
			return loss{"every client of this listener is User:ANONYMOUS", "Let the clients log in with TLS or SASL." + stayOnKafka}
		}
		if key == "ssl.provider" && text != "" {
			return noJavaSecurity
		}
		return loss{}
	}
	if text == "" || text == k.Default {
		return loss{}
	}
	switch name {
	case "metric.reporters", "kafka.metrics.reporters":
		others := slices.DeleteFunc(splitList(text), func(class string) bool {
			return class == BrokerTable.Lookup("metric.reporters").Default || builtIn(name, class)
		})
		l := loss{"no metrics reach " + strings.Join(others, " and "), useHTTP}
		if strings.Contains(text, "CruiseControl") && !b.ReportsToCruiseControl() {
			l = loss{l.lost + ". " + noCruiseControl.lost, noCruiseControl.fix + " " + l.fix}
		}
		if len(others) > 0 {
			return l
		}
	case "security.providers", "ssl.provider":
		return noJavaSecurity
	case "group.share.persister.class.name", "group.share.dlq.manager.class.name":
		return loss{builtInStores + ", so what the plug-in has stored is not read", "If share groups depend on it, keep this node on Kafka."}
	case "create.topic.policy.class.name", "alter.config.policy.class.name", "client.quota.callback.class", "group.streams.topology.description.plugin.class":
		if knownClass(text) { // any other class refuses the start
			return loss{"the class " + text + " doesn't run", InsteadOfPlugin(name, "")}
		}
	}
	return loss{}
}

// Losses returns the keys in the file that ask for a feature which this node doesn't provide,
// although it starts.
func (b *Broker) Losses() (out []Finding) {
	for _, name := range slices.Sorted(maps.Keys(b.static)) {
		if l := b.lossOf(name); l.lost != "" {
			effect := " has no effect: "
			if namesBuiltIn(name, b.static[name]) {
				effect = " applies only in part: "
			}
			out = append(out, Finding{Level: LevelMistake, Key: name, Text: name + effect + l.lost + ".", Fix: l.fix})
		}
	}
	return out
}

var providerVariable = regexp.MustCompile(`\$\{([\w.-]+):[^}]*\}`)

// Unresolved returns the keys whose values still contain the variable of a config provider. As in
// Kafka, the node uses that text as it is. The findings don't quote it, since it may be a password.
func (b *Broker) Unresolved() (out []Finding) {
	for _, name := range slices.Sorted(maps.Keys(b.static)) {
		m := providerVariable.FindStringSubmatch(b.static[name])
		if m == nil || (BrokerTable.Lookup(name) == nil && !prefixed(name) && !b.ofTiers(name)) {
			continue
		}
		f := Finding{Level: LevelMistake, Key: name, Text: fmt.Sprintf("%s has a variable that was not resolved, so the text ${…} itself is used, also as a password.", name),
			Fix: "Add its provider to config.providers, and check that the source has the value."}
		if slices.Contains(splitList(trim(b.static["config.providers"])), m[1]) {
			f.Level, f.Fix = LevelUnknown, "Check that the node's own variables or files have the value."
		}
		out = append(out, f)
	}
	return out
}

// splitListenerKey splits listener.name.LISTENER.MECHANISM.key. The mechanism is optional. All
// results are empty for a name of another form.
func splitListenerKey(name string) (listener, mechanism, key string) {
	if _, ok := listenerPrefix(name); !ok {
		return "", "", ""
	}
	listener, key, _ = strings.Cut(strings.TrimPrefix(name, "listener.name."), ".")
	if first, rest, _ := strings.Cut(key, "."); BrokerTable.Lookup(key) == nil && (strings.HasPrefix(rest, "sasl.") || rest == "connections.max.reauth.ms") {
		return listener, first, rest
	}
	return listener, "", key
}
