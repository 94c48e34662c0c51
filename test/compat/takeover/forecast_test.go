//go:build integration

package takeover

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	damagesFlag    = flag.Int("damages", 3, "how many damaged directories TestForecast lets Kafka start on")
	damageSeedFlag = flag.Uint64("damageseed", 1, "the seed of the first one")
)

// forecast is fsck's report on a directory.
type forecast struct {
	Partitions []struct {
		Partition, Topic       string
		StartOffset, EndOffset int64
		Stray                  bool
	}
	Findings []finding
}

type finding struct{ File, Severity, Check, Text, Kafka string }

// refusal returns the finding that prevents Kafka from starting, or "". The node has only one log
// directory, so it also exits when that goes offline.
func (f *forecast) refusal() string {
	for _, x := range f.Findings {
		if strings.HasPrefix(x.Kafka, "does not start") || strings.HasPrefix(x.Kafka, "its controller does not start") || strings.HasPrefix(x.Kafka, "stops when") ||
			strings.HasPrefix(x.Kafka, "the controller stops") || (strings.HasPrefix(x.Kafka, "takes the ") && strings.Contains(x.Kafka, " offline")) {
			return x.File + ": " + x.Text + ": " + x.Kafka
		}
	}
	return ""
}

// predicts reports whether a finding says that Kafka does something.
func (f *forecast) predicts(prefix string) bool {
	return slices.ContainsFunc(f.Findings, func(x finding) bool { return strings.HasPrefix(x.Kafka, prefix) })
}

