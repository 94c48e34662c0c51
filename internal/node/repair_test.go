package node_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/maintenance/fsck"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// A follower loses files while it is stopped, and gets what it lacks from its leader.
func TestRepairFromLeader(t *testing.T) {
	t.Parallel()
	cs := formatCluster(t, 3)
	nodes := startAll(t, cs)
	defer func() {
		for _, n := range nodes {
			stop(t, n)
		}
	}()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cl := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond))
	defer cl.Close()
	createOn(t, cl, 1, 2)
	settle(t, nodes...)
	inSync := func() string {
		p, _ := nodes[0].Image().Topic("t").Partition(0)
		return fmt.Sprint(p.Leader, p.ISR)
	}
	for range 3 {
		check(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	}
	dir := cs[1].LogDirs[0]
	segment := "t-0/" + logfile.SegmentName(0, ".log")
	read := func(dir, name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		check(err)
		return string(b)
	}

	// The segment has lost synced bytes. Follow the advice of fsck, and move the partition away.
	stop(t, nodes[1])
	wait.Equal(t, "1 [1]", inSync)
	want := read(dir, segment)
	check(os.Truncate(filepath.Join(dir, segment), int64(len(want)-7)))
	report, err := (&fsck.Check{FS: osfs.New(""), Paths: []string{dir}, Workers: 1, NodeID: 2, Complete: true, MetadataDir: dir}).Run()
	check(err)
	if !slices.ContainsFunc(report.Findings, func(f *fsck.Finding) bool { return strings.Contains(f.WayOut, "move "+dir+"/t-0 elsewhere") }) {
		t.Errorf("no advice to move the partition: %v", report.Findings)
	}
	check(os.Rename(dir+"/t-0", t.TempDir()+"/t-0"))
	nodes[1] = start(t, cs[1])
	wait.Equal(t, "1 [1 2]", inSync)
	if read(dir, segment) != want {
		t.Error("the replica differs from what it was")
	}

	// Only the checkpoint knows that records were deleted.
	remove := kmsg.NewPtrDeleteRecordsRequest()
	remove.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}}}}
	must(t, ask[*kmsg.DeleteRecordsResponse](t, cl, remove).Topics[0].Partitions[0].ErrorCode)
	stop(t, nodes[1])
	wait.Equal(t, "1 [1]", inSync)
	check(os.Remove(filepath.Join(dir, logfile.StartOffsetsFile)))
	var lines *logLines
	nodes[1], lines = startLogged(t, cs[1])
	if lines.count("log start offsets are missing") != 1 {
		t.Error("no warning")
	}
	wait.Equal(t, "1 [1 2]", inSync)
	for range 2 { // the second fetch shows that the follower has handled a response
		check(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	}
	stop(t, nodes[1])
	nodes = slices.Delete(nodes, 1, 2)
	if got := read(dir, logfile.StartOffsetsFile); got != "0\n1\nt 0 2\n" {
		t.Errorf("the follower's log start offsets: %q", got)
	}
}
