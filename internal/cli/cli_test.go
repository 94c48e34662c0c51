package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// call runs a tool in this process.
func call(t *testing.T, run func(*Env) int, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	status = run(&Env{Name: "kafka-test", Args: args, Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Context: ctx, Stoppable: func() {}})
	return status, out.String(), errs.String()
}

// TestTools verifies that every tool supports --help without a cluster and that Kafka's tools also
// support --version. Every form of a tool's name should be accepted.
func TestTools(t *testing.T) {
	seen := map[string]bool{}
	for _, tool := range tools() {
		if seen[tool.Name] || tool.Summary == "" || tool.Run == nil {
			t.Errorf("tool %q is there twice or incomplete", tool.Name)
		}
		seen[tool.Name] = true
		if tool.Own {
			continue
		}
		for _, argv := range [][]string{{"kafka-" + tool.Name + ".sh", "x"}, {"/opt/bin/kafka-" + tool.Name, "x"}, {"highwater", tool.Name, "x"}, {"/bin/highwater", "kafka-" + tool.Name + ".sh", "x"}} {
			got, args := find(argv)
			if got == nil || got.Name != tool.Name || len(args) != 1 || args[0] != "x" {
				t.Errorf("%q is not %s", argv, tool.Name)
			}
		}
		status, out, errs := call(t, tool.Run, "--help")
		if out+errs == "" || status > 1 {
			t.Errorf("%s --help: %d, %q", tool.Name, status, out+errs)
		}
	}
	if got, _ := find([]string{"highwater", "--help"}); got == nil || got.Name != "help" {
		t.Error("highwater --help")
	}
	if got, _ := find([]string{"kafka-help"}); got == nil || got.Name != "help" {
		t.Error("a name that is no tool's shows help")
	}
}

// TestLinks verifies that links are created, that a second run replaces them, and that other files
// are never replaced.
func TestLinks(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		if status, _, errs := call(t, runLinks, dir); status != 0 {
			t.Fatal(errs)
		}
	}
	if target, err := os.Readlink(filepath.Join(dir, "kafka-topics.sh")); err != nil || !filepath.IsAbs(target) {
		t.Errorf("kafka-topics.sh: %q, %v", target, err)
	}
	if _, err := os.Lstat(filepath.Join(dir, "kafka-links")); err == nil {
		t.Error("our own commands get no Kafka name")
	}
	path := filepath.Join(dir, "kafka-configs")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("mine"), 0o666); err != nil {
		t.Fatal(err)
	}
	last := filepath.Join(dir, "kafka-server-stop.sh")
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	if status, _, errs := call(t, runLinks, dir); status != 1 || !strings.Contains(errs, "kafka-configs exists and is not a link") {
		t.Errorf("%d, %q", status, errs)
	}
	if _, err := os.Lstat(last); err != nil {
		t.Errorf("the links after the file are not made: %v", err)
	}
}

// TestReadProperties checks the order of keys and that errors match those of Kafka's tools.
func TestReadProperties(t *testing.T) {
	file := filepath.Join(t.TempDir(), "client.properties")
	f := func(text string, want ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o666); err != nil {
			t.Fatal(err)
		}
		list, err := ReadProperties(file)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		}
		var got []string
		for _, p := range list {
			got = append(got, p.Key, p.Value)
		}
		if strings.Join(got, "|") != strings.Join(want, "|") {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
	f("z=1\na: 2\r\nz 3\n# x=y\n", "z", "3", "a", "2")
	f("a=b\\\n\nc=1", "a", "b", "c", "1")
	f("\ufeffssl.truststore.location=/home/jörg/ca.pem\r\n", "ssl.truststore.location", "/home/jörg/ca.pem")
	f("sasl.jaas.config=x required username=\"u\";", "sasl.jaas.config", `x required username="u";`)
	if err := os.WriteFile(file, []byte(`a=\u00`), 0o666); err != nil {
		t.Fatal(err)
	}
	for name, class := range map[string]string{file: "java.lang.IllegalArgumentException", file + ".none": "java.nio.file.NoSuchFileException"} {
		var e *JavaError
		if _, err := ReadProperties(name); !errors.As(err, &e) || e.Class != class {
			t.Errorf("%s: %v instead of %s", name, err, class)
		}
	}
}