// TestForecast randomly damages recorded data directories and starts Kafka on them. Kafka should
// behave as predicted by fsck, both in whether it starts and in each partition's offsets.
func TestForecast(t *testing.T) {
	refused := 0
	for i := range uint64(*damagesFlag) {
		seed := *damageSeedFlag + i
		rng := rand.New(rand.NewPCG(seed, 2))
		name := []string{"single-4.4", "single-4.4-unclean", "single-4.4-torn", "3.9.2-single"}[rng.IntN(4)]
		files, dir := map[string][]byte{}, t.TempDir()
		for file, b := range fixture.Archive(t, name) {
			if strings.HasPrefix(file, "1/data/") {
				files[file] = b
			}
		}
		done := strings.Join(fixture.Damage(rng, files, []string{"1/data"}), "; ")
		for file, b := range files {
			file = filepath.Join(dir, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, b, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		broker, controller := freshPort(t), freshPort(t)
		h := newHome(t, filepath.Join(dir, "1"), fmt.Sprintf(`process.roles=broker,controller
node.id=1
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d
controller.quorum.voters=1@127.0.0.1:%d
log.dirs=%s/1/data
log.retention.ms=-1
offsets.retention.minutes=2147483647
# Aborting a transaction that was left open would append a marker.
transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000
%s
%s`, broker, controller, controller, dir, strings.Join(quiet, "\n"), strings.Join(alone, "\n")))
		h.open(t, peer.Kafka, "")
		out, err := peer.Tool(peer.Highwater, "fsck", "--json", "--config", filepath.Join(h.path, "server.properties")).Output()
		var says forecast
		if jerr := json.Unmarshal(out, &says); jerr != nil {
			t.Fatalf("seed %d: %v, %v: %.300s", seed, err, jerr, out)
		}
		want := map[string]string{}
		for _, p := range says.Partitions {
			if base := path.Base(p.Partition); base == p.Topic && base != "__cluster_metadata-0" {
				want[p.Topic] = fmt.Sprintf("%d to %d", p.StartOffset, p.EndOffset)
				if p.Stray {
					want[p.Topic] = "0 to 0" // Kafka creates an empty partition
				}
			}
		}
		refusal := says.refusal()
		_, err = h.node.Start()
		got := map[string]string{}
		switch {
		case err == nil && refusal != "":
			// Kafka reads some files, such as the cleaner's, only after it has started to serve.
			select {
			case <-h.node.Exited():
				err = errors.New("ended after its start")
			case <-time.After(time.Minute):
			}
		case err == nil:
			got = offsetsOf(t, h.node)
		}
		if kerr := h.node.Kill(); kerr != nil {
			t.Fatal(kerr)
		}
		if err != nil {
			refused++
		}
		if (err != nil) != (refusal != "") {
			t.Errorf("seed %d: %s: %s\n  Kafka: %.1500v\n  fsck: %q", seed, name, done, err, refusal)
			continue
		}
		none, some := says.predicts("starts, but serves none"), says.predicts("starts, but leaves it offline")
		for p := range want {
			if none || (some && got[p] == "offline") { // Kafka stops at that one, in the order of a hash map
				want[p] = "offline"
			}
		}
		for _, p := range slices.Sorted(maps.Keys(got)) {
			if w, known := want[p]; (known && w != got[p] && !strings.HasPrefix(p, "__")) || (!known && got[p] != "0 to 0") {
				t.Errorf("seed %d: %s: %s\n  %s: Kafka has %s, and fsck said %q", seed, name, done, p, got[p], want[p])
			}
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d directories from seed %d on; Kafka did not start on %d", *damagesFlag, *damageSeedFlag, refused)
}

// TestForecastNumbers starts Kafka with a number that can't be parsed in three of its checkpoint
// files. Kafka should serve, but compact nothing, as predicted by fsck.
func TestForecastNumbers(t *testing.T) {
	h := format(t, "log.cleaner.backoff.ms=100").homes[1]
	h.open(t, peer.Kafka, "")
	data := property(h.properties, "log.dirs")
	files := map[string]struct{ kafka, says string }{
		"recovery-point-offset-checkpoint": {"continues without the file", "resetting the recovery checkpoint to 0"},
		"log-start-offset-checkpoint":      {"continues without the file", "resetting to the base offset of the first segment"},
		"cleaner-offset-checkpoint":        {"does not compact any log", "ERROR [kafka-log-cleaner-thread-0]: Error due to"},
	}
	for name := range files {
		if err := os.WriteFile(filepath.Join(data, name), []byte("0\n1\nt 0 2<8\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	out, err := peer.Tool(peer.Highwater, "fsck", "--json", "--config", filepath.Join(h.path, "server.properties")).Output()
	var says forecast
	if jerr := json.Unmarshal(out, &says); jerr != nil {
		t.Fatalf("%v, %v: %.300s", err, jerr, out)
	}
	if r := says.refusal(); r != "" {
		t.Errorf("fsck: %s", r)
	}
	if _, err := h.node.Start(); err != nil {
		t.Fatal(err)
	}
	for name, f := range files {
		if !slices.ContainsFunc(says.Findings, func(x finding) bool {
			return filepath.Base(x.File) == name && strings.Contains(x.Kafka, f.kafka)
		}) {
			t.Errorf("%s: fsck does not predict that Kafka %s", name, f.kafka)
		}
		h.said(t, f.says)
	}
	if err := h.node.Kill(); err != nil {
		t.Fatal(err)
	}
}

// offsetsOf returns the offsets of all partitions of a running node.
func offsetsOf(t *testing.T, n peer.Node) map[string]string {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	topics, err := adm.ListTopicsWithInternal(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var some *kadm.ShardErrors // some partitions have no leader
	first, err := adm.ListStartOffsets(t.Context(), topics.Names()...)
	if err != nil && !errors.As(err, &some) {
		t.Fatal(err)
	}
	var last kadm.ListedOffsets
	wait.Until(t, "the sync of the recovered records", func() bool {
		last, err = adm.ListEndOffsets(t.Context(), topics.Names()...)
		syncing := false
		last.Each(func(o kadm.ListedOffset) { syncing = syncing || errors.Is(o.Err, kerr.OffsetNotAvailable) })
		return !syncing
	})
	if err != nil && !errors.As(err, &some) {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, topic := range topics {
		for _, p := range topic.Partitions {
			a, ok := first.Lookup(topic.Topic, p.Partition)
			b, both := last.Lookup(topic.Topic, p.Partition)
			name := fmt.Sprintf("%s-%d", topic.Topic, p.Partition)
			out[name] = fmt.Sprintf("%d to %d", a.Offset, b.Offset)
			if !ok || !both || a.Err != nil || b.Err != nil {
				out[name] = "offline"
			}
		}
	}
	return out
}
