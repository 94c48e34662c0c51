//go:build integration

package security

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// vault is the home of one secured node, which either software can run. Every password in it ends
// in -secret.
type vault struct {
	*testing.T
	peer.Existing
	ca   *tlstest.Pair
	addr string // of the SASL_SSL listener
}

func newVault(t *testing.T) *vault {
	ports, err := freeport.Find(3)
	must.Succeed(t, err)
	v := &vault{t, peer.Existing{ID: 1, Home: t.TempDir(), Broker: ports[0], Controller: ports[1]}, tlstest.Authority(t, "authority"), fmt.Sprint("127.0.0.1:", ports[2])}
	config := filepath.Join(v.Home, "server.properties")
	must.Succeed(t, os.Rename(file(t,
		"process.roles=broker,controller", "node.id=1", "log.dirs="+filepath.Join(v.Home, "data"), fmt.Sprint("controller.quorum.voters=1@127.0.0.1:", ports[1]),
		fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d,SECURE://%s", ports[0], ports[1], v.addr),
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SECURE:SASL_SSL", "controller.listener.names=CONTROLLER",
		"inter.broker.listener.name=SECURE", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256", "sasl.enabled.mechanisms=SCRAM-SHA-256",
		"listener.name.secure.scram-sha-256."+scramModule+`username="admin" password="admin-secret";`,
		"ssl.keystore.type=PEM", "ssl.keystore.location="+v.ca.Issue(t, "node").File, "ssl.client.auth=required",
		"ssl.truststore.type=PEM", "ssl.truststore.location="+file(t, v.ca.CertPEM), "delegation.token.secret.key=token-secret",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:CN=node"), config))
	run(t, peer.Tool(peer.Highwater, "storage", "format", "-t", peer.DefaultClusterID, "-c", config, "--add-scram", "SCRAM-SHA-256=[name=admin,password=admin-secret]"))
	return v
}

func (v *vault) start(software peer.Software) peer.Node {
	v.Software = software
	n := peer.Open(v.T, v.Existing)
	_, err := n.Start()
	must.Succeed(v.T, err)
	return n
}

func password(user string) string { return fmt.Sprintf(`username=%q password="%[1]s-secret";`, user) }

// try runs a tool that logs in with the JAAS options in login.
func (v *vault) try(login, tool string, args ...string) (string, error) {
	config := file(v.T, "security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", scramModule+login,
		"ssl.truststore.type=PEM", "ssl.truststore.location="+v.ca.File)
	out, err := peer.Tool(peer.Highwater, tool, append(args, "--bootstrap-server", v.addr, "--command-config", config)...).CombinedOutput()
	return string(out), err
}

func (v *vault) admin(tool string, args ...string) string {
	v.Helper()
	out, err := v.try(password("admin"), tool, args...)
	if err != nil {
		v.Fatalf("%s %q: %v\n%s", tool, args, err, out)
	}
	return out
}

// addUser creates a user with a quota and a token, who may only see the topic of the same name. It
// returns a function that checks all of this.
func (v *vault) addUser(name string) (check func()) {
	v.admin("topics", "--create", "--topic", name)
	v.admin("configs", "--alter", "--user", name, "--add-config", "SCRAM-SHA-256=[password="+name+"-secret]")
	v.admin("configs", "--alter", "--user", name, "--add-config", "producer_byte_rate=12345")
	v.admin("acls", "--add", "--allow-principal", "User:"+name, "--operation", "Describe", "--topic", name)
	out := v.admin("delegation-tokens", "--create", "--max-life-time-period", "-1", "--owner-principal", "User:"+name)
	token := regexp.MustCompile(`(?m)^(\S{22})\s+(\S{88})\s`).FindStringSubmatch(out)
	if token == nil {
		v.Fatalf("no token in:\n%s", out)
	}
	return func() {
		for _, login := range []string{password(name), fmt.Sprintf(`username=%q password=%q tokenauth="true";`, token[1], token[2])} {
			wait.Until(v.T, fmt.Sprintf("%s to show only one topic to %s", v.Software, login), func() bool {
				out, _ := v.try(login, "topics", "--list")
				return out == name+"\n"
			})
		}
		if out := v.admin("configs", "--describe", "--user", name); !strings.Contains(out, "producer_byte_rate=12345") {
			v.Errorf("%s has no quota for %s:\n%s", v.Software, name, out)
		}
	}
}

// TestTakeOver runs Kafka, Highwater and Kafka again on the same files. Each must enforce what the
// ones before it have stored.
func TestTakeOver(t *testing.T) {
	v := newVault(t)
	var checks []func()
	for i, software := range []peer.Software{peer.Kafka, peer.Highwater, peer.Kafka} {
		n := v.start(software)
		checks = append(checks, v.addUser(fmt.Sprint("user", i)))
		for _, check := range checks {
			check()
		}
		must.Succeed(t, n.Stop())
	}
}

// TestBadCertificates checks the line that a node logs for a client certificate that it refuses.
func TestBadCertificates(t *testing.T) {
	v := newVault(t)
	n := v.start(peer.Highwater)
	f := func(pair *tlstest.Pair, want string) {
		config := file(t, "security.protocol=SSL", "ssl.truststore.type=PEM", "ssl.truststore.location="+v.ca.File,
			"ssl.keystore.type=PEM", "ssl.keystore.location="+pair.File)
		out, err := peer.Tool(peer.Highwater, "cluster", "cluster-id", "--bootstrap-controller", n.Controller(), "--command-config", config).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "SSL handshake failed") {
			t.Errorf("the tool: %v\n%s", err, out)
		}
		wait.Until(t, want, func() bool {
			return slices.ContainsFunc(strings.Split(n.Output(), "\n"), func(line string) bool {
				return strings.Contains(line, "listener=CONTROLLER") && strings.Contains(line, want)
			})
		})
	}
	f(v.ca.Issue(t, "late", tlstest.Expired), "expired")
	f(tlstest.Authority(t, "authority").Issue(t, "foreign"), "ssl.truststore")
}

// TestNoSecrets searches everything that an operator might attach to a bug report.
func TestNoSecrets(t *testing.T) {
	v := newVault(t)
	n := v.start(peer.Highwater)
	v.admin("configs", "--alter", "--broker-logger", "1", "--add-config", "root=TRACE")
	v.addUser("alice")()
	refused, _ := v.try(`username="alice" password="wrong-secret";`, "topics", "--list")
	texts := map[string]string{
		"a refused tool": refused,
		"the configs":    v.admin("configs", "--describe", "--broker", "1", "--all"),
		"the users":      v.admin("configs", "--describe", "--entity-type", "users"),
		"config check":   run(t, peer.Tool(peer.Highwater, "config", "check", n.Config())),
	}
	must.Succeed(t, syscall.Kill(n.PID(), syscall.SIGABRT)) // prints all stacks, as a panic does
	<-n.Exited()
	texts["the log"] = n.Output()
	if !strings.Contains(texts["the log"], "goroutine ") {
		t.Error("the log has no stacks")
	}
	texts["the metadata dump"] = run(t, peer.Tool(peer.Highwater, "dump-log", "--cluster-metadata-decoder", "--files",
		filepath.Join(n.Data(), "__cluster_metadata-0", "00000000000000000000.log")))
	for name, text := range texts {
		for line := range strings.Lines(text) {
			if strings.Contains(line, "-secret") {
				t.Errorf("%s: %s", name, line)
			}
		}
	}
}
