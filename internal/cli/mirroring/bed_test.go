package mirroring

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// bed has two nodes, A and B, and the file of a flow between them.
type bed struct {
	t          *testing.T
	a, b       *side
	file, http string

	mu  sync.Mutex
	log bytes.Buffer // guarded by mu
}

type side struct {
	*clitest.Node
	client *kgo.Client
	admin  *kadm.Client
}

func newSide(t *testing.T, settings ...string) *side {
	n := clitest.Start(t, append(settings, "auto.create.topics.enable=false", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")...)
	c, err := kgo.NewClient(kgo.SeedBrokers(n.Addr), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(1000), kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must.Succeed(t, err)
	t.Cleanup(c.Close)
	return &side{n, c, kadm.NewClient(c)}
}

func newBed(t *testing.T, lines ...string) *bed { return newBedWith(t, nil, lines...) }

// newBedWith gives the node B more settings.
func newBedWith(t *testing.T, settings []string, lines ...string) *bed {
	return newBedOf(t, nil, settings, lines...)
}

// newBedOf gives both nodes more settings.
func newBedOf(t *testing.T, ofA, ofB []string, lines ...string) *bed {
	t.Parallel()
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	b := &bed{t: t, a: newSide(t, ofA...), b: newSide(t, ofB...), http: fmt.Sprintf("http://127.0.0.1:%d", ports[0])}
	text := fmt.Sprintf("clusters=A,B\nA.bootstrap.servers=%s\nB.bootstrap.servers=%s\nA->B.enabled=true\nhighwater.http.listener=%s\n", b.a.Addr, b.b.Addr, b.http)
	text += "emit.heartbeats.enabled=false\nemit.checkpoints.interval.seconds=1\nrefresh.topics.interval.seconds=1\nB.offset.flush.interval.ms=50\n"
	text += "offset.storage.partitions=2\nstatus.storage.partitions=1\n"
	for _, prefix := range strings.Split(",checkpoints.topic.,offset-syncs.topic.,offset.storage.,status.storage.,config.storage.", ",") {
		text += prefix + "replication.factor=1\n"
	}
	b.file = tooltest.WriteIn(t, t.TempDir(), "mm2.properties", text+strings.Join(lines, "\n"))
	return b
}

func (b *bed) removeLine(line string) {
	text, err := os.ReadFile(b.file)
	must.Succeed(b.t, err)
	must.Succeed(b.t, os.WriteFile(b.file, bytes.ReplaceAll(text, []byte(line), nil), 0o600))
}

func (b *bed) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.Write(p)
}

func (b *bed) logged() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.String()
}

// start runs the mirror until stop is called, or the test ends.
func (b *bed) start() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		RunMaker(&tool.Env{Args: []string{b.file}, Stdout: b, Stderr: b, Context: ctx, Stoppable: func() {}})
	})
	stop = func() { cancel(); wg.Wait() }
	b.t.Cleanup(stop)
	return stop
}

// await waits until a text has all parts.
func (b *bed) await(text func() string, parts ...string) {
	b.t.Helper()
	for _, part := range parts {
		wait.For(b.t, fmt.Sprintf("%q", part), func() error {
			if got := text(); !strings.Contains(got, part) {
				return fmt.Errorf("got:\n%s\nThe mirror logged:\n%s", got, b.logged())
			}
			return nil
		})
	}
}

func (b *bed) metrics() string {
	resp, err := http.Get(b.http + "/metrics")
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // the caller asks again
	return string(text)
}

// command returns a function that runs highwater mirror, and returns its output with single blanks.
func (b *bed) command(args string) func() string {
	return func() string {
		status, out, errs := tooltest.Call(b.t, RunMirror, append(strings.Fields(args), b.file)...)
		return fmt.Sprintf("%s exit %d", strings.Join(strings.Fields(out+errs), " "), status)
	}
}

// expect runs highwater mirror once.
func (b *bed) expect(args string, parts ...string) {
	b.t.Helper()
	got := b.command(args)()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			b.t.Fatalf("%s: no %q in:\n%s", args, part, got)
		}
	}
}

// awaitEnd waits until the first partition of a topic on B ends at an offset.
func (b *bed) awaitEnd(topic string, end int) {
	b.t.Helper()
	b.await(func() string { return b.b.end(topic) }, fmt.Sprintf("(%d)", end))
}

func (s *side) end(topic string) string {
	listed, _ := s.admin.ListEndOffsets(s.T.Context(), topic) // the topic may not exist yet
	if o, ok := listed.Lookup(topic, 0); ok {
		return fmt.Sprintf("(%d)", o.Offset)
	}
	return "no topic"
}

// serial makes records differ, even within one millisecond.
var serial atomic.Int64

// put writes a record to the partition that its key selects.
func (s *side) put(topic, key, value string) {
	s.T.Helper()
	must.Succeed(s.T, s.client.ProduceSync(s.T.Context(), &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}).FirstErr())
}

func (s *side) produce(topic string, n, size int) {
	s.T.Helper()
	s.client.PurgeTopicsFromClient(topic) // it may have been created again
	var records []*kgo.Record
	for range n {
		records = append(records, &kgo.Record{Topic: topic, Value: make([]byte, size), Headers: []kgo.RecordHeader{{Key: fmt.Sprint(serial.Add(1))}}})
	}
	must.Succeed(s.T, s.client.ProduceSync(s.T.Context(), records...).FirstErr())
}

func at(topic string, offset int64) kadm.Offsets {
	return kadm.OffsetsList{{Topic: topic, At: offset, LeaderEpoch: -1}}.Offsets()
}

func (s *side) commit(topic string, offset int64) {
	s.T.Helper()
	must.Succeed(s.T, s.admin.CommitAllOffsets(s.T.Context(), "g", at(topic, offset)))
}

func (s *side) committed(topic string) int64 {
	s.T.Helper()
	offsets, err := s.admin.FetchOffsets(s.T.Context(), "g")
	must.Succeed(s.T, err)
	o, _ := offsets.Lookup(topic, 0)
	return o.At
}

func (s *side) deleteBefore(topic string, offset int64) {
	s.T.Helper()
	_, err := s.admin.DeleteRecords(s.T.Context(), at(topic, offset))
	must.Succeed(s.T, err)
}

func (s *side) deleteTopic(topic string) {
	s.T.Helper()
	_, err := s.admin.DeleteTopic(s.T.Context(), topic)
	must.Succeed(s.T, err)
	s.Settle()
}