// TestUmlautDirs verifies that non-ASCII characters in a UTF-8 file name the expected directory. A
// directory created by Kafka from the same file should still be found.
func TestUmlautDirs(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "jörg")
	file := filepath.Join(dir, "server.properties")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := prepareDev(dir, file, port); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	check := func(want string, warnings int) {
		t.Helper()
		for name, read := range map[string]func() (*config.Broker, error){
			"start": func() (*config.Broker, error) { return serverConfig(file, nil) }, "storage": func() (*config.Broker, error) { return storageConfig(file) },
		} {
			c, err := read()
			if err != nil {
				t.Fatal(err)
			}
			if len(c.LogDirs) != 1 || c.LogDirs[0] != want || name == "start" && len(c.Warnings) != warnings {
				t.Errorf("%s: log.dirs are %q, with the warnings %q", name, c.LogDirs, c.Warnings)
			}
		}
	}
	check(data, 0)
	if _, err := os.Stat(data + "/meta.properties"); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if i := bytes.IndexFunc(text, func(r rune) bool { return r > '~' }); i >= 0 {
		t.Errorf("Kafka reads this file differently:\n%s", text)
	}
	// Users write the same directory name in UTF-8.
	text = regexp.MustCompile("(?m)^log.dirs=.*").ReplaceAllLiteral(text, []byte("log.dirs="+data))
	if err := os.WriteFile(file, text, 0o666); err != nil {
		t.Fatal(err)
	}
	check(data, 0)
	// Kafka reads a different name from this file and formats the directory of that name.
	kafkas := strings.Replace(data, "ö", "Ã¶", 1)
	if err := errors.Join(os.MkdirAll(filepath.Dir(kafkas), 0o777), os.Rename(data, kafkas)); err != nil {
		t.Fatal(err)
	}
	check(kafkas, 1)
}

// TestClientConfig verifies which properties are rejected. The messages are Kafka's.
func TestClientConfig(t *testing.T) {
	f := func(kind clientconf.Kind, key, value, want string) {
		t.Helper()
		_, err := newClientConfig(kind, []Property{{key, value}})
		got := ""
		if err != nil {
			got = javaLine(err)
		}
		if want != "" {
			want = "org.apache.kafka.common.config.ConfigException: Invalid value " + value + " for configuration " + key + ": " + want
		}
		if got != want {
			t.Errorf("%s %s=%s: %q, want %q", kind, key, value, got, want)
		}
	}
	f(clientconf.Producer, "no.such.key", "x", "")
	f(clientconf.Producer, "linger.ms", "soon", "Not a number of type LONG")
	f(clientconf.Producer, "linger.ms", "-1", "Value must be at least 0")
	f(clientconf.Producer, "batch.size", "99999999999", "Not a number of type INT")
	f(clientconf.Producer, "acks", "7", "String must be one of: all, -1, 0, 1")
	f(clientconf.Producer, "compression.type", "rar", "String must be one of: none, gzip, snappy, lz4, zstd")
	f(clientconf.Producer, "compression.gzip.level", "-1", "")
	f(clientconf.Producer, "compression.gzip.level", "10", "Value must be no more than 9")
	f(clientconf.Producer, "enable.idempotence", "yes", "Expected value to be either true or false")
	f(clientconf.Producer, "security.protocol", "tls", "String must be one of (case insensitive): SASL_SSL, PLAINTEXT, SSL, SASL_PLAINTEXT")
	f(clientconf.Consumer, "isolation.level", "serial", "String must be one of: read_committed, read_uncommitted")
	f(clientconf.Consumer, "auto.offset.reset", "by_duration:PT1H30M", "")
	f(clientconf.Consumer, "auto.offset.reset", "LATEST", "")
	for _, r := range fixture.Table(t, "tables/errors.tsv") {
		if r["code"] == "41" && classOf(41) != r["exception"] {
			t.Errorf("41 is %s, not %s: run gentables", classOf(41), r["exception"])
		}
	}
}

