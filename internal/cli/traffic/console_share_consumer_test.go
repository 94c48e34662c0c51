package traffic

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/testkit/must"
)

// queue is the topic jobs, which the share group g reads from the beginning.
type queue struct {
	*clitest.Node
	producer *kgo.Client
}

// startQueue writes some jobs in one batch.
func startQueue(t *testing.T, jobs int) queue {
	q := queue{Node: startShareNode(t)}
	q.Create("jobs")
	q.Expect("strategy_set", RunVerifiableShareConsumer, "--topic", "jobs", "--group-id", "g", "--offset-reset-strategy", "earliest", "--max-messages", "0")
	q.Settle()
	var err error
	q.producer, err = kgo.NewClient(kgo.SeedBrokers(q.Addr), kgo.DefaultProduceTopic("jobs"), kgo.ManualFlushing(), kgo.DisableClientMetrics())
	must.Succeed(t, err)
	t.Cleanup(q.producer.Close)
	q.add(jobs)
	return q
}

func (q queue) add(jobs int) {
	for range jobs {
		q.producer.Produce(q.T.Context(), kgo.StringRecord("job"), nil)
	}
	must.Succeed(q.T, q.producer.Flush(q.T.Context()))
}

var printDelivery = strings.Fields("--topic jobs --group g --formatter-property print.offset=true --formatter-property print.delivery=true")

// next checks that the next n jobs begin at an offset, and that this is their count-th delivery.
func (q queue) next(first, n, count int) {
	q.T.Helper()
	want := ""
	for i := range n {
		want += fmt.Sprintf("Offset:%d\tDelivery:%d\tjob\n", first+i, count)
	}
	q.Expect(want+fmt.Sprintf("Processed a total of %d messages", n), RunConsoleShareConsumer, append(printDelivery, "--max-messages", fmt.Sprint(n))...)
}

// runWith runs the console tool in an environment that the test has changed.
func (q queue) runWith(ctx context.Context, change func(*tool.Env), args ...string) (int, string) {
	return q.Run(ctx, func(e *tool.Env) int {
		change(e)
		return RunConsoleShareConsumer(e)
	}, nil, append(printDelivery, args...)...)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// Each job must be new to the tool that gets it, whichever tool has run before.
func TestShareToolsAcquireOnlyTheirLimit(t *testing.T) {
	t.Parallel()
	q := startQueue(t, 2000)
	q.next(0, 1, 1)
	q.next(1, 2, 1)
	q.Expect(`"count":2,"offsets":[3,4]}],"success":true`, RunVerifiableShareConsumer, "--topic", "jobs", "--group-id", "g", "--max-messages", "2")
	q.next(5, 1, 1)
	q.Expect(", 4, ", RunShareConsumerPerf, "--topic", "jobs", "--group", "g", "--num-records", "4", "--threads", "3", "--timeout", "3600000")
	q.next(10, 1, 1)
	q.Expect("total of 7 ", RunConsoleShareConsumer, "--topic", "jobs", "--group", "g", "--max-messages", "7",
		"--command-property", "max.poll.records=3", "--command-property", "share.acquire.mode=record_limit")
	q.next(18, 1100, 1)
	q.next(1118, 1, 1)
}

func TestSignalLeavesNoAcquiredRecords(t *testing.T) {
	t.Parallel()
	q := startQueue(t, 10)
	q.add(90)
	ctx, signal := context.WithCancel(t.Context())
	defer signal()
	status, out := q.runWith(ctx, func(e *tool.Env) {
		stdout := e.Stdout
		e.Stdout = writerFunc(func(p []byte) (int, error) {
			signal()
			return stdout.Write(p)
		})
	}, "--command-property", "max.poll.records=10")
	if status != 130 || !strings.Contains(out, "total of 10 ") {
		t.Fatalf("the tool ended with %d and printed\n%s", status, out)
	}
	q.next(10, 90, 1)
}

// Jobs arrive while the tool gives up. It may print them or leave them, but not use up a delivery.
func TestTimeoutLeavesNoAcquiredRecords(t *testing.T) {
	t.Parallel()
	q := startQueue(t, 1)
	_, out := q.runWith(t.Context(), func(e *tool.Env) {
		stderr, add := e.Stderr, sync.OnceFunc(func() { q.add(3) })
		e.Stderr = writerFunc(func(p []byte) (int, error) {
			add()
			return stderr.Write(p)
		})
	}, "--timeout-ms", "1500")
	printed := len(regexp.MustCompile(`Delivery:1\t`).FindAllString(out, -1))
	q.next(printed, 4-printed, 1)
}

// fullDisk takes output into its buffer, and can't write it.
type fullDisk struct{ io.Writer }

func (fullDisk) Flush() error { return syscall.ENOSPC }

func TestLostOutputIsNotAccepted(t *testing.T) {
	t.Parallel()
	q := startQueue(t, 4)
	f := func(change func(*tool.Env)) {
		t.Helper()
		if _, out := q.runWith(t.Context(), change, "--max-messages", "2"); !strings.Contains(out, "Unable to write to standard out") {
			t.Errorf("the tool printed\n%s", out)
		}
	}
	f(func(e *tool.Env) { e.Stdout = fullDisk{io.Discard} })
	q.next(0, 2, 2)
	f(func(e *tool.Env) { e.WatchOutput = func(gone func()) { gone() } })
	q.next(2, 2, 1)
}

func TestShareConsumerNamesAGroupOfAnotherType(t *testing.T) {
	t.Parallel()
	v := startShareNode(t)
	v.Expect("total of 1 ", RunConsoleConsumer, "--topic", "a", "--group", "g", "--from-beginning", "--max-messages", "1")
	v.Expect("not a share group", RunConsoleShareConsumer, "--topic", "a", "--group", "g")
}

// The markers of transactions take offsets, but neither count as records nor hold the group back.
func TestShareConsumerPassesMarkers(t *testing.T) {
	t.Parallel()
	q := startQueue(t, 0)
	c, err := kgo.NewClient(kgo.SeedBrokers(q.Addr), kgo.DefaultProduceTopic("jobs"), kgo.TransactionalID("x"), kgo.DisableClientMetrics())
	must.Succeed(t, err)
	defer c.Close()
	for range 3 {
		must.Succeed(t, c.BeginTransaction())
		must.Succeed(t, c.ProduceSync(t.Context(), kgo.StringRecord("job")).FirstErr())
		must.Succeed(t, c.EndTransaction(t.Context(), kgo.TryCommit))
	}
	q.Expect("Offset:0\tDelivery:1\tjob\nOffset:2\tDelivery:1\tjob\nProcessed", RunConsoleShareConsumer, append(printDelivery, "--max-messages", "2")...)
	q.next(4, 1, 1)
}
