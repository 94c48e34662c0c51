//go:build system

package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

// TestLifeOfARelease takes one cluster from one node to three, four, one and three, under load.
func TestLifeOfARelease(t *testing.T) {
	b := newBed(t, "life")
	b.upgrade("nodes=1")
	id := b.clusterID()
	l := b.startLoad("numbers")
	b.transact()
	b.await("__consumer_offsets", b.toolArgs("topics --list")...)
	b.upgrade(`config.log\.retention\.ms=86400000000`)
	b.expect("retention.ms=86400000000", b.tool("configs --describe --all --topic numbers"))

	b.upgrade("nodes=3", "growth.throttle=50000000")
	b.expectVoters("0 1 2")
	b.expectReplicas(3, "min.insync.replicas=2")
	if all := b.tool("topics --describe"); strings.Contains(all, "throttled") {
		t.Errorf("a throttle remains:\n%s", all)
	}

	before := b.pods()
	b.upgrade("image.repository=highwater-full")
	for pod := range strings.Lines(b.pods()) {
		if strings.Contains(before, strings.TrimSpace(pod)) {
			t.Errorf("the upgrade has not replaced %s", pod)
		}
	}
	b.kubectl("delete", "pod", "highwater-1")
	b.upgrade()

	// The pod that once began the cluster must not do so again.
	b.loseVolume("highwater-0")
	b.await("Joining the cluster "+id, "logs", "highwater-0", "-c", "prepare")
	b.upgrade()
	b.expectVoters("0 1 2")

	b.refused("leaves no pod for brokers 1, 2", "nodes=1")
	b.refused("num.partitions", `config.num\.partitions=many`)
	b.refused("controllers.separate can't change", "controllers.separate=true")
	b.tool("topics --create --topic fragile --replica-assignment 0,1,2")
	b.refused("would go offline", `config.num\.partitions=3`, "upgrade.timeoutSeconds=15")
	b.upgrade(`config.num\.partitions=3`, "upgrade.restart=evenIfUnreplicated")
	b.tool("topics --delete --topic fragile")

	b.upgrade("nodes=4")
	b.tool("topics --create --topic fourth --replica-assignment 3:0:1")
	b.refused("highwater drain 3", "nodes=3")
	b.tool("drain 3 --yes")
	b.upgrade("nodes=3")
	if brokers := b.tool("doctor"); !strings.Contains(brokers, "3 brokers") {
		t.Errorf("broker 3 is still registered:\n%s", brokers)
	}
	b.upgrade("nodes=4")
	b.tool("topics --create --topic uncordoned --replica-assignment 3:0:1")
	b.transact()

	b.reassignAll("0")
	b.upgrade("nodes=1")
	b.expectVoters("0")
	b.upgrade("nodes=3")
	b.expectVoters("0 1 2")
	b.expectReplicas(3, "min.insync.replicas=2")
	l.verify()

	// Only the volumes remain, and one of them is lost too.
	b.run("helm", "uninstall", "highwater", "--wait")
	b.kubectl("delete", "pvc", "data-highwater-0")
	b.upgrade()
	b.expect(id, b.clusterID())
	l.readAll()
}

// TestFailedUpgrade checks that nodes which can't start cost one pod, and that a rollback cures it.
func TestFailedUpgrade(t *testing.T) {
	b := newBed(t, "failed")
	b.upgrade()
	l := b.startLoad("numbers")
	before := b.pods()
	if out, err := b.try("", "helm", b.helmArgs([]string{`config.highwater\.server\.log\.file=/proc/log`, "upgrade.timeoutSeconds=25"})...); err == nil || !strings.Contains(out, "is not ready") {
		t.Fatalf("got %v:\n%s", err, out)
	}
	if kept := slices.DeleteFunc(strings.Split(b.pods(), "\n"), func(pod string) bool { return !strings.Contains(before, pod) }); len(kept) != 2 {
		t.Fatalf("the pods have changed from\n%s\nto\n%s", before, b.pods())
	}
	b.run("helm", "rollback", "highwater", "1")
	b.kubectl("wait", "--for", "condition=Ready", "pods", "-l", "highwater/node")
	l.verify()
	if out, err := b.try("", "helm", b.helmArgs([]string{"tls.secret=missing"})...); err == nil || !strings.Contains(out, "tls.secret must exist") {
		t.Errorf("got %v:\n%s", err, out)
	}
}

