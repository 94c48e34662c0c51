package cli

import (
	"context"
	"errors"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
)

// securedNode has the PLAIN users admin and ops. The super users are admin and late.
type securedNode struct{ *testNode }

// startSecuredNode starts a node that requires SASL and enforces ACLs.
func startSecuredNode(t *testing.T) securedNode {
	return securedNode{startTestNode(t, "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config="+plainModule+`username=admin password=p user_admin=p user_ops=p;`,
		"listener.name.plaintext.scram-sha-256.sasl.jaas.config="+plainModule+";",
		"authorizer.class.name="+config.StandardAuthorizer, "super.users=User:admin;User:late;User:ANONYMOUS")}
}

// until repeats a command until its output contains want.
func (v securedNode) until(user string, run func(*Env) int, args, want string) string {
	v.t.Helper()
	file := writeIn(v.t, v.t.TempDir(), "client.properties",
		"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+plainModule+"username="+user+" password=p;")
	ctx, cancel := context.WithTimeout(v.t.Context(), time.Minute)
	defer cancel()
	for {
		_, out := v.tool(ctx, run, nil, append(strings.Fields(args), "--command-config", file)...)
		if strings.Contains(out, want) {
			return out
		}
		if sleep(ctx, 50*time.Millisecond) != nil {
			v.t.Fatalf("%s: want %q in:\n%s", args, want, out)
		}
	}
}

func TestProducerLogsInAgain(t *testing.T) {
	v := startSecuredNode(t)
	p, err := newProducer(io.Discard, []Property{{"bootstrap.servers", v.addr}, {"security.protocol", "SASL_PLAINTEXT"},
		{"sasl.mechanism", "SCRAM-SHA-256"}, {"sasl.jaas.config", plainModule + "username=late password=p;"}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	defer p.close(ctx)
	send := func() error {
		result := make(chan error, 1)
		p.send(ctx, &kgo.Record{Topic: "t"}, func(_ *kgo.Record, err error) { result <- err })
		return <-result
	}
	if err := send(); !denied(err) {
		t.Fatalf("before the user exists: %v", err)
	}
	v.until("admin", runConfigs, "--alter --user late --add-config SCRAM-SHA-256=[password=p]", "Completed")
	recovers := func() {
		t.Helper()
		for err := send(); err != nil; err = send() {
			if sleep(ctx, 20*time.Millisecond) != nil {
				t.Fatal(err)
			}
		}
	}
	recovers()
	// Now the metadata is known, so no other request logs in.
	p.hook.OnBrokerConnect(kgo.BrokerMetadata{}, 0, nil, fkerr.SaslAuthenticationFailed)
	recovers()
}

// TestRefusalEnds verifies that a consumer doesn't end because of a login that has since succeeded.
func TestRefusalEnds(t *testing.T) {
	var h connectionHook
	f := func(host string, err error, refused bool) {
		t.Helper()
		if h.OnBrokerConnect(kgo.BrokerMetadata{Host: host}, 0, nil, err); (h.refusal() != nil) != refused {
			t.Errorf("got %v", h.refusal())
		}
	}
	f("a", fkerr.SaslAuthenticationFailed, true)
	f("b", nil, true)
	f("a", nil, false)
}

// TestMaintenanceNamesMissingACLs grants one operation after another.
func TestMaintenanceNamesMissingACLs(t *testing.T) {
	v := startSecuredNode(t)
	allow := func(what string) {
		v.until("admin", runACLs, "--add --allow-principal User:ops --operation "+what, "Adding")
	}
	v.until("ops", runSafe, "stop 1", "needs Describe on the cluster")
	allow("Describe --cluster")
	if out := v.until("ops", runDrain, "1 --yes", "needs AlterConfigs on the cluster"); strings.Contains(out, "Moves") {
		t.Error(out)
	}
	v.until("admin", runTopics, "--create --topic t", "Created")
	v.until("ops", runSafe, "stop 1", "describe topic t: Topic authorization failed; the user needs Describe and")
	allow("Describe --topic t")
	v.until("ops", runSafe, "stop 1", "needs DescribeConfigs on all topics")
	allow("DescribeConfigs --topic t")
	allow("DescribeConfigs --cluster")
	v.until("ops", runRoll, "--restart {id} --force --dry-run", "the user needs Alter on the cluster")
	allow("Alter --cluster")
	v.until("ops", runRoll, "--restart {id} --force --dry-run", "Nothing was changed")
}

// The node's brokers need SASL, but its controllers' listener doesn't offer it.
func TestISRChangesExplainsRefusedLogin(t *testing.T) {
	v := startSecuredNode(t)
	quorum := v.until("admin", func(e *Env) int {
		e.Args = append(e.Args, "describe", "--status")
		return runMetadataQuorum(e)
	}, "", "CONTROLLER://")
	controller := regexp.MustCompile(`CONTROLLER://([\d.:]+)`).FindStringSubmatch(quorum)[1]
	f := func(option, addr, password string, wantHint bool) {
		t.Helper()
		file := writeIn(t, t.TempDir(), "client.properties",
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+plainModule+"username=admin password="+password+";")
		status, _, errs := call(t, runISRChanges, option, addr, "--command-config", file)
		const hint = "The controllers' listener refuses these settings. Give its own in --command-config, with --bootstrap-controller."
		if status != 1 || strings.Contains(errs, hint) != wantHint {
			t.Errorf("%s with password %s ended with %d and printed\n%s", option, password, status, errs)
		}
	}
	f("--bootstrap-server", v.addr, "p", true)
	f("--bootstrap-server", v.addr, "wrong", false)     // the broker refuses
	f("--bootstrap-controller", controller, "p", false) // the user has named the controller already
}

func TestRollWarnsAboutCurrentNode(t *testing.T) {
	v := startTestNode(t)
	_, out := v.tool(t.Context(), runRoll, nil, "--yes", "--force", "--restart", "exit {id}")
	if !strings.Contains(out, "Node 1 may be down") {
		t.Error(out)
	}
}

func TestMaintenanceTimeout(t *testing.T) {
	v := startTestNode(t)
	_, out := v.tool(t.Context(), func(e *Env) int {
		return runMaintenance(e, func(m *maintenance) error {
			if err := errors.Join(m.parseArgs(""), m.connect()); err != nil {
				return err
			}
			_, err := m.admin.anyWithin("describeCluster", 0, kmsg.NewPtrDescribeClusterRequest())
			return err
		})
	}, nil)
	if !strings.HasSuffix(out, ": no answer within 0s\n") {
		t.Error(out)
	}
}
