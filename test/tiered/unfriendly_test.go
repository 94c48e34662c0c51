//go:build integration

package tiered

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

// guidePolicy returns the policy of the manual, for the bucket of the tests.
func guidePolicy(t *testing.T) string {
	return strings.ReplaceAll(manual.Block(t, "docs/operations/tiered-storage/bucket.md", "Statement"), "example-records", "bucket")
}

// TestUnfriendlyStore runs a cluster against a store that does all that S3's documentation allows.
func TestUnfriendlyStore(t *testing.T) {
	store := objstoretest.StartS3(objstoretest.S3Options{PrivateAuthority: true, Versioned: true, Completion: time.Second})
	t.Cleanup(store.Close)
	must.Succeed(t, store.SetPolicy(guidePolicy(t)))
	store.SetLatency(50*time.Millisecond, 200*time.Millisecond)
	store.SetFaults(objstoretest.EveryNth(4))
	authority := t.TempDir() + "/authority.pem"
	must.Succeed(t, os.WriteFile(authority, store.Authority(), 0o644))
	t.Setenv("SSL_CERT_FILE", authority)

	c := newCluster(t, 3, peer.Options{Properties: slices.Concat(peer.TieredInS3(3), store.Properties(), keyPair(t),
		[]string{"rsm.config.storage.s3.multipart.upload.part.size=5242880", "follower.fetch.last.tiered.offset.enable=true"})})
	one, two, three := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.setMode(two, true, true)
	c.Start()

	t.Log("segments of several parts go up, and an old and a new replica read them")
	c.create("plain", 7<<20, 1, 2)
	c.create("sealed", 7<<20, 2, 1)
	c.write("plain", 12*perSegment)
	c.write("sealed", 12*perSegment)
	c.awaitRemote(two, "plain", 0)
	c.awaitRemote(two, "sealed", 0)
	c.addReplica("sealed", 2, 1, 3)
	c.read(two, "plain", 0)
	c.awaitRemote(three, "sealed", 0)
	c.read(three, "sealed", 0)
	c.awaitOutput("remote storage: 2 segments, 6 objects", "fsck", "--config", one.Config(), "--remote", "--force")

	t.Log("a broker dies before it completes an upload")
	var completing atomic.Bool
	store.SetFaults(func(call objstoretest.Call) objstoretest.S3Fault {
		if call.Operation != objstoretest.CompleteMultipartUpload {
			return objstoretest.Healthy
		}
		completing.Store(true)
		return objstoretest.SlowDown
	})
	c.create("alone", 7<<20, 3)
	c.write("alone", 12*perSegment)
	wait.Until(t, "the parts of an upload", completing.Load)
	c.Kill(three)
	store.SetFaults(objstoretest.EveryNth(4))
	c.Start(three)
	c.awaitRemote(three, "alone", 0)
	c.read(three, "alone", 0)

	t.Log("deleted topics leave neither objects nor parts")
	c.awaitOutput("", "topics", "--bootstrap-server="+one.Addr(), "--delete", "--topic", "plain,sealed,alone")
	wait.Until(t, "an empty bucket", func() bool {
		left := store.Contents()
		left.Keys = slices.DeleteFunc(left.Keys, func(key string) bool { return strings.Contains(key, "highwater-owner/") })
		return len(left.Keys)+left.UnfinishedUploads == 0
	})
	if store.Contents().OldVersions == 0 {
		t.Error("the deletions have erased the old versions, which the manual says can be restored")
	}
}
