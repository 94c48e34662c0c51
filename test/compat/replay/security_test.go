//go:build integration

package replay

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// TestAuthorization sends every API to both listeners, under the ACLs that change Kafka's answer.
func TestAuthorization(t *testing.T) {
	t.Parallel()
	for _, open := range []bool{false, true} {
		ask := securedNode(t, fmt.Sprint("allow.everyone.if.no.acl.found=", open))
		out, err := ask("Matrix", "matrix.jsonl.gz", fmt.Sprint("OPEN=", open))
		t.Log(out)
		if err != nil {
			t.Errorf("open=%v: %v", open, err)
		}
	}
}

// TestLogins replays SASL exchanges, including those with delegation tokens.
func TestLogins(t *testing.T) {
	t.Parallel()
	ask := securedNode(t, "connection.failed.authentication.delay.ms=1500",
		"listener.name.sasl_plaintext.scram-sha-256.connections.max.reauth.ms=60000",
		"listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms=2000")
	out, err := ask("Auth", "auth.jsonl", "DELAY=1500")
	t.Log(out)
	if err != nil {
		t.Error(err)
	}
}

// securedNode starts a node with SASL and ACLs. It returns a function that replays a recording.
func securedNode(t *testing.T, settings ...string) func(class, file string, environment ...string) (string, error) {
	t.Helper()
	ports, err := freeport.Find(2)
	if err != nil {
		t.Fatal(err)
	}
	home, script := nodeIn(t, "security")
	start := exec.Command(script, append([]string{home, fmt.Sprint(ports[0])}, settings...)...)
	start.Env = append(os.Environ(), "TOOL="+binary(t))
	if out, err := start.CombinedOutput(); err != nil {
		t.Fatalf("start a node: %v\n%s", err, out)
	}
	return func(class, file string, environment ...string) (string, error) {
		c, err := peer.JavaFolder("security", class, "replay", "security/"+file)
		if err != nil {
			t.Fatal(err)
		}
		c.Env = append(os.Environ(), fmt.Sprint("BOOTSTRAP=127.0.0.1:", ports[0]), fmt.Sprint("CONTROLLER=127.0.0.1:", ports[0]+1))
		c.Env = append(c.Env, environment...)
		out, err := c.CombinedOutput()
		return string(out), err
	}
}
