//go:build integration

package tiered

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

func TestS3(t *testing.T)    { testRealServer(t, peer.StartS3(t, "")) }
func TestMinIO(t *testing.T) { testRealServer(t, peer.StartMinIO(t, guidePolicy(t))) }

// testRealServer follows tiered topics from an empty bucket through faults to their deletion.
func testRealServer(t *testing.T, store *peer.S3) {
	// With two replicas of the catalogue, a broker can be drained.
	c := newCluster(t, 3, peer.Options{Properties: slices.Concat(store.Properties(2), keyPair(t),
		[]string{"rsm.config.storage.s3.multipart.upload.part.size=5242880", "follower.fetch.last.tiered.offset.enable=true"})})
	one, two, three := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.setMode(two, true, true)
	c.awaitOutput("An object was written, read and deleted", "config", "check", "--remote", one.Config())
	if out, err := peer.Tool(peer.Highwater, "config", "check", "--remote", one.Config()).CombinedOutput(); strings.Contains(string(out), "interrupted uploads") {
		t.Errorf("uploads can't be aborted: %v\n%s", err, out)
	}
	c.awaitOutput("SignatureDoesNotMatch", "config", "check", "--remote", one.Config(), "--override", "rsm.config.storage.aws.secret.access.key=wrong")
	c.Start()
	connect := "--bootstrap-server=" + one.Addr()

	t.Log("segments of several parts go up, and the other replica reads them")
	c.create("plain", 7<<20, 1, 2)
	c.create("sealed", 7<<20, 2, 1)
	for topic, follower := range map[string]peer.Node{"plain": two, "sealed": one} {
		c.awaitRemote(follower, topic, c.write(topic, 12*perSegment))
		c.read(follower, topic, 0)
	}

	c.create("small", 1<<20, 1, 2)
	for _, fault := range []peer.S3Fault{peer.S3Down, peer.S3Failing} {
		t.Logf("writes and local reads go on while the store is %s", fault)
		store.Set(fault)
		spoiled, first := store.Spoiled.Load(), c.write("small", 5*perSegment)
		wait.Until(t, "failed uploads", func() bool { return store.Spoiled.Load() > spoiled+3 })
		c.read(one, "small", first)
		c.awaitOutput("did not advance: small-0", "doctor", connect, "--watch=100ms")
		store.Set(peer.S3Healthy)
		c.awaitRemote(one, "small", first+3*perSegment)
	}
	c.awaitOutput("small-0 starts at offset 0, and on its leader's disk at 90; uploaded through 89", "doctor", connect, "--watch=100ms")

	t.Log("a consumer advances although the store is slower than a fetch waits")
	store.Set(peer.S3Slow)
	c.read(one, "small", 85)
	store.Set(peer.S3Healthy)

	t.Log("new replicas serve what they have not copied")
	c.awaitOutput("Completed", "configs", connect, "--alter", "--topic", "small", "--add-config", "local.retention.bytes=-2")
	c.write("small", 5*perSegment)
	c.awaitOutput("disk at 90; uploaded through 139", "doctor", connect, "--watch=100ms")
	c.awaitOutput("small-0: [1 2] -> [1 3] (1.0 MB)", "drain", "2", connect, "--dry-run") // of 6 MB
	c.addReplica("small", 1, 2, 3)
	c.awaitRemote(three, "small", 139)
	c.read(three, "small", 0)

	t.Log("deleted topics leave no objects")
	c.awaitOutput("", "topics", connect, "--delete", "--topic", "plain,sealed,small")
	c.awaitOutput("remote storage: 0 segments, 0 objects", "fsck", "--config", one.Config(), "--remote", "--force")
	c.awaitOutput("secret.access.key=null", "configs", connect, "--describe", "--all", "--broker", "1")
	if strings.Contains(one.Output(), peer.S3Secret) {
		t.Error("the log shows the secret")
	}
}
