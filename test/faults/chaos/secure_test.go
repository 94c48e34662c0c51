//go:build integration

package chaos

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// TestSecureRunningCluster moves the traffic between nodes from PLAINTEXT to SASL_SSL under load,
// with the restarts in docs/operations/security/secure-nodes.md. Sessions are short, so nodes must
// renew them. No record should be lost, and the client should see no error.
func TestSecureRunningCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "min.insync.replicas=2")
	l := c.load([]kind{fast})
	ports, err := freeport.Find(6)
	if err != nil {
		t.Fatal(err)
	}
	roll := func(change func(i int) []string) {
		t.Helper()
		for i, n := range c.Nodes {
			c.Configure(n, change(i)...)
			if err := n.Stop(); err != nil {
				t.Fatal(err)
			}
			l.progress("after a stop")
			if _, err := n.Start(); err != nil {
				t.Fatal(err)
			}
			c.await(3)
		}
	}
	listeners := func(i int) string {
		return fmt.Sprintf("listeners=PLAINTEXT://%s,SECURE://127.0.0.1:%d,QUORUM://127.0.0.1:%d", c.Nodes[i].Addr(), ports[i], ports[3+i])
	}
	ca := tlstest.Authority(t, "authority")
	const login = `.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="p" user_node="p";`
	roll(func(i int) []string {
		return []string{
			listeners(i) + ",CONTROLLER://" + c.Nodes[i].Controller(), "advertised." + listeners(i), "controller.listener.names=CONTROLLER,QUORUM",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL,QUORUM:SASL_SSL",
			"ssl.keystore.location=" + ca.Issue(t, "node").File, "ssl.truststore.location=" + ca.File, "connections.max.reauth.ms=2000",
			"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.mechanism.controller.protocol=PLAIN",
			"listener.name.secure" + login, "listener.name.quorum" + login,
		}
	})
	roll(func(int) []string {
		return []string{"inter.broker.listener.name=SECURE", "controller.listener.names=QUORUM,CONTROLLER",
			fmt.Sprintf("controller.quorum.voters=1@127.0.0.1:%d,2@127.0.0.1:%d,3@127.0.0.1:%d", ports[3], ports[4], ports[5])}
	})
	roll(func(i int) []string { return []string{listeners(i), "controller.listener.names=QUORUM"} })
	pause(5 * time.Second)
	l.progress("after two sessions")
	// Without renewals, every connection would have expired twice. A stalled machine may cause a
	// few expirations too.
	expired := 0
	for _, n := range c.Nodes {
		expired += strings.Count(n.Output(), "must reauthenticate in time")
	}
	t.Logf("%d sessions expired", expired)
	if expired > 3 {
		t.Error("nodes don't renew their sessions")
	}
	l.finish()
}
