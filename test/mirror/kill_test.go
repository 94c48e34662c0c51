//go:build integration

package mirror

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var kills = flag.Int("kills", 5, "how many processes TestKills kills in each mode; it also freezes a mirror after every fifth")

// TestKills kills one of two mirrors, a broker of the source and a broker of the target, in turn
// and under load. It also freezes a mirror until the other one has taken over.
func TestKills(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, m mode) {
		rng := random(t)
		b := newBed(t, m, 3, "offset.storage.partitions=3")
		l, finish := b.loaded()
		mirrors := []peer.Node{b.startMirror(), b.startMirror()}
		b.b.awaitMembers(workers, 2)
		l.awaitProgress()
		took := map[string][]time.Duration{}
		// Half of the victims stay away until the copy goes on without them. The others return at
		// once, so that the next kill hits a mirror that is still recovering.
		kill := func(kind string, victim peer.Node) {
			pause(time.Duration(rng.Int64N(int64(time.Second))))
			must.Succeed(t, victim.Kill())
			if rng.IntN(2) == 0 {
				took[kind] = append(took[kind], l.awaitProgress())
			}
		}
		for round := range *kills {
			if c := []*cluster{nil, b.a, b.b}[round%3]; c == nil {
				i := rng.IntN(2)
				kill("the kill of a mirror", mirrors[i])
				mirrors[i] = b.startMirror()
			} else {
				node := c.Nodes[rng.IntN(3)]
				kill("the kill of a broker of "+c.alias, node)
				c.Start(node)
				c.awaitReplicas()
			}
			if round%5 == 4 {
				b.b.awaitMembers(workers, 2)
				l.awaitProgress()
				frozen := peer.ClusterOf(t, mirrors[rng.IntN(2)])
				frozen.Freeze()
				begin := time.Now()
				b.b.awaitMembers(workers, 1)
				l.awaitProgress()
				took["the freeze of a mirror"] = append(took["the freeze of a mirror"], time.Since(begin))
				frozen.Thaw()
				b.b.awaitMembers(workers, 2)
			}
		}
		l.awaitProgress()
		finish()
		t.Logf("%d kills and %d freezes", *kills, *kills/5)
		for _, kind := range slices.Sorted(maps.Keys(took)) {
			t.Logf("from %s until new records are in the copy: %s", kind, spread(took[kind]))
		}
	})
}

// TestSharing checks that three processes share the partitions, and that the others take over from
// one that gets SIGKILL, and from one that gets SIGTERM.
func TestSharing(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, m mode) {
		b := newBed(t, m, 1)
		l, finish := b.loaded()
		var mirrors []peer.Node
		var listeners []string
		for i := range 3 {
			listeners = append(listeners, "http://"+freeAddr(t))
			mirrors = append(mirrors, b.startMirror("highwater.http.listener="+listeners[i]))
		}
		awaitShares(b, l, listeners)
		must.Succeed(t, mirrors[0].Kill())
		awaitShares(b, l, listeners[1:])
		must.Succeed(t, mirrors[1].Stop())
		awaitShares(b, l, listeners[2:])
		finish()
	})
}

// awaitShares waits until the metrics show that exactly one process copies each partition of
// orders, and that no process is left without one.
func awaitShares(b *bed, l *link, listeners []string) {
	b.t.Helper()
	b.b.awaitMembers(workers, len(listeners))
	wait.For(b.t, "an owner for each partition", func() error {
		var before [][partitions]float64
		for _, listener := range listeners {
			before = append(before, recordCounts(b.t, listener))
		}
		l.awaitProgress()
		var owners [partitions][]int
		busy := map[int]bool{}
		for i, listener := range listeners {
			for p, count := range recordCounts(b.t, listener) {
				if count > before[i][p] {
					owners[p], busy[i] = append(owners[p], i), true
				}
			}
		}
		if len(busy) < len(listeners) || slices.ContainsFunc(owners[:], func(o []int) bool { return len(o) != 1 }) {
			return fmt.Errorf("the partitions are copied by the processes %v", owners)
		}
		return nil
	})
}

var recordCount = regexp.MustCompile(`(?m)^kafka_connect_mirror_mirrorsourceconnector_record_count\{(.*topic="A\.orders".*)\} (\S+)$`)
var partitionLabel = regexp.MustCompile(`partition="(\d+)"`)

// recordCounts returns how many records of each partition of orders a process has copied.
func recordCounts(t *testing.T, listener string) (counts [partitions]float64) {
	t.Helper()
	var metrics []byte
	wait.For(t, "the metrics", func() error {
		a, err := http.Get(listener + "/metrics")
		if err != nil {
			return err
		}
		defer a.Body.Close()
		metrics, err = io.ReadAll(a.Body)
		return err
	})
	for _, m := range recordCount.FindAllStringSubmatch(string(metrics), -1) {
		p, err := strconv.Atoi(partitionLabel.FindStringSubmatch(m[1])[1])
		must.Succeed(t, err)
		counts[p], err = strconv.ParseFloat(m[2], 64)
		must.Succeed(t, err)
	}
	return counts
}
