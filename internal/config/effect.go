package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Effect describes what setting a key does in this program. A test checks that every key has one,
// so none is silently ignored.
type Effect int8

const (
	// InForce indicates that the program uses the key.
	InForce Effect = iota + 1
	// NoEffect indicates that the key is accepted, validated and described as in Kafka, but changes
	// nothing. The node logs a warning if its value differs from the default.
	NoEffect
	// Refused indicates that the node doesn't start if the key's value differs from the default,
	// because silently ignoring the key would be unsafe.
	Refused
)

func (e Effect) String() string { return [...]string{"unknown", "in force", "no effect", "refused"}[e] }

// Notice is one sentence about a key, for operators.
type Notice struct {
	Key   string
	Value string // as configured; Hidden for secrets
	Text  string // the reason, and what to do about it
}

func shownText(k *Key, text string) string {
	if k == nil || k.Type == Password {
		return Hidden
	}
	return text
}

// WithoutEffect returns the keys in the file that have no effect here although their values differ
// from the default, sorted, with the reasons.
func (b *Broker) WithoutEffect() []Notice { return b.withoutEffect(b.static) }

func (b *Broker) withoutEffect(set map[string]string) []Notice {
	var out []Notice
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if why, k := b.noEffect(name, set[name]); why != "" {
			out = append(out, Notice{name, shownText(k, set[name]), why})
		}
	}
	return out
}

// noEffect returns the reason why a broker's key has no effect with this value, or "" if the key
// has an effect or the value is the default.
func (b *Broker) noEffect(name, text string) (why string, k *Key) {
	if b.ofTiers(name) {
		if !Secret(name) {
			k = &Key{Type: String}
		}
		return b.unusedByTiers(name), k
	}
	if _, mechanism, base := splitListenerKey(name); mechanism == "" && cmp.Or(base, name) == "sasl.jaas.config" && trim(text) != "" {
		return "as in Kafka, a node only reads listener.name.LISTENER.MECHANISM.sasl.jaas.config", nil
	}
	k = BrokerTable.Lookup(name)
	if k == nil {
		k = BrokerQuotaTable.Lookup(name)
	}
	if k != nil {
		if k.Effect != NoEffect || namesBuiltIn(name, text) {
			return "", k
		}
		if v, err := k.Parse(text); err == nil && sameValue(v, k.DefaultValue()) {
			return "", k
		}
		return k.Why, k
	}
	if _, _, base := splitListenerKey(name); base != "" {
		k = BrokerTable.Lookup(base)
		switch {
		case k == nil:
		case k.Effect == NoEffect:
			return k.Why, k
		case k.Effect == InForce && !perListener(base):
			return "it cannot be set for a single listener", k
		}
		return "", k
	}
	for _, p := range prefixes {
		if p.why != "" && (name == p.prefix || (strings.HasSuffix(p.prefix, ".") && strings.HasPrefix(name, p.prefix))) {
			if Secret(name) {
				return p.why, nil
			}
			return p.why, &Key{Type: String}
		}
	}
	return "", nil
}

func sameValue(a, b Value) bool {
	return a.Null == b.Null && a.Text() == b.Text()
}

// perListener reports whether a key can be set for a single listener, as listener.name.NAME.key.
func perListener(key string) bool {
	switch key {
	case "max.connections", "max.connection.creation.rate", "connections.max.reauth.ms":
		return true
	}
	return (strings.HasPrefix(key, "ssl.") && !strings.HasPrefix(key, "ssl.allow.")) || (strings.HasPrefix(key, "sasl.") && !strings.HasPrefix(key, "sasl.mechanism."))
}

// prefixes contains keys, and prefixes of keys, that are in no table because plug-ins or providers
// define them. why is the reason why they have no effect here, or "" if they have one.
var prefixes = []struct{ prefix, why string }{
	{"config.providers.", ""},
	{"cruise.control.metrics.", ""},
	{ReporterPrefix, ""},
	{"metrics.context.", noMetrics},
	{"super.users", ""},
	{"allow.everyone.if.no.acl.found", ""},
}

