package maintain

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/ledger"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const savedFile = "/d/saved.diverged"

// recordLoss gives the log directory of a stopped broker a loss that doesn't expire.
func recordLoss(dir string) {
	ledger.New(osfs.New(""), dir).Record(loss.Loss{Topic: kafka.ClusterMetadataTopic, First: 3, Last: 5, Cause: loss.TornMetadata, Files: []string{savedFile}})
}

// startWithLoss starts a broker that has no replicas, and reports a loss.
func startWithLoss(t *testing.T) *clitest.Node {
	first := clitest.Start(t)
	first.Stop()
	recordLoss(first.Dir)
	return clitest.Start(t, "log.dirs="+first.Dir)
}

// unregister puts its command before the options that clitest adds.
func unregister(e *tool.Env) int {
	e.Args = append([]string{"unregister"}, e.Args...)
	return admin.RunCluster(e)
}

// The report of a loss and its saved records go with their broker.
func TestRemovalNamesLosses(t *testing.T) {
	t.Parallel()
	v := startWithLoss(t)
	f := func(run func(*tool.Env) int, args string, wantStatus int, named bool, want string) {
		t.Helper()
		status, out := v.Run(t.Context(), run, strings.NewReader(""), strings.Fields(args)...)
		if status != wantStatus || !strings.Contains(out, want) {
			t.Errorf("%s: status %d, want %d and %q:\n%s", args, status, wantStatus, want, out)
		}
		for _, text := range []string{savedFile, "recover-records", "acknowledge-loss"} {
			if strings.Contains(out, text) != named {
				t.Errorf("%s: want %s named: %t\n%s", args, text, named, out)
			}
		}
		if named && strings.Contains(out, "No replicas are left") {
			t.Errorf("%s: the broker seems ready for removal:\n%s", args, out)
		}
	}
	f(RunSafe, "drain 1", 0, true, "Yes, it is safe")
	f(RunSafe, "drain 1 --json", 0, true, `"unchecked":["`)
	f(RunSafe, "stop 1", 1, true, "would lose their majority")
	f(RunDrain, "1 --dry-run", 0, true, "Nothing was changed")
	f(RunDrain, "1 --dry-run --json", 0, true, `"losses":`)
	f(RunDrain, "1 --yes", 1, true, "don't remove broker 1 yet")
	f(RunDrain, "1 --yes --json", 1, true, `"incomplete"`)
	f(unregister, "--id 1", 1, true, "Broker 1 is still registered")

	// The option would also override the controller's guard for the last copies of records.
	if _, out := v.Run(t.Context(), unregister, nil, "--id", "1"); strings.Contains(out, "--accept-loss") {
		t.Error(out)
	}

	s, err := Connect(&tool.Env{Stdout: io.Discard, Stderr: io.Discard, Context: t.Context()}, []client.Property{{Key: "bootstrap.servers", Value: v.Addr}}, 0)
	must.Succeed(t, err)
	defer s.Close()
	chartSees := func() string {
		_, _, err := s.View()
		must.Succeed(t, err)
		return strings.Join(s.LossLinesOf(1), "")
	}
	_, options, _ := strings.Cut(chartSees(), "acknowledge-loss --bootstrap-server … ")
	v.Expect("Acknowledged 1 range", RunAcknowledgeLoss, strings.Fields(strings.TrimSuffix(options, "`.")+" --yes")...)
	if lines := chartSees(); lines != "" {
		t.Error(lines)
	}
	f(RunSafe, "stop 1", 1, false, "would lose their majority")
	f(RunDrain, "1 --yes", 0, false, "No replicas are left on broker 1.")
	f(unregister, "--id 1", 0, false, "no longer registered")
}

func TestUnregisterAcceptsLosses(t *testing.T) {
	t.Parallel()
	startWithLoss(t).Expect("no longer registered", unregister, "--id", "1", "--accept-loss")
}

// A broker can't acknowledge a loss in a failed log directory. The way out is to stop it, because
// no command refuses a stopped broker.
func TestRemovalWithLossInFailedDirectory(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, longSilence)
	v.StartBroker(2)
	b := v.StartBroker(3, "log.dirs={DIR}/data,{DIR}/other", "replica.high.watermark.checkpoint.interval.ms=20")
	failing := filepath.Join(filepath.Dir(b.Dir), "other")
	b.Stop()
	recordLoss(failing)
	b.Resume()
	v.Settle()
	v.Expect("Created", admin.RunTopics, "--create", "--topic", "t", "--replica-assignment", "1:3,1:3")
	b.Settle()
	must.Succeed(t, os.Rename(failing, failing+"-unmounted"))
	v.Await(failing, RunDoctor, "--watch", "1ms")

	refuses := func(run func(*tool.Env) int, args, want string) {
		t.Helper()
		if status, out := v.Run(t.Context(), run, nil, strings.Fields(args)...); status == 0 || !strings.Contains(out, want) {
			t.Fatalf("%s: status %d, want a refusal with %q:\n%s", args, status, want, out)
		}
	}
	refuses(RunAcknowledgeLoss, "--all --yes", failing+" is offline")
	refuses(RunDrain, "3 --yes", "All replicas have moved, but don't remove broker 3 yet")
	refuses(unregister, "--id 3", "Broker 3 is still registered")
	const wayOut = "They hold up no command once the broker is stopped"
	refuses(RunDrain, "3 --yes", wayOut)
	refuses(unregister, "--id 3", wayOut)

	v.Expect("Yes, it is safe", RunSafe, "stop", "3")
	b.Stop()
	v.Settle()
	v.Expect("No replicas are left on broker 3.", RunDrain, "3", "--yes")
	v.Expect("Broker 3 is no longer registered.", unregister, "--id", "3")
	v.Await("All replicas and controllers are in sync.", RunDoctor, "--watch", "1ms")
}

const notAsked = "could not be asked for lost records"

func TestRemovalOfBrokerThatCannotBeAsked(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "broker.session.timeout.ms=3600000")
	f := func(id, wantErrors string) {
		t.Helper()
		status, out, errs := tooltest.Call(t, unregister, "--bootstrap-server", v.Addr, "--id", id)
		if status != 0 || out != "Broker "+id+" is no longer registered.\n" || !strings.Contains(errs, wantErrors) || (errs == "") != (wantErrors == "") {
			t.Errorf("broker %s: status %d\n%s%s", id, status, out, errs)
		}
		v.Settle()
	}
	v.AddBroker(2).Fence()
	v.Expect("Broker 2 "+notAsked, RunDrain, "2", "--yes")
	f("2", "") // the ordinary case, with Kafka's output
	v.AddBroker(3).End()
	f("3", "Broker 3 "+notAsked)
}

func TestUnregisterWithoutDescribe(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	if out := v.Until("ops", unregister, "--id 1", "ClusterAuthorizationException"); strings.Contains(out, notAsked) {
		t.Error(out)
	}
	v.Until("admin", admin.RunACLs, "--add --deny-principal User:ops --operation Describe --cluster", "Adding")
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation Alter --cluster", "Adding")
	if out := v.Until("ops", unregister, "--id 1", "no longer registered"); !strings.Contains(out, "needs Describe on the cluster") {
		t.Error(out)
	}
}
