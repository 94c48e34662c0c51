package cli

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/fixture"
	"github.com/highwater/highwater/internal/freeport"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// TestReleased starts a node on the directories of an earlier release of Highwater. It should serve
// the same records, offsets, topics, configs and credentials, and accept new records.
func TestReleased(t *testing.T) {
	const name = "highwater-a36bd74"
	v := startReleased(t, fixture.Unpack(t, name))
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	got := releasedRecords(t, ctx, v.addr)
	f := func(tool func(*Env) int, args string) {
		t.Helper()
		status, out := v.tool(ctx, tool, nil, strings.Fields(args)...)
		if status != 0 {
			t.Fatalf("%s: %s", args, out)
		}
		got += out
	}
	f(runGetOffsets, "--time earliest")
	f(runGetOffsets, "--time latest")
	f(runTopics, "--describe")
	f(runConfigs, "--describe --topic codec-none")
	f(runConfigs, "--describe --topic compacted")
	f(runConfigs, "--describe --broker-defaults")
	f(runConfigs, "--describe --user ann")

	surplus := map[string]int{}
	for n, text := range map[int]string{1: got, -1: string(fixture.Read(t, "data/"+name+".txt.gz"))} {
		for line := range strings.Lines(text) {
			surplus[strings.Join(strings.Fields(line), " ")] += n
		}
	}
	for _, line := range sortedKeys(surplus) {
		if n := surplus[line]; n != 0 {
			t.Errorf("%+d %s", n, line)
		}
	}

	_, out := v.tool(ctx, runConsoleProducer, strings.NewReader("new\n"), "--topic", "cut")
	if _, end := v.tool(ctx, runGetOffsets, nil, "--topic", "cut"); end != "cut:0:4001\n" {
		t.Errorf("after another record: %s%s", out, end)
	}
}

// startReleased starts the node in dir on free ports.
func startReleased(t *testing.T, dir string) *testNode {
	t.Helper()
	ports, err := freeport.Find(2)
	if err != nil {
		t.Fatal(err)
	}
	broker, controller := fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])
	c, err := serverConfig(dir+"/server.properties", []string{
		"log.dirs=" + dir + "/one," + dir + "/two", "controller.quorum.voters=7@" + controller,
		"listeners=PLAINTEXT://" + broker + ",CONTROLLER://" + controller, "advertised.listeners=PLAINTEXT://" + broker,
	})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(t.Context(), node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	v := &testNode{t: t, addr: broker, node: n}
	t.Cleanup(v.stop)
	return v
}

// releasedRecords returns a line for the latest record of each key, so that compaction makes no
// difference. For the large topic "cut" it returns only a checksum.
func releasedRecords(t *testing.T, ctx context.Context, addr string) string {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeRegex(), kgo.ConsumeTopics(".*"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	lines, sum := map[string]string{}, sha256.New()
	for unread := 12; unread > 0; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%d partitions are incomplete: %v", unread, err)
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, r := range p.Records {
				if r.Offset+1 == p.HighWatermark {
					unread--
				}
				if r.Topic == "cut" {
					fmt.Fprintf(sum, "%s\n", r.Value)
				} else {
					lines[string(r.Key)] = releasedLine(r)
				}
			}
		})
	}
	return strings.Join(slices.Collect(maps.Values(lines)), "") + fmt.Sprintf("cut sha256 %x\n", sum.Sum(nil))
}

func releasedLine(r *kgo.Record) string {
	size := len(r.Value)
	if r.Value == nil {
		size = -1
	}
	line := fmt.Sprintf("%s %d %d %d %d %s %d", r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli(), len(r.Key), r.Key, size)
	for _, h := range r.Headers {
		line += fmt.Sprintf(" %s=%s", h.Key, h.Value)
	}
	return line + "\n"
}
