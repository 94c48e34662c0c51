//go:build integration

package tools

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// TestSecurityTools replays the cases of acls and delegation-tokens against one Highwater node.
func TestSecurityTools(t *testing.T) {
	if *prefixFlag != "" {
		t.Skip("-prefix names other tools")
	}
	ports, err := freeport.Find(3)
	if err != nil {
		t.Fatal(err)
	}
	addr := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	how := command(t)
	dir, binary := t.TempDir(), how("storage")[0]
	config := filepath.Join(dir, "server.properties")
	if err := os.WriteFile(config, fmt.Appendf(nil, securedNode, addr(0), addr(1), addr(2), dir), 0o666); err != nil {
		t.Fatal(err)
	}
	format := exec.Command(binary, "storage", "format", "-t", clusterID, "-c", config, "-S", "SCRAM-SHA-256=[name=alice,password=alice-secret]")
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("format: %v\n%s", err, out)
	}
	node := peer.Existing{Software: peer.Highwater, ID: 1, Home: dir, Broker: ports[0], Controller: ports[2], Command: []string{binary, "server-start", config}}
	c := peer.Adopt(t, peer.Open(t, node))
	c.Start()
	settle := func(context.Context) error { c.Settle(); return nil }
	for _, tool := range []string{"acls", "delegation-tokens"} {
		r := &Runner{Command: how, Dir: dir, Brokers: []string{addr(0)}, SASL: []string{addr(1)}, Controllers: []string{addr(2)}, Settle: settle}
		report(t, tool, replayAll(t.Context(), t, r, tool))
	}
}

const securedNode = `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://%s,SASL_PLAINTEXT://%s,CONTROLLER://%s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@%[3]s
log.dirs=%[4]s/data
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
delegation.token.secret.key=secret
`
