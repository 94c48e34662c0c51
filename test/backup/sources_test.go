//go:build integration

package backup

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// smallSegments lets roll begin a segment.
const smallSegments = "segment.bytes=1048576"

// roll writes two records that don't fit into one segment.
func (s *site) roll(topic string) {
	c := s.Client()
	defer c.Close()
	for range 2 {
		r := &kgo.Record{Topic: topic, Key: []byte("filler"), Value: make([]byte, 600_000)}
		_, _ = rand.Read(r.Value) // never fails
		must.Succeed(s.t, c.ProduceSync(s.Patient(), r).FirstErr())
	}
}

func TestTieredSource(t *testing.T) {
	t.Parallel()
	properties := append(peer.TieredInDir(t.TempDir(), 1), "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=0", "remote.log.manager.task.interval.ms=200")
	s, store := startSite(t, 1, peer.Options{Properties: properties}), newStore(t)
	s.create("events", 1, "remote.storage.enable=true", "local.retention.ms=1", smallSegments)
	s.Produce("events", 0, "a", "b")
	s.roll("events")
	awaitUpload := func(topic string) {
		wait.Until(t, "the first segment to leave the disk", func() bool {
			_, err := os.Stat(filepath.Join(s.Nodes[0].Data(), topic+"-0", "00000000000000000000.log"))
			return os.IsNotExist(err)
		})
	}
	awaitUpload("events")
	want := s.Values("events")
	s.Run("backup run --once --strict"+store, 0)
	s.Run("backup restore --yes --topic events --as copy"+store, 0, "Restored 4 records")
	awaitUpload("copy")
	s.expect("copy", want...)
	s.Kill()

	plain := restoredFrom(t, store)
	plain.expect("events", want...)
	plain.Run("backup restore --yes --topic events --as copy"+store, 0, "remote.storage.enable=true is left out")
	plain.expect("copy", want...)
}

// table returns the last record of each key that isn't deleted, as KEY@OFFSET.
func (s *site) table(topic string) (rows []string) {
	for _, r := range s.Committed(topic) {
		rows = slices.DeleteFunc(rows, func(row string) bool { return strings.HasPrefix(row, string(r.Key)+"@") })
		if r.Value != nil {
			rows = append(rows, fmt.Sprintf("%s@%d", r.Key, r.Offset))
		}
	}
	return rows
}

// The source removes a key and its tombstone between two backups.
func TestCompactedSource(t *testing.T) {
	eachSoftware(t, func(t *testing.T, o peer.Options) {
		o.Properties = []string{"log.cleaner.backoff.ms=100", "log.cleanup.policy=compact", "log.cleaner.delete.retention.ms=100"}
		s, store := startSite(t, 1, o), newStore(t)
		s.create("state", 1, "min.cleanable.dirty.ratio=0", smallSegments)
		s.Produce("state", 0, "gone", "kept", "kept")
		s.Run("backup run --once --strict"+store, 0)
		must.Succeed(t, s.Client().ProduceSync(s.Patient(), &kgo.Record{Topic: "state", Key: []byte("gone")}).FirstErr())
		wait.Until(t, "the tombstone's removal", func() bool {
			s.roll("state")
			return !slices.ContainsFunc(s.Committed("state"), func(r *kgo.Record) bool { return string(r.Key) == "gone" })
		})
		s.Run("backup run --once --strict"+store, 0)

		restored := restoredFrom(t, store)
		if got, want := restored.table("state"), s.table("state"); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		restored.Run("backup restore --yes --topic state --as copy"+store, 0)
		if got := restored.table("copy"); len(got) != 2 || got[0] != "kept@0" {
			t.Errorf("got %q", got)
		}
		restored.Run("backup restore --yes --topic state --as before --point "+pointsOf(t, store)[0]+store, 0)
		restored.expect("before", "gone", "kept", "kept")
		for _, topic := range []string{"state", "copy"} {
			restored.Run("configs --describe --all --topic "+topic, 0, " cleanup.policy=compact ")
		}
	})
}

func TestOfflinePartition(t *testing.T) {
	t.Parallel()
	s, store := startSite(t, 3, peer.Options{}), newStore(t)
	s.Await("topics --create --topic orders --replica-assignment 1,3", 0)
	s.Produce("orders", 1, "copied")
	s.Settle()
	s.Run("backup run --once --strict"+store, 0)
	s.Produce("orders", 1, "late")
	s.Stop(s.Node(3))
	s.Produce("orders", 0, "online")
	s.Run("backup run --once"+store, 1, "behind", "orders-1")
	restored := restoredFrom(t, store, "orders-1")
	restored.expect("orders", "online", "copied")

	s.Start(s.Node(3))
	s.Await("backup run --once --strict"+store, 0)
	restored.Run("backup restore --yes --topic orders --as later"+store, 0)
	restored.expect("later", "online", "copied", "late")
}

// Only expire needs to delete, and no object is ever written twice.
func TestBucketThatRefusesDeletions(t *testing.T) {
	bucket := objstoretest.StartS3(objstoretest.S3Options{Versioned: true})
	t.Cleanup(bucket.Close)
	bucket.Deny("s3:DeleteObject")
	t.Setenv("AWS_ACCESS_KEY_ID", objstoretest.AccessKeyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", objstoretest.SecretKey)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	s, store := startSite(t, 1, peer.Options{}), " --store s3://bucket/east --s3-endpoint "+bucket.URL()
	s.create("orders", 1)
	for _, value := range []string{"a", "b", "c"} {
		s.Produce("orders", 0, value)
		s.Run("backup run --once --strict"+store, 0)
	}
	if bucket.Calls()[objstoretest.DeleteObject] > 0 || bucket.Contents().OldVersions > 0 {
		t.Errorf("%v, %+v", bucket.Calls(), bucket.Contents())
	}
	expire := "backup expire --keep 1ms" + store
	peer.Run(t, expire, 2, "AccessDenied")
	s.Produce("orders", 0, "d")
	s.Run("backup run --once --strict"+store, 0)
	peer.Run(t, "backup verify"+store, 0, "4 records")

	bucket.Deny()
	peer.Run(t, expire, 0)
	restoredFrom(t, store).expect("orders", "a", "b", "c", "d")
}
