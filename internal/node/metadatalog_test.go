package node_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestMetadataLost checks that a node does not silently start a new metadata log after losing the
// old one. If the node is the only voter, it must not start. If there are other voters, it must
// wait for their metadata.
func TestMetadataLost(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, voters, checkpoint, partition string
		says, hint                          string // parts of the error; "" if the node may start
	}{
		{"new, alone", "", "", "", "", ""},
		{"synced, alone", "", "0\n1\n__cluster_metadata 0 40\n", "", "m/one/__cluster_metadata-0 has no records, but everything below offset 40 was synced there", "no other controller"},
		{"partitions, alone", "", "", "t-0", "m/one/__cluster_metadata-0 has no records, but there are partitions, such as m/two/t-0", "no other controller"},
		{"strays, alone", "", "", "t-0.0123456789abcdef0123456789abcdef-stray", "", ""},
		{"synced, one of three", ",2@127.0.0.1:1,3@127.0.0.1:1", "0\n1\n__cluster_metadata 0 40\n", "", "", ""},
		// A new metadata log is allowed here because the disk may have been replaced.
		{"partitions, a broker alone", "", "", "t-0", "", ""},
	} {
		c, limit := configure(t, "m", "log.dirs=m/one,m/two"), wait.Patience
		if test.voters != "" {
			c = configure(t, "m", "log.dirs=m/one,m/two", "controller.quorum.voters="+c.StaticMap()["controller.quorum.voters"]+test.voters)
			limit = 200 * time.Millisecond // the others don't run
		}
		if strings.Contains(test.name, "a broker") {
			own, _, _ := strings.Cut(c.StaticMap()["listeners"], ",")
			c = configure(t, "m", "log.dirs=m/one,m/two", "process.roles=broker", "listeners="+own, "controller.quorum.voters=2@127.0.0.1:1")
			limit = 200 * time.Millisecond // there is no quorum to wait for
		}
		fsys := memfs.New()
		formatOn(t, fsys, c)
		if test.checkpoint != "" {
			if err := vfs.WriteFileAtomic(fsys, "m/one", "recovery-point-offset-checkpoint", []byte(test.checkpoint)); err != nil {
				t.Fatal(err)
			}
		}
		if test.partition != "" {
			if err := fsys.MkdirAll("m/two/" + test.partition); err != nil {
				t.Fatal(err)
			}
		}
		err := tryStart(t, c, fsys, limit)
		var s *node.StartError
		if test.says == "" {
			if errors.As(err, &s) {
				t.Errorf("%s: %v", test.name, err)
			}
			continue
		}
		if !errors.As(err, &s) || !strings.Contains(s.Text, test.says) || !strings.Contains(s.Hint, test.hint) {
			t.Errorf("%s: %v, %+v", test.name, err, s)
		}
		if _, err := fsys.Stat("m/one/__cluster_metadata-0/00000000000000000000.log"); err == nil {
			t.Errorf("%s: a log was made", test.name)
		}
	}
}

// TestFirstVoterLosesLog empties the metadata log of a controller that was formatted as the only
// one of a dynamic quorum. With the checkpoint from the format command, it could create an empty
// cluster. So it should not start, even if the bootstrap servers seem to name another controller.
func TestFirstVoterLosesLog(t *testing.T) {
	t.Parallel()
	c := configure(t, "m", "log.dirs=m/one", "controller.quorum.voters=", "controller.quorum.bootstrap.servers=an-alias:9093")
	fsys := memfs.New()
	formatOn(t, fsys, c)
	const log = "m/one/__cluster_metadata-0"
	if err := fsys.Remove(log + "/" + raftloop.SnapshotName(kafka.OffsetAndEpoch{})); err != nil {
		t.Fatal(err)
	}
	own := raft.Voter{Key: raft.ReplicaKey{ID: 1, Directory: kafka.UUID{0: 9}}, MaxKRaft: 1, Endpoints: []raft.Endpoint{{Listener: "CONTROLLER", Host: "127.0.0.1", Port: 1}}}
	if err := raftloop.FormatBootstrap(fsys, log, time.Now(), raft.NewVoterSet(own), 1); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteFileAtomic(fsys, "m/one", "recovery-point-offset-checkpoint", []byte("0\n1\n__cluster_metadata 0 40\n")); err != nil {
		t.Fatal(err)
	}
	var s *node.StartError
	if err := tryStart(t, c, fsys, wait.Patience); !errors.As(err, &s) || !strings.Contains(s.Hint, "formatted as the only controller") {
		t.Errorf("the start: %v, %+v", err, s)
	}
}

// TestMetadataDamaged damages the first batch of a metadata log without a recovery point, like one
// written by Kafka. A start would truncate the log there and set all partitions aside. The only
// controller should therefore refuse to start, and should not change the log.
func TestMetadataDamaged(t *testing.T) {
	t.Parallel()
	c := configure(t, "m", "log.dirs=m/one")
	fsys := memfs.New()
	formatOn(t, fsys, c)
	const name, content = "m/one/__cluster_metadata-0/00000000000000000000.log", "these bytes are not a batch"
	f, err := fsys.Create(name)
	if err == nil {
		_, err = f.WriteAt([]byte(content), 0)
	}
	if err := errors.Join(err, f.Close(), fsys.MkdirAll("m/one/t-0")); err != nil {
		t.Fatal(err)
	}
	var s *node.StartError
	if err := tryStart(t, c, fsys, wait.Patience); !errors.As(err, &s) || !strings.Contains(s.Text, "no topic is left in it") {
		t.Errorf("the start: %v", err)
	}
	if b, err := fsys.ReadFile(name, 100); err != nil || string(b) != content {
		t.Errorf("the log has %q: %v", b, err)
	}
}

