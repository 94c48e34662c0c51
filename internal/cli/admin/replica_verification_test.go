package admin

import (
	"bufio"
	"context"
	"io"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestVerificationWarnsAboutUnreadableReplicas deletes one of two topics while the tool runs.
func TestVerificationWarnsAboutUnreadableReplicas(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("kept")
	v.Create("deleted")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		args := []string{"--broker-list", v.Addr, "--report-interval-ms", "0", "--max-wait-ms", "10"}
		RunReplicaVerification(&tool.Env{Name: "kafka-test", Args: args, Stdout: w, Stderr: w, Context: ctx, Stoppable: func() {}})
	}()
	lines := bufio.NewScanner(r)
	defer func() {
		cancel()
		for lines.Scan() { // until the tool has ended
		}
	}()
	until := func(want string) (printed string) {
		t.Helper()
		for lines.Scan() {
			printed += lines.Text() + "\n"
			if strings.Contains(lines.Text(), want) {
				return printed
			}
		}
		t.Fatalf("want %q in:\n%s", want, printed)
		return ""
	}
	// A warning follows its report, so two reports enclose it.
	const report = "among 2 partitions"
	if out := until(report) + until(report); strings.Contains(out, "leaves out") {
		t.Errorf("all replicas can be read, but the tool printed:\n%s", out)
	}
	if status, out := v.Run(ctx, RunTopics, nil, "--delete", "--topic", "deleted"); status != 0 {
		t.Fatal(out)
	}
	until("Replica 1 of deleted-0 can't be read")
	until(report)
	for range 2 { // every report has the warning, not only the first
		if out := until(report); !strings.Contains(out, "WARN This report leaves out 1 replica that can't be read.") {
			t.Fatalf("no warning in:\n%s", out)
		}
	}
}

// A replica that is only behind is part of the report, as lag.
func TestCountUnreadable(t *testing.T) {
	f := func(code int16, want int) {
		t.Helper()
		if got := countUnreadable(map[replicaKey]int16{{broker: 1}: code, {broker: 2}: code}); got != want {
			t.Errorf("error code %d: got %d, want %d", code, got, want)
		}
	}
	f(0, 0)
	f(kerr.OffsetNotAvailable.Code, 0)
	f(kerr.NetworkException.Code, 2)
}
