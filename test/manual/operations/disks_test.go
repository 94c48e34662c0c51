//go:build system

package operations

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/rig"
)

// addOnVolume adds a broker whose log directory is on a volume of 128 MiB.
func (c *cluster) addOnVolume(id int, properties ...string) *rig.Volume {
	volume, err := rig.NewVolume(128 << 20)
	c.check(err)
	c.t.Cleanup(func() { c.check(volume.Close()) })
	c.add(id, append(properties, "log.dirs="+volume.Path+"/data", "metadata.log.dir=/etc/highwater/metadata")...)
	c.sh.Map("/var/lib/highwater/data", volume.Path+"/data")
	return volume
}

func TestFullDisk(t *testing.T) {
	c := started(t, 1)
	c.addOnVolume(2)
	c.create("clicks", "2", "segment.bytes=8388608", "retention.ms=86400000")
	client := c.client(kgo.RecordDeliveryTimeout(48 * time.Hour)) // it counts from a record's timestamp
	yesterday := time.Now().Add(-20 * time.Hour)
	value := make([]byte, 512<<10)
	for range 256 {
		client.Produce(t.Context(), &kgo.Record{Topic: "clicks", Value: value, Timestamp: yesterday}, nil)
	}
	page := c.page("runbooks/disk-full", sizes)
	page.Await("doctor", fails, shows("has a full log directory"))
	page.Once("du -h", vary(`^\d+M`))
	page.Once("--describe")
	page.Once("retention.ms=3600000")
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	c.check(client.Flush(ctx))
	c.awaitHealth()
	page.Once("retention.ms=86400000")
}

func TestSlowDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("the other disks must be fast, which needs a quiet machine")
	}
	c := started(t, 2)
	volume := c.addOnVolume(3)
	c.createOrders()
	page := c.page("runbooks/disk-slow")
	func() {
		c.check(volume.Freeze())
		defer func() { c.check(volume.Thaw()) }()
		c.write("orders", 0, 10, 11)
		page.Await("doctor", fails, shows("slow or full"))
	}()
	c.awaitHealth()
}
