package logging

import (
	"slices"
	"strings"
)

// Component is a part of a node that logs. See Named.
type Component int

// The components. A new one needs a row in the table below, and nothing else.
const (
	CLI Component = iota
	Node
	Audit
	Server
	Peer
	SASL
	HTTP
	Quorum
	Controller
	Uplink
	Liveness
	Storage
	Fetchers
	Tiers
	Groups
	GroupShards
	Transactions
	TransactionShards
	ShareShards
	DeadLetters
	Mirror
	Migration
	Telemetry
	Changes
	Requests
	replicas // Node logs for them, but tools may name their logger

	numComponents
)

const (
	groupLoggers       = "org.apache.kafka.coordinator.group"
	transactionLoggers = "kafka.coordinator.transaction org.apache.kafka.coordinator.transaction org.apache.kafka.server.transaction"
	shardLoggers       = " org.apache.kafka.coordinator.common"
	replicaLoggers     = "kafka.cluster kafka.server.ReplicaManager state.change"
)

// components is the only source of our loggers' names, both in log lines and in DescribeConfigs.
var components = [numComponents]struct {
	name string
	// kafka holds the prefixes of the Kafka loggers that do the same work, separated by spaces.
	// Node also obeys those that match no prefix.
	kafka string
}{
	CLI:        {"highwater.cli", ""},
	Node:       {"highwater.node", replicaLoggers},
	Audit:      {"highwater.audit", "kafka.authorizer"},
	Server:     {"highwater.server", "kafka.network org.apache.kafka.network org.apache.kafka.common.network"},
	Peer:       {"highwater.peer", "org.apache.kafka.clients"},
	SASL:       {"highwater.saslconf", "org.apache.kafka.common.security"},
	HTTP:       {"highwater.ops", "com.yammer.metrics org.apache.kafka.common.metrics"},
	Quorum:     {"highwater.raftloop", "org.apache.kafka.raft org.apache.kafka.snapshot"},
	Controller: {"highwater.controllerloop", "kafka.controller org.apache.kafka.controller"},
	Uplink: {"highwater.uplink", "org.apache.kafka.server.BrokerLifecycleManager org.apache.kafka.server.NodeToController " +
		"org.apache.kafka.server.ForwardingManager org.apache.kafka.server.partition"},
	Liveness:          {"highwater.liveness", ""},
	Storage:           {"highwater.storageloop", "kafka.log org.apache.kafka.storage"},
	Fetchers:          {"highwater.fetchloop", "kafka.server.ReplicaFetcher"},
	Tiers:             {"highwater.tieredloop", "org.apache.kafka.server.log.remote"},
	Groups:            {"highwater.group", groupLoggers},
	GroupShards:       {"highwater.coordloop", groupLoggers + shardLoggers},
	Transactions:      {"highwater.txn", transactionLoggers},
	TransactionShards: {"highwater.coordloop", transactionLoggers + shardLoggers},
	ShareShards:       {"highwater.coordloop", "org.apache.kafka.coordinator.share" + shardLoggers},
	DeadLetters:       {"highwater.shareloop", "kafka.server.share org.apache.kafka.server.share"},
	Mirror:            {"highwater.mirror", ""},
	Migration:         {"highwater.migration", ""},
	Telemetry:         {"highwater.telemetry", "org.apache.kafka.server.ClientMetricsManager"},
	Changes:           {"highwater.changes", ""},
	Requests:          {"highwater.requests", "kafka.request"},
	replicas:          {"highwater.replica", replicaLoggers},
}

// controls maps the name of each logger but root to the components that obey it. Loggers that only
// group others map to none.
var controls = func() map[string][]Component {
	out := map[string][]Component{"kafka": nil, "org.apache.kafka": nil, "highwater": nil}
	var prefixes [numComponents][]string
	for c, row := range components {
		out[row.name] = append(out[row.name], Component(c))
		prefixes[c] = strings.Fields(row.kafka)
	}
	for name := range strings.FieldsSeq(kafkaLoggerNames) {
		for c := range components {
			if slices.ContainsFunc(prefixes[c], func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
				out[name] = append(out[name], Component(c))
			}
		}
		if out[name] == nil {
			out[name] = []Component{Node}
		}
	}
	return out
}()