// TestUnreadableMetadata appends a committed record to the metadata log that contradicts the
// earlier records. The node should exit and report which record it was. It should not write a
// snapshot, even though one is due after every batch: a snapshot would hide the fault, and
// subsequent starts would continue from an incorrect state.
func TestUnreadableMetadata(t *testing.T) {
	t.Parallel()
	c := configure(t, "m", "log.dirs=m/one", "metadata.log.max.record.bytes.between.snapshots=1")
	fsys := memfs.New()
	formatOn(t, fsys, c)
	if err := tryStart(t, c, fsys, wait.Patience); err != nil {
		t.Fatal(err)
	}
	const partition = "m/one/__cluster_metadata-0"
	name, data := lastSegment(t, fsys, partition)
	var last record.Batch
	for rest := data; len(rest) > 0; {
		b, more, err := record.Next(rest)
		if err != nil || b == nil {
			t.Fatalf("%s: %v", name, err)
		}
		last, rest = b, more
	}
	o := record.DefaultBatchOptions(last.NextOffset())
	o.LeaderEpoch = last.PartitionLeaderEpoch()
	b := record.NewBuilder(o)
	for _, r := range []schema.Record{metadatatest.Topic(1, "half"), metadatatest.Partition(2, 0, 1)} {
		value, err := schema.AppendFrame(nil, r, 0)
		if err != nil {
			t.Fatal(err)
		}
		b.Append(time.Now().UnixMilli(), nil, value)
	}
	bad, err := b.AppendTo(nil)
	if err != nil {
		t.Fatal(err)
	}
	f, err := fsys.Open(name, vfs.ReadWrite)
	if err == nil {
		_, err = f.WriteAt(bad, int64(len(data)))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprintf("offset %d", o.BaseOffset+1)
	for range 2 { // the second start must find the same fault, not a snapshot that hides it
		if err := tryStart(t, c, fsys, wait.Patience); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "PartitionRecord") {
			t.Errorf("the start: %v; want %s", err, want)
		}
		entries, err := fsys.List(partition)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			if id, ok := raftloop.ParseSnapshotName(e.Name()); ok && id.Offset > o.BaseOffset {
				t.Errorf("snapshot %s contains the state after the record at offset %d", e.Name(), o.BaseOffset+1)
			}
		}
	}
}

// lastSegment returns the name and contents of a partition's newest segment.
func lastSegment(t *testing.T, fsys *memfs.FS, partition string) (name string, data []byte) {
	t.Helper()
	entries, err := fsys.List(partition)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".log") {
			name = partition + "/" + e.Name()
		}
	}
	if data, err = fsys.ReadFile(name, 1<<20); err != nil {
		t.Fatal(err)
	}
	return name, data
}

// tryStart starts and stops a node. It gives up after wait because some nodes have no quorum.
func tryStart(t *testing.T, c *config.Broker, fsys vfs.FS, limit time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	n, err := node.Start(ctx, node.Options{Config: c, FS: fsys, OpenFiles: 100, Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		stop(t, n)
	}
	return err
}

// TestBrokerFetchesDamagedMetadata damages the synced metadata log of a node that is only a broker.
func TestBrokerFetchesDamagedMetadata(t *testing.T) {
	t.Parallel()
	fixture.CompareRows(t, "contributors/internals/deletions.md", map[string]bool{
		"`__cluster_metadata-0` is renamed to `-stray`.": true,
		// metadatalog_others_test.go tests this one.
		"A controller renames `__cluster_metadata-0` to `-stray`, after it has moved `bootstrap.checkpoint` into it.": true,
	}, "Damaged metadata at the start")
	voter := formatCluster(t, 1)[0]
	defer stop(t, start(t, voter))
	c := configure(t, "m", "log.dirs=m/one", "node.id=2", "process.roles=broker", "listeners=PLAINTEXT://127.0.0.1:0",
		"controller.quorum.voters="+voter.StaticMap()["controller.quorum.voters"])
	fsys := memfs.New()
	meta := logfile.Meta{Version: 1, ClusterID: "node-test-cluster-AAAA", NodeID: 2, DirectoryID: kafka.UUID{0: 8}}
	if err := errors.Join(fsys.MkdirAll("m/one"), logfile.WriteMeta(fsys, "m/one", meta)); err != nil {
		t.Fatal(err)
	}
	stop(t, startOn(t, c, fsys))
	if err := fsys.FlipBit("m/one/__cluster_metadata-0/00000000000000000000.log", 8*70); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second start finds the stray
		stop(t, startOn(t, c, fsys))
	}
	if entries, err := fsys.List("m/one"); err != nil || strings.Count(fmt.Sprint(entries), "-stray") != 1 {
		t.Errorf("%v, %v", entries, err)
	}
}
