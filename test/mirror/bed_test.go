//go:build integration

package mirror

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

var (
	mirrorFlag = flag.String("mirror", string(peer.Highwater), "the MirrorMaker to test: highwater or kafka")
	seed       = flag.Uint64("seed", 1, "the seed of the random choices; 0: a new one")
)

func TestMain(m *testing.M) {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "how long a test waits for one step")
	m.Run()
}

// mode is the guarantee that a mirror gives.
type mode string

const (
	atLeastOnce mode = "at-least-once"
	exactlyOnce mode = "exactly-once"
)

func inBothModes(t *testing.T, test func(*testing.T, mode)) {
	for _, m := range []mode{atLeastOnce, exactlyOnce} {
		t.Run(string(m), func(t *testing.T) {
			t.Parallel()
			test(t, m)
		})
	}
}

const (
	// lagMax is offset.lag.max.
	lagMax = 10
	// workers is the group on B in which the processes of the flow A->B meet.
	workers = "A-mm2"
)

// quick has the lines of a mirror's file that shorten its intervals.
var quick = []string{
	"refresh.topics.interval.seconds=1", "refresh.groups.interval.seconds=1", "sync.topic.configs.interval.seconds=1",
	"sync.topic.acls.interval.seconds=1", "sync.group.offsets.interval.seconds=1", "emit.checkpoints.interval.seconds=1",
	"emit.heartbeats.interval.seconds=1",
	"A.session.timeout.ms=3000", "A.heartbeat.interval.ms=500", "A.offset.flush.interval.ms=1000",
	"B.session.timeout.ms=3000", "B.heartbeat.interval.ms=500", "B.offset.flush.interval.ms=1000",
	// Otherwise Java's MirrorMaker first looks at every class in its jars.
	"A.plugin.discovery=service_load", "B.plugin.discovery=service_load",
}

// bed is two running clusters, and the file of a mirror between them.
type bed struct {
	t     *testing.T
	a, b  *cluster
	mode  mode
	lines []string // the mirror's file; the last line for a key wins
}

// newBed starts two clusters of Highwater with the given number of nodes each.
func newBed(t *testing.T, m mode, size int, lines ...string) *bed {
	t.Helper()
	return bedOf(newCluster(t, "A", peer.Highwater, size), newCluster(t, "B", peer.Highwater, size), m, lines...)
}

// bedOf starts two clusters. The file enables the flow A->B, and ends with the given lines.
func bedOf(a, b *cluster, m mode, lines ...string) *bed {
	a.t.Helper()
	peer.ClusterOf(a.t, slices.Concat(a.Nodes, b.Nodes)...).Start()
	file := []string{
		"clusters=A,B", "A.bootstrap.servers=" + a.Servers(), "B.bootstrap.servers=" + b.Servers(),
		"A->B.enabled=true", "sync.group.offsets.enabled=true", fmt.Sprint("offset.lag.max=", lagMax),
		// These are only the defaults of our mirror.
		"A.consumer.isolation.level=read_committed", "B.consumer.isolation.level=read_committed",
	}
	for _, prefix := range []string{"", "offset-syncs.topic.", "checkpoints.topic.", "heartbeats.topic.", "config.storage.", "offset.storage.", "status.storage."} {
		file = append(file, fmt.Sprint(prefix, "replication.factor=", len(b.Nodes)))
	}
	if m == exactlyOnce {
		file = append(file, "dedicated.mode.enable.internal.rest=true", "listeners=http://"+freeAddr(a.t),
			"A.exactly.once.source.support=enabled", "B.exactly.once.source.support=enabled")
	}
	return &bed{t: a.t, a: a, b: b, mode: m, lines: slices.Concat(file, quick, lines)}
}

// file writes the mirror's file with some more lines, and returns its path.
func (b *bed) file(more ...string) string {
	b.t.Helper()
	path := filepath.Join(b.t.TempDir(), "mm2.properties")
	must.Succeed(b.t, os.WriteFile(path, []byte(strings.Join(slices.Concat(b.lines, more), "\n")+"\n"), 0o600))
	return path
}

// startMirror starts a process of the mirror under test, with some more lines in its file.
func (b *bed) startMirror(more ...string) peer.Node {
	b.t.Helper()
	return b.run(peer.Software(*mirrorFlag), b.file(more...))
}

// run starts a MirrorMaker. The test fails if the process exits by itself.
func (b *bed) run(software peer.Software, args ...string) peer.Node {
	b.t.Helper()
	command := peer.Tool(software, "mirror-maker", args...)
	must.Succeed(b.t, command.Err)
	process := peer.Open(b.t, peer.Existing{Software: software, Home: b.t.TempDir(), Command: command.Args})
	peer.ClusterOf(b.t, process).Start()
	m := &mirrorProcess{Node: process}
	b.t.Cleanup(func() {
		if !m.ended && m.PID() == 0 {
			b.t.Error("a mirror has exited by itself")
		}
		if b.t.Failed() {
			b.t.Logf("a mirror (%s) printed:\n%s", software, last(m.Output(), 5000))
		}
	})
	return m
}

// mirrorProcess remembers whether the test has ended it.
type mirrorProcess struct {
	peer.Node
	ended bool
}

func (m *mirrorProcess) Stop() error { m.ended = m.PID() != 0; return m.Node.Stop() }
func (m *mirrorProcess) Kill() error { m.ended = m.PID() != 0; return m.Node.Kill() }

func pause(d time.Duration) { <-time.After(d) }

func last(s string, n int) string { return s[max(len(s)-n, 0):] }

func freeAddr(t *testing.T) string {
	t.Helper()
	ports, err := freeport.Find(1)
	must.Succeed(t, err)
	return fmt.Sprint("127.0.0.1:", ports[0])
}

// random returns the source of a test's random choices, and logs the seed for repeating them.
func random(t *testing.T) *rand.Rand {
	t.Helper()
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("seed %d", s)
	return rand.New(rand.NewPCG(s, 0))
}

// spread formats the median and maximum of some durations for a log line.
func spread(ds []time.Duration) string {
	if len(ds) == 0 {
		return "none"
	}
	slices.Sort(ds)
	return fmt.Sprintf("median %v, worst %v", ds[len(ds)/2].Round(time.Millisecond), ds[len(ds)-1].Round(time.Millisecond))
}
