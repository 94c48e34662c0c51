package cli

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/record"
)

func TestUnknownTool(t *testing.T) {
	f := func(word, want string) {
		t.Helper()
		if got := unknownTool(word); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f("topcs", `unknown tool "topcs"; did you mean topics?`)
	f("kafka-topic.sh", `unknown tool "kafka-topic.sh"; did you mean topics?`)
	f("reassign-partitions", "kafka-reassign-partitions is not part of this version")
	f("kafka-mirror-maker.sh", "kafka-mirror-maker is not part of this version")
	f("x", "unknown tool \"x\"; `highwater help` lists them")
	if _, out, errs := call(t, runHelp, "run-class"); !strings.Contains(out+errs, "USAGE") {
		t.Errorf("help run-class: %s%s", out, errs)
	}
	if _, out, _ := call(t, runStorage, "version-mapping", "--release-version", "3.9"); !strings.HasPrefix(out, "metadata.version=21 (3.9)\n") {
		t.Errorf("version-mapping: %s", out)
	}
}

// TestRefusals verifies that tools immediately reject requests that can't succeed.
func TestRefusals(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	f := func(want string, tool func(*Env) int, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		if _, out := v.tool(ctx, tool, nil, args...); !strings.Contains(out, want) || time.Since(began) > 5*time.Second {
			t.Errorf("%.80q printed after %v: %.500s\nwant %s", args, time.Since(began), out, want)
		}
	}
	long := "follower.replication.throttled.replicas=" + strings.Repeat("1:1,", 8192)
	tooLong := "The value of follower.replication.throttled.replicas has 32768 bytes, but the maximum is 32767."
	f(tooLong, runConfigs, "--alter", "--topic", "a", "--add-config", strings.Replace(long, "=", "=[", 1)+"]")
	f(tooLong, runTopics, "--create", "--topic", "b", "--config", long)

	// An unknown partition should not prevent results for the others.
	file := filepath.Join(t.TempDir(), "offsets.json")
	if err := os.WriteFile(file, []byte(`{"partitions":[{"topic":"nobody","partition":0,"offset":0},{"topic":"a","partition":0,"offset":0}]}`), 0o666); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, out := v.tool(ctx, runDeleteRecords, nil, "--offset-json-file", file)
	if a, b := strings.Index(out, "partition: a-0\tlow_watermark: 0"), strings.Index(out, "partition: nobody-0\terror: "); a < 0 || b < a {
		t.Errorf("delete-records printed %s", out)
	}
}

// TestConsumerGroup reads a topic with a console-consumer in a group. consumer-groups should then
// show the committed offsets.
func TestConsumerGroup(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	f := func(want string, tool func(*Env) int, in string, args ...string) {
		t.Helper()
		if status, out := v.tool(t.Context(), tool, strings.NewReader(in), args...); status != 0 || !strings.Contains(out, want) {
			t.Fatalf("%q ended with %d and printed\n%s\nwant %s", args, status, out, want)
		}
	}
	f("", runConsoleProducer, "one\ntwo\nthree\n", "--topic", "a")
	f("one\ntwo\n", runConsoleConsumer, "", "--topic", "a", "--group", "g", "--from-beginning", "--max-messages", "2")
	f("g               a               0          2               3               1 ", runConsumerGroups, "", "--describe", "--group", "g")
	f("three\n", runConsoleConsumer, "", "--topic", "a", "--group", "g", "--from-beginning", "--max-messages", "1")
	f("('g') was successful.", runConsumerGroups, "", "--delete", "--group", "g")
}

// TestDamagedBatch verifies that the consumer reports the partition with the corrupt batch and
// exits.
func TestDamagedBatch(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	if status, out := v.tool(t.Context(), runConsoleProducer, strings.NewReader("hello\n"), "--topic", "a"); status != 0 {
		t.Fatal(out)
	}
	name := filepath.Join(v.dir, "a-0", "00000000000000000000.log")
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	i := bytes.Index(b, []byte("hello"))
	if i < record.HeaderSize {
		t.Fatal("the record is not in the log")
	}
	b[i]++
	if err := os.WriteFile(name, b, 0o666); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, out := v.tool(ctx, runConsoleConsumer, nil, "--topic", "a", "--from-beginning")
	if ctx.Err() != nil || !strings.Contains(out, "a-0") || !strings.Contains(out, "please seek past the record") {
		t.Errorf("printed %s", out)
	}
}
