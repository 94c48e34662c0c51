//go:build system

package chaos

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var hintedClusters = flag.Int("hinted-clusters", 0, "how many clusters TestHintedClients measures in each setup, each with four silences")

// withHints turns the hints on, and the metrics that count them.
var withHints = []string{"highwater.failover.client.hints.enable=true", "highwater.http.listener=http://0.0.0.0:9404", "highwater.http.open=true"}

// hintedSetup is a kind of cluster, and how one of its nodes falls silent.
type hintedSetup struct {
	name, fault string
	nodes       int
	secure      bool
	racks       bool // node N is in rackN
	hintsOff    bool
}

// TestHintedClients silences a node under clients with default settings. That node leads some of
// their partitions, and coordinates their groups. Each library must get its hints, go on without an
// error, and use the node again after its return. With -hinted-clusters, it reports the times.
func TestHintedClients(t *testing.T) {
	t.Parallel()
	if peer.Software(*brokerFlag) != peer.Highwater {
		t.Skip("Kafka gives no hints")
	}
	if !inNetwork(t, 6) {
		return
	}
	rng := random(t)
	if *hintedClusters == 0 {
		followHints(t, rng, hintedSetup{fault: "frozen", nodes: 3, secure: true}, 1)
		return
	}
	for _, setup := range []hintedSetup{
		{name: "frozen", fault: "frozen", nodes: 3},
		{name: "dropped", fault: "dropped", nodes: 3},
		{name: "six-secure", fault: "frozen", nodes: 6, secure: true},
	} {
		took := map[string][]time.Duration{}
		for range *hintedClusters {
			t.Run(setup.name, func(t *testing.T) {
				for what, times := range followHints(t, rng, setup, 4) {
					took[what] = append(took[what], times...)
				}
			})
		}
		for _, what := range slices.Sorted(maps.Keys(took)) {
			t.Logf("%s, %s: %s of %v", setup.name, what, spread(took[what]), took[what])
		}
	}
}

// followHints silences the same node several times. The first time, it is the active controller.
func followHints(t *testing.T, rng *rand.Rand, setup hintedSetup, silences int) map[string][]time.Duration {
	c, access := newHintingCluster(t, setup)
	victim := c.activeController()
	if victim == nil {
		t.Fatal("there is no active controller")
	}
	c.coordinateAt(victim)
	const protocol = " group.protocol=consumer"
	// No hint helps Java's producer, so franz-go writes for Java's consumers.
	libraries := map[string]map[string]clientPair{
		"Java": {
			"java":              {producer: noProducer, consumer: access.java},
			"java-new-protocol": {producer: noProducer, consumer: access.java + protocol},
		},
		"librdkafka": {
			"librdkafka":              {producer: access.librdkafka, consumer: access.librdkafka},
			"librdkafka-new-protocol": {producer: access.librdkafka + " enable.idempotence=true", consumer: access.librdkafka + protocol},
		},
		"franz-go": {"franz-go": {options: access.franz}},
	}
	c.topics = nil
	for _, pairs := range libraries {
		for name := range pairs {
			createReplicated(t, victim.Addr(), name, partitions, 3)
			c.topics = append(c.topics, name)
		}
	}
	c.await(3)

	j := &journal{ignored: []activity{{"java", "commit"}, {"java-new-protocol", "commit"}}}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for library, pairs := range libraries {
		wg.Go(func() { j.fail(runPairs(ctx, library, pairs, access.addrs, j)) })
	}
	for name := range libraries["Java"] {
		wg.Go(func() { j.fail(franzWrite(ctx, name, clientPair{options: access.franz}, access.addrs, j)) })
	}
	progress := func() map[activity]time.Duration {
		times, err := j.await(c.topics)
		c.must(err)
		return times
	}
	progress()
	took := map[string][]time.Duration{}
	for range silences {
		c.restoreLeaders()
		progress()
		pause(time.Second + time.Duration(rng.IntN(3000))*time.Millisecond) // anywhere between two heartbeats
		end := c.silence(victim, setup.fault)
		for a, d := range progress() {
			took[a.topic+" "+a.verb] = append(took[a.topic+" "+a.verb], d.Round(10*time.Millisecond))
		}
		end()
	}
	c.restoreLeaders()
	progress()
	c.expectHints(`library="librdkafka",hint="alias"`, `library="franz-go",hint="alias"`)
	return took
}

