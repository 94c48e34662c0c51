package node_test

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/alerttest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestCertificateRotation moves a running cluster to another authority. In the end, a node that
// trusts only the new one must be able to replicate with a node that was never restarted.
func TestCertificateRotation(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	oldCA, newCA := tlstest.Authority(t, "old"), tlstest.Authority(t, "new")
	first, second, admin := oldCA.Issue(t, "broker"), newCA.Issue(t, "broker"), newCA.Issue(t, "admin")
	keys, trust := first.File, oldCA.File
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(trust, oldCA.CertPEM+newCA.CertPEM)
	cs := formatCluster(t, 3, "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL", "inter.broker.listener.name=PLAINTEXT",
		"ssl.keystore.location="+keys, "ssl.truststore.location="+trust, "ssl.client.auth=required")
	nodes := startAll(t, cs)
	defer func() {
		for _, n := range nodes {
			stop(t, n)
		}
	}()
	own, err := tls.LoadX509KeyPair(admin.File, admin.File)
	if err != nil {
		t.Fatal(err)
	}
	conf := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{own}}
	cl := client(t, nodes[0], kgo.DialTLSConfig(conf), kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	issuer := func(i int, listener string) string {
		c, err := tls.Dial("tcp", nodes[i].Addr(listener), conf)
		if err != nil {
			return err.Error()
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Issuer.CommonName
	}
	const set = "listener.name.plaintext.ssl.keystore.location="
	for _, bad := range []string{newCA.Issue(t, "other subject").File, tlstest.Authority(t, "broker").File, trust, keys + ".missing"} {
		if code := alter(t, cl, onBroker, "1", false, set+bad); code != fkerr.InvalidRequest.Code || issuer(0, "PLAINTEXT") != "old" {
			t.Errorf("%s: error code %d, issuer %s", bad, code, issuer(0, "PLAINTEXT"))
		}
	}
	// These stores fit each other, but not those of the other brokers.
	alone := tlstest.Authority(t, "broker").File
	if code := alter(t, cl, onBroker, "1", false, set+alone, "listener.name.plaintext.ssl.truststore.location="+alone); code != fkerr.InvalidRequest.Code {
		t.Errorf("another authority in one step: error code %d", code)
	}
	must(t, alter(t, cl, onBroker, "1", false, set+keys)) // the same value must reload the file again
	write(keys+".new", second.KeyPEM+second.CertPEM)
	if err := os.Rename(keys+".new", keys); err != nil {
		t.Fatal(err)
	}
	for i := range nodes {
		change := []kadm.AlterConfig{{Name: strings.TrimSuffix(set, "="), Value: &keys}}
		if r, err := kadm.NewClient(cl).AlterBrokerConfigs(ctx, change, int32(i+1)); err != nil || r[0].Err != nil {
			t.Fatal(r, err)
		}
		wait.Equal(t, "new new", func() string { return issuer(i, "PLAINTEXT") + " " + issuer(i, "CONTROLLER") })
	}

	stop(t, nodes[2])
	write(trust, newCA.CertPEM)
	nodes[2] = start(t, cs[2])
	awaitRegistrations(t, nodes...)
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 3, 3, map[string]*string{"min.insync.replicas": new("3")}, "t"); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes { // settle has no TLS
		wait.Until(t, "the topic", func() bool { return n.Image().Topic("t") != nil })
	}
	for p := range int32(3) {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: p}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDynamicLogins replaces the only user of a broker that has no login for itself.
func TestDynamicLogins(t *testing.T) {
	t.Parallel()
	const entry = "listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	c := format(t, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN", "sasl.mechanism.inter.broker.protocol=PLAIN", entry+`user_ann="hunter2";`)
	n, log := startLogged(t, c)
	as := func(user string) *kgo.Client {
		return client(t, n, kgo.SASL(plain.Auth{User: user, Pass: "hunter2"}.AsMechanism()))
	}
	if code := alter(t, as("ann"), onBroker, "1", false, entry); code != fkerr.InvalidRequest.Code {
		t.Errorf("an incomplete entry: error code %d", code)
	}
	must(t, alter(t, as("ann"), onBroker, "1", false, entry+`user_bob="hunter2";`))
	wait.Equal(t, "1 0", func() string { return fmt.Sprint(log.count("at the next start"), log.count("hunter2")) })
	stop(t, n)
	n = start(t, c)
	defer stop(t, n)
	if ann, bob := as("ann").Ping(t.Context()), as("bob").Ping(t.Context()); ann == nil || bob != nil {
		t.Errorf("after the restart: ann: %v; bob: %v", ann, bob)
	}
}

// TestTokenLogin logs in with a delegation token until its owner expires it.
func TestTokenLogin(t *testing.T) {
	t.Parallel()
	const listener, module = "listener.name.plaintext.", ".sasl.jaas.config=org.apache.kafka.common.security."
	n := start(t, format(t, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN", "delegation.token.secret.key=key",
		listener+"plain"+module+`plain.PlainLoginModule required user_ann="a";`, listener+"scram-sha-256"+module+"scram.ScramLoginModule required;"))
	defer stop(t, n)
	owner := kadm.NewClient(client(t, n, kgo.SASL(plain.Auth{User: "ann", Pass: "a"}.AsMechanism())))
	token, err := owner.CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
	if err != nil || token.Owner.Name != "ann" {
		t.Fatalf("owner %v: %v", token.Owner, err)
	}
	login := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	createAnother := func() string {
		cl := client(t, n, kgo.SASL(login.AsSha256Mechanism()), kgo.RequestRetries(0))
		defer cl.Close()
		_, err := kadm.NewClient(cl).CreateDelegationToken(t.Context(), kadm.CreateDelegationToken{})
		if e, ok := errors.AsType[*fkerr.Error](err); ok {
			return e.Message
		}
		return fmt.Sprint(err)
	}
	wait.Equal(t, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", createAnother)
	if _, err := owner.ExpireDelegationToken(t.Context(), token.HMAC, -time.Millisecond); err != nil {
		t.Fatal(err)
	}
	wait.Equal(t, "SASL_AUTHENTICATION_FAILED", createAnother)
}

func TestCertificateExpiryMetric(t *testing.T) {
	t.Parallel()
	ca := tlstest.Authority(t, "ca")
	pair := ca.Issue(t, "node")
	n := start(t, format(t, withHTTP, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
		"ssl.keystore.location="+pair.File, "ssl.truststore.location="+ca.File))
	defer stop(t, n)
	wait.Equal(t, fmt.Sprint(pair.Cert.NotAfter.Unix()), func() string {
		return values(scrape(n), `highwater_certificate_expiry_timestamp_seconds{listener="CONTROLLER"}`)
	})
	inputs, _ := alerttest.Inputs(t, "alerts.yaml").Split("highwater_certificate_")
	wait.For(t, "the series of the alerts' tests", func() error { return inputs.FindIn(scrape(n)) })
}
