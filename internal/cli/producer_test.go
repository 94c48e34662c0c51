package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/freeport"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// testNode is an in-process node for testing tools that need one.
type testNode struct {
	t    *testing.T
	addr string
	dir  string
	node *node.Node
}

const nodeProperties = `process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%[2]d
controller.quorum.voters=1@127.0.0.1:%[2]d
%s
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
`

// startTestNode starts a node. settings are like the --override arguments of kafka-server-start;
// {DIR} in them is replaced by the node's directory.
func startTestNode(t *testing.T, settings ...string) *testNode {
	t.Helper()
	ports, err := freeport.Find(2)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	text := fmt.Sprintf(nodeProperties, ports[0], ports[1], config.FormatProperty("log.dirs", filepath.Join(dir, "data")))
	if status, out, errs := call(t, runStorage, "format", "-t", "test-cluster-AAAAAAAAA", "-c", writeIn(t, dir, "server.properties", text)); status != 0 {
		t.Fatal(out, errs)
	}
	p, err := config.ParseProperties([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		p.Set(key, strings.ReplaceAll(value, "{DIR}", dir))
	}
	c, err := config.NewBroker(p)
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range c.LogDirs[1:] {
		meta, err := storage.ReadMeta(osfs.New(""), c.LogDirs[0])
		meta.DirectoryID = kafka.UUID{0: 7, 15: byte(i)}
		if err = errors.Join(err, os.Mkdir(d, 0o755), storage.WriteMeta(osfs.New(""), d, meta)); err != nil {
			t.Fatal(err)
		}
	}
	n, err := node.Start(t.Context(), node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	v := &testNode{t: t, addr: fmt.Sprintf("127.0.0.1:%d", ports[0]), dir: filepath.Join(dir, "data"), node: n}
	t.Cleanup(v.stop)
	return v
}

// stop stops the node. The end of the test does so too.
func (v *testNode) stop() {
	if v.node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := v.node.Stop(ctx); err != nil {
		v.t.Error(err)
	}
	v.node = nil
}

// tool runs a tool against the node and returns everything it printed.
func (v *testNode) tool(ctx context.Context, run func(*Env) int, stdin io.Reader, args ...string) (status int, printed string) {
	v.t.Helper()
	w := new(lockedBuffer)
	e := &Env{Name: "kafka-test", Args: append([]string{"--bootstrap-server", v.addr}, args...), Stdin: stdin, Stdout: w, Stderr: w, Context: ctx, Stoppable: func() {}}
	status = e.run(run)
	w.mu.Lock()
	defer w.mu.Unlock()
	return status, w.text.String()
}

type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// create creates a topic with the default numbers of partitions and replicas. configs have the form
// key=value.
func (v *testNode) create(topic string, configs ...string) {
	v.t.Helper()
	a, err := newAdmin(v.t.Context(), io.Discard, []Property{{"bootstrap.servers", v.addr}})
	if err != nil {
		v.t.Fatal(err)
	}
	defer a.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		req.Topics[0].Configs = append(req.Topics[0].Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	resp, err := a.controller("createTopics", req)
	if err != nil || resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode != 0 {
		v.t.Fatalf("create %s: %v, %+v", topic, err, resp)
	}
}

// batches reads the log of a topic's partition 0.
func (v *testNode) batches(topic string) (values []string, sizes []int) {
	v.t.Helper()
	b, err := os.ReadFile(filepath.Join(v.dir, topic+"-0", "00000000000000000000.log"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the node creates the log after it has responded
		v.t.Fatal(err)
	}
	for len(b) > 0 {
		batch := record.Batch(b)
		batch = batch[:batch.Size()]
		b = b[len(batch):]
		sizes = append(sizes, len(batch))
		for r, err := range batch.All() {
			if err != nil {
				v.t.Fatal(err)
			}
			values = append(values, string(r.Value))
		}
	}
	return values, sizes
}

func numbers(n int) (text string, list []string) {
	for i := range n {
		list = append(list, fmt.Sprint(i))
	}
	return strings.Join(list, "\n") + "\n", list
}

// TestProducerBatches verifies that batch.size limits a batch but not a single record, and that a
// batch is split if the topic's limit is lower.
func TestProducerBatches(t *testing.T) {
	v := startTestNode(t)
	text, list := numbers(5000)
	f := func(topic string, most int, config string, args ...string) {
		t.Helper()
		v.create(topic, config)
		long := strings.Repeat("x", 900)
		status, out := v.tool(t.Context(), runConsoleProducer, strings.NewReader(text+long+"\nend\n"), append(args, "--topic", topic)...)
		if status != 0 || out != "" {
			t.Errorf("%s: status %d, printed %.500s", topic, status, out)
		}
		values, sizes := v.batches(topic)
		if strings.Join(values, " ") != strings.Join(list, " ")+" "+long+" end" {
			t.Errorf("%s has %d records, or others than were sent", topic, len(values))
		}
		if got := slices.Max(sizes); got > most || got < most/3 {
			t.Errorf("%s: the largest batch has %d bytes, and %d are allowed", topic, got, most)
		}
	}
	f("plain", 16384, "max.message.bytes=1048588")
	f("size", 4000, "max.message.bytes=1048588", "--batch-size", "4000")
	f("property", 3000, "max.message.bytes=1048588", "--command-property", "batch.size=3000")
	f("small-batches", 1000, "max.message.bytes=1048588", "--batch-size", "100") // the long record is alone
	f("split", 1000, "max.message.bytes=1000")
	f("split-acks-1", 1000, "max.message.bytes=1000", "--request-required-acks", "1")

	// Only the record that is itself too large should fail.
	v.create("one", "max.message.bytes=1000")
	status, out := v.tool(t.Context(), runConsoleProducer, strings.NewReader("a\n"+strings.Repeat("x", 1000)+"\nb\n"), "--topic", "one")
	if values, _ := v.batches("one"); status != 0 || strings.Join(values, " ") != "a b" || strings.Count(out, "RecordTooLargeException") != 1 {
		t.Errorf("status %d, records %q, printed %s", status, values, out)
	}
	for _, acks := range []string{"0", "1", "all"} {
		for _, codec := range []string{"none", "gzip", "zstd"} {
			topic := "codec-" + acks + codec
			v.create(topic)
			status, out := v.tool(t.Context(), runConsoleProducer, strings.NewReader(text), "--topic", topic, "--request-required-acks", acks, "--compression-codec", codec)
			var values []string
			for range 100 {
				if values, _ = v.batches(topic); len(values) == len(list) {
					break
				}
				time.Sleep(10 * time.Millisecond) // with acks=0 the tool may exit before the node has written the records
			}
			if status != 0 || out != "" || !slices.Equal(values, list) {
				t.Errorf("%s: status %d, %d records, printed %.500s", topic, status, len(values), out)
			}
		}
	}
}

// TestProducerWithoutNode verifies that a producer ends when its node is gone: after
// delivery.timeout.ms, or soon after a signal.
func TestProducerWithoutNode(t *testing.T) {
	f := func(want string, signal, sync bool, props ...Property) {
		t.Helper()
		v := startTestNode(t)
		v.create("x")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		in, w := io.Pipe()
		defer in.Close()
		var out bytes.Buffer
		e := &Env{Stdin: in, Stdout: io.Discard, Stderr: &out, Context: ctx, Stoppable: func() {}}
		p, err := newProducer(e.Stderr, append(props, Property{"bootstrap.servers", v.addr}, Property{"linger.ms", "0"}))
		if err != nil {
			t.Fatal(err)
		}
		p.patience = 100 * time.Millisecond
		lr, err := newLineReader("x", nil)
		if err != nil {
			t.Fatal(err)
		}
		acked := make(chan error, 1)
		p.send(ctx, &kgo.Record{Topic: "x", Value: []byte("before")}, func(_ *kgo.Record, err error) { acked <- err })
		if err := <-acked; err != nil {
			t.Fatal(err)
		}
		v.stop()
		go func() { // ends with the last write
			fmt.Fprintln(w, "after")
			if !signal {
				w.Close()
				return
			}
			w.Write(nil) //nolint:errcheck // it returns once the tool has consumed the line and reads on
			cancel()
		}()
		began := time.Now()
		err = produceLines(e, p, lr, sync)
		if took := time.Since(began); took > 5*time.Second || (err != nil) != (signal || sync) || !strings.Contains(out.String()+fmt.Sprint(err), want) {
			t.Errorf("ended after %v with %v and printed %s\nwant %s", took, err, out.String(), want)
		}
	}
	short := []Property{{"request.timeout.ms", "200"}, {"delivery.timeout.ms", "700"}}
	f("TimeoutException: Expiring 1 record(s) for x-0:", false, false, short...)
	f("TimeoutException: Expiring 1 record(s) for x-0:", false, true, short...)
	f("KafkaException: Producer is closed forcefully.", true, false)
	f("exit status 130", true, true)
}

// image returns the metadata that the node has applied.
func (v *testNode) image() *metadata.Image { return v.node.Image() }
