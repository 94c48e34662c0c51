//go:build integration

package tiered

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// run runs a tool once, and checks its exit status and a part of its output.
func (c *cluster) run(status int, want, tool string, args ...string) {
	c.t.Helper()
	if tool == "tiered" {
		args = append(args, "--config", c.Nodes[0].Config())
	}
	out, err := peer.Tool(peer.Highwater, tool, append(args, "--bootstrap-server", c.Nodes[0].Addr())...).CombinedOutput()
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	}
	if got != status || !strings.Contains(string(out), want) {
		c.t.Fatalf("%s %v: want status %d and %q, got %v:\n%s", tool, args, status, want, err, out)
	}
}

// loseObjects removes the segment of topic a with a base offset from a bucket.
func loseObjects(t *testing.T, bucket string, base int64) {
	removed := 0
	must.Succeed(t, filepath.WalkDir(bucket, func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasPrefix(filepath.Base(name), fmt.Sprintf("%020d-", base)) {
			return err
		}
		removed++
		return os.Remove(name)
	}))
	if removed == 0 {
		t.Fatalf("the bucket has no segment %d", base)
	}
}

func (c *cluster) awaitISR(size int) {
	c.t.Helper()
	wait.Until(c.t, "a full ISR", func() bool {
		out, _ := peer.Tool(peer.Highwater, "topics", "--describe", "--topic", "a", "--bootstrap-server", c.Nodes[0].Addr()).Output()
		return regexp.MustCompile(fmt.Sprintf(`Isr: \d(,\d){%d}\s`, size-1)).Match(out)
	})
}

// writeAcrossLoss writes transactions, and loses the segment with the offsets 10-20. That has the
// commit marker of the first one, and the beginning of an aborted one. It returns what is left to
// read.
func (c *cluster) writeAcrossLoss(bucket string) (committed []int64) {
	before := c.transact("a", perSegment+2, kgo.TryCommit)[:perSegment]
	c.transact("a", perSegment+2, kgo.TryAbort)
	after := c.transact("a", perSegment+2, kgo.TryCommit)
	c.awaitRemote(c.Nodes[0], "a", after[0])
	loseObjects(c.t, bucket, 10)
	return slices.Concat(before, after)
}

var skipArgs = []string{"--topic", "a", "--partition", "0", "--yes", "--offsets"}

// TestSkippedObject gives up a lost segment. Consumers, a backup and retention then pass it.
func TestSkippedObject(t *testing.T) {
	t.Parallel()
	bucket, backup := t.TempDir(), "file://"+t.TempDir()
	c := newCluster(t, 1, peer.Options{Properties: peer.TieredInDir(bucket, 1)})
	c.Start()
	c.create("a", 1<<20, 1)
	committed := c.writeAcrossLoss(bucket)
	c.run(1, "No broker reports a lost range", "skip-lost", append(skipArgs, "0-9")...)
	c.run(2, "--offsets 10-20", "skip-lost", append(skipArgs, "12-15")...)
	c.awaitOutput("skip-lost --bootstrap-server … --topic a --partition 0 --offsets 10-20", "doctor", "--bootstrap-server", c.Servers())
	c.run(0, "Nothing was changed", "skip-lost", append(skipArgs, "0-100", "--dry-run")...)
	c.run(0, "in remote storage: 10-20", "skip-lost", append(skipArgs, "0-100")...)
	c.consume("a", kgo.ReadCommitted(), committed)
	c.run(0, "", "backup", "run", "--once", "--store", backup)

	c.Stop() // it forgets which of the two segments is missing
	c.Start()
	c.consume("a", kgo.ReadCommitted(), committed)
	c.alter("a", "retention.ms=1", "local.retention.ms=1")
	wait.Until(t, "retention", func() bool {
		names, _ := filepath.Glob(bucket + "/*/*/*/00000000000000000010-*")
		more, _ := filepath.Glob(bucket + "/*/*/00000000000000000010-*")
		return len(names)+len(more) == 0
	})
}

