package traffic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// readBatches reads the log of a topic's partition 0.
func readBatches(v *clitest.Node, topic string) (values []string, sizes []int) {
	v.T.Helper()
	b, err := os.ReadFile(filepath.Join(v.Dir, topic+"-0", "00000000000000000000.log"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the node creates the log after it has responded
		v.T.Fatal(err)
	}
	for len(b) > 0 {
		batch, _, _ := record.Next(b)
		if batch == nil {
			break // the node is still writing it
		}
		b = b[len(batch):]
		sizes = append(sizes, len(batch))
		for r, err := range batch.All() {
			if err != nil {
				v.T.Fatal(err)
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
	t.Parallel()
	v := clitest.Start(t)
	text, list := numbers(5000)
	f := func(topic string, most int, config string, args ...string) {
		t.Helper()
		v.Create(topic, config)
		long := strings.Repeat("x", 900)
		status, out := v.Run(t.Context(), RunConsoleProducer, strings.NewReader(text+long+"\nend\n"), append(args, "--topic", topic)...)
		if status != 0 || out != "" {
			t.Errorf("%s: status %d, printed %.500s", topic, status, out)
		}
		values, sizes := readBatches(v, topic)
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
	v.Create("one", "max.message.bytes=1000")
	status, out := v.Run(t.Context(), RunConsoleProducer, strings.NewReader("a\n"+strings.Repeat("x", 1000)+"\nb\n"), "--topic", "one")
	if values, _ := readBatches(v, "one"); status != 0 || strings.Join(values, " ") != "a b" || strings.Count(out, "RecordTooLargeException") != 1 {
		t.Errorf("status %d, records %q, printed %s", status, values, out)
	}
	for _, acks := range []string{"0", "1", "all"} {
		for _, codec := range []string{"none", "gzip", "zstd"} {
			topic := "codec-" + acks + codec
			v.Create(topic)
			status, out := v.Run(t.Context(), RunConsoleProducer, strings.NewReader(text), "--topic", topic, "--request-required-acks", acks, "--compression-codec", codec)
			var values []string
			// With acks=0, the tool may exit before the node has written the records.
			wait.Until(t, "the records of "+topic, func() bool {
				values, _ = readBatches(v, topic)
				return status != 0 || len(values) >= len(list)
			})
			if status != 0 || out != "" || !slices.Equal(values, list) {
				t.Errorf("%s: status %d, %d records, printed %.500s", topic, status, len(values), out)
			}
		}
	}
}

// TestProducerWithoutNode verifies that a producer ends when its node is gone: after
// delivery.timeout.ms, or soon after a signal.
func TestProducerWithoutNode(t *testing.T) {
	t.Parallel()
	f := func(want string, signal, sync bool, props ...client.Property) {
		t.Helper()
		v := clitest.Start(t)
		v.Create("x")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		in, w := io.Pipe()
		defer in.Close()
		var out bytes.Buffer
		e := &tool.Env{Stdin: in, Stdout: io.Discard, Stderr: &out, Context: ctx, Stoppable: func() {}}
		p, err := client.NewProducer(e.Stderr, append(props, client.Property{Key: "bootstrap.servers", Value: v.Addr}, client.Property{Key: "linger.ms", Value: "0"}))
		if err != nil {
			t.Fatal(err)
		}
		p.Patience = 100 * time.Millisecond
		lr, err := newLineReader("x", nil)
		if err != nil {
			t.Fatal(err)
		}
		acked := make(chan error, 1)
		p.Send(ctx, &kgo.Record{Topic: "x", Value: []byte("before")}, func(_ *kgo.Record, err error) { acked <- err })
		if err := <-acked; err != nil {
			t.Fatal(err)
		}
		v.Stop()
		go func() { // ends with the last write
			fmt.Fprintln(w, "after")
			if !signal {
				w.Close()
				return
			}
			w.Write(nil) //nolint:errcheck // it returns once the tool has consumed the line and reads on
			cancel()
		}()
		err = produceLines(e, p, lr, sync)
		if (err != nil) != (signal || sync) || !strings.Contains(out.String()+fmt.Sprint(err), want) {
			t.Errorf("ended with %v and printed %s\nwant %s", err, out.String(), want)
		}
	}
	short := []client.Property{{Key: "request.timeout.ms", Value: "200"}, {Key: "delivery.timeout.ms", Value: "700"}}
	f("TimeoutException: Expiring 1 record(s) for x-0:", false, false, short...)
	f("TimeoutException: Expiring 1 record(s) for x-0:", false, true, short...)
	long := client.Property{Key: "delivery.timeout.ms", Value: "3600000"}
	f("KafkaException: Producer is closed forcefully.", true, false, long)
	f("exit status 130", true, true, long)
}

// TestLineReader verifies how lines are parsed into records, and which lines are rejected.
func TestLineReader(t *testing.T) {
	f := func(line string, want string, props ...string) {
		t.Helper()
		r, err := newLineReader("t", tool.ParseKeyValueArgs(props))
		got := ""
		if err == nil {
			var rec *kgo.Record
			if rec, err = r.record(line); err == nil {
				text := func(b []byte) string {
					if b == nil {
						return "null"
					}
					return string(b)
				}
				for _, h := range rec.Headers {
					got += h.Key + "=" + text(h.Value) + ","
				}
				got += "|" + text(rec.Key) + "|" + text(rec.Value)
			}
		}
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q %q: %q, want %q", line, props, got, want)
		}
	}
	f("a\tb", "|null|a\tb")
	f("", "|null|")
	f("a\tb", "|a|b", "parse.key=true")
	f("a:b:c", "|a|b:c", "parse.key=true", "key.separator=:")
	f("x:1,y:\tk\tv", "x=1,y=,|k|v", "parse.key=true", "parse.headers=true")
	f("N\tN\tN", "|null|null", "parse.key=true", "parse.headers=true", "null.marker=N")
	f("x:N\tv", "x=null,|null|v", "parse.headers=true", "null.marker=N")
	f("nothing", "No key separator found on line number 1: 'nothing'", "parse.key=true")
	f("nothing", "|null|nothing", "parse.key=true", "ignore.error=true")
	f("nothing", "No headers delimiter found on line number 1: 'nothing'", "parse.headers=true")
	f("x\tv", "No header key separator found in pair 'x' on line number 1", "parse.headers=true")
	f("x\tv", "x=null,|null|v", "parse.headers=true", "ignore.error=true")
	f("N:1\tv", "Header keys should not be equal to the null marker 'N' as they can't be null", "parse.headers=true", "null.marker=N")
	f("", "headers.delimiter and headers.separator may not be equal", "headers.separator=\t")
	f("", "null.marker and key.separator may not be equal", "null.marker=\t")
	var got []string
	if err := lines(strings.NewReader("a\rb\r\nc\n\nd"), func(l string) bool { got = append(got, l); return true }); err != nil || strings.Join(got, "|") != "a|b|c||d" {
		t.Errorf("%q, %v", got, err)
	}
}