// TestLineReader verifies how lines are parsed into records, and which lines are rejected.
func TestLineReader(t *testing.T) {
	f := func(line string, want string, props ...string) {
		t.Helper()
		r, err := newLineReader("t", parseKeyValueArgs(props))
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

// TestFormatter checks the formatting of records.
func TestFormatter(t *testing.T) {
	rec := &kgo.Record{Topic: "t", Partition: 3, Offset: 5, Key: []byte("k"), Value: []byte("v"), Timestamp: time.UnixMilli(77), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "i"}}}
	f := func(r *kgo.Record, want string, props ...string) {
		t.Helper()
		form, err := newFormatter("org.apache.kafka.tools.consumer.DefaultMessageFormatter", parseKeyValueArgs(props), newLog(io.Discard))
		if err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		got := ""
		if err := form(&b, r); err != nil {
			got = err.Error()
		} else {
			got = b.String()
		}
		if got != want {
			t.Errorf("%q: %q, want %q", props, got, want)
		}
	}
	f(rec, "v\n")
	f(rec, "k\tv\n", "print.key=true")
	f(rec, "CreateTime:77\tPartition:3\tOffset:5\tDelivery:NOT_PRESENT\tEpoch:NOT_PRESENT\th:1,i:null\tk\tv\n", "print.key=true", "print.timestamp=true", "print.partition=TRUE", "print.offset=true", "print.headers=true", "print.delivery=true", "print.epoch=true")
	f(rec, "Offset:5!", "print.value=false", "print.offset=true", "line.separator=!")
	f(&kgo.Record{}, "NO_HEADERS;-;-\n", "print.headers=true", "print.key=true", "key.separator=;", "null.literal=-")
	f(&kgo.Record{Value: []byte{0, 0, 1, 0}}, "256\n", "value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer")
	f(&kgo.Record{Value: []byte{1}}, "Size of data received by LongDeserializer is not 8", "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer")
	f(&kgo.Record{Value: binary.BigEndian.AppendUint64(nil, 0x4170000000000000)}, "1.6777216E7\n", "value.deserializer=org.apache.kafka.common.serialization.DoubleDeserializer")
	f(&kgo.Record{Value: []byte("a\x01b")}, "a\\x01b\n", "value.deserializer=org.apache.kafka.common.serialization.BytesDeserializer")
	f(&kgo.Record{Value: []byte("v")}, "v\n", "value.deserializer=no.such.Class")
	if _, err := newFormatter("no.such.Formatter", nil, nil); err == nil || err.Error() != "no.such.Formatter" {
		t.Errorf("%v", err)
	}
}

// TestSplitOutside verifies how the value of --add-config is split.
func TestSplitOutside(t *testing.T) {
	if got := splitOutside("a=1,b=[x,y],c=[z]", ','); strings.Join(got, "|") != "a=1|b=[x,y]|c=[z]" {
		t.Errorf("%q", got)
	}
	if got := splitOutside("S=[iterations=8,password=p]", '='); len(got) != 2 {
		t.Errorf("%q", got)
	}
}

// TestServerArgs verifies which processes server-stop recognizes as nodes.
func TestServerArgs(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		args, ok := serverArgs(strings.Fields(line))
		got := "-"
		if ok {
			got = strings.Join(args, " ")
		}
		if got != want {
			t.Errorf("%q: %q, want %q", line, got, want)
		}
	}
	f("java -Xmx1G -cp x kafka.Kafka a.properties --override node.id=1", "a.properties --override node.id=1")
	f("/opt/kafka-server-start.sh a.properties", "a.properties")
	f("/usr/bin/highwater server-start a.properties", "a.properties")
	f("/usr/bin/highwater run-class -name x kafka.Kafka a.properties", "a.properties")
	f("/opt/kafka-run-class.sh kafka.Kafka a.properties", "a.properties")
	f("/etc/kafka/docker/run KAFKA_NODE_ID=1", "/opt/kafka/config/server.properties")
	f("highwater dev --dir x", "--dir x")
	f("highwater topics --list", "-")
	f("java -cp x kafka.Other", "-")
	f("vi kafka.Kafka", "-")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.properties"), []byte("node.id=3\nprocess.roles=broker\n"), 0o666); err != nil {
		t.Fatal(err)
	}
	n := runningNode{dir: dir, args: []string{logTo + "kafkaServer.out", "a.properties", "--override", "process.roles=controller"}}
	if n.property("node.id", "broker.id") != "3" || n.property("process.roles") != "controller" {
		t.Error("properties of a node")
	}
}

