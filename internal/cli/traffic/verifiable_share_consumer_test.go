package traffic

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
)

// startShareNode starts a node whose topic a has the records 0 to 3.
func startShareNode(t *testing.T) *clitest.Node {
	v := clitest.Start(t, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
		"group.share.min.heartbeat.interval.ms=50", "group.share.heartbeat.interval.ms=50", "group.share.assignment.interval.ms=0")
	v.Create("a")
	v.Expect(`"acked":4`, RunVerifiableProducer, "--topic", "a", "--max-messages", "4")
	return v
}

// TestVerifiableShareConsumer checks that the broker gets the printed acknowledgements.
func TestVerifiableShareConsumer(t *testing.T) {
	t.Parallel()
	v := startShareNode(t)
	f := func(want string, args ...string) {
		t.Helper()
		out := v.Expect("shutdown_complete", RunVerifiableShareConsumer, append([]string{"--topic", "a", "--group-id", "g"}, args...)...)
		var got []string
		for _, m := range regexp.MustCompile(`"offsets":(\[.*\])\}\],"success":true(?:,"ackTypeCounts":(.*))?\}`).FindAllStringSubmatch(out, -1) {
			got = append(got, m[1]+m[2])
		}
		if !slices.Contains(strings.Split(want, " or "), strings.Join(got, " ")) {
			t.Fatalf("%q printed\n%s\nwant %s", args, out, want)
		}
	}
	f(`[0,1,2,3]{"ACCEPT":1,"RENEW":2,"RELEASE":1} [2,3]{"ACCEPT":1,"RENEW":1}`, "--max-messages", "6",
		"--offset-reset-strategy", "EARLIEST", "--acknowledgement-mode", "async", "--ack-pattern", "accept, release,renew,renew,")
	// Record 1 was released, and record 2 was still renewed when the tool ended.
	f("[1,2] or [1] [2] or [2] [1]", "--max-messages", "2")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stopped := func(e *tool.Env) int {
		e.Stoppable = cancel
		return RunVerifiableShareConsumer(e)
	}
	status, out := v.Run(ctx, stopped, nil, "--topic", "a", "--group-id", "g")
	if status != 130 || !regexp.MustCompile(`^.*startup_complete.*\n.*shutdown_requested.*\n.*shutdown_complete.*\n$`).MatchString(out) {
		t.Errorf("after a signal, the tool ended with %d and printed\n%s", status, out)
	}
}