// TestOnlyVolumeLost checks that an empty cluster never replaces a lost one unasked.
func TestOnlyVolumeLost(t *testing.T) {
	b := newBed(t, "lost")
	b.upgrade("nodes=1")
	id := b.clusterID()
	b.loseVolume("highwater-0")
	b.await("no other controller of the cluster "+id, "logs", "highwater-0", "-c", "prepare")
	b.kubectl("patch", "configmap", "highwater-state", "-p", `{"data": {"cluster-id": null}}`)
	b.upgrade()
	if b.clusterID() == id {
		t.Error("the new cluster has the id of the lost one")
	}
}

// TestSecured runs separate controllers with TLS, SASL, ACLs and racks, for clients from outside.
func TestSecured(t *testing.T) {
	b := newBed(t, "secured")
	authority := tlstest.Authority(t, "ca")
	pair := authority.Issue(t, "highwater", func(c *x509.Certificate) {
		c.DNSNames = []string{"*.highwater-nodes.secured.svc.cluster.local", "highwater.secured.svc.cluster.local"}
		c.IPAddresses = append(c.IPAddresses, []byte{10, 99, 0, 1}) // the Kubernetes node
	})
	const password = `a "quoted" \ $(word);`
	b.kubectl("create", "secret", "generic", "tls", "--from-literal", "tls.key="+pair.KeyPEM, "--from-literal", "tls.crt="+pair.CertPEM, "--from-literal", "ca.crt="+authority.CertPEM)
	b.kubectl("create", "secret", "generic", "users", "--from-literal", "admin="+password, "--from-literal", "shop=sesame")
	b.kubectl("label", "node", "node", "topology.kubernetes.io/zone=north")
	b.upgrade("controllers.separate=true", "controllers.count=1", "tls.secret=tls", "tls.clientAuth=required", "sasl.secret=users", "racks.enabled=true",
		"external.type=NodePort", "external.firstNodePort=30090", `config.authorizer\.class\.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer`)
	b.expect("10.99.0.1:30092", b.kubectl("exec", "highwater-0", "--", "/opt/kafka/bin/highwater", "broker-api-versions",
		"--bootstrap-server", "10.99.0.1:30090", "--command-config", "/etc/highwater/client.properties"))
	b.expect("broker.rack=north", b.tool("configs --describe --all --broker 2"))

	roots := x509.NewCertPool()
	roots.AddCert(authority.Cert)
	client := authority.Issue(t, "client")
	certificate, err := tls.LoadX509KeyPair(client.File, client.File)
	b.must(err)
	outside := []kgo.Opt{kgo.SeedBrokers("10.99.0.1:30090", "10.99.0.1:30091"), kgo.DialTLSConfig(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}})}
	login := func(user, password string) []kgo.Opt {
		return slices.Clip(append(slices.Clone(outside), kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism())))
	}
	if b.client(login("shop", "wrong")...).Ping(t.Context()) == nil {
		t.Error("a wrong password was accepted")
	}
	if b.client(append(login("shop", "sesame"), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))...).Ping(t.Context()) == nil {
		t.Error("a client without a certificate was accepted")
	}
	b.must(b.client(login("admin", password)...).Ping(t.Context()))
	b.tool("acls --add --allow-principal User:shop --operation All --topic numbers --group numbers")
	b.tool("configs --alter --user later --add-config SCRAM-SHA-512=[password=sesame]")
	l := b.startLoad("numbers", login("shop", "sesame")...)

	b.upgrade("controllers.count=3")
	b.expectVoters("9000 9001 9002")
	b.must(b.client(append(outside, kgo.SASL(scram.Auth{User: "later", Pass: "sesame"}.AsSha512Mechanism()))...).Ping(t.Context()))
	b.kubectl("patch", "secret", "users", "-p", `{"stringData": {"new": "sesame"}}`)
	b.upgrade("controllers.count=1")
	b.expectVoters("9000")
	b.must(b.client(login("new", "sesame")...).Ping(t.Context()))
	l.verify()

	b.expect("kafka_server_", b.get("highwater-0", "/metrics", http.StatusOK))
	b.get("highwater-controller-0", "/readyz", http.StatusOK)
	b.get("highwater-0", "/health", http.StatusForbidden)

	b.refused("upgrade.restart=allAtOnce", "tls.secret=", "tls.clientAuth=none", "sasl.allowPlaintext=true")
	b.upgrade("tls.secret=", "tls.clientAuth=none", "sasl.allowPlaintext=true", "upgrade.restart=allAtOnce")
	l.options = []kgo.Opt{kgo.SASL(plain.Auth{User: "shop", Pass: "sesame"}.AsMechanism())}
	l.readAll()
}

