package golden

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
	prefixFlag      = flag.String("prefix", "", "how a tool is called, {tool} for its name; default: highwater, built from this tree")
	bootstrapFlag   = flag.String("bootstrap", "", "host:port,… of a fresh cluster; default: three nodes of the real Kafka, started here")
	saslFlag        = flag.String("sasl", "", "the SASL_PLAINTEXT listeners of that cluster")
	controllersFlag = flag.String("controllers", "", "the controllers of that cluster")
	onlyFlag        = flag.String("only", "", "regular expression on tool/case")
	toolsFlag       = flag.String("tools", "delete-records,configs,cluster,features,metadata-quorum,metadata-shell,verifiable-producer,console-producer,console-consumer,get-offsets,broker-api-versions,producer-perf-test,consumer-perf-test,log-dirs,consumer-groups,share-groups,console-share-consumer,streams-groups,groups,transactions,verifiable-consumer,transactional-message-copier,e2e-latency,reassign-partitions,leader-election,topics", "the tools whose cases run. Keep leader-election and topics last, because their cases stop a node. internal/cli replays the cases of storage, dump-log and server-start, which need no cluster")
)

// command returns a function that returns a tool's command line. It uses -prefix,
// $HIGHWATER_BINARY, or else a binary built from this tree.
func command(t *testing.T) func(string) []string {
	t.Helper()
	prefix := *prefixFlag
	if binary := os.Getenv("HIGHWATER_BINARY"); prefix == "" && binary != "" {
		prefix = binary + " {tool}"
	}
	if prefix == "" {
		binary := filepath.Join(t.TempDir(), "highwater")
		build := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "./cmd/highwater")
		build.Dir = tree.Path(".")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("build: %v\n%s", err, out)
		}
		prefix = binary + " {tool}"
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
	cases, err := Load(filepath.Join(tree.Path("."), "testdata", "golden", "tools", tool+".json"))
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
				if os.Getenv("CI") == "true" {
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

// alone lists the tools whose cases would interfere with others: reassign-partitions changes the
// configs of all brokers, and the cases of leader-election and topics stop a node.
var alone = map[string]bool{"reassign-partitions": true, "leader-election": true, "topics": true}

// TestTools replays the cases of all tools that are clients, using the cluster in the flags, or
// else starts three Kafka nodes. Each tool has its own file of cases and its own topics. The files
// therefore run in parallel, while the cases in a file run in order. The tools in alone run after
// the others.
func TestTools(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three JVMs and runs for minutes")
	}
	how := command(t)
	dir := t.TempDir()
	var fresh func() *Runner
	if *bootstrapFlag != "" {
		fresh = func() *Runner {
			return &Runner{Command: how, Dir: dir, Brokers: split(*bootstrapFlag), SASL: split(*saslFlag), Controllers: split(*controllersFlag)}
		}
	} else {
		if _, err := exec.LookPath("java"); err != nil {
			if os.Getenv("CI") == "true" {
				t.Fatal("no java in PATH: install a JDK 17 (and Maven, which brings Kafka's jars)")
			}
			t.Skip("no java in PATH: install a JDK 17 and Maven to run the tools against the real Kafka")
		}
		c, err := NewCluster(t.Context(), dir, filepath.Join(tree.Path("."), "testdata", "golden", "cluster"), filepath.Join(tree.Path("."), "test", "peer", "kafka"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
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

// TestCases tests that our normalisation preserves Kafka's output. Each recorded case should equal
// itself, and every regular expression in it should compile.
func TestCases(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(tree.Path("."), "testdata", "golden", "tools", "*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	total := 0
	for _, f := range files {
		cases, err := Load(f)
		if err != nil {
			t.Fatal(err)
		}
		for i := range cases {
			c := &cases[i]
			total++
			if _, err := c.rules(); err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			a, err := c.shaped(c.Exit, c.Stdout, c.Stderr)
			if err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			b, err := c.shaped(c.Exit, tidy(strings.Join(c.Stdout, "\n")+"\n", false), tidy(strings.Join(c.Stderr, "\n")+"\n", false))
			if err != nil {
				t.Errorf("%s/%s: %v", filepath.Base(f), c.Name, err)
			}
			if d := a.diff(b); d != "" && !c.Log {
				t.Errorf("%s/%s differs from itself:\n%s", filepath.Base(f), c.Name, d)
			}
		}
	}
	if total < 1000 {
		t.Errorf("%d cases, there should be more than a thousand", total)
	}
}

// TestTidy tests what tidy removes from a tool's output.
func TestTidy(t *testing.T) {
	f := func(in string, log bool, want ...string) {
		t.Helper()
		got := tidy(in, log)
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("tidy(%q) = %q, want %q", in, got, want)
		}
	}
	f("one\n[2026-01-02 03:04:05,678] WARN text (org.x.Y)\njava.lang.E: more\n\tat x\ntwo\n", false, "one", "two")
	f("[2026-01-02 03:04:05,678] ERROR text (org.x.Y)\njava.lang.E: more\n\tat x\n", true, "ERROR text", "java.lang.E: more", "{TRACE}")
	f("wrong\nOption                Description\n------     ----\n--x\n", false, "wrong", "{USAGE}")
	f("usage: kafka-x [-h]\n  more\nkafka-x: error: bad\n", false, "{USAGE}", "kafka-x: error: bad")
	f("usage: kafka-x [-h]\n  more\n", false, "{USAGE}")
	f("a\r\n  \nb", false, "a", "", "b")
}

// TestRule checks the one form of Python's look-around that the cases use, which Go doesn't
// support.
func TestRule(t *testing.T) {
	f := func(pattern, with, in, want string) {
		t.Helper()
		r, err := newRule(pattern, with)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.apply(in); got != want {
			t.Errorf("%q on %q: %q, want %q", pattern, in, got, want)
		}
	}
	const id = `(?<![\w-])[\w-]{8}[QRST][\w-][CGKOSWaeimquy26-][\w-]{10}[AQgw](?![\w-])`
	f(id, "{ID}", "TopicId: fXyJjFb7QsybYdAA1sFpLw\tx", "TopicId: {ID}\tx")
	f(id, "{ID}", "xfXyJjFb7QsybYdAA1sFpLw", "xfXyJjFb7QsybYdAA1sFpLw")
	f(id, "{ID}", "fXyJjFb7QsybYdAA1sFpLw,fXyJjFb7QsybYdAA1sFpLw", "{ID},{ID}")
	f(`(\d+) ms`, `{N} \1`, "5 ms, 6 ms", "{N} 5, {N} 6")
	f(`x`, `$1`, "x", "$1")
}
