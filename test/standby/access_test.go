//go:build integration

package standby

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

const (
	scramModule = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
	authorizer  = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

// secured is two nodes with a second listener, which needs a certificate and perhaps SCRAM.
type secured struct {
	east, west *site
	addrs      []string // of that listener, west's first
	properties []string // of the user app
	franz      []kgo.Opt
}

func newSecured(t *testing.T, ca *tlstest.Pair, protocol string, onlyWest ...string) *secured {
	app := ca.Issue(t, "app")
	stores := []string{"ssl.keystore.type=PEM", "ssl.keystore.location=" + app.File, "ssl.truststore.type=PEM", "ssl.truststore.location=" + ca.File}
	o := peer.Options{FormatArgs: []string{"--add-scram", "SCRAM-SHA-256=[name=app,password=secret]"}}
	s := &secured{east: newSite(t, 0, 1, o), west: newSite(t, 1, 1, o), addrs: []string{freeAddr(t), freeAddr(t)}}
	s.properties = slices.Concat(stores, []string{"security.protocol=" + protocol, "sasl.mechanism=SCRAM-SHA-256", scramModule + ` username="app" password="secret";`})
	node := slices.Concat(stores, []string{
		"listener.name.link.ssl.client.auth=required", "sasl.enabled.mechanisms=SCRAM-SHA-256", "listener.name.link.scram-sha-256." + scramModule + ";",
		authorizer, "super.users=User:ANONYMOUS;User:app;User:CN=app",
	})
	s.west.addLink(protocol, s.addrs[0], s.addrs[0], slices.Concat(node, onlyWest)...)
	s.east.addLink(protocol, s.addrs[1], s.addrs[1], node...)

	certificate, err := tls.LoadX509KeyPair(app.File, app.File)
	must.Succeed(t, err)
	conf := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	conf.RootCAs.AddCert(ca.Cert)
	s.franz = []kgo.Opt{kgo.SeedBrokers(s.addrs...), kgo.DialTLSConfig(conf), kgo.DefaultProduceTopic("orders")}
	if protocol == "SASL_SSL" {
		s.franz = append(s.franz, kgo.SASL(scram.Auth{User: "app", Pass: "secret"}.AsSha256Mechanism()))
	}
	return s
}

// TestSecureSwitch uses TLS and SCRAM for the link and for a running producer.
func TestSecureSwitch(t *testing.T) {
	t.Parallel()
	s := newSecured(t, tlstest.Authority(t, "authority"), "SASL_SSL")
	for _, x := range []*site{s.east, s.west} {
		x.Configure(x.Nodes[0], "highwater.standby.client.config="+file(t, s.properties...))
	}
	start(s.east, s.west)
	s.east.Create("orders", partitions)
	s.west.Await("standby follow --yes --source "+s.addrs[1], 0)
	c := s.east.Client(s.franz...)
	must.Succeed(t, c.ProduceSync(s.east.Patient(), kgo.StringRecord("before")).FirstErr())
	s.west.catchUp()
	s.west.Run("standby switch --yes", 0, "is the primary")
	must.Succeed(t, c.ProduceSync(s.east.Patient(), kgo.StringRecord("after")).FirstErr())
	s.east.catchUp()
	must.Succeed(t, compare(s.west.Values("orders"), []string{"before", "after"}).exactlyOnce())
}

// TestFaultyStandby checks that new clients of both clusters reach the primary, although the
// standby can't accept them. Highwater's tools must name the fault.
func TestFaultyStandby(t *testing.T) {
	t.Parallel()
	ca := tlstest.Authority(t, "authority")
	f := func(name, protocol, toolSays string, onlyWest ...string) {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t, ca, protocol, onlyWest...)
			start(s.east, s.west)
			if name == "password" {
				s.west.Run("configs --alter --user app --add-config SCRAM-SHA-256=[password=old]", 0)
			}
			s.east.Create("orders", 1)
			s.west.Await("standby follow --yes --source "+s.east.Servers(), 0)

			java, err := peer.Java("clients/Newcomers.java", file(t, append(s.properties, "bootstrap.servers="+strings.Join(s.addrs, ","))...))
			must.Succeed(t, err)
			if out, err := java.CombinedOutput(); err != nil {
				t.Errorf("Java: %v\n%.600s", err, out)
			}
			if err := s.east.Client(s.franz...).ProduceSync(s.east.Patient(), kgo.StringRecord("franz")).FirstErr(); err != nil {
				t.Errorf("franz-go: %v", err)
			}
			out, _ := peer.Tool(peer.Highwater, "standby", "status", "--bootstrap-server", s.addrs[0], "--command-config", file(t, s.properties...)).CombinedOutput()
			if !strings.Contains(string(out), toolSays) {
				t.Errorf("the tool doesn't say %q:\n%s", toolSays, out)
			}
		})
	}
	f("password", "SASL_SSL", "invalid credentials")
	f("expired", "SSL", "expired", "ssl.keystore.location="+ca.Issue(t, "west", tlstest.Expired).File)
	if testing.Short() {
		return
	}
	f("mechanism", "SASL_SSL", "mechanism", "sasl.enabled.mechanisms=SCRAM-SHA-512", "listener.name.link.scram-sha-512."+scramModule+";")
	f("trust", "SSL", "certificate", "ssl.truststore.location="+tlstest.Authority(t, "other").File)
	f("principal", "SSL", "User:other needs", "ssl.principal.mapping.rules=RULE:^.*$/other/")
}

// TestPagesForClients follows two pages. It begins with a standby that lets everyone in.
func TestPagesForClients(t *testing.T) {
	t.Parallel()
	o := peer.Options{Properties: []string{authorizer, "super.users=User:ANONYMOUS"}}
	east, west := newSite(t, 0, 1, o), newSite(t, 1, 1, o)
	west.Configure(west.Nodes[0], "allow.everyone.if.no.acl.found=true")
	start(east, west)
	sh := manual.NewShell(t)
	sh.Map("east:9092", east.Servers())
	sh.Map("west:9092", west.Servers())
	page := sh.Open(t, "docs/operations/standby/set-up.md").Section("Give it the same access rules")
	page.Await("--dry-run", manual.Status(1), manual.Shows("allow.everyone"))
	west.Stop(west.Nodes...)
	west.Configure(west.Nodes[0], "allow.everyone.if.no.acl.found=false")
	start(west)
	west.Await("standby follow --dry-run --source "+east.Servers(), 0)
	page.Done()

	east.Create("orders", 1)
	west.Await("standby follow --yes --source "+east.Servers(), 0)
	page = sh.Open(t, "docs/operations/standby/applications.md").Section("Check the result")
	page.Await("--describe")
	page.Done()
}
