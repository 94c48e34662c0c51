//go:build integration

package unfriendly

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

// site is a cluster. Applications log in on the listener APPS, over TLS. Nodes, controllers and a
// standby's link use TLS with client certificates. Only the operator uses the listener PLAINTEXT.
type site struct {
	*peer.Cluster
	w                   *world
	name                string
	appAddrs, nodeAddrs []string
	admin               *kadm.Client        // of the user auditor
	volumes             map[int]*rig.Volume // by node id
}

const (
	password    = "secret" // of all users
	scramModule = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required"
)

var nodeProperties = []string{
	"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,NODES:SSL,APPS:SASL_SSL", "inter.broker.listener.name=NODES",
	"listener.name.controller.ssl.client.auth=required", "listener.name.nodes.ssl.client.auth=required",
	"sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN", "listener.name.apps.scram-sha-256." + scramModule + ";",
	"listener.name.apps.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_app=" + password + ";",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:CN=node",
	"auto.create.topics.enable=false", "offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4",
	"log.cleaner.backoff.ms=1000",
	"group.consumer.min.session.timeout.ms=10000", "group.consumer.session.timeout.ms=10000",
	"group.consumer.min.heartbeat.interval.ms=1000", "group.consumer.heartbeat.interval.ms=1000",
}

// startSite starts a cluster with the release of the operator's tools. name has four letters.
func (w *world) startSite(name string, firstID, nodes int, properties ...string) *site {
	binary, err := os.Readlink(w.releases.Path)
	must.Succeed(w.t, err)
	home, err := os.MkdirTemp(w.t.ArtifactDir(), name)
	must.Succeed(w.t, err)
	stores := append(w.trustStore(), "ssl.keystore.type=PEM", "ssl.keystore.location="+w.authority.Issue(w.t, "node").File)
	s := &site{w: w, name: name, volumes: w.newVolumes(home, firstID, nodes)}
	s.Cluster = peer.NewCluster(w.t, nodes, peer.Options{
		Software: peer.Highwater, Binary: binary, Home: home, ID: firstID, ClusterID: name + strings.Repeat("A", 18),
		Properties: []string{fmt.Sprint("min.insync.replicas=", min(nodes, 2)), fmt.Sprint("default.replication.factor=", nodes)},
	})
	link := "highwater.standby.client.config=" + w.file(append(stores, "security.protocol=SSL")...)
	ports, err := freeport.Find(2 * nodes)
	must.Succeed(w.t, err)
	for i, n := range s.Nodes {
		s.appAddrs = append(s.appAddrs, fmt.Sprint("127.0.0.1:", ports[2*i]))
		s.nodeAddrs = append(s.nodeAddrs, fmt.Sprint("127.0.0.1:", ports[2*i+1]))
		listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,APPS://%s,NODES://%s", n.Addr(), s.appAddrs[i], s.nodeAddrs[i])
		s.Configure(n, slices.Concat(nodeProperties, stores, properties, []string{link, "advertised." + listeners, listeners + ",CONTROLLER://" + n.Controller()})...)
		w.removeOverridden(n.Config())
	}
	s.ClientOptions = w.login("auditor", s.appAddrs)
	s.admin = kadm.NewClient(s.Client())
	s.Start()
	s.Settle()
	return s
}

// removeOverridden leaves only the last line of each key in a file, as config check demands.
func (w *world) removeOverridden(file string) {
	text, err := os.ReadFile(file)
	must.Succeed(w.t, err)
	last := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, _, _ := strings.Cut(line, "=")
		last[key] = line
	}
	must.Succeed(w.t, os.WriteFile(file, []byte(strings.Join(slices.Sorted(maps.Values(last)), "")), 0o600))
}

// appAddrs alternates between the sites, as docs/operations/standby/applications.md advises.
func appAddrs(sites ...*site) (addrs []string) {
	for i := range sites[0].appAddrs {
		for _, s := range sites {
			addrs = append(addrs, s.appAddrs[i])
		}
	}
	return addrs
}

