package config

import "strings"

// Migrates reports whether this node takes a cluster over from ZooKeeper. Only a node without the
// broker role can. The keys for that are from Kafka 3.9, and are in no table.
func (b *Broker) Migrates() bool {
	return b.IsController && !b.IsBroker && strings.EqualFold(strings.TrimSpace(b.static[migrationKey]), "true")
}

const migrationKey = "zookeeper.metadata.migration.enable"

// ofMigration reports whether a node that migrates reads a key, or checks it by itself.
func ofMigration(key string) bool {
	return strings.HasPrefix(key, "zookeeper.") || strings.HasPrefix(key, "password.encoder.") || key == "inter.broker.protocol.version"
}

// InZooKeeperMode reports whether the properties are those of a broker that uses ZooKeeper.
func InZooKeeperMode(p *Properties) bool {
	roles, _ := p.Get("process.roles")
	_, zooKeeper := p.Get("zookeeper.connect")
	return zooKeeper && trim(roles) == ""
}

// MigrateFirst is the advice for a file in ZooKeeper mode.
const MigrateFirst = "This is the configuration of a broker in ZooKeeper mode, which Kafka 4.0 removed. " +
	"Migrate the cluster to KRaft first (see highwater migrate), then start this node with process.roles=broker on the same directories."
