//go:build integration

package tools

import (
	"context"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/tree"
)

var (
	prefixFlag      = flag.String("prefix", "", "how a tool is called, {tool} for its name; default: highwater kafka-{tool}, built from this tree")
	bootstrapFlag   = flag.String("bootstrap", "", "host:port,… of a fresh cluster; default: three nodes of the real Kafka, started here")
	saslFlag        = flag.String("sasl", "", "the SASL_PLAINTEXT listeners of that cluster")
	controllersFlag = flag.String("controllers", "", "the controllers of that cluster")
	onlyFlag        = flag.String("only", "", "regular expression on tool/case")
	toolsFlag       = flag.String("tools", "delete-records,configs,client-metrics,cluster,features,metadata-quorum,metadata-shell,verifiable-producer,console-producer,console-consumer,get-offsets,broker-api-versions,producer-perf-test,consumer-perf-test,log-dirs,consumer-groups,share-groups,console-share-consumer,streams-groups,streams-application-reset,share-consumer-perf-test,verifiable-share-consumer,groups,transactions,verifiable-consumer,transactional-message-copier,e2e-latency,reassign-partitions,leader-election,topics", "the tools whose cases run. Keep leader-election and topics last, because their cases stop a node. internal/cli replays the cases of storage, dump-log and server-start, which need no cluster")
)

// command returns a function that returns a tool's command line. It uses -prefix,
// $HIGHWATER_BINARY, or else a binary built from this tree.
func command(t *testing.T) func(string) []string {
	t.Helper()
	prefix := *prefixFlag
	if binary := os.Getenv("HIGHWATER_BINARY"); prefix == "" && binary != "" {
		prefix = binary + " kafka-{tool}"
	}
	if prefix == "" {
		binary := filepath.Join(t.TempDir(), "highwater")
		build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "./cmd/highwater")
		build.Dir = tree.Path(".")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("build: %v\n%s", err, out)
		}
		prefix = binary + " kafka-{tool}"
	}
	return func(tool string) []string { return strings.Fields(strings.ReplaceAll(prefix, "{tool}", tool)) }
}

// outcome is the result of a case.
type outcome struct {
	name, diff string
	took       time.Duration
	err        error
}

func replayAll(ctx context.Context, t *testing.T, r *Runner, tool string) []outcome {
	cases, err := Load(fixture.Path("golden/tools/" + tool + ".json"))
	if err != nil {
		return []outcome{{name: "load", err: err}}
	}
	only, err := regexp.Compile(*onlyFlag)
	if err != nil {
		return []outcome{{name: "only", err: err}}
	}
	// This case was recorded while the unthrottled move of an earlier case happened to be running.
	// A throttled move is certain to be running.
	cases = moveAfter(cases, "execute-factor-change-refused", "ongoing-execute")
	var out []outcome
	for i := range cases {
		if !only.MatchString(tool+"/"+cases[i].Name) || differs(cases[i].Name) {
			continue
		}
		begin := time.Now()
		diff, err := r.Replay(ctx, tool, &cases[i])
		out = append(out, outcome{cases[i].Name, diff, time.Since(begin), err})
	}
	return out
}

// moveAfter moves the case with the given name behind a later one, if both exist.
func moveAfter(cases []Case, name, later string) []Case {
	from := slices.IndexFunc(cases, func(c Case) bool { return c.Name == name })
	to := slices.IndexFunc(cases, func(c Case) bool { return c.Name == later })
	if from < 0 || to < from {
		return cases
	}
	return slices.Concat(cases[:from], cases[from+1:to+1], cases[from:from+1], cases[to+1:])
}

// differs reports whether the tools intentionally differ from Kafka's in a case.
func differs(name string) bool {
	switch name {
	case "remove-asks", "remove-answers-yes", "create-bad-lifetime":
		return true // Kafka's tools fail with a NullPointerException, ours with an explanation
	case "reset-from-file-bad":
		return true // our tools accept semicolons
	case "delete-unknown-topic":
		return true // Kafka's tool waits for the topic, ours names it at once
	case "deleted":
		return true // Kafka's Streams reset takes the topics of other applications, ours refuses
	case "topic-without-partition":
		return true // our preferred election then covers the whole topic
	}
	// Without --bootstrap-server, a tool may contact a broker on this machine that is not the
	// test's. These cases are in internal/cli. Kafka's metadata-shell fails if a default has a
	// quota.
	return strings.HasSuffix(name, "no-bootstrap") || name == "find-quotas-default-entity"
}