func (b *bed) expect(want, got string) {
	b.Helper()
	if !strings.Contains(got, want) {
		b.Fatalf("want %q in\n%s", want, got)
	}
}

// quorum returns the value of a line in the quorum's status.
func (b *bed) quorum(name string) string {
	b.Helper()
	return regexp.MustCompile(name + `:\s+(.*)`).FindStringSubmatch(b.tool("metadata-quorum describe --status"))[1]
}

func (b *bed) clusterID() string { b.Helper(); return b.quorum("ClusterId") }

func (b *bed) expectVoters(want string) {
	b.Helper()
	var voters []struct{ ID int }
	b.must(json.Unmarshal([]byte(b.quorum("CurrentVoters")), &voters))
	var ids []string
	for _, v := range voters {
		ids = append(ids, fmt.Sprint(v.ID))
	}
	slices.Sort(ids)
	if strings.Join(ids, " ") != want {
		b.Fatalf("the voters are %v, want %s", ids, want)
	}
}

// expectReplicas checks all topics, including the internal ones.
func (b *bed) expectReplicas(n int, config string) {
	b.Helper()
	all := b.tool("topics --describe")
	b.expect("__transaction_state", all)
	for line := range strings.Lines(all) {
		if strings.Contains(line, "ReplicationFactor") {
			b.expect(fmt.Sprint("ReplicationFactor: ", n), line)
			b.expect(config, line)
		}
	}
}

// reassignAll gives all partitions these replicas.
func (b *bed) reassignAll(replicas string) {
	b.Helper()
	var moves []string
	for _, m := range regexp.MustCompile(`Topic: (\S+)\s+Partition: (\d+)`).FindAllStringSubmatch(b.tool("topics --describe"), -1) {
		moves = append(moves, fmt.Sprintf(`{"topic": %q, "partition": %s, "replicas": [%s]}`, m[1], m[2], replicas))
	}
	args := slices.Insert(b.toolArgs("reassign-partitions --execute --reassignment-json-file /dev/stdin"), 1, "--stdin")
	if out, err := b.try(`{"version": 1, "partitions": [`+strings.Join(moves, ",")+"]}", "kubectl", args...); err != nil {
		b.Fatal(out)
	}
	b.await("No partition reassignments found", b.toolArgs("reassign-partitions --list")...)
}

func (b *bed) transact() {
	b.Helper()
	c := b.client(kgo.TransactionalID("writer"), kgo.AllowAutoTopicCreation())
	defer c.Close()
	b.must(c.BeginTransaction())
	b.must(c.ProduceSync(b.Context(), &kgo.Record{Topic: "transactions"}).FirstErr())
	b.must(c.EndTransaction(b.Context(), kgo.TryCommit))
}

func (b *bed) get(pod, path string, want int) string {
	b.Helper()
	resp, err := http.Get("http://" + pod + ".highwater-nodes." + b.namespace + ".svc.cluster.local:9404" + path)
	b.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != want {
		b.Fatalf("%s%s: got %s, %v; want %d", pod, path, resp.Status, err, want)
	}
	return string(body)
}