// TestSkippedDamage gives up objects that still have some readable records, but only with --force.
// The follower has never read the damaged one.
func TestSkippedDamage(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	c := newCluster(t, 2, peer.Options{Properties: peer.TieredInDir(bucket, 2)})
	c.Start()
	c.create("a", 1<<20, 1, 2)
	c.write("a", 4*perSegment+6)
	for _, n := range c.Nodes {
		c.awaitRemote(n, "a", 3*perSegment)
	}
	log := objectOf(t, bucket, perSegment, ".log")
	content, err := os.ReadFile(log)
	must.Succeed(t, err)
	content[len(content)/2] ^= 1
	must.Succeed(t, errors.Join(os.WriteFile(log, content, 0o666), os.Remove(objectOf(t, bucket, 3*perSegment, ".indexes"))))
	wait.Until(t, "a failed read", func() bool {
		for offset := range int64(perSegment) {
			if _, err := fetch(c.Nodes[0], "a", perSegment+offset); errors.Is(err, kerr.UnknownServerError) {
				return true
			}
		}
		return false
	})
	c.awaitOutput("--offsets 10-19", "doctor", "--bootstrap-server", c.Servers())
	for _, offsets := range []string{"10-19", "30-39"} {
		c.run(1, "consumers may still get some of their records", "skip-lost", append(skipArgs, offsets)...)
		c.run(0, "Done.", "skip-lost", append(skipArgs, offsets, "--force")...)
	}
	var left []int64
	for offset := range c.ends["a"] {
		if segment := offset / perSegment; segment != 1 && segment != 3 {
			left = append(left, offset)
		}
	}
	c.consume("a", kgo.ReadCommitted(), left)
}