func report(t *testing.T, tool string, list []outcome) {
	for _, o := range list {
		t.Run(tool+"/"+o.name, func(t *testing.T) {
			t.Logf("took %.1f s", o.took.Seconds())
			switch {
			case errors.Is(o.err, ErrSkip):
				if *bootstrapFlag == "" {
					// The cluster started for this test supports all cases.
					t.Fatal(o.err)
				}
				t.Skip(o.err)
			case o.err != nil:
				t.Error(o.err)
			case o.diff != "":
				t.Error("differs from Kafka's tool (- it, + this one):\n" + o.diff)
			}
		})
	}
}

// alone lists the tools whose cases would interfere with others. Cases of get-offsets and
// transactions read all topics, which others create and delete. reassign-partitions changes the
// configs of all brokers, and the cases of leader-election and topics stop a node.
var alone = map[string]bool{"get-offsets": true, "transactions": true, "reassign-partitions": true, "leader-election": true, "topics": true}

// TestTools replays the cases of all tools that are clients, using the cluster in the flags, or
// else starts three Kafka nodes. Each tool has its own file of cases and its own topics. The files
// therefore run in parallel, while the cases in a file run in order. The tools in alone run after
// the others.
func TestTools(t *testing.T) {
	how := command(t)
	dir := t.TempDir()
	var fresh func() *Runner
	if *bootstrapFlag != "" {
		m := newMarker(t, split(*bootstrapFlag))
		settle := func(ctx context.Context) error { return m.settle(ctx, func(int) bool { return true }) }
		fresh = func() *Runner {
			return &Runner{Command: how, Dir: dir, Brokers: split(*bootstrapFlag), SASL: split(*saslFlag), Controllers: split(*controllersFlag), Settle: settle}
		}
	} else {
		if _, err := exec.LookPath("java"); err != nil {
			t.Fatal("no java in PATH: install a JDK 17 and Maven, or run make setup")
		}
		c := StartCluster(t, dir, fixture.Path("golden/cluster"))
		fresh = func() *Runner { return c.Runner(how, dir) }
	}
	data, plain := fixture.Unpack(t, "single-4.4"), fresh
	fresh = func() *Runner {
		r := plain()
		r.Data = data
		return r
	}
	tools := split(*toolsFlag)
	warm(t, fresh())
	results := make([][]outcome, len(tools))
	var wg sync.WaitGroup
	// More parallel tools would overload the nodes on a small machine.
	slots := make(chan struct{}, 5)
	for i, tool := range tools {
		if alone[tool] {
			continue
		}
		slots <- struct{}{} // in the order of the list, which has the slowest tools first
		wg.Go(func() {
			defer func() { <-slots }()
			results[i] = replayAll(t.Context(), t, fresh(), tool)
		})
	}
	wg.Wait()
	for i, tool := range tools {
		if alone[tool] {
			results[i] = replayAll(t.Context(), t, fresh(), tool)
		}
	}
	n := 0
	for i, tool := range tools {
		report(t, tool, results[i])
		n += len(results[i])
	}
	if n == 0 {
		t.Fatal("no case ran")
	}
}

// warm makes the cluster create its internal topics and load its classes. Otherwise a case might
// wait for them long enough for the tool to print a progress message. warm ignores errors from the
// tools, because the cases will report them too.
func warm(t *testing.T, r *Runner) {
	t.Helper()
	for _, argv := range [][]string{
		{"producer-perf-test", "--bootstrap-server", "{BOOTSTRAP}", "--topic", "warm", "--num-records", "1000", "--record-size", "100", "--throughput", "-1", "--transactional-id", "warm"},
		{"console-consumer", "--bootstrap-server", "{BOOTSTRAP}", "--topic", "warm", "--group", "warm", "--from-beginning", "--max-messages", "1", "--timeout-ms", "20000"},
	} {
		exit, out, errs, err := r.call(t.Context(), argv[0], argv[1:], nil, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if exit != (Exit{}) {
			t.Logf("%q: exit %v\n%s%s", argv, exit, out, errs)
		}
	}
}

func split(s string) []string {
	if s == "" {
		return nil
	}
	return strings.Split(s, ",")
}
