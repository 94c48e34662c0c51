package sim

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
)

// TestCompaction checks invariant S7 on logs that have been through crashes, truncations and
// transactions of several leaders.
func TestCompaction(t *testing.T) { sweep(t, 4, compacted, "records compacted") }

// compacted runs transactions under faults, and then compacts every replica of the committed
// offsets. That must wait until the end, because the other checks compare replicas byte by byte.
func compacted(w *World) (*RaftCluster, error) {
	c, err := cluster(func(d *DataConfig) { txnsOnly(d); d.SegmentBytes = 2000 })(w)
	if err != nil {
		return c, err
	}
	for _, n := range c.nodes {
		for id := range int32(coordinatorPartitions) {
			r := n.replicaOf(kafka.ConsumerOffsetsTopic, id)
			if r == nil {
				continue // the broker has no such replica
			}
			if err := c.data.compact(r); err != nil {
				w.Fail("S7", "node %d, partition %d: %v", n.id, id, err)
				return c, w.Failed()
			}
		}
	}
	return c, nil
}

// compact cleans a log three times, because markers go two cleans after their records.
func (d *partitions) compact(r *replica.Replica) error {
	now := d.c.w.Now
	dirty, err := r.Log().CleanRange(now)
	if err != nil {
		return err
	}
	before := committedValues(r, dirty.FirstUncleanable)
	for range 3 {
		now = now.Add(r.Log().Config().DeleteRetention + time.Hour)
		stats, err := d.cleaner().Clean(r.Log(), dirty, now)
		if err != nil {
			return err
		}
		d.c.Stats["records compacted"] += int(stats.RecordsRead - stats.RecordsKept)
		if after := committedValues(r, dirty.FirstUncleanable); !maps.Equal(before, after) {
			return fmt.Errorf("compaction changed the committed values from %q to %q", before, after)
		}
	}
	return nil
}

// committedValues returns the newest committed value of each key below an offset.
func committedValues(r *replica.Replica, end kafka.Offset) map[string]string {
	values := map[string]string{}
	for _, rec := range fatesIn(r.Log()) {
		if rec.visible() && rec.offset < end {
			values[rec.key] = rec.value
		}
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}