// TestSkippedTransactionIndex damages an index that only readers with read_committed need.
func TestSkippedTransactionIndex(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	c := newCluster(t, 1, peer.Options{Properties: peer.TieredInDir(bucket, 1)})
	c.Start()
	c.create("a", 1<<20, 1)
	c.transact("a", 2, kgo.TryAbort)
	later := c.transact("a", 2*perSegment, kgo.TryCommit)
	c.awaitRemote(c.Nodes[0], "a", 0)
	indexes := objectOf(t, bucket, 0, ".indexes")
	content, err := os.ReadFile(indexes)
	must.Succeed(t, err)
	content[len(content)-logfile.AbortedEntrySize] ^= 1 // the version of the last part's only entry
	must.Succeed(t, os.WriteFile(indexes, content, 0o666))
	reader := c.Client(kgo.ConsumeTopics("a"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	c.awaitOutput("--offsets 0-10", "doctor", "--bootstrap-server", c.Servers())
	reader.Close()
	c.run(0, "Move the old objects", "skip-lost", append(skipArgs, "0-10", "--force")...)
	c.consume("a", kgo.ReadCommitted(), later[perSegment-2:])
}

// objectOf returns the file of topic a's segment with a base offset.
func objectOf(t *testing.T, bucket string, base int64, suffix string) (found string) {
	must.Succeed(t, filepath.WalkDir(bucket, func(name string, _ fs.DirEntry, err error) error {
		if strings.HasPrefix(filepath.Base(name), fmt.Sprintf("%020d-", base)) && strings.HasSuffix(name, suffix) {
			found = name
		}
		return err
	}))
	return found
}

// TestSkippedObjectAndNewReplica loses the newest upload, which a new replica needs.
func TestSkippedObjectAndNewReplica(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	c := newCluster(t, 2, peer.Options{Properties: peer.TieredInDir(bucket, 2)})
	c.Start()
	c.create("a", 1<<20, 1)
	c.write("a", 2*perSegment+6)
	c.awaitRemote(c.Nodes[0], "a", perSegment)
	loseObjects(t, bucket, perSegment)
	c.addReplica("a", 1, 2)
	c.awaitOutput("It can't go on after the remote records of a-0", "doctor", "--bootstrap-server", c.Servers())
	c.run(0, "Done.", "skip-lost", append(skipArgs, "10-19")...)
	c.awaitISR(2)
}

// TestKafkaPassesSkippedObject lets Kafka load such a catalogue, and serve the records.
func TestKafkaPassesSkippedObject(t *testing.T) {
	t.Parallel()
	c := newMixedCluster(t, 1)
	c.Start(c.assign(0, peer.Highwater))
	c.create("a", 1<<20, 1)
	config, err := os.ReadFile(c.Nodes[0].Config())
	must.Succeed(t, err)
	committed := c.writeAcrossLoss(string(regexp.MustCompile(`storage.root=(.*)`).FindSubmatch(config)[1]))
	c.run(0, "Done.", "skip-lost", append(skipArgs, "10-20")...)
	c.Stop()
	c.Start(c.assign(0, peer.Kafka))
	c.consume("a", kgo.ReadCommitted(), committed)
}

func TestLastReleasePassesSkippedObject(t *testing.T) {
	t.Parallel()
	installed, bucket := peer.InstallLastRelease(t), t.TempDir()
	c := newCluster(t, 1, peer.Options{Binary: installed.Path, Properties: peer.TieredInDir(bucket, 1)})
	installed.Install(installed.Newer)
	c.Start()
	c.create("a", 1<<20, 1)
	committed := c.writeAcrossLoss(bucket)
	c.run(0, "Done.", "skip-lost", append(skipArgs, "10-20")...)
	c.Stop()
	installed.Install(installed.Older)
	c.Start()
	c.consume("a", kgo.ReadCommitted(), committed)
}

// TestAdoptedTopic gives a new cluster only the bucket of a lost one.
func TestAdoptedTopic(t *testing.T) {
	t.Parallel()
	properties := peer.TieredInDir(t.TempDir(), 1)
	old := newCluster(t, 1, peer.Options{Properties: properties})
	old.Start()
	old.create("a", 1<<20, 1)
	old.transact("a", perSegment+2, kgo.TryAbort)
	committed := old.transact("a", perSegment+2, kgo.TryCommit)
	torn := old.transact("a", perSegment+2, kgo.TryCommit)[:6]
	old.awaitRemote(old.Nodes[0], "a", torn[5])
	old.Stop()

	c := newCluster(t, 1, peer.Options{Properties: append(properties, "log.retention.bytes=1")})
	c.Start()
	c.awaitTiered("highwater tiered adopt restores them", "rebuild")
	c.run(1, "highwater tiered adopt", "tiered", "rebuild", "--yes")
	c.run(1, "highwater tiered adopt", "tiered", "resume", "--topic", "a", "--offsets", "all", "--yes")
	c.run(1, "say so with --own-prefix", "tiered", "adopt", "--topic", "a", "--yes")
	c.run(0, "that began at offset 26", "tiered", "adopt", "--topic", "a", "--partitions", "1", "--own-prefix", "--yes")
	c.run(0, "retention.ms=-1", "topics", "--describe", "--topic", "a")
	c.ends["a"] = 33
	later := c.transact("a", 2, kgo.TryCommit) // with the id of an old producer
	c.consume("a", kgo.ReadCommitted(), committed, later)
	c.run(0, "There is no entry to write", "tiered", "rebuild", "--yes")
}

// TestUndeleteWithoutLog restores a topic whose only log is lost. It takes no write until it has
// its uploads again, and its groups get the new records.
func TestUndeleteWithoutLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, peer.Options{Properties: peer.TieredInDir(t.TempDir(), 1)})
	c.Start()
	c.run(0, "", "configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "highwater.deleted.topics.retention.ms=600000")
	c.create("a", 1<<20, 1)
	c.write("a", 2*perSegment+6)
	c.awaitRemote(c.Nodes[0], "a", perSegment)
	c.run(0, "", "topics", "--delete", "--topic", "a")
	c.awaitOutput("a ", "undelete", "--list", "--bootstrap-server", c.Servers())
	c.Stop()
	c.remove("a-0*")
	c.Start()
	c.awaitOutput("highwater tiered resume", "undelete", "--topic", "a", "--yes", "--force", "--bootstrap-server", c.Servers())
	c.awaitOutput("take no writes", "doctor", "--bootstrap-server", c.Servers())
	producer := c.Client(kgo.RecordRetries(0), kgo.DisableIdempotentWrite())
	if err := producer.ProduceSync(c.Patient(), &kgo.Record{Topic: "a"}).FirstErr(); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("a write gives %v", err)
	}
	c.awaitTiered("goes on at offset 20", "resume", "--offsets", "all")
	c.ends["a"] = 20
	c.write("a", 1)
	c.read(c.Nodes[0], "a", 0)
}

