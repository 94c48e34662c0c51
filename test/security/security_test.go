//go:build integration

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

const (
	kafkaPackage = "org.apache.kafka.common.security."
	plainModule  = "sasl.jaas.config=" + kafkaPackage + "plain.PlainLoginModule required "
	scramModule  = "sasl.jaas.config=" + kafkaPackage + "scram.ScramLoginModule required "
	oauthModule  = "sasl.jaas.config=" + kafkaPackage + "oauthbearer.OAuthBearerLoginModule required "
	oauthLogin   = "sasl.login.callback.handler.class=" + kafkaPackage + "oauthbearer.OAuthBearerLoginCallbackHandler"
	krb5Module   = "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "
)

// cluster has one node of Highwater and one of Kafka, with the same settings. The controllers use
// SSL with client certificates, and the brokers use SASL_SSL with GSSAPI.
type cluster struct {
	*peer.Cluster
	ca               *tlstest.Pair
	keytab, provider string
	common           []string  // properties of nodes and clients
	addrs            [2]string // the SASL_SSL listeners
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{ca: tlstest.Authority(t, "authority"), keytab: startKDC(t), provider: startProvider(t)}
	t.Setenv("JAVA_TOOL_OPTIONS", fmt.Sprintf("-Djava.security.krb5.conf=%s -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=%s/keys,%[2]s/token",
		os.Getenv("KRB5_CONFIG"), c.provider))
	c.common = []string{"ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "ssl.truststore.location=" + file(t, c.ca.CertPEM),
		"sasl.kerberos.service.name=kafka", "sasl.oauthbearer.token.endpoint.url=" + c.provider + "/token"}
	ports, err := freeport.Find(6)
	must.Succeed(t, err)
	var nodes []peer.Node
	for i, software := range []peer.Software{peer.Highwater, peer.Kafka} {
		own, home := ports[3*i:], t.TempDir()
		c.addrs[i] = fmt.Sprint("localhost:", own[2])
		const secure = "listener.name.secure."
		must.Succeed(t, os.Rename(file(t, append([]string{
			"process.roles=broker,controller", fmt.Sprint("node.id=", i+1), "log.dirs=" + filepath.Join(home, "data"),
			fmt.Sprintf("controller.quorum.voters=1@127.0.0.1:%d,2@127.0.0.1:%d", ports[1], ports[4]), "controller.quorum.fetch.timeout.ms=20000",
			fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d,SECURE://%s", own[0], own[1], c.addrs[i]),
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,SECURE:SASL_SSL", "controller.listener.names=CONTROLLER", "inter.broker.listener.name=SECURE",
			"ssl.keystore.location=" + c.ca.Issue(t, "localhost").File, "ssl.client.auth=required",
			"sasl.enabled.mechanisms=GSSAPI,PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER", "connections.max.reauth.ms=5000",
			secure + "gssapi." + krb5Module + fmt.Sprintf(`useKeyTab=true storeKey=true keyTab=%q principal="kafka/localhost@TEST";`, c.keytab),
			secure + "plain." + plainModule + `user_alice="alice-secret";`,
			secure + "scram-sha-256." + scramModule + ";", secure + "scram-sha-512." + scramModule + ";", secure + "oauthbearer." + oauthModule + ";",
			secure + "oauthbearer.sasl.server.callback.handler.class=" + kafkaPackage + "oauthbearer.OAuthBearerValidatorCallbackHandler",
			secure + "oauthbearer.sasl.oauthbearer.jwks.endpoint.url=" + c.provider + "/keys",
			"sasl.oauthbearer.expected.issuer=provider", "sasl.oauthbearer.expected.audience=kafka",
		}, c.common...)...), filepath.Join(home, "server.properties")))
		n := peer.Open(t, peer.Existing{Software: software, ID: i + 1, Home: home, Broker: own[0], Controller: own[1]})
		run(t, peer.Tool(peer.Highwater, "storage", "format", "-t", peer.DefaultClusterID, "-c", n.Config(),
			"--add-scram", "SCRAM-SHA-256=[name=alice,password=alice-secret]", "--add-scram", "SCRAM-SHA-512=[name=alice,password=alice-secret]"))
		nodes = append(nodes, n)
	}
	c.Cluster = peer.Adopt(t, nodes...)
	c.Start()
	return c
}

