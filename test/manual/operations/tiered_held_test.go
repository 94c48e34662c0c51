//go:build integration

package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

// A cluster goes back to a snapshot in which a partition is empty. Its first leader then has the
// epoch of the uploads that came after the snapshot, and must not take them for its own.
func TestTieredUploadsOfTheSameEpoch(t *testing.T) {
	c := newCluster(t)
	_, properties := startGuideBucket(t, objstoretest.S3Options{})
	c.add(firstController, properties[0])
	c.add(1, properties...)
	c.create("clicks", "1", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=100000")
	restartAfter := func(command string) {
		c.stop(1)
		c.stop(firstController)
		for _, id := range []int{firstController, 1} {
			c.on(id)
			c.run(command)
			c.start(id)
		}
		c.settle()
	}
	const data = "/var/lib/highwater/data"
	restartAfter("cp -a " + data + " " + data + ".snapshot")
	client := c.client(kgo.DisableIdempotentWrite())
	for range 15 {
		c.check(client.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}).FirstErr())
	}
	client.Close()
	c.await("highwater get-offsets --topic clicks --time earliest-local | grep :10")
	restartAfter("rm -r " + data + " && mv " + data + ".snapshot " + data)

	const config = " --config /etc/highwater/server.properties"
	awaitFailure := func(command, text string) {
		t.Helper()
		c.await("! highwater " + command + " >output 2>&1 && grep '" + text + "' output")
	}
	awaitFailure("doctor", "Empty partitions that take no writes")
	awaitFailure("tiered diverged --release --yes"+config, "still takes no writes")

	c.await("highwater tiered rebuild --yes" + config)
	awaitFailure("doctor", "their leader lacks the last uploaded records")
	awaitFailure("tiered diverged"+config, "the offsets 0-9") // once the leader has a higher epoch
	c.await("highwater tiered resume --offsets all --yes" + config + " | grep 'goes on at offset 10'")
}
