package upgrade

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// release describes the files of one release.
type release struct {
	commit string
	// coordinators is set if its directories contain groups, transactions and ACLs.
	coordinators bool
	// tiered is set if they contain a tiered topic with its bucket, and a kept topic.
	tiered bool
}

var releases = []release{
	{commit: "a36bd74"},
	{commit: "e2cecd2b", coordinators: true},
	{commit: "0c244578", coordinators: true},
	{commit: "af207874", coordinators: true, tiered: true},
	{commit: "418fc58d", coordinators: true, tiered: true},
	{commit: "ce789e0d", coordinators: true, tiered: true},
}

// TestReleases starts a node on the directories of each release. It should serve the same records,
// offsets, topics, configs and credentials, and accept new records.
func TestReleases(t *testing.T) {
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			name := "highwater-" + r.commit
			n := start(t, fixture.Unpack(t, name))
			sameLines(t, string(fixture.Read(t, "data/"+name+".expect.gz")), n.contents(t, r))

			n.tool(t, "new\n", "console-producer --topic cut")
			if end := n.tool(t, "", "get-offsets --topic cut"); end != "cut:0:4001\n" {
				t.Errorf("after another record: %s", end)
			}
			for line := range strings.Lines(string(fixture.Read(t, "data/"+name+".surface.gz"))) {
				if !n.offers(t, strings.Fields(line)) {
					t.Errorf("missing: %s", line)
				}
			}
		})
	}
}

type node struct {
	peer.Node
	http    string
	answers map[string]string // of commands and routes whose answer doesn't change
}

// start starts the node in dir on free ports.
func start(t *testing.T, dir string) *node {
	t.Helper()
	ports, err := freeport.Find(3)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{http: fmt.Sprint("http://127.0.0.1:", ports[2]), answers: map[string]string{}}
	n.Node = peer.Open(t, peer.Existing{Software: peer.Highwater, ID: 7, Home: dir, Broker: ports[0], Controller: ports[1]})
	old, err := os.ReadFile(n.Config())
	if err != nil {
		t.Fatal(err)
	}
	moved := strings.NewReplacer("127.0.0.1:29701", n.Addr(), "127.0.0.1:29702", n.Controller(),
		"root=bucket", "root="+filepath.Join(dir, "bucket"),
		"one,two", filepath.Join(dir, "one")+","+filepath.Join(dir, "two")).Replace(string(old))
	if err := os.WriteFile(n.Config(), []byte(moved+"highwater.http.listener="+n.http+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Start(); err != nil {
		t.Fatal(err)
	}
	return n
}

func (n *node) tool(t *testing.T, stdin, command string) string {
	t.Helper()
	words := strings.Fields(command)
	c := peer.Tool(peer.Highwater, words[0], append([]string{"--bootstrap-server", n.Addr()}, words[1:]...)...)
	c.Stdin = strings.NewReader(stdin)
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

// contents describes what the node serves, in the format of the release's file.
func (n *node) contents(t *testing.T, r release) string {
	t.Helper()
	var out strings.Builder
	for _, topic := range []string{"codec-none", "codec-gzip", "codec-snappy", "codec-lz4", "codec-zstd", "compacted"} {
		latest := map[string]string{} // so that compaction makes no difference
		for _, r := range n.read(t, topic, kgo.ReadUncommitted()) {
			latest[string(r.Key)] = describe(r)
		}
		out.WriteString(strings.Join(slices.Collect(maps.Values(latest)), ""))
	}
	sum := func(records []*kgo.Record, line func(*kgo.Record) string) {
		h := sha256.New()
		for _, r := range records {
			fmt.Fprint(h, line(r))
		}
		fmt.Fprintf(&out, "%x -\n", h.Sum(nil))
	}
	sum(n.read(t, "cut", kgo.ReadUncommitted()), describe)
	commands := []string{"get-offsets --time earliest", "get-offsets --time latest", "topics --describe", "configs --describe --topic codec-none",
		"configs --describe --topic compacted", "configs --describe --broker-defaults", "configs --describe --user ann"}
	if r.coordinators {
		for _, isolation := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
			sum(n.read(t, "txn", isolation), offsetAndValue)
		}
		commands = append(commands, "consumer-groups --describe --group classic", "consumer-groups --describe --group consumer",
			"share-groups --describe --group queue", "groups --list", "acls --list")
	}
	for _, command := range commands {
		out.WriteString(n.tool(t, "", command))
	}
	if r.tiered {
		sum(n.read(t, "tiered", kgo.ReadUncommitted()), offsetAndValue)
		n.tool(t, "", "undelete --yes --topic kept")
		sum(n.read(t, "kept", kgo.ReadUncommitted()), offsetAndValue)
	}
	return out.String()
}

// read returns the records of a topic.
func (n *node) read(t *testing.T, topic string, isolation kgo.IsolationLevel) (all []*kgo.Record) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for unread := strings.Count(n.tool(t, "", "get-offsets --topic "+topic), "\n"); unread > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%d partitions of %s are incomplete: %v", unread, topic, err)
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, r := range p.Records {
				if r.Offset+1 == p.HighWatermark {
					unread--
				}
				if !r.Attrs.IsControl() {
					all = append(all, r)
				}
			}
		})
	}
	return all
}

