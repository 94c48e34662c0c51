//go:build integration || system

package chaos

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// refused is an invalid way of starting a node. {HOME} stands for the node's directory, {DATA} for
// its log directory.
type refused struct {
	name   string
	config []string // lines added to the node's configuration; "!key" removes a key
	setup  func(t *testing.T, home string)
	says   string // a pattern that the output of both Kafka and Highwater must match
	ours   string // another pattern for Highwater only, usually the solution
	exit   int    // the exit status; 0 stands for 1, Kafka's status when it can't start
}

// attempt runs a node with a configuration it must refuse.
func attempt(t *testing.T, software peer.Software, home, config string) (out string, status int) {
	t.Helper()
	file := filepath.Join(home, "attempt.properties")
	write(t, file, config)
	return run(t, peer.Tool(software, "server-start", file).Args)
}

func run(t *testing.T, argv []string) (string, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	c := command(ctx, argv)
	out, err := c.CombinedOutput()
	if c.ProcessState == nil {
		t.Fatal(err)
	}
	if ctx.Err() != nil {
		t.Errorf("the node runs on")
	}
	return string(out), c.ProcessState.ExitCode()
}

func check(t *testing.T, software peer.Software, out string, status int, r refused) {
	t.Helper()
	want := r.exit
	if want == 0 {
		want = 1
	}
	if status != want {
		t.Errorf("exit status %d, want %d", status, want)
	}
	patterns := []string{r.says}
	if software == peer.Highwater {
		patterns = append(patterns, r.ours)
		if lines := strings.Count(out, "\n"); lines > 20 {
			t.Errorf("%d lines where one error is enough", lines)
		}
	}
	for _, p := range patterns {
		if !regexp.MustCompile(p).MatchString(out) {
			t.Errorf("the output does not match %q", p)
		}
	}
	if strings.Contains(out, "goroutine ") || strings.Contains(out, "panic:") {
		t.Error("a panic")
	}
	if t.Failed() {
		t.Logf("printed:\n%.3000s", out)
	}
}

// fingerprint describes the contents of every file below a directory.
func fingerprint(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || d.Name() == ".lock" {
			return err
		}
		body, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(dir, path)
		fmt.Fprintf(&b, "%s %d %x\n", rel, len(body), sha256.Sum256(body))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func diff(before, after string) string {
	var out []string
	old, new := strings.Split(before, "\n"), strings.Split(after, "\n")
	for _, l := range old {
		if !slices.Contains(new, l) {
			out = append(out, "- "+l)
		}
	}
	for _, l := range new {
		if !slices.Contains(old, l) {
			out = append(out, "+ "+l)
		}
	}
	return strings.Join(out, "\n")
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// fill writes to the topics t and probe, with t-0 in the first directory and with multiple
// segments. It copies the node's directories twice: to copies[false] after a clean stop, and to
// copies[true] after writing a little more and killing the node. It returns the number of records
// in each partition of t for both copies.
func fill(t *testing.T, n peer.Node, one string, copies map[bool]string) map[bool][]int64 {
	t.Helper()
	create(t, n.Addr(), "t", 2, "segment.bytes=1048576")
	create(t, n.Addr(), "probe", 1)
	if _, err := os.Stat(one + "/t-0"); err != nil {
		t.Fatalf("t-0 is not in the first directory: %v", err)
	}
	total := make([]int64, 2)
	produce := func(records int) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(n.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(20*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		for i := range records {
			for p := range int32(2) {
				if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: p, Value: fmt.Appendf(nil, "%d %s", i, strings.Repeat("x", 20000))}).FirstErr(); err != nil {
					t.Fatal(err)
				}
				total[p]++
			}
		}
	}
	save := func(to string) {
		if err := os.MkdirAll(to, 0o755); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{one, filepath.Dir(one) + "/two"} {
			if out, err := exec.Command("cp", "-a", dir, to).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
	}
	stop := func() {
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	start := func() {
		if _, err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	totals := map[bool][]int64{}
	produce(130)
	stop() // a clean stop syncs everything
	save(copies[false])
	totals[false] = slices.Clone(total)
	start()
	produce(3)
	if err := n.Kill(); err != nil {
		t.Fatal(err)
	}
	save(copies[true])
	totals[true] = total
	return totals
}

// count returns the number of records served from each partition of topic t, or -1 for an
// unreadable partition. It waits for each partition, but only briefly for those in mayLack.
func count(t *testing.T, addr string, mayLack ...int32) []int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MetadataMinAge(20*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	out := []int64{-1, -1}
	var ends kadm.ListedOffsets
	begin := time.Now()
	wait.For(t, "the end offsets", func() (err error) {
		ends, err = kadm.NewClient(cl).ListEndOffsets(ctx, "t")
		for p := range int32(len(out)) {
			end, listed := ends.Lookup("t", p)
			givenUp := slices.Contains(mayLack, p) && time.Since(begin) > time.Second
			if (!listed || end.Err != nil) && !givenUp {
				return fmt.Errorf("t-%d: %v, %v", p, err, end.Err)
			}
		}
		return nil
	})
	from := map[int32]kgo.Offset{}
	left := map[int32]bool{} // partitions that have not been read to the end
	ends.Each(func(o kadm.ListedOffset) {
		if o.Err == nil {
			out[o.Partition], left[o.Partition] = 0, o.Offset > 0
			from[o.Partition] = kgo.NewOffset().At(0)
		}
	})
	reader, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": from}), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	total := slices.Clone(out)
	ends.Each(func(o kadm.ListedOffset) { total[o.Partition] = max(o.Offset, 0) })
	briefly, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for slices.Contains(slices.Collect(maps.Values(left)), true) {
		limit := briefly
		for p := range left {
			if left[p] && !slices.Contains(mayLack, p) {
				limit = ctx
			}
		}
		fetches := reader.PollFetches(limit)
		for _, e := range fetches.Errors() {
			if limit == ctx && !slices.Contains(mayLack, e.Partition) {
				t.Errorf("%d of %d records read: %v", out, total, e.Err)
				return out
			}
			for _, p := range mayLack {
				if left[p] && (p == e.Partition || limit.Err() != nil) {
					out[p], left[p] = -1, false
					reader.RemoveConsumePartitions(map[string][]int32{"t": {p}})
				}
			}
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if out[r.Partition] >= 0 {
				out[r.Partition]++
				left[r.Partition] = r.Offset+1 < total[r.Partition]
			}
		})
	}
	return out
}
