//go:build integration

package operations

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

// TestTieredDivergedGuide elects a replica that lacks uploaded records. Then it follows the runbook
// for an object that is lost for good.
func TestTieredDivergedGuide(t *testing.T) {
	c := newCluster(t)
	s3, properties := startGuideBucket(t, objstoretest.S3Options{})
	c.add(firstController, properties[0])
	c.add(1, properties...)
	c.await("highwater topics --list | grep __remote_log_metadata")
	c.add(2, properties...)
	c.add(3, properties...)
	c.create("clicks", "2:3", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=100000")
	client := c.client()
	write := func(count int) {
		for range count {
			c.check(client.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}).FirstErr())
		}
	}
	write(15)
	c.stop(3)
	write(30)
	c.await("highwater get-offsets --topic clicks --time earliest-local | grep :40")
	c.stop(2)
	c.start(3)
	c.settle()
	c.on(1)
	doctorSays := func(text string) { c.await("(highwater doctor --watch 1ms || true) | grep '" + text + "'") }
	doctorSays("Offline partitions that are tiered: clicks-0")
	c.run("highwater leader-election --election-type unclean --topic clicks --partition 0 2>&1 | grep 'tiered diverged'")
	c.start(2)
	doctorSays("leader lacks.*offsets 15-39")

	page := c.section("operations/tiered-storage/recover", "Save diverged records")
	page.Await("tiered diverged", fails, shows("15-39"))
	page.Once("--save", shows("Saved"), vary(`epoch-\d+`))
	page.Once("recover-records", shows("Wrote 25 records"))
	page.Once("--release", shows("Released 3"))
	c.await("highwater tiered diverged --config /etc/highwater/server.properties | grep 'keeps no records'")
	c.awaitHealth()

	keys := s3.Contents().Keys
	indexes := keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".indexes") })]
	s3.Lose(indexes)
	s3.Lose(strings.TrimSuffix(indexes, ".indexes") + ".log")
	doctorSays("neither in the store nor on its disk.*offsets 0-9")
	c.run("highwater skip-lost --topic clicks --partition 0 --offsets 0-9 --yes")
	c.awaitHealth()
}