// restoreLeaders waits until all partitions are in sync, and have their preferred leaders.
func (c *cluster) restoreLeaders() {
	c.t.Helper()
	r := newRegion(c)
	defer r.direct.Close()
	all := *c
	all.topics = append(slices.Clone(c.topics), "__consumer_offsets")
	wait.For(c.t, "the preferred leaders", func() error {
		if err := all.disagreement(3); err != nil {
			return err
		}
		results, err := r.admin.ElectLeaders(c.t.Context(), kadm.ElectPreferredReplica, nil)
		for name, elections := range results {
			if len(elections) > 0 {
				return fmt.Errorf("%s needed an election", name)
			}
		}
		return err
	})
}

func (c *cluster) expectHints(labels ...string) {
	c.t.Helper()
	var metrics []byte
	for _, place := range places(len(c.Nodes)) {
		resp, err := http.Get("http://" + place.Host + ":9404/metrics")
		c.must(err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		c.must(err)
		metrics = append(metrics, body...)
	}
	for _, l := range labels {
		if !regexp.MustCompile(`highwater_client_hints_total\{` + l + `,?\} [1-9]`).Match(metrics) {
			c.t.Errorf("no broker has counted a hint with %s", l)
		}
	}
}

// clientAccess is what each library needs to connect.
type clientAccess struct {
	addrs            []string
	java, librdkafka string
	franz            []kgo.Opt
}

// newHintingCluster starts a cluster. A secure one has a further listener for the clients, with TLS
// and SCRAM. Each node's certificate names only that node.
func newHintingCluster(t *testing.T, setup hintedSetup) (*cluster, clientAccess) {
	c := &cluster{t: t, Cluster: peer.NewCluster(t, setup.nodes, peer.Options{
		Software: peer.Highwater, Places: places(setup.nodes), FormatArgs: []string{"--add-scram", "SCRAM-SHA-256=[name=shop,password=secret]"},
		Properties: append([]string{"min.insync.replicas=2"}, withHints...),
	})}
	for _, n := range c.Nodes {
		if setup.racks {
			c.Configure(n, fmt.Sprint("broker.rack=rack", n.ID()))
		}
		if setup.hintsOff {
			c.Configure(n, "highwater.failover.client.hints.enable=false")
		}
	}
	if !setup.secure {
		c.Start()
		return c, clientAccess{addrs: c.Addrs()}
	}
	const module = "org.apache.kafka.common.security.scram.ScramLoginModule"
	ca, roots := tlstest.Authority(t, "authority"), x509.NewCertPool()
	roots.AddCert(ca.Cert)
	access := clientAccess{
		java: "security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-256 ssl.truststore.type=PEM ssl.truststore.location=" + ca.File +
			" sasl.jaas.config=" + module + "\trequired\tusername=shop\tpassword=secret;",
		librdkafka: "security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-256 sasl.username=shop sasl.password=secret ssl.ca.location=" + ca.File,
		franz:      []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: "shop", Pass: "secret"}.AsSha256Mechanism())},
	}
	for i, n := range c.Nodes {
		host := places(setup.nodes)[i].Host
		cert := ca.Issue(t, host, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(host)} })
		listeners := fmt.Sprintf("listeners=PLAINTEXT://%s,CLIENT://%s:9094", n.Addr(), host)
		c.Configure(n,
			listeners+",CONTROLLER://"+n.Controller(), "advertised."+listeners,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:SASL_SSL",
			"ssl.keystore.location="+cert.File, "sasl.enabled.mechanisms=SCRAM-SHA-256",
			"listener.name.client.scram-sha-256.sasl.jaas.config="+module+" required;",
		)
		access.addrs = append(access.addrs, host+":9094")
	}
	c.Start()
	return c, access
}
