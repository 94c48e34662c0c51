package migrate

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

func TestCheck(t *testing.T) {
	f := func(name string, change func(c *cluster), status int, parts ...string) {
		t.Helper()
		test(t, name, beforeTree, func(c *cluster) {
			change(c)
			c.run("check FILE", status, parts...)
			if c.commits > 0 {
				c.t.Error("ZooKeeper was changed")
			}
		})
	}
	with := func(key, value string) func(*cluster) { return func(c *cluster) { c.file[key] = value } }
	without := func(key string) func(*cluster) { return func(c *cluster) { delete(c.file, key) } }
	onBroker := func(key, value string) func(*cluster) { return func(c *cluster) { c.brokers[2].settings[key] = value } }
	inTree := func(path, data string) func(*cluster) { return func(c *cluster) { c.set(path, data) } }
	const ibp = "inter.broker.protocol.version"

	f("ready", func(*cluster) {}, 0, "format --cluster-id="+clusterID+" --release-version 3.9-IV0 -c ", migrationKey+"=true",
		"controller.quorum.voters=3001@c:9091,", "listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT")

	f("invalid file", without("process.roles"), 1, "process.roles")
	f("no flag", without(migrationKey), 1, migrationKey)
	f("no ZooKeeper", without("zookeeper.connect"), 1, "zookeeper.connect")
	f("unknown key", with("zookeeper.conect", "x"), 0, "Nothing reads the key zookeeper.conect")
	f("listener not in the map", with("inter.broker.listener.name", "OTHER"), 1, "OTHER")
	f("another protocol", with("listener.security.protocol.map", "INTERNAL:SSL,CONTROLLER:PLAINTEXT"), 1, "On brokers 1, 2, 3: the listener INTERNAL uses PLAINTEXT")
	f("a broker's id", with("controller.quorum.voters", "3001@c:9091,2@c:9092"), 1, "both have the id 2")
	f("no authorizer", without("authorizer.class.name"), 1, "ACLs, but", "StandardAuthorizer")
	f("the brokers' authorizer", with("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"), 1, "authorizer.class.name")
	f("one voter", with("controller.quorum.voters", "3001@c:9091"), 0, "only one controller")
	f("no super users", without("super.users"), 1, "super.users")
	f("no password secret", without("password.encoder.secret"), 1, "/config/brokers/1", "password.encoder.secret")
	f("no token secret", without("delegation.token.secret.key"), 1, "1 delegation token. Set delegation.token.secret.key")

	f("another cluster", func(c *cluster) { c.format("another") }, 1, "formatted for the cluster another")
	f("another version", func(c *cluster) { c.beginLog(metadata.LastZkVersion-1, metadata.PreMigration) }, 1, "metadata.version 3.8-IV0", "--release-version 3.9-IV0")
	f("started without the flag", func(c *cluster) { c.beginLog(metadata.LastZkVersion, metadata.NoMigration) }, 1, "was begun without")
	f("outdated log", func(c *cluster) { c.beginLog(metadata.LastZkVersion, metadata.Migrating) }, 1, "from an earlier migration")

	f("no cluster", func(c *cluster) { clear(c.tree) }, 1, "no Kafka cluster")
	f("damaged znode", inTree("/brokers/topics/single", "{"), 1, "/brokers/topics/single")
	f("a config of Kafka 3", inTree("/config/topics/single", `{"config":{"message.format.version":"2.8"}}`), 0, "message.format.version as it is set for 1 topic, such as single")
	f("claimed", inTree("/controller", `{"brokerid":4001,"kraftControllerEpoch":2}`), 1, "4001 has claimed")
	f("marker", inTree("/migration", ""), 0, "/migration exists")
	f("deletion", inTree("/admin/delete_topics/single", ""), 0, "deletion is pending, such as single")
	f("reassignment", inTree("/admin/reassign_partitions", "{}"), 0, "being reassigned")
	f("broker down", func(c *cluster) { delete(c.tree, "/brokers/ids/2") }, 1, "Broker 2 is down, and has replicas")

	f("unreachable", func(c *cluster) { delete(c.brokers, 2) }, 1, "On broker 2:", "connection refused")
	f("no permission", func(c *cluster) { c.brokers[2].code = kerr.ClusterAuthorizationFailed.Code }, 0, "On broker 2:", "unchecked")
	f("in migration mode", func(c *cluster) { c.brokers[2].migrates = true }, 0, "On broker 2: "+migrationKey+" is true already")
	f("old", onBroker(ibp, "3.5"), 1, "On broker 2: "+ibp+" is 3.5")
	f("very old", onBroker(ibp, "2.8"), 1, "On broker 2: "+ibp+" is 2.8")
	f("mixed", onBroker(ibp, "3.7"), 1, "3.7-IV4 on broker 2, and 3.9-IV0 on brokers 1, 3")
	f("disks", func(c *cluster) { c.brokers[2].settings = map[string]string{ibp: "3.6", "log.dirs": "/a,/b"} }, 1, "several log.dirs")
	f("a default", onBroker("delete.topic.enable", "false"), 0, "On broker 2: delete.topic.enable is false, but")
	for key, value := range map[string]string{
		"allow.everyone.if.no.acl.found": "", "principal.builder.class": "my.Builder", "client.quota.callback.class": "my.Quotas",
		"num.partitions": "7", "default.replication.factor": "7", "min.insync.replicas": "2", "unclean.leader.election.enable": "true",
		"unclean.leader.election.interval.ms": "7", "auto.leader.rebalance.enable": "false", "leader.imbalance.check.interval.seconds": "7",
		"leader.imbalance.per.broker.percentage": "7", "delegation.token.max.lifetime.ms": "7", "delegation.token.expiry.time.ms": "7",
		"delegation.token.expiry.check.interval.ms": "7", "delegation.token.master.key": "", "controller.quota.window.num": "7",
		"controller.quota.window.size.seconds": "7", "zookeeper.session.timeout.ms": "7", "remote.log.storage.system.enable": "true",
		"log.retention.hours": "7", "log.cleaner.max.compaction.lag.ms": "7", "super.users": "",
	} {
		f(key, onBroker(key, value), 0, "On broker 2: ", key)
	}
	test(t, "the same values", beforeTree, func(c *cluster) {
		for key, value := range map[string]string{"min.insync.replicas": "2", "log.retention.hours": "7", "delete.topic.enable": "false"} {
			c.file[key], c.brokers[2].settings[key] = value, value
		}
		c.run("check FILE --json", 0, `"notes":[]`)
	})
	f("only the controllers allow everyone", func(c *cluster) {
		c.file["allow.everyone.if.no.acl.found"], c.brokers[2].settings["authorizer.class.name"] = "true", aclAuthorizer
	}, 0, "On broker 2: allow.everyone.if.no.acl.found is not set")
	// One line for all would turn TLS off on a broker.
	f("different maps", func(c *cluster) {
		c.brokers[1].settings["listener.security.protocol.map"] = "INTERNAL:PLAINTEXT,OUTSIDE:PLAINTEXT"
		c.brokers[2].settings["listener.security.protocol.map"] = "INTERNAL:PLAINTEXT,OUTSIDE:SSL"
	}, 0, "listener.security.protocol.map=…,CONTROLLER:PLAINTEXT")
	for _, state := range []metadata.ZkMigration{metadata.NoMigration, metadata.Migrating, metadata.PostMigration} {
		test(t, "the log may be in use", beforeTree, func(c *cluster) {
			c.beginLog(metadata.LastZkVersion, state)
			c.append(&schema.RegisterBrokerRecord{BrokerID: 2})
			delete(c.tree, "/brokers/ids/2")
			if out := c.run("check FILE", 1, "may be the only copy"); strings.Contains(out, "empty the") {
				c.t.Error(out)
			}
		})
	}
	f("a policy", onBroker("create.topic.policy.class.name", "my.Policy"), 0, "cannot load it")
	f("generated id", onBroker("broker.id", "-1"), 0, "broker.id=2")

	guide := string(fixture.Read(t, "../docs/reference/migration-settings.md"))
	keys := append(slices.Clone(controllerKeys), everyoneKey)
	for _, lost := range lostKeys {
		keys = append(keys, lost.key)
	}
	for _, key := range keys {
		if !strings.Contains(guide, "`"+key+"`") {
			t.Errorf("the guide lacks %s", key)
		}
	}

	test(t, "json", beforeTree, func(c *cluster) {
		c.run("check FILE --json", 0, `{"ready":true,"clusterId":"`+clusterID+`","releaseVersion":"3.9-IV0","blockers":[],"notes":[],"commands":[`)
	})
}
