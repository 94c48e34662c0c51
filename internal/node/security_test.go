package node_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/tlsconf/tlstest"
)

// TestCertificateRotation moves a running cluster to another authority. In the end, a node that
// trusts only the new one must be able to replicate with a node that was never restarted.
func TestCertificateRotation(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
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
	allBrokers := func() {
		becomes(t, "3 <nil>", func() string {
			brokers, err := kadm.NewClient(cl).ListBrokers(ctx)
			return fmt.Sprint(len(brokers), err)
		})
	}
	issuer := func(i int, listener string) string {
		c, err := tls.Dial("tcp", nodes[i].Addr(listener), conf)
		if err != nil {
			return err.Error()
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].Issuer.CommonName
	}
	allBrokers()

	const set = "listener.name.plaintext.ssl.keystore.location="
	for _, bad := range []string{newCA.Issue(t, "other subject").File, tlstest.Authority(t, "broker").File, trust, keys + ".missing"} {
		if code := alter(t, cl, onBroker, "1", false, set+bad); code != fkerr.InvalidRequest.Code || issuer(0, "PLAINTEXT") != "old" {
			t.Errorf("%s: error code %d, issuer %s", bad, code, issuer(0, "PLAINTEXT"))
		}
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
		becomes(t, "new new", func() string { return issuer(i, "PLAINTEXT") + " " + issuer(i, "CONTROLLER") })
	}

	stop(t, nodes[2])
	write(trust, newCA.CertPEM)
	nodes[2] = start(t, cs[2])
	allBrokers()
	if _, err := kadm.NewClient(cl).CreateTopic(ctx, 3, 3, map[string]*string{"min.insync.replicas": new("3")}, "t"); err != nil {
		t.Fatal(err)
	}
	for p := range int32(3) {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: p}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}
