//go:build integration

package operations

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/manual"
)

func TestTieredReadsGuide(t *testing.T) {
	c := newCluster(t)
	_, properties := startGuideBucket(t, objstoretest.S3Options{})
	c.add(firstController, properties[0])
	c.on(1)
	c.sh.Map("/var/lib/highwater/cache", c.home(1)+"/cache")
	page := c.page("operations/tiered-storage/reads")
	page.Once("mkdir")
	cache := manual.Block(t, "docs/operations/tiered-storage/reads.md", "cache.class")
	c.add(1, append(properties, cache, "highwater.http.listener=http://$ON:9404")...)
	c.sh.Prelude += "\n" + `curl() { command curl "${@/localhost/$ON}"; }`

	c.create("clicks", "1", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=1")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	producer := c.client()
	for range 45 {
		c.check(producer.ProduceSync(ctx, &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}).FirstErr())
	}
	wait.Until(t, "local retention", func() bool {
		_, status := c.sh.Run(t, "highwater get-offsets --topic clicks --time earliest-local | grep :40")
		return status == 0
	})
	for consumer, read := c.client(kgo.ConsumeTopics("clicks")), 0; read < 45; {
		read += consumer.PollFetches(ctx).NumRecords()
		c.check(ctx.Err())
	}
	page.Await("curl", shows("disk_bytes [1-9]"), shows("remotefetchbytes"), vary(`total \d+`))
}