// Reasons why several keys have no effect.
const (
	builtInTiers     = "the plug-ins of tiered storage are built in"
	noIndexFiles     = "indexes from remote storage are kept in a small cache in memory"
	tierRetries      = "a failed task runs again after remote.log.manager.task.interval.ms"
	noFollowerPool   = "followers need no threads to learn what is in remote storage"
	inlineAssignors  = "assignments are computed immediately, while the heartbeat that requires them is handled"
	oneAssignor      = "there is only Kafka's built-in assignor"
	noWarmups        = "as in Kafka 4.4, streams groups get no warm-up tasks"
	noMetrics        = "metrics are served on highwater.http.listener, and Prometheus computes their rates"
	noSamples        = "moves between log directories are paced evenly, without samples"
	noReporters      = "Java plug-ins cannot be loaded"
	noPools          = "there are no thread pools: each connection has a goroutine, and the Go runtime distributes them across the cores"
	noPurgatory      = "waiting requests are removed from their list when they complete, so there is nothing to purge"
	internalKnobs    = "only used by Kafka's own tests"
	noLinger         = "a coordinator appends the records of all requests that have arrived, and does not wait for more"
	oneBuffer        = "a coordinator keeps one buffer per partition"
	goTLS            = "TLS comes from Go's standard library, and ssl.enabled.protocols selects its versions"
	noKinit          = "Kerberos tickets are renewed without kinit, shortly before they expire"
	tokenRenewal     = "a token is renewed in the background, after at most 80% of its lifetime"
	providerTimeouts = "a request to the identity provider may take 10 seconds, and one for a token or for the first keys is repeated for that long"
	noAssertions     = "tokens come from a file or from the client credentials grant with a secret, not from assertions"
	builtInStores    = "share groups always use the built-in state store and dead letter queues"
)

// RackAwareReplicaSelector is the value of replica.selector.class that allows consumers to fetch
// from a replica in their own rack.
const RackAwareReplicaSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

// RefuseError indicates that a configuration is valid for Kafka but requires a feature that this
// program doesn't support.
type RefuseError struct {
	Key  string
	Text string
	Hint string // how to fix it
}

func (e *RefuseError) Error() string { return e.Text }

// Refuse returns a *RefuseError if the configuration requires an unsupported feature that would be
// unsafe to ignore.
func (b *Broker) Refuse() error {
	if all := b.Refusals(); len(all) > 0 {
		return all[0]
	}
	return nil
}

// Refusals returns all reasons for which Refuse fails.
func (b *Broker) Refusals() (out []*RefuseError) {
	out = append(out, b.authorizerRefusals()...)
	if v := b.ReplicaSelectorClass(); v != "" && v != RackAwareReplicaSelector {
		out = append(out, &RefuseError{
			Key:  "replica.selector.class",
			Text: fmt.Sprintf("Invalid value %s for configuration replica.selector.class: Java plug-ins cannot be loaded", v),
			Hint: "Set it to " + RackAwareReplicaSelector + ". Without the key, all consumers fetch from the leaders.",
		})
	}
	for _, e := range b.Listeners {
		const key = "principal.builder.class"
		if v := b.Security(e.Listener, "")(key); secured(e.Protocol) && v != BrokerTable.Lookup(key).Default && !builtIn(key, v) {
			out = append(out, &RefuseError{
				Key:  b.SecurityKey(e.Listener, "", key),
				Text: fmt.Sprintf("Invalid value %s for configuration %s of listener %s: Java plug-ins cannot be loaded", v, key, e.Listener),
				Hint: InsteadOfPlugin(key, ""),
			})
		}
	}
	return out
}

// Secret reports whether the name of a key suggests that its value is secret.
func Secret(key string) bool {
	key = strings.TrimPrefix(strings.ToLower(key), "cruise.control.metrics.reporter.")
	for _, word := range []string{"password", "secret", "jaas", "token", "credential", "private", "keystore.key", "access.key", "account.key", "connection.string"} {
		if strings.Contains(key, word) {
			return true
		}
	}
	base, _ := listenerPrefix(key)
	k := BrokerTable.Lookup(nearest(base)) // the key may be mistyped
	return k != nil && k.Type == Password
}
