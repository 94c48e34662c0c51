package controller

// Highwater's brokers describe their leaderless replicas in their heartbeats. That replaces the
// answers of a query, if the controller has no way to ask.

import (
	"bytes"
	"time"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// logEnds is what a broker's last heartbeat has said about its leaderless replicas.
type logEnds struct {
	at         time.Time
	field      []byte
	partitions map[kafka.TopicIDPartition]*extension.LogEnd
}

// takeLogEnds stores the field of a heartbeat. Elections may be waiting for it.
func (c *Controller) takeLogEnds(ends *logEnds, field []byte, now time.Time) {
	changed := !bytes.Equal(field, ends.field)
	if len(field) > 0 && (changed || !c.recent(ends, now)) {
		c.electSoon()
	}
	ends.at = now
	if !changed {
		return
	}
	ends.field, ends.partitions = bytes.Clone(field), map[kafka.TopicIDPartition]*extension.LogEnd{}
	for _, e := range extension.ParseLogEnds(field) {
		ends.partitions[e.TopicIDPartition] = &e
	}
}

// recent reports whether a broker has sent its last heartbeat in time. Otherwise it may have
// failed, and a partition that elected it would wait for its return.
func (c *Controller) recent(ends *logEnds, now time.Time) bool {
	return now.Sub(ends.at) <= c.opt.SessionTimeout/3
}

// reportedEnd returns what a running broker has said about a partition in this epoch, or nil.
func (c *Controller) reportedEnd(id kafka.BrokerID, key unclean.Partition) *extension.LogEnd {
	if !c.active(id) || c.heart.absent(id) {
		return nil
	}
	e := c.heart.get(id).logEnds.partitions[kafka.TopicIDPartition{TopicID: key.TopicID, Partition: key.Partition}]
	if e == nil || e.LeaderEpoch != key.LeaderEpoch {
		return nil
	}
	return e
}

// withReports completes the copies that a query has found.
func (c *Controller) withReports(done *unclean.LogEndQuery, key unclean.Partition, copies []unclean.Copy, trusted kafka.BrokerID) []unclean.Copy {
	return unclean.WithReports(copies, trusted, func(id kafka.BrokerID) *extension.LogEnd {
		if !c.recent(&c.heart.get(id).logEnds, done.Now()) {
			return nil
		}
		return c.reportedEnd(id, key)
	})
}
