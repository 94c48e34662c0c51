package container

import (
	"cmp"
	"maps"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// oneReplica lets the internal topics work with one broker.
var oneReplica properties = maps.Collect(config.InternalReplication("1", "1"))

// singleNode returns what a node needs besides p to run alone. Files for confluent-local and for
// Bitnami's Kafka 3.4 rely on such defaults, so the names and ports are theirs.
func singleNode(p properties, bitnami bool) properties {
	d := maps.Clone(oneReplica)
	get := func(key string) string { return cmp.Or(p[key], d[key]) }
	d["process.roles"] = "broker,controller"
	d["node.id"] = cmp.Or(p["broker.id"], "1")
	d["controller.listener.names"] = "CONTROLLER"
	d["group.initial.rebalance.delay.ms"] = "0"

	controllerPort := "29093"
	switch advertised := p["advertised.listeners"]; {
	case bitnami:
		d["listeners"], controllerPort = "PLAINTEXT://:9092", "9093"
	case advertised == "" && p["listeners"] == "":
		d["advertised.listeners"] = "PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092"
		fallthrough
	case address(advertised, "PLAINTEXT") != "" && address(advertised, "PLAINTEXT_HOST") != "":
		d["listeners"] = "PLAINTEXT://:29092,PLAINTEXT_HOST://:9092"
	default:
		d["listeners"] = everyAddress(advertised)
	}
	listeners := list(get("listeners"))
	controller, _, _ := strings.Cut(get("controller.listener.names"), ",")
	at := address(get("listeners"), controller)
	if at == "" && strings.Contains(get("process.roles"), "controller") {
		at = ":" + controllerPort
		listeners = append(listeners, controller+"://"+at)
	}
	if host, port, ok := cutPort(at); ok && p["controller.quorum.bootstrap.servers"] == "" {
		if host == "" || host == "0.0.0.0" {
			host = "localhost"
		}
		d["controller.quorum.voters"] = get("node.id") + "@" + host + ":" + port
	}
	name, _, _ := strings.Cut(strings.Join(listeners, ","), "://")
	if p["security.inter.broker.protocol"] == "" {
		if address(get("listeners"), "PLAINTEXT") != "" {
			name = "PLAINTEXT"
		}
		d["inter.broker.listener.name"] = name
	}
	protocols := cmp.Or(p["listener.security.protocol.map"], "PLAINTEXT_HOST:PLAINTEXT,"+standardProtocols)
	if protocolsOf(protocols)[controller] == "" {
		protocols += "," + controller + ":PLAINTEXT"
	}

	maps.DeleteFunc(d, func(key, _ string) bool { return p[key] != "" })
	for key, value := range (properties{"listeners": strings.Join(listeners, ","), "listener.security.protocol.map": protocols}) {
		if value != p[key] {
			d[key] = value
		}
	}
	return d
}

// standardProtocols is Kafka's default for listener.security.protocol.map.
const standardProtocols = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL"

// protocolsOf parses a listener.security.protocol.map.
func protocolsOf(text string) map[string]string {
	m := make(map[string]string)
	for _, pair := range list(text) {
		name, protocol, _ := strings.Cut(pair, ":")
		m[name] = protocol
	}
	return m
}

// address returns the host and port of the listener with a name, or "" if there is none.
func address(listeners, name string) string {
	for _, l := range list(listeners) {
		if at, ok := strings.CutPrefix(l, name+"://"); ok {
			return at
		}
	}
	return ""
}

// cutPort splits an address at its last colon.
func cutPort(at string) (host, port string, ok bool) {
	i := strings.LastIndexByte(at, ':')
	if i < 0 {
		return "", "", false
	}
	return at[:i], at[i+1:], true
}
