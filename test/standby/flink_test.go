//go:build integration

package standby

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestFlink runs a job with an exactly-once sink. Flink 1 has a client without transaction.version
// 2.
func TestFlink(t *testing.T) {
	onlyInCampaign(t)
	for _, release := range []string{"flink-1", "flink-2"} {
		t.Run(release, func(t *testing.T) { runFlink(t, release) })
	}
}

func runFlink(t *testing.T, release string) {
	r, checkpoints := newRegions(t, peer.Options{}), t.TempDir()
	r.primary.Create("in", partitions)
	r.primary.Create("out", partitions)
	r.watch("out")
	kill := r.launch(peer.JavaWithOnly(release, "clients/Copy.java", r.servers(), checkpoints))
	stop := r.feed("in", func(n int) *kgo.Record { return kgo.KeyStringRecord(strconv.Itoa(n), strconv.Itoa(n)) })
	r.awaitProgress()

	r.switchOver()
	r.awaitProgress()
	if n := r.awaitAll("out", r.primary.Values("in")); n > 0 {
		t.Errorf("the switch has repeated %d records", n)
	}

	// The transaction of the newest checkpoint may still be open.
	complete := completeCheckpoints(t, checkpoints)
	beforeCut := complete[len(complete)-2]
	var afterCut string
	r.losePrimary(func() {
		before := len(completeCheckpoints(t, checkpoints))
		wait.Until(t, "checkpoints", func() bool { return len(completeCheckpoints(t, checkpoints)) >= before+2 })
		afterCut = completeCheckpoints(t, checkpoints)[before]
	})
	kill()
	r.promote()

	kill = r.launch(peer.JavaWithOnly(release, "clients/Copy.java", r.servers(), t.TempDir(), afterCut))
	wait.For(t, "the job to fail, instead of going on without its lost output", func() error {
		said, _, _ := r.seen()
		if said["failure"] == nil {
			return fmt.Errorf("it has written %d records", len(said["out"]))
		}
		t.Log(said["failure"])
		return nil
	})

	kill()
	r.launch(peer.JavaWithOnly(release, "clients/Copy.java", r.servers(), t.TempDir(), beforeCut))
	r.awaitProgress()
	stop()
	input := r.primary.Values("in")
	var d difference
	wait.For(t, "the output", func() error {
		d = compare(r.primary.Values("out"), input)
		return d.atLeastOnce()
	})
	if d.unknown != nil {
		t.Errorf("the output has %q, but the input has not", d.unknown)
	}
	t.Logf("%d of %d records were written twice", len(d.repeated), len(input))
}

// completeCheckpoints returns those of one job, the oldest first.
func completeCheckpoints(t *testing.T, dir string) []string {
	names, err := filepath.Glob(filepath.Join(dir, "*", "chk-*", "_metadata"))
	must.Succeed(t, err)
	slices.SortStableFunc(names, func(a, b string) int { return len(a) - len(b) })
	return names
}
