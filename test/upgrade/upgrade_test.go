package upgrade

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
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

func TestMain(m *testing.M) {
	peer.QuickBuild = true // a plain go test runs this package
	m.Run()
}
