//go:build integration

package operations

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

// TestTieredRecoveryGuides loses the disk with the catalogue, and then the one with the topic.
func TestTieredRecoveryGuides(t *testing.T) {
	c := newCluster(t)
	s3, properties := startGuideBucket(t, objstoretest.S3Options{})
	c.add(firstController, properties[0])
	c.add(1, properties...)
	c.await("highwater topics --list | grep __remote_log_metadata")
	c.add(2, properties...)
	c.create("clicks", "2", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=100000")
	client := c.client()
	for range 45 {
		c.check(client.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}).FirstErr())
	}
	c.await("highwater get-offsets --topic clicks --time earliest-local | grep :40")
	loseDisk := func(id int) {
		c.stop(id)
		c.on(id)
		c.run("rm -r /var/lib/highwater/data")
		c.format(id)
		c.start(id)
		c.settle()
	}

	loseDisk(1)
	page := c.section("operations/tiered-storage/recover", "Rebuild the remote log metadata")
	page.Await("--dry-run", fails, shows("no leader"))
	page.Await("leader-election", shows("Successfully"))
	c.settle()
	c.page("runbooks/remote-storage", sizes).Await("doctor", fails, shows("0-39"))
	page.Once("tiered rebuild", shows("Wrote"))
	c.create("__consumer_offsets", "1", "cleanup.policy=compact") // it outlasts the next disk
	page.Once("console-consumer", shows("Offset:0"))

	loseDisk(2)
	if advice := c.run("highwater doctor --watch 1ms || true"); strings.Contains(advice, "--topic clicks --partition 0") {
		t.Errorf("doctor advises an empty start:\n%s", advice)
	}
	page = c.section("operations/tiered-storage/recover", "Resume a partition")
	page.Await("tiered resume", fails, shows("first lost offset is 40"))
	page.Once("--offsets all", shows("leads"))
	page.Await("get-offsets", shows(":40"))

	// The operator must decide on a first and a last segment that lack an object.
	loseDisk(2)
	var leaveOut string
	keys := segmentKeys(s3)
	for _, key := range []string{slices.Min(keys), slices.Max(keys)} {
		s3.Lose(key)
		stem, _, _ := strings.Cut(key, ".")
		leaveOut += " --leave-out=" + stem[len(stem)-22:]
	}
	const resume = "highwater tiered resume --config /etc/highwater/server.properties --offsets all"
	c.await("(" + resume + " || true) | grep 'lack objects of segment 0 .*segment 30'")
	c.run(resume + leaveOut + " | grep 'goes on at offset 30'")
}

// TestTieredAdoptGuide loses the disks of all nodes.
func TestTieredAdoptGuide(t *testing.T) {
	c := newCluster(t)
	_, properties := startGuideBucket(t, objstoretest.S3Options{})
	c.add(firstController, properties[0])
	c.add(1, properties...)
	c.create("clicks", "1", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=100000")
	client := c.client()
	for range 45 {
		c.check(client.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}).FirstErr())
	}
	c.await("highwater get-offsets --topic clicks --time earliest-local | grep :40")
	client.Close() // it must not ask the new cluster for the topic
	for _, id := range []int{1, firstController} {
		c.stop(id)
		c.check(os.RemoveAll(filepath.Join(c.home(id), "data")))
		c.format(id)
	}
	c.start(firstController)
	c.start(1)
	c.await("highwater topics --list | grep __remote_log_metadata")
	c.settle()
	c.on(1)
	page := c.section("operations/tiered-storage/recover", "Adopt a topic")
	page.Await("tiered rebuild", fails, shows("adopt restores them"), vary(`clicks-\S+:`))
	page.Once("tiered adopt", shows("Adopted clicks"))
	page.Await("get-offsets", shows(":41"))
}
