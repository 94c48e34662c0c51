package node_test

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestReviveDir lets /m/b of a single node fail three times, and brings it back in each way.
func TestReviveDir(t *testing.T) {
	t.Parallel()
	fixture.CompareRows(t, "contributors/internals/deletions.md", map[string]bool{
		"A running node formats an offline log directory.": true, "A log in it is renamed to `-stray`.": true,
	}, "A log directory that returns")
	ctx := patient(t)
	c, fsys := inMemory(t, "replica.high.watermark.checkpoint.interval.ms=20")
	n := startOn(t, c, fsys)
	cl := client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	defer func() { cl.Close(); stop(t, n) }()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	revive := func(dir string, replace bool) (state repair.Revival) {
		t.Helper()
		q := repair.Revive{Dir: dir, Replace: replace}
		wait.Until(t, "the revival", func() bool {
			var err error
			state, err = calls.ReviveDir.Answer(cl.Broker(1).Request(ctx, calls.ReviveDir.Request(q)))
			check(err)
			q.Poll = true
			return state.Step == ""
		})
		return state
	}
	refused := func(dir string, replace bool, want string) {
		t.Helper()
		if got := revive(dir, replace); !strings.Contains(got.Error, want) {
			t.Fatalf("got %+v, want the error %q", got, want)
		}
	}
	leaders := func() (count int) {
		for _, p := range n.Image().Topic("t").Partitions() {
			if p.Leader == 1 && !p.Directory(1).IsReserved() {
				count++
			}
		}
		return count
	}
	written := int64(0)
	write := func() {
		t.Helper()
		wait.Until(t, "all leaders", func() bool { return leaders() == 4 })
		for p := range int32(4) {
			r, err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: p}).First()
			check(err)
			if r.Offset != written {
				t.Fatalf("t-%d has %d records, want %d", p, r.Offset, written)
			}
		}
		written++
	}
	breaks := func(kinds ...memfs.OpKind) {
		fsys.SetFault(func(op memfs.Op) error {
			if strings.HasPrefix(op.Name, "/m/b") && (kinds == nil || slices.Contains(kinds, op.Kind)) {
				return &fs.PathError{Op: op.Kind.String(), Path: op.Name, Err: syscall.EIO}
			}
			return nil
		})
	}
	vanishes := func() {
		t.Helper()
		check(fsys.Rename("/m/b", "/m/away"))
		check(fsys.Mkdir("/m/b"))
		wait.Until(t, "the failure", func() bool { return leaders() == 2 })
	}
	for _, name := range []string{"t", "gone"} {
		_, err := kadm.NewClient(cl).CreateTopic(ctx, 4, 1, nil, name)
		check(err)
	}
	write()
	refused("/m/c", false, "not in log.dirs, which has /m/a, /m/b")
	refused("/m/b/", false, "it is online")
	own, err := logfile.ReadMeta(fsys, "/m/b")
	check(err)
	other, err := logfile.ReadMeta(fsys, "/m/a")
	check(err)

	// The disk is unmounted, and the wrong ones are mounted.
	vanishes()
	_, err = kadm.NewClient(cl).DeleteTopic(ctx, "gone")
	check(err)
	refused("/m/b", false, "Is its disk mounted?")
	for want, edit := range map[string]func(*logfile.Meta){
		"belongs to cluster x":  func(m *logfile.Meta) { m.ClusterID = "x" },
		"belongs to node 7":     func(m *logfile.Meta) { m.NodeID = 7 },
		"directory.id of /m/a":  func(m *logfile.Meta) { m.DirectoryID = other.DirectoryID },
		"it is empty, and does": func(m *logfile.Meta) { m.DirectoryID = kafka.UUID{0: 77} },
	} {
		m := own
		edit(&m)
		check(logfile.WriteMeta(fsys, "/m/b", m))
		refused("/m/b", false, want)
	}
	check(fsys.RemoveAll("/m/b"))
	check(fsys.Rename("/m/away", "/m/b"))
	refused("/m/b", true, "leave out --replace")
	for _, kind := range []memfs.OpKind{memfs.OpWrite, memfs.OpSync, memfs.OpRead} {
		breaks(kind)
		refused("/m/b", false, "it still doesn't work")
	}
	fsys.SetFault(nil)
	if got := revive("/m/b", false); got.Error != "" || got.Recovered != 2 || got.Offline != 0 {
		t.Fatalf("%+v", got)
	}
	write()
	entries, err := fsys.List("/m/b")
	check(err)
	if strings.Count(fmt.Sprint(entries), "-stray") != 2 {
		t.Errorf("the logs of the deleted topic aren't stray: %v", entries)
	}

	// The node starts without the directory.
	cl.Close()
	stop(t, n)
	breaks()
	n = startOn(t, c, fsys)
	cl = client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	refused("/m/b", false, "it still doesn't work")
	fsys.SetFault(nil)
	if got := revive("/m/b", false); got.Error != "" || got.Recovered != 2 {
		t.Fatalf("%+v", got)
	}
	write()

	// A new disk must not replace the only copies.
	vanishes()
	if got := revive("/m/b", true); got.Error != "" || got.Offline != 2 || !strings.Contains(got.Waiting[0], "its only copy is not in the directory") {
		t.Fatalf("%+v", got)
	}
	fresh, err := logfile.ReadMeta(fsys, "/m/b")
	check(err)
	if where, offline := placed(t, ctx, cl); len(where) != 2 || offline != nil || leaders() != 2 || fresh.DirectoryID == own.DirectoryID {
		t.Errorf("logs %v, offline %v, %d leaders, %+v", where, offline, leaders(), fresh)
	}

	// The old disk turns up after all.
	cl.Close()
	stop(t, n)
	check(fsys.RemoveAll("/m/b"))
	check(fsys.Rename("/m/away", "/m/b"))
	n = startOn(t, c, fsys)
	cl = client(t, n, kgo.MetadataMinAge(10*time.Millisecond))
	write()
}
