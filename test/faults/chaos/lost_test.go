//go:build integration

package chaos

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/quorum/salvage"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
	"github.com/highwater/highwater/test/peer"
)

var lostQuorums = flag.Int("lost-quorums", 0, "how often two of three controllers lose their disks; 0: once")

// growth creates topics and quotas at a steady rate.
type growth struct {
	*ledger
	stop chan struct{}
	wait sync.WaitGroup
	at   sync.Map // by object: when its creation was acknowledged
}

// grow starts to create 50 objects per second.
func grow(c *cluster, rng *rand.Rand) *growth {
	const workers = 5
	g := &growth{ledger: newLedger(c), stop: make(chan struct{})}
	for worker := range workers {
		rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
		g.wait.Go(func() {
			tick := time.NewTicker(time.Second * workers / 50)
			defer tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-g.stop:
					return
				case <-tick.C:
				}
				name := fmt.Sprintf("lost-%d-%04d", worker, i) // no name is part of another
				key, known := "topic "+name, false
				if i%2 == 0 {
					known = g.topic(rng, name, topicState{someReplicas(rng, 1+rng.IntN(3), 2), someConfigs(rng)})
				} else {
					key = "quotas " + name
					known = g.quota(rng, name, map[string]float64{"producer_byte_rate": float64(1 + rng.IntN(1e6)), "consumer_byte_rate": float64(1 + rng.IntN(1e6))})
				}
				if known {
					g.at.Store(key, time.Now())
				}
			}
		})
	}
	return g
}

func (g *growth) finish() {
	close(g.stop)
	g.wait.Wait()
}

// copies saves what quorum-recover needs of each node's directory, and returns the new places.
func (c *cluster) copies(dir string) (out []string) {
	c.t.Helper()
	for _, n := range c.Nodes {
		to := filepath.Join(dir, fmt.Sprint(n.ID()))
		if err := os.MkdirAll(to, 0o755); err != nil {
			c.t.Fatal(err)
		}
		for _, name := range []string{"meta.properties", "__cluster_metadata-0", "recovery-point-offset-checkpoint"} {
			if b, err := exec.Command("cp", "-a", filepath.Join(n.Data(), name), to).CombinedOutput(); err != nil && name != "recovery-point-offset-checkpoint" {
				c.t.Fatalf("%v: %s", err, b)
			}
		}
		out = append(out, to)
	}
	return out
}

// proofs compares every set of copies. If it counts as complete, it must have every topic whose
// creation was acknowledged. proofs returns how many sets were complete, and how many were not and
// lacked something.
func (g *growth) proofs(dirs []string) (complete, lacking int) {
	t := g.c.t
	t.Helper()
	var all []*salvage.Copy
	for _, dir := range dirs {
		c, err := salvage.Read(osfs.New(""), dir, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	for set := 1; set < 1<<len(all); set++ {
		var some []*salvage.Copy
		for i, c := range all {
			if set>>i&1 == 1 {
				some = append(some, c)
			}
		}
		missing := 0
		best := salvage.Best(some)
		g.at.Range(func(key, _ any) bool {
			if name, ok := strings.CutPrefix(key.(string), "topic "); ok && best.Image.Topic(name) == nil {
				missing++
			}
			return true
		})
		switch {
		case salvage.Compare(some).Complete && missing > 0:
			t.Errorf("copies %03b count as complete, but lack %d topics", set, missing)
		case salvage.Compare(some).Complete:
			complete++
		case missing > 0:
			lacking++
		}
	}
	return complete, lacking
}

// metadataFiles returns the content of a node's metadata log and its snapshots.
func metadataFiles(t *testing.T, n peer.Node) (all []byte) {
	t.Helper()
	for _, pattern := range []string{"*.log", "*.checkpoint"} {
		files, err := filepath.Glob(filepath.Join(n.Data(), "__cluster_metadata-0", pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, b...)
		}
	}
	return all
}

var mayMiss = regexp.MustCompile(`Changes after offset (\d+) \((\S+)\) may be missing: only 1 of the 3 controllers \(1, 2, 3\) are included`)

// TestLostQuorum kills two of three controllers during 50 metadata changes per second, and wipes
// their disks. highwater quorum-recover then begins a new quorum with the third one. It must serve
// within ten seconds of the command's start, and must have everything that the third one had.
func TestLostQuorum(t *testing.T) {
	if peer.Software(*brokerFlag) == peer.Kafka {
		t.Log("test/compat/takeover has the test with Kafka's directories")
		return
	}
	rng := random(t)
	var served []time.Duration
	proven, unproven, lost, kept := 0, 0, 0, 0
	for round := range cmp.Or(*lostQuorums, 1) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			s := lostQuorum(t, rng)
			served = append(served, s.served)
			proven, unproven, lost, kept = proven+s.proven, unproven+s.unproven, lost+s.lost, kept+s.kept
		})
	}
	t.Logf("%d rounds; from the command's start to a new topic: %s; %d objects kept; %d acknowledged ones that no survivor had, always reported; of the sets of copies %d were proven complete, and %d lacked something",
		len(served), spread(served), kept, lost, proven, unproven)
}

