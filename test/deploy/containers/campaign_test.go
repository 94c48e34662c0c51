//go:build system

package containers

import (
	"archive/tar"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/tree"
)

func TestCampaign(t *testing.T) {
	if !*campaign {
		return
	}
	t.Run("size", testSize)
	t.Run("start", testStart)
	t.Run("three nodes", testThreeNodes)
	t.Run("modules", testModules)
}

// testSize checks the size of the compressed layers, which is what a registry sends.
func testSize(t *testing.T) {
	const limit = 30e6
	f, err := os.Open(os.Getenv(archiveVariable))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	sizes := make(map[string]int64)
	var images []struct{ RepoTags, Layers []string }
	for a := tar.NewReader(f); ; {
		h, err := a.Next()
		if err == io.EOF {
			break
		}
		if err == nil && h.Name == "manifest.json" {
			err = json.NewDecoder(a).Decode(&images)
		}
		if err != nil {
			t.Fatal(err)
		}
		sizes[h.Name] = h.Size
	}
	if len(images) != 2 {
		t.Errorf("want images for two architectures, got %v", images)
	}
	for _, im := range images {
		var size int64
		for _, l := range im.Layers {
			size += sizes[l]
		}
		t.Logf("%s: %.1f MB", im.RepoTags[0], float64(size)/1e6)
		if size == 0 || size > limit {
			t.Errorf("%s has %d bytes; the limit is %.0f", im.RepoTags[0], size, limit)
		}
	}
}

// testStart reports the time from the start of a new container until its node is ready, by the
// engine's clock. The goal is one second.
func testStart(t *testing.T) {
	parse := func(s string) time.Time {
		at, err := time.Parse(time.RFC3339Nano, s)
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	var times []time.Duration
	for range 11 {
		id := startAlone(t)
		for line := range strings.Lines(logs(t, id)) {
			at, _, _ := strings.Cut(line, " ")
			if strings.Contains(line, readyLine) {
				times = append(times, parse(at).Sub(parse(inspect(t, id, ".State.StartedAt"))).Round(time.Millisecond))
			}
		}
		run(t, "docker", "stop", id)
	}
	slices.Sort(times)
	t.Logf("ready after %v in the median, %v at most", times[len(times)/2], times[len(times)-1])
}

// testThreeNodes uses deploy/compose.yaml from outside, and kills each node in turn.
func testThreeNodes(t *testing.T) {
	p := newProject(t, tree.Path("deploy/compose.yaml"))
	p.up()
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:19092", "127.0.0.1:29092", "127.0.0.1:39092"),
		kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("greetings"), kgo.ConsumeTopics("greetings"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	produce := func(value string) {
		t.Helper()
		if err := client.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatalf("produce %s: %v", value, err)
		}
	}
	want := []string{"first", "kafka-1", "kafka-2", "kafka-3"}
	produce(want[0])
	for _, node := range want[1:] {
		run(t, "docker", "kill", p.containers(node)[0])
		produce(node)
		p.up()
	}
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("consumed %q, want %q", got, want)
	}
}

// testModules runs the programs in the directory modules. Each starts the image with a module of
// Testcontainers, produces hello, and prints what a consumer group reads.
func testModules(t *testing.T) {
	// The modules for Python and Node take the tag for a version of Confluent's platform.
	const tagged = image + ":8.4.0"
	run(t, "docker", "tag", image, tagged)
	home := os.Getenv(modulesVariable)
	f := func(name string, command ...string) {
		t.Run(name, func(t *testing.T) {
			if out := run(t, append(command, tagged)...); !slices.Contains(strings.Split(out, "\n"), "consumed hello") {
				t.Errorf("the program printed:\n%s", out)
			}
		})
	}
	for _, class := range []string{"kafka.KafkaContainer", "kafka.ConfluentKafkaContainer", "containers.KafkaContainer"} {
		f("Java "+class, "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(home, "jars/*"), "modules/RoundTrip.java", class)
	}
	f("Go", filepath.Join(home, "round-trip"))
	f("Python", filepath.Join(home, "python/bin/python"), "modules/round_trip.py")
	f("Node", "node", filepath.Join(home, "node/round-trip.js"))
}
