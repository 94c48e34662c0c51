//go:build integration

package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// What the flow A->B needs, with exactly-once and with the offsets of groups and ACLs copied. A
// line has a resource, and then the operations on it.
var (
	sourceGrants = []string{
		"TOPIC orders LITERAL: READ DESCRIBE_CONFIGS",
		"TOPIC mm2-offset-syncs.B.internal LITERAL: CREATE READ WRITE",
		"GROUP readers LITERAL: DESCRIBE",
		"CLUSTER kafka-cluster LITERAL: DESCRIBE",
	}
	targetGrants = []string{
		"TOPIC A. PREFIXED: CREATE READ WRITE ALTER ALTER_CONFIGS",
		"TOPIC heartbeats LITERAL: CREATE WRITE",
		"TOPIC mm2- PREFIXED: CREATE READ WRITE",
		"GROUP A-mm2 LITERAL: READ",
		"GROUP readers LITERAL: READ",
		"TRANSACTIONAL_ID A-mm2- PREFIXED: WRITE",
		"CLUSTER kafka-cluster LITERAL: ALTER",
	}
)

// TestSecureClusters copies from a cluster that wants a client certificate to one that wants a
// SCRAM password. The mirror has only the permissions above.
func TestSecureClusters(t *testing.T) {
	t.Parallel()
	const scram = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
	ca := tlstest.Authority(t, "authority")
	source, target := newCluster(t, "A", peer.Highwater, 1, authorizer...), newCluster(t, "B", peer.Highwater, 1, authorizer...)
	sourceAddr := source.addListener("SSL", "ssl.client.auth=required", "ssl.keystore.type=PEM", "ssl.keystore.location="+ca.Issue(t, "node").File,
		"ssl.truststore.type=PEM", "ssl.truststore.location="+ca.File)
	targetAddr := target.addListener("SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256", "listener.name.secure.scram-sha-256."+scram+";")
	b := bedOf(source, target, exactlyOnce, "B->A.emit.heartbeats.enabled=false",
		"A.bootstrap.servers="+sourceAddr, "A.security.protocol=SSL", "A.ssl.keystore.type=PEM", "A.ssl.keystore.location="+ca.Issue(t, "mirror").File,
		"A.ssl.truststore.type=PEM", "A.ssl.truststore.location="+ca.File,
		"B.bootstrap.servers="+targetAddr, "B.security.protocol=SASL_PLAINTEXT", "B.sasl.mechanism=SCRAM-SHA-256",
		"B."+scram+` username="mirror" password="mirror-secret";`)
	target.Run("configs --alter --entity-type users --entity-name mirror --add-config SCRAM-SHA-256=[password=mirror-secret]", 0)
	source.grant("User:CN=mirror", sourceGrants)
	target.grant("User:mirror", targetGrants)

	l, finish := b.loaded()
	mirror := b.startMirror()
	l.awaitProgress()
	must.Succeed(t, mirror.Stop())
	mirror = b.startMirror()
	l.awaitProgress()
	finish()
	source.alterTopic(orders, "retention.ms=7200000")
	source.growTopic(orders, partitions+1)
	source.createACLs("TOPIC orders LITERAL: User:alice from * READ ALLOW")
	target.awaitTopic(l.copy.topic, topicShape{partitions + 1, map[string]string{"retention.ms": "7200000"}})
	target.awaitACL("TOPIC A.orders LITERAL: User:alice from * READ ALLOW")
	if len(target.mustRecords("heartbeats")) == 0 {
		t.Error("the target has no heartbeats")
	}
	must.Succeed(t, mirror.Stop())
	if out := mirror.Output(); strings.Contains(out, "AUTHORIZATION_FAILED") || strings.Contains(out, "mirror-secret") {
		t.Error("the mirror has logged a refusal, or its password")
	}
}

// addListener gives the only node a listener named SECURE before it starts, and returns its
// address. The test's own clients keep using PLAINTEXT.
func (c *cluster) addListener(protocol string, properties ...string) string {
	c.t.Helper()
	n, addr := c.Nodes[0], freeAddr(c.t)
	listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,SECURE://%s", n.Addr(), addr)
	properties = append(properties, listeners+",CONTROLLER://"+n.Controller(), "advertised."+listeners,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:"+protocol)
	c.Configure(n, properties...)
	return addr
}

func (c *cluster) grant(principal string, grants []string) {
	c.t.Helper()
	for _, g := range grants {
		resource, operations, _ := strings.Cut(g, ": ")
		for operation := range strings.FieldsSeq(operations) {
			c.createACLs(fmt.Sprintf("%s: %s from * %s ALLOW", resource, principal, operation))
		}
	}
}