// TestReleaseMovesGroupsBack ends a leader's hold by giving its uploads up.
func TestReleaseMovesGroupsBack(t *testing.T) {
	t.Parallel()
	bucket := t.TempDir()
	c := newCluster(t, 1, peer.Options{Properties: peer.TieredInDir(bucket, 1)})
	c.Start()
	c.run(0, "", "configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "highwater.deleted.topics.retention.ms=600000")
	c.create("a", 1<<20, 1)
	c.write("a", 2*perSegment+6)
	c.awaitRemote(c.Nodes[0], "a", perSegment)
	c.run(0, "", "consumer-groups", "--reset-offsets", "--group", "g", "--topic", "a", "--to-offset", "25", "--execute")
	c.run(0, "", "topics", "--delete", "--topic", "a")
	c.awaitOutput("a ", "undelete", "--list", "--bootstrap-server", c.Servers())
	c.Stop()
	c.remove("a-0*")
	c.Start()
	c.awaitOutput("Restored a", "undelete", "--topic", "a", "--yes", "--force", "--bootstrap-server", c.Servers())
	c.awaitOutput("take no writes", "doctor", "--bootstrap-server", c.Servers())
	c.awaitTiered("Move group g back from offset 25 to 0.", "diverged", "--release", "--dry-run")
	first := strings.TrimSuffix(objectOf(t, bucket, 0, ".log"), ".log")
	c.run(0, "Its groups stay where they are", "tiered", "diverged", "--release", "--dry-run", "--leave-out="+first[len(first)-22:])
	c.run(0, "Released 2 segments.", "tiered", "diverged", "--release", "--yes")
	out, err := peer.Tool(peer.Highwater, "consumer-groups", "--describe", "--group", "g", "--bootstrap-server", c.Servers()).CombinedOutput()
	if !regexp.MustCompile(` a +0 +0 `).Match(out) {
		t.Errorf("the group isn't at offset 0: %v\n%s", err, out)
	}
}

// TestResumeMovesGroupsBack has groups that have passed the last upload.
func TestResumeMovesGroupsBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, peer.Options{Properties: append(peer.TieredInDir(t.TempDir(), 1),
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1", "share.coordinator.state.topic.num.partitions=1")})
	c.Start()
	c.create("a", 1<<20, 1)
	c.write("a", 2*perSegment+6)
	c.awaitRemote(c.Nodes[0], "a", perSegment)
	for _, g := range [][3]string{{"consumer-groups", "ahead", "25"}, {"consumer-groups", "behind", "5"}} {
		c.run(0, "", g[0], "--reset-offsets", "--group", g[1], "--topic", "a", "--to-offset", g[2], "--execute")
	}
	share := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "a", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 24}},
	}}}
	wait.For(t, "the share group", func() error {
		resp, err := share.RequestWith(t.Context(), c.client)
		if err != nil || resp.ErrorCode != 0 {
			return fmt.Errorf("%v, %+v", err, resp)
		}
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
	c.Stop()
	c.remove("a-0")
	c.Start()
	c.awaitTiered("Move share group workers back", "resume")
	c.run(0, "Move group ahead back from offset 25 to 20.", "tiered", "resume", "--offsets", "all", "--yes")
	for _, g := range [][3]string{{"consumer-groups", "ahead", "20"}, {"consumer-groups", "behind", "5"}, {"share-groups", "workers", "20"}} {
		out, err := peer.Tool(peer.Highwater, g[0], "--describe", "--group", g[1], "--bootstrap-server", c.Servers()).CombinedOutput()
		if !regexp.MustCompile(` a +0 +` + g[2] + ` `).Match(out) {
			t.Errorf("%s isn't at offset %s: %v\n%s", g[1], g[2], err, out)
		}
	}
}

// TestRestoredClusterLooksIntoTheBucket shares a prefix with its original. A leader that has lost
// its log and the catalogue finds its own cluster's uploads, and passes over the original's.
func TestRestoredClusterLooksIntoTheBucket(t *testing.T) {
	t.Parallel()
	properties, backup := peer.TieredInDir(t.TempDir(), 1), "file://"+t.TempDir()
	old := newCluster(t, 1, peer.Options{Properties: properties})
	old.Start()
	old.create("a", 1<<20, 1)
	old.create("b", 1<<20, 1)
	old.run(0, "", "backup", "run", "--once", "--store", backup)
	old.write("b", 2*perSegment+6)
	old.awaitRemote(old.Nodes[0], "b", perSegment)
	old.Stop()

	c := newCluster(t, 1, peer.Options{Properties: properties, ClusterID: "AAAAAAAAAAAAAAAAAAAAAg"})
	c.Start()
	c.run(0, "", "backup", "restore", "--yes", "--store", backup)
	c.alter("a", "remote.storage.enable=true", fmt.Sprint("local.retention.bytes=", 1<<19))
	c.alter("b", "remote.storage.enable=true")
	c.write("a", 2*perSegment+6)
	c.awaitRemote(c.Nodes[0], "a", perSegment)
	c.Stop()
	c.remove("a-0/*")
	c.remove("__remote_log_metadata-*/*")
	c.Start()
	c.awaitOutput("because the store has records of them", "doctor", "--bootstrap-server", c.Servers())
	c.write("b", 1)
}
