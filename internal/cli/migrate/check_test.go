package migrate

import (
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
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
	f("a policy", onBroker("create.topic.policy.class.name", "my.Policy"), 0, "cannot load it")
	f("generated id", onBroker("broker.id", "-1"), 0, "broker.id=2")

	test(t, "json", beforeTree, func(c *cluster) {
		c.run("check FILE --json", 0, `{"ready":true,"clusterId":"`+clusterID+`","releaseVersion":"3.9-IV0","blockers":[],"notes":[],"commands":[`)
	})
}