// fakeBroker answers ApiVersions with the given keys until the test ends.
func fakeBroker(t *testing.T, keys ...int16) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // ends when the listener closes
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // ends when the client closes
				defer conn.Close()
				for {
					var size [4]byte
					if _, err := io.ReadFull(conn, size[:]); err != nil {
						return
					}
					body := make([]byte, min(binary.BigEndian.Uint32(size[:]), 1<<16))
					if _, err := io.ReadFull(conn, body); err != nil || binary.BigEndian.Uint16(body) != 18 {
						return
					}
					resp := kmsg.NewPtrApiVersionsResponse()
					resp.Version = int16(binary.BigEndian.Uint16(body[2:]))
					for _, k := range append([]int16{0, 18}, keys...) {
						rk := kmsg.NewApiVersionsResponseApiKey()
						rk.ApiKey, rk.MaxVersion = k, 3
						resp.ApiKeys = append(resp.ApiKeys, rk)
					}
					out := append([]byte{0, 0, 0, 0}, body[4:8]...)
					out = resp.AppendTo(out)
					binary.BigEndian.PutUint32(out, uint32(len(out)-4))
					if _, err := conn.Write(out); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr().String()
}

// TestUnreachable checks both timeouts of the AdminClient.
func TestUnreachable(t *testing.T) {
	f := func(addr, want string) {
		t.Helper()
		a, err := newAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", addr}, {"request.timeout.ms", "150"}, {"default.api.timeout.ms", "300"}})
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		_, err = a.topicNames()
		var j *JavaError
		if !errors.As(err, &j) || !strings.HasPrefix(j.Line(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f("127.0.0.1:1", "org.apache.kafka.common.errors.TimeoutException: Timed out waiting for a node assignment. Call: listTopics")
	f(fakeBroker(t, 3), "org.apache.kafka.common.errors.TimeoutException: Call(callName=listTopics, deadlineMs=")
	f(fakeBroker(t), "org.apache.kafka.common.errors.UnsupportedVersionException: ")
	if _, err := newAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", "nonsense"}}); err == nil || err.Error() != "Failed to create new KafkaAdminClient" || cause(err).Error() != "Invalid url in bootstrap.servers: nonsense" {
		t.Errorf("%v", err)
	}
}

// TestAdminTimeouts verifies that default.api.timeout.ms can't be shorter than request.timeout.ms.
// If only request.timeout.ms is set, the other timeout is at least as long.
func TestAdminTimeouts(t *testing.T) {
	f := func(want time.Duration, text string, props ...Property) {
		t.Helper()
		a, err := newAdmin(t.Context(), io.Discard, append(props, Property{"bootstrap.servers", "127.0.0.1:1"}))
		if err != nil {
			var j *JavaError
			if !errors.As(err, &j) || j.Inner == nil || j.Inner.Text != text {
				t.Errorf("%v: %v, want %q", props, err, text)
			}
			return
		}
		defer a.Close()
		if text != "" || a.timeout != want {
			t.Errorf("%v: %v, want %v %q", props, a.timeout, want, text)
		}
	}
	f(time.Minute, "")
	f(5*time.Second, "", Property{"default.api.timeout.ms", "5000"}, Property{"request.timeout.ms", "5000"})
	f(2*time.Minute, "", Property{"request.timeout.ms", "120000"})
	f(0, "The specified value of default.api.timeout.ms must be no smaller than the value of request.timeout.ms.", Property{"default.api.timeout.ms", "5000"})
}

func TestEmptyDefaults(t *testing.T) {
	if c, err := newClientConfig(clientconf.Consumer, nil); err != nil || c.Get("client.rack") != "" || c.ClientID() != "consumer-null-1" {
		t.Errorf("empty defaults: %q %q %v", c.Get("client.rack"), c.ClientID(), err)
	}
}

func TestJavaDate(t *testing.T) {
	at := time.Date(2026, 3, 4, 15, 6, 7, 8e6, time.UTC)
	for pattern, want := range map[string]string{"yyyy-MM-dd HH:mm:ss:SSS": "2026-03-04 15:06:07:008", "EEE, d MMM yy 'at' h a": "Wed, 4 Mar 26 at 3 PM", "MMMM''": "March'"} {
		if got := javaDate(pattern, at); got != want {
			t.Errorf("%s: %s, want %s", pattern, got, want)
		}
	}
	if err := checkDateFormat("QQ"); err == nil || err.Error() != "Illegal pattern character 'Q'" {
		t.Error(err)
	}
}