// client returns a properties file for a client.
func (c *cluster) client(t *testing.T, mechanism string, lines ...string) string {
	return file(t, slices.Concat(c.common, []string{"security.protocol=SASL_SSL", "sasl.mechanism=" + mechanism}, lines)...)
}

func TestSecuredCluster(t *testing.T) {
	c := startCluster(t)
	java, err := peer.StartTools()
	must.Succeed(t, err)
	defer java.Close()
	const alice = `username="alice" password="alice-secret";`
	plain := c.client(t, "PLAIN", plainModule+alice)
	// Each broker leads a partition, and a write needs both.
	run(t, peer.Tool(peer.Highwater, "topics", "--bootstrap-server", c.addrs[0], "--command-config", plain,
		"--create", "--topic", "t", "--replica-assignment", "1:2,2:1", "--config", "min.insync.replicas=2"))

	// The tool logs in to both brokers to get the offsets.
	const offsets = "t:0:1\nt:1:1\n"
	getOffsets := func(config string) []string {
		return []string{"--bootstrap-server", c.addrs[0], "--command-config", config, "--topic", "t"}
	}
	t.Run("librdkafka", func(t *testing.T) {
		for partition := range 2 {
			run(t, exec.Command("kcat", "-P", "-b", c.addrs[0], "-t", "t", "-p", fmt.Sprint(partition), "-X", "security.protocol=SASL_SSL",
				"-X", "ssl.ca.location="+c.ca.File, "-X", "sasl.kerberos.min.time.before.relogin=0", "-X", "enable.idempotence=true",
				"-X", "message.timeout.ms=60000", file(t, "record")))
		}
	})
	for name, config := range map[string]string{
		"PLAIN":         plain,
		"SCRAM-SHA-256": c.client(t, "SCRAM-SHA-256", scramModule+alice),
		"SCRAM-SHA-512": c.client(t, "SCRAM-SHA-512", scramModule+alice, "ssl.enabled.protocols=TLSv1.2"),
		"OAUTHBEARER":   c.client(t, "OAUTHBEARER", oauthLogin, oauthModule+`clientId="alice" clientSecret="alice-secret";`),
		"keytab":        c.client(t, "GSSAPI", krb5Module+fmt.Sprintf(`useKeyTab=true keyTab=%q principal="alice";`, c.keytab)),
		"ticket cache":  c.client(t, "GSSAPI", krb5Module+"useTicketCache=true;"),
	} {
		t.Run(name, func(t *testing.T) {
			if r := java.Must(t, "get-offsets", "", getOffsets(config)...); r.Stdout != offsets {
				t.Errorf("Kafka's tool: %+v", r)
			}
			if out := run(t, peer.Tool(peer.Highwater, "get-offsets", getOffsets(config)...)); out != offsets {
				t.Errorf("our tool: %s", out)
			}
		})
	}

	refused := func(name, config, printed, logged string) {
		t.Run(name, func(t *testing.T) {
			out, err := peer.Tool(peer.Highwater, "topics", "--bootstrap-server", c.addrs[0], "--command-config", config, "--list").CombinedOutput()
			if err == nil || !strings.Contains(string(out), printed) {
				t.Errorf("our tool: %v, want %q in:\n%s", err, printed, out)
			}
			if logged == "" {
				return
			}
			wait.Until(t, logged, func() bool {
				return slices.ContainsFunc(strings.Split(c.Nodes[0].Output(), "\n"), func(line string) bool {
					return strings.Contains(line, "listener=SECURE") && strings.Contains(line, logged)
				})
			})
		})
	}
	refused("wrong password", c.client(t, "PLAIN", plainModule+`username="alice" password="wrong-secret";`), "Invalid username or password", "wrong password for user")
	refused("expired token", c.client(t, "OAUTHBEARER", oauthLogin, oauthModule+`clientId="late" clientSecret="late-secret";`), "invalid_token", "expired at")
	refused("wrong client secret", c.client(t, "OAUTHBEARER", oauthLogin, oauthModule+`clientId="alice" clientSecret="x";`), "HTTP status 401", "")
	refused("foreign authority", c.client(t, "PLAIN", plainModule+alice, "ssl.truststore.location="+tlstest.Authority(t, "other").File),
		"SSL handshake failed", "the client rejected the certificate")
	if strings.Contains(c.Nodes[0].Output(), "-secret") {
		t.Error("the log contains a password")
	}
}
