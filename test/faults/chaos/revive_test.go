//go:build integration

package chaos

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestRevive takes a log directory of a broker under load away, and brings it back: first without
// its unsynced records, and then empty.
func TestRevive(t *testing.T) {
	t.Parallel()
	revive(t, member{software: peer.Highwater, roles: both})
}

// TestMixedRevive does the same under controllers that know nothing of it.
func TestMixedRevive(t *testing.T) {
	onlyNightly(t)
	revive(t, member{software: peer.Kafka, roles: both})
}

// revive runs node 1 as given, and fails a directory of broker 2.
func revive(t *testing.T, first member) {
	top := t.TempDir()
	dir := top + "/b"
	m := newMixture(t, false, first,
		member{software: peer.Highwater, roles: broker, properties: []string{"log.dirs=" + top + "/a," + dir, "replica.high.watermark.checkpoint.interval.ms=100"}},
		member{software: peer.Highwater, roles: broker})
	victim, command := m.Nodes[1], "revive-dir --broker 2 --dir "+dir
	l := m.load(gentle)
	// Each directory of each broker gets a partition without another replica.
	createReplicated(t, m.Nodes[0].Addr(), "single", 6, 1)
	client := m.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Minute))
	defer client.Close()
	writeSingles := func(offset int64) {
		for p := range int32(6) {
			r, err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "single", Partition: p}).First()
			m.must(err)
			if r.Offset != offset {
				t.Fatalf("single-%d has %d records, want %d", p, r.Offset, offset)
			}
		}
	}
	writeSingles(0)
	glob := func(pattern string) []string {
		names, err := filepath.Glob(pattern)
		m.must(err)
		return names
	}
	unmount := func(to string) {
		m.must(os.Rename(dir, to))
		m.must(os.Mkdir(dir, 0o755))
		wait.Until(m.t, "the release of the directory", func() bool {
			return !slices.ContainsFunc(glob(fmt.Sprintf("/proc/%d/fd/*", victim.PID())), func(fd string) bool {
				name, _ := os.Readlink(fd) // it may be closed by now
				return strings.HasPrefix(name, to)
			})
		})
		l.progress("without the directory")
	}
	if first.software == peer.Kafka {
		m.expectTool("revive-dir --broker 1 --dir "+m.Nodes[0].Data(), 1, "runs Kafka")
	}
	m.expectTool("revive-dir --broker 9 --dir "+dir, 2, "no running broker 9")
	m.expectTool(command, 1, "it is online")

	unmount(top + "/repaired")
	m.awaitTool("doctor", 1, "highwater "+command+" --bootstrap-server …")
	m.expectTool(command, 1, "Is its disk mounted?")
	for _, file := range glob(top + "/repaired/" + m.topics[0] + "-*/*.log") {
		st, err := os.Stat(file)
		m.must(err)
		m.must(os.Truncate(file, st.Size()/2))
	}
	// A write that was under way may have left a file in the mount point, which a mount would hide.
	// A partition's directory there still fails the test.
	for _, name := range glob(dir + "/*") {
		t.Log("the mount point has", name)
		m.must(os.Remove(name))
	}
	m.must(os.Remove(dir))
	m.must(os.Rename(top+"/repaired", dir))
	m.expectTool(command, 0, "is online on broker 2", "from their leaders: 0.")
	writeSingles(1)
	m.await(3)
	l.progress("with the repaired directory")

	unmount(top + "/broken")
	m.expectTool(command+" --replace", 0, "Replicas recovered: 0.", "its only copy is not in the directory")
	m.await(3)
	if len(glob(dir+"/"+m.topics[0]+"-*")) == 0 || len(glob(top+"/[ab]/single-*")) != 1 {
		t.Errorf("the broker has %v", glob(top+"/[ab]/*-*"))
	}
	l.progress("with the new directory")
	l.end()
	m.await(3)
	m.Kill()
	m.must(os.MkdirAll(victim.Data(), 0o755))
	for _, log := range glob(top + "/[ab]/" + m.topics[0] + "-*") {
		m.must(os.Symlink(log, filepath.Join(victim.Data(), filepath.Base(log))))
	}
	m.compare()
}