type recovery struct {
	served                       time.Duration
	proven, unproven, lost, kept int
}

func lostQuorum(t *testing.T, rng *rand.Rand) (out recovery) {
	c := newCluster(t, "metadata.log.max.record.bytes.between.snapshots="+fmt.Sprint(5000+rng.IntN(100_000)))
	createReplicated(t, c.Nodes[0].Addr(), topic, 1, 3)
	c.await(3)
	g := grow(c, rng)
	grown := func(n int64) {
		want := g.acked.Load() + n
		wait.Until(t, "more changes", func() bool { return g.acked.Load() >= want })
	}
	grown(int64(50 + rng.IntN(150)))
	order := rng.Perm(3)
	left := c.Nodes[order[0]]
	var had map[string]string // what clients have seen on the third node
	if rng.IntN(2) == 0 {
		// The third node goes down first, so it lacks changes.
		c.Kill(left)
		grown(int64(1 + rng.IntN(50)))
		c.Kill(c.Nodes[order[1]])
		c.Kill(c.Nodes[order[2]])
	} else {
		c.Kill(c.Nodes[order[1]])
		pause(time.Duration(rng.IntN(300)) * time.Millisecond)
		c.Kill(c.Nodes[order[2]])
		var err error
		if had, err = states(left.Addr(), false); err != nil {
			t.Fatal(err)
		}
		c.Kill(left)
	}
	g.finish()
	out.proven, out.unproven = g.proofs(c.copies(t.TempDir()))
	held := metadataFiles(t, left)
	for _, i := range order[1:] {
		if err := os.RemoveAll(c.Nodes[i].Data()); err != nil {
			t.Fatal(err)
		}
	}

	c.Configure(left, fmt.Sprintf("controller.quorum.voters=%d@%s", left.ID(), left.Controller()))
	begin := time.Now()
	said, err := peer.Tool(peer.Highwater, "quorum-recover", "--yes", "--controller", left.Config(), left.Data()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	if _, err := left.Start(); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the new quorum to create a topic", func() error {
		a, err := call(left.Addr(), peer.CreateTopics(peer.NewTopic("after", 1, 1)), 4)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(a.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	})
	out.served = time.Since(begin)
	checkGoal(t, "the recovery", out.served, 10*time.Second)

	m := mayMiss.FindSubmatch(said)
	if m == nil {
		t.Fatalf("printed\n%s", said)
	}
	until, err := time.Parse(time.RFC3339Nano, string(m[2]))
	if err != nil {
		t.Fatal(err)
	}
	now, err := states(left.Addr(), false)
	if err != nil {
		t.Fatal(err)
	}
	for key, may := range g.may {
		is := now[key]
		full := may[len(may)-1]
		if is != "" && is != full {
			t.Errorf("%s is %q, want %q", key, is, full)
		}
		_, name, _ := strings.Cut(key, " ")
		if is == "" && (had[key] != "" || bytes.Contains(held, []byte(name))) {
			t.Errorf("%s is missing, but node %d had it", key, left.ID())
		}
		at, acked := g.at.Load(key)
		switch {
		case is != "":
			out.kept++
		case acked && at.(time.Time).Before(until):
			t.Errorf("%s is missing, but was acknowledged at %v, before %v", key, at, until)
		case acked:
			out.lost++
		}
	}
	return out
}
