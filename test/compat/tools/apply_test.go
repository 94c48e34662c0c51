//go:build integration

package tools

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

const teams = `apiVersion: kafka.strimzi.io/v1
kind: KafkaTopic
metadata: {name: orders}
spec:
  topicName: shop_Orders
  partitions: 1
  config: {retention.ms: 7d, cleanup.policy: [delete], min.cleanable.dirty.ratio: 0.50, preallocate: false}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: shop}
spec:
  authentication: {type: scram-sha-512}
  quotas: {producerByteRate: 1048576, controllerMutationRate: 10.5}
  authorization:
    type: simple
    acls:
    - {resource: {type: topic, name: shop, patternType: prefix}, operations: [Read, Write]}
    - {resource: {type: topic, name: shop-secret}, operation: All, type: deny, host: 10.0.0.1}
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: shop-ci}
spec:
  authentication: {type: scram-sha-512, password: {valueFrom: {secretKeyRef: {name: ci, key: word}}}}
  authorization:
    type: simple
    acls:
    - {resource: {type: cluster}, operations: [Alter, AlterConfigs]}
    - {resource: {type: topic, name: "*"}, operations: [All]}
    - {resource: {type: group, name: "*"}, operations: [Describe]}
`

// TestApply runs the same life of a team against both kinds of brokers.
func TestApply(t *testing.T) {
	for _, software := range []peer.Software{peer.Highwater, peer.Kafka} {
		t.Run(fmt.Sprint(software), func(t *testing.T) { testApply(t, software) })
	}
}

func testApply(t *testing.T, software peer.Software) {
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	const module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
	c, secured := peer.NewCluster(t, 1, peer.Options{Software: software}), fmt.Sprint("127.0.0.1:", ports[0])
	n := c.Nodes[0]
	c.Configure(n, "listeners=PLAINTEXT://"+n.Addr()+",CONTROLLER://"+n.Controller()+",SASL://"+secured,
		"advertised.listeners=PLAINTEXT://"+n.Addr()+",SASL://"+secured, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-512", "listener.name.sasl.scram-sha-512.sasl.jaas.config="+module+";", "delegation.token.secret.key=secret",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS", "offsets.topic.num.partitions=1")
	c.Start()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must.Succeed(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	as := func(user, password, line string, status int, texts ...string) {
		t.Helper()
		file := write("client.properties", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config="+module+" username="+user+" password="+password+";")
		if out := peer.Run(t, line+" --bootstrap-server "+secured+" --command-config "+file, status, texts...); strings.Contains(out, "hunter") {
			t.Errorf("%s has printed a password:\n%s", line, out)
		}
	}
	text := teams
	edited := func(pairs ...string) string {
		return "apply --secrets " + dir + "/secrets " + write("teams.yaml", strings.NewReplacer(pairs...).Replace(text))
	}
	ci := func(line string, status int, texts ...string) {
		t.Helper()
		as("shop-ci", "hunter1", line, status, texts...)
	}

	write("secrets/ci/word", "hunter1\r\n")
	c.Run(edited()+" --yes", 2, "line 9: read the password of user shop")
	write("secrets/shop/password", "hunter2")
	c.Run(edited("preallocate", "prealocate", "1048576", "0")+" --yes", 2, "line 7: topic shop_Orders", "prealocate", "line 9: user shop")
	c.Run(edited()+" --dry-run", 1, "3 to create")
	c.Run(edited()+" --yes", 0, "now matches")
	ci(edited()+" --dry-run", 0, "matches 1 topic and 2 users")
	as("shop", "hunter2", "verifiable-producer --topic shop_Orders --max-messages 5", 0, `"acked":5`)

	// A login without rights on the cluster can still check its topics.
	const topic = "{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: shop_Orders}, spec: {}}"
	as("shop", "hunter2", "apply --dry-run "+write("a.yaml", topic), 2, "the login needs DescribeConfigs on the topic")
	missing := "apply " + write("a.yaml", strings.Replace(topic, "_Orders", "-new", 1))
	as("shop", "hunter2", missing+" --dry-run", 1, "+ topic shop-new", "has not checked them")
	as("shop", "hunter2", missing+" --yes", 2, "the login needs Create on the topic")

	// What the resources can't express is named, and stays.
	c.Run("configs --alter --user shop --add-config SCRAM-SHA-256=[password=old]", 0)
	c.Run("configs --alter --entity-type users --entity-default --add-config consumer_byte_rate=1000000", 0)
	c.Run("acls --add --allow-principal User:* --operation Describe --topic news", 0)
	c.Await("export", 0, "Left out: of user shop, its credential for SCRAM-SHA-256", "quotas of user <default>", "ACL of User:*")
	export, err := c.Command("export").Output()
	must.Succeed(t, err)
	c.Run("apply --dry-run --prune s "+write("export.yaml", string(export)), 0)

	// A shorter retention, also by way of the default, needs --force.
	c.Await("consumer-groups --reset-offsets --execute --group slow --topic shop_Orders --to-offset 2", 0, "shop_Orders")
	ci(edited("7d", "1ms")+" --yes", 1, "This deletes 5 of 5 records now", "Group slow has not read 3", "Refused without --force")
	ci(edited("7d", "30d", "partitions: 1", "partitions: 2")+" --yes", 0)
	text = strings.NewReplacer("retention.ms: 7d, ", "", "partitions: 1", "partitions: 2").Replace(text)
	ci(edited()+" --yes", 1, "- retention.ms: 2592000000", "This deletes 0 of 5 records now, and the others sooner")
	ci(edited()+" --yes --force", 0)
	ci(edited("partitions: 2", "partitions: 2\n  replicas: 2")+" --yes", 2, "line 7: topic shop_Orders can't get 2 replicas")

	write("secrets/shop/password", "hunter3")
	write("secrets/ci/word", "hunter4")
	ci(edited()+" --yes", 0, "matches")
	as("shop", "hunter2", "topics --list", 0, "shop_Orders")
	ci(edited()+" --yes --update-passwords", 0, "~ password", "shop-ci keeps its password")
	c.Settle()
	as("shop", "hunter3", "topics --list", 0, "shop_Orders")
	ci(edited("[Alter, AlterConfigs]", "[Describe]")+" --yes --force", 1, "this command logs in with it")
	ci(edited("{type: scram-sha-512}", "{type: tls}")+" --yes", 0, "+ user CN=shop", "- password for SCRAM-SHA-512")

	other := "apply --prune shop --yes " + write("other.yaml", strings.Replace(topic, "shop_Orders", "other", 1))
	ci(other, 1, "- topic shop_Orders", "This deletes 5 of 5 records")
	ci(other+" --force", 1, "- password for SCRAM-SHA-256", "User shop is in no file, and has no ACLs")
	c.Run("configs --alter --user shop --delete-config SCRAM-SHA-256", 0)
	c.Settle()
	ci(other+" --force", 0, "- user CN=shop", "shop-ci is in no file, but stays")
	if left := c.Run("export --prefix shop", 0); strings.Count(left, "kind:") != 1 {
		t.Errorf("only shop-ci should be left:\n%s", left)
	}
	c.Run(other, 0, "- user shop-ci") // the way out is another login
}
