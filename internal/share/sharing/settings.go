package sharing

import (
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/share/delivery"
)

// Settings contains the configuration of a group.
type Settings struct {
	delivery.Rules
	Committed bool // share.isolation.level is read_committed
}

// Enabled reports whether the cluster has share groups.
func Enabled(image *metadata.Image) bool { return image.FeatureLevel(feature) >= 1 }

// feature enables share groups at level 1, and dead letter queues at level 2.
const feature = "share.version"

// GroupValue returns a group's own value for a key, or the default.
func GroupValue(c *config.Broker, image *metadata.Image, name, key string) config.Value {
	if own, ok := image.ConfigValue(metadata.Resource{Type: metadata.ResourceGroup, Name: name}, key); ok {
		return c.GroupValue(key, map[string]string{key: own})
	}
	return c.GroupValue(key, nil)
}

// Settings returns a group's current settings.
func (s *Set) Settings(name string) (out Settings) {
	c, image := s.opts.Config(), s.opts.Image()
	value := func(key string) config.Value { return GroupValue(c, image, name, key) }
	// The broker's limits may have changed since the group's value was checked.
	lock := duration.Millis(value("share.record.lock.duration.ms").Int)
	out.LockDuration = min(max(lock, c.GroupShareMinRecordLockDuration()), c.GroupShareMaxRecordLockDuration())
	within := func(key string, low, high int) int { return min(max(int(value(key).Int), low), high) }
	out.DeliveryLimit = int16(within("share.delivery.count.limit", c.GroupShareMinDeliveryCountLimit(), c.GroupShareMaxDeliveryCountLimit()))
	out.MaxLocks = int64(within("share.partition.max.record.locks", c.GroupShareMinPartitionMaxRecordLocks(), c.GroupShareMaxPartitionMaxRecordLocks()))
	out.Renew = value("share.renew.acknowledge.enable").Bool
	out.DeadLetters = image.FeatureLevel(feature) >= 2 && value("errors.deadletterqueue.topic.name").Str != ""
	out.Committed = value("share.isolation.level").Str == "read_committed"
	return out
}

// resetTimestamp returns the timestamp for ListOffsets at which a group without a position starts.
func (s *Set) resetTimestamp(name string) int64 {
	strategy := GroupValue(s.opts.Config(), s.opts.Image(), name, "share.auto.offset.reset").Str
	if strategy == "earliest" {
		return replica.EarliestTimestamp
	}
	if seconds, ok := config.ResetSeconds(strategy); ok {
		return int64(max(0, float64(s.opts.Now().UnixMilli())-seconds*1000))
	}
	return replica.LatestTimestamp
}