func (w *world) file(lines ...string) string {
	name := filepath.Join(w.t.TempDir(), "file")
	must.Succeed(w.t, os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600))
	return name
}

func (w *world) trustStore() []string {
	return []string{"ssl.truststore.type=PEM", "ssl.truststore.location=" + w.authority.File}
}

func (w *world) clientTLS() *tls.Config {
	conf := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	conf.RootCAs.AddCert(w.authority.Cert)
	return conf
}

// login returns the options of a user's client.
func (w *world) login(user string, seeds []string) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(w.clientTLS()), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()),
		kgo.ClientID(user), kgo.MetadataMinAge(500 * time.Millisecond), kgo.AlwaysRetryEOF(),
	}
}

// addUser creates a login, with an ACL for each of some options of the tool.
func (w *world) addUser(user string, acls ...string) {
	w.primary().await("configs --alter --add-config SCRAM-SHA-256=[password=" + password + "] --user " + user)
	for _, acl := range acls {
		w.primary().await("acls --add --force --allow-principal User:" + user + " " + acl)
	}
	w.primary().Settle()
}

// grantAccess creates the users that belong to no application.
func (w *world) grantAccess() {
	w.addUser("auditor", "--operation Read --topic * --group *")
	w.addUser("stranger")
	w.addUser("backup", "--operation Read --topic *", "--operation Describe --operation DescribeConfigs --topic * --group * --cluster", "--operation ClusterAction --cluster")
}

// tool returns a command of the release that the operator has installed.
func (w *world) tool(line string) *exec.Cmd {
	return exec.Command(w.releases.Path, strings.Fields(line)...)
}

func (s *site) try(line string, texts ...string) error {
	_, err := peer.Check(s.w.tool(line+" --bootstrap-server "+s.Servers()), 0, texts...)
	return err
}

// run runs a tool once. It must succeed, and print all texts.
func (s *site) run(line string, texts ...string) {
	s.w.t.Helper()
	must.Succeed(s.w.t, s.try(line, texts...))
}

// await repeats a tool until it passes.
func (s *site) await(line string, texts ...string) {
	s.w.t.Helper()
	wait.For(s.w.t, line, func() error { return s.try(line, texts...) })
}

// replace gives a node another binary with the manual's commands. The test owns the process, so the
// restart command of roll only asks the test for the restart.
func (s *site) replace(n peer.Node, binary string) {
	t := s.w.t
	_, err := peer.Check(exec.Command(binary, "config", "check", n.Config()), 0)
	must.Succeed(t, err)
	s.await("doctor")

	requests := t.TempDir()
	roll := s.w.tool(fmt.Sprint("roll ", n.ID(), " --yes --pause 1s --timeout ", wait.Patience, " --bootstrap-server ", s.Servers()))
	roll.Args = append(roll.Args, "--restart", "touch "+requests+"/{id}")
	rolled := make(chan error, 1)
	go func() {
		_, err := peer.Check(roll, 0, "is back and in sync")
		rolled <- err
	}()
	wait.For(t, "roll's restart command", func() error {
		_, err := os.Stat(fmt.Sprint(requests, "/", n.ID()))
		if err != nil && len(rolled) > 0 {
			return wait.Final(errors.Join(err, <-rolled))
		}
		return err
	})
	s.Stop(n)
	s.w.saveOutput(n)
	if left, _ := filepath.Glob(filepath.Join(n.Data(), ".highwater-journal-*")); left != nil {
		t.Fatalf("a clean stop has left %v, which the last release would ignore", left)
	}
	s.Start(s.Reinstall(n, binary))
	must.Succeed(t, <-rolled)
	s.w.note("replaced binary", s.name, n.ID(), filepath.Base(binary))
}

// saveOutput keeps what a process has printed, because the next start overwrites that.
func (w *world) saveOutput(n peer.Node) {
	name := filepath.Join(n.Home(), "stdout-until-"+time.Now().UTC().Format("150405.000"))
	must.Succeed(w.t, os.Rename(filepath.Join(n.Home(), "stdout"), name))
}