// describe prints a record like kcat's format "%t %p %o %T %K %k %S %h\n".
func describe(r *kgo.Record) string {
	size := func(b []byte) int {
		if b == nil {
			return -1
		}
		return len(b)
	}
	var headers []string
	for _, h := range r.Headers {
		headers = append(headers, h.Key+"="+string(h.Value))
	}
	return fmt.Sprintf("%s %d %d %d %d %s %d %s\n", r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli(), size(r.Key), r.Key, size(r.Value),
		strings.Join(headers, ","))
}

func offsetAndValue(r *kgo.Record) string { return fmt.Sprintf("%d %s\n", r.Offset, r.Value) }

// sameLines compares two texts, apart from the order of their lines and from white space.
func sameLines(t *testing.T, want, got string) {
	t.Helper()
	surplus := map[string]int{}
	for n, text := range map[int]string{1: got, -1: want} {
		for line := range strings.Lines(text) {
			surplus[strings.Join(strings.Fields(line), " ")] += n
		}
	}
	for _, line := range slices.Sorted(maps.Keys(surplus)) {
		if n := surplus[line]; n != 0 && line != "" {
			t.Errorf("%+d %s", n, line)
		}
	}
}

// offers reports whether this version has what a line of a release's list names.
func (n *node) offers(t *testing.T, line []string) bool {
	t.Helper()
	word := func(text, w string) bool {
		return regexp.MustCompile(`(^|[^\w.-])` + regexp.QuoteMeta(w) + `($|[^\w-])`).MatchString(text)
	}
	switch line[0] {
	case "tool":
		return word(n.help("help"), line[1])
	case "command":
		return word(n.help(line[1], "--help"), line[2])
	case "option":
		if line[1] == "e2e-latency" { // like Kafka's, it takes --help for the old, positional form
			return word(n.help(line[1]), line[2])
		}
		last := len(line) - 1 // a command may stand between the tool and its option
		return word(n.help(append(slices.Clone(line[1:last]), "--help")...), line[last])
	case "key":
		return strings.Contains(string(fixture.Read(t, "../docs/reference/config.md")), "| `"+line[1]+"` |")
	case "route":
		return n.get(t, line[1]) != ""
	case "metric":
		route := map[string]string{"default": "/metrics", "confluent": "/metrics?profile=confluent"}[line[1]]
		// The metrics of a group's lag only appear when its coordinators have loaded.
		wait.Until(t, route+" has "+line[2], func() bool {
			found := strings.Contains(n.get(t, route), "# TYPE "+line[2]+" ")
			if !found {
				delete(n.answers, route)
			}
			return found
		})
		return true
	}
	return false
}

func (n *node) help(args ...string) string {
	key := strings.Join(args, " ")
	if n.answers[key] == "" {
		out, _ := peer.Tool(peer.Highwater, args[0], args[1:]...).CombinedOutput() // like Kafka's, some tools exit with 1 after their help
		n.answers[key] = string(out)
	}
	return n.answers[key]
}

// get returns the status and the body of a route, or "" if there is no such route.
func (n *node) get(t *testing.T, route string) string {
	t.Helper()
	if n.answers[route] == "" {
		resp, err := http.Get(n.http + route)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode != http.StatusNotFound {
			n.answers[route] = resp.Status + "\n" + string(body)
		}
	}
	return n.answers[route]
}

func TestMain(m *testing.M) {
	peer.QuickBuild = true // a plain go test runs this package
	m.Run()
}
