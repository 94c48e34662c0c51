package traffic

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// A consumer should name the topics that don't exist, because it waits for them indefinitely.
func TestMissingTopicIsNamed(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "auto.create.topics.enable=false")
	v.Create("there")
	f := func(topic string, want bool) {
		t.Helper()
		_, out := v.Run(t.Context(), RunConsoleConsumer, nil, "--topic", topic, "--timeout-ms", "200")
		if got := strings.Contains(out, "Waiting for topics that do not exist: {"+topic+"=UNKNOWN_TOPIC_OR_PARTITION}"); got != want {
			t.Errorf("%s: warned %t, want %t\n%s", topic, got, want, out)
		}
	}
	f("there", false)
	f("mistyped", true)
}

// TestDamagedBatch verifies that the consumer reports the partition with the corrupt batch and
// exits.
func TestDamagedBatch(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	large := "hello" + strings.Repeat(".", 40_000) // a small record would be served from memory
	if status, out := v.Run(t.Context(), RunConsoleProducer, strings.NewReader(large), "--topic", "a"); status != 0 {
		t.Fatal(out)
	}
	name := filepath.Join(v.Dir, "a-0", "00000000000000000000.log")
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
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	_, out := v.Run(ctx, RunConsoleConsumer, nil, "--topic", "a", "--from-beginning")
	if ctx.Err() != nil || !strings.Contains(out, "a-0") || !strings.Contains(out, "please seek past the record") {
		t.Errorf("printed %s", out)
	}
}

// TestNoOffsetReset reads with auto.offset.reset=none in a group without a commit.
func TestNoOffsetReset(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	v.Expect("", RunVerifiableProducer, "--topic", "a", "--max-messages", "3")
	for _, protocol := range []string{"classic", "consumer"} {
		args := []string{"--topic", "a", "--group", protocol, "--timeout-ms", fmt.Sprint(wait.Patience.Milliseconds()), "--command-property", "group.protocol=" + protocol}
		v.Expect("NoOffsetForPartitionException: Undefined offset with no reset policy for partitions: [a-0]", RunConsoleConsumer, append(args, "--command-property", "auto.offset.reset=none")...)
		v.Expect("total of 3 messages", RunConsoleConsumer, append(args, "--from-beginning", "--max-messages", "3")...)
	}
}

// firstWrite calls a function when something is written.
type firstWrite func()

func (f firstWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

// Records are printed before the consumer waits again, also if a marker follows them.
func TestPrintsBeforeMarker(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	v.Create("a")
	v.Expect("", RunProducerPerf, "--topic", "a", "--num-records", "3", "--record-size", "5", "--throughput", "-1", "--transactional-id", "t")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	args := []string{"--bootstrap-server", v.Addr, "--topic", "a", "--from-beginning", "--group", "g", "--isolation-level", "read_committed"}
	e := &tool.Env{Name: "kafka-test", Args: args, Stdout: firstWrite(cancel), Stderr: io.Discard, Context: ctx, Stoppable: func() {}}
	e.Run(RunConsoleConsumer)
	if ctx.Err() != context.Canceled {
		t.Error("nothing was printed until the consumer ended")
	}
}

// The group's next consumer begins with the first record that hasn't left the process.
func TestCommitsOnlyWhatWasWritten(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t, "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "transaction.state.log.num.partitions=1")
	v.Create("a")
	// The markers have the offsets 3 and 1004.
	for _, n := range []string{"3", "1000"} {
		v.Expect("", RunProducerPerf, "--topic", "a", "--num-records", n, "--record-size", "5", "--throughput", "-1", "--transactional-id", "t", "--transaction-duration-ms", "600000")
	}
	f := func(group string, most int, output func(io.Writer) io.Writer, wantNext int) {
		t.Helper()
		args := []string{"--topic", "a", "--from-beginning", "--group", group, "--formatter-property", "print.offset=true", "--max-messages"}
		_, out := v.Run(t.Context(), func(e *tool.Env) int {
			e.Stdout = output(e.Stdout)
			return RunConsoleConsumer(e)
		}, nil, append(args, fmt.Sprint(most))...)
		if failed := strings.Contains(out, outputFailed); failed != (wantNext < most) {
			t.Errorf("%s: reported a failed output: %t", group, failed)
		}
		ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
		defer cancel()
		if _, out := v.Run(ctx, RunConsoleConsumer, nil, append(args, "1")...); !strings.Contains(out, fmt.Sprintf("Offset:%d\t", wantNext)) {
			t.Errorf("%s: want offset %d next, got\n%s", group, wantNext, out)
		}
	}
	full := func(w io.Writer) io.Writer { return fullDisk{w} }
	buffered := func(room int) func(io.Writer) io.Writer {
		return func(io.Writer) io.Writer {
			return bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
				room -= bytes.Count(p, []byte("\n"))
				if room < 0 {
					return 0, syscall.EPIPE
				}
				return len(p), nil
			}), 64)
		}
	}
	f("limit", 2, buffered(2), 2)
	f("limit-after-marker", 5, buffered(5), 6)
	f("full", 2, full, 0)
	f("full-with-marker", 5, full, 0)
	f("closed", 900, buffered(1), 0)
	f("closed-later", 900, buffered(700), recordsPerFlush)
}
