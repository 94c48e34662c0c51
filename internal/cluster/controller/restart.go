package controller

// A broker that returns as a new process leaves all ISRs. After a crash, its logs may lack
// acknowledged records, so it is no longer an eligible leader either (KIP-966).

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// cleanStop returns the epoch in which a registering broker has stopped cleanly, or -1, and the
// partitions whose logs have lost records since.
func cleanStop(req *kmsg.BrokerRegistrationRequest) (epoch kafka.BrokerEpoch, except map[kafka.TopicPartition]bool) {
	var stop extension.CleanStop
	if !extension.CleanStopExcept.GetJSON(&req.UnknownTags, &stop) || len(stop.Except) == 0 {
		return kafka.BrokerEpoch(req.PreviousBrokerEpoch), nil
	}
	except = map[kafka.TopicPartition]bool{}
	for topic, partitions := range stop.Except { // in any order
		for _, n := range partitions {
			except[kafka.TopicPartition{Topic: topic, Partition: n}] = true
		}
	}
	return stop.Epoch, except
}

func crashed(id kafka.BrokerID) leaderUpdate {
	return leaderUpdate{remove: kafka.NoBroker, add: kafka.NoBroker, unclean: id, restarts: true}
}

// afterCrash updates the partitions of a broker that returns with the directories dirs.
func (c *Controller) afterCrash(records []Record, id kafka.BrokerID, dirs []kafka.DirectoryID) []Record {
	if !c.Image().ELREnabled() {
		return c.afterCleanStop(records, id, dirs, nil)
	}
	records = c.updateLeaders(records, crashed(id), inISR(id))
	return c.updateLeaders(records, crashed(id), inELR(id))
}

// afterCleanStop is like afterCrash, but keeps the replicas eligible. The exceptions are those in
// except, and those that the broker will replace because their directory is not in dirs.
func (c *Controller) afterCleanStop(records []Record, id kafka.BrokerID, dirs []kafka.DirectoryID, except map[kafka.TopicPartition]bool) []Record {
	b := &metadata.Broker{ID: id, LogDirs: dirs}
	stopped := leaderUpdate{remove: id, add: kafka.NoBroker, unclean: kafka.NoBroker, restarts: true, returning: b}
	hasELR := c.Image().ELREnabled()
	for t := range c.Image().Topics() {
		for n, p := range t.Partitions() {
			eligible := slices.Contains(p.ELR, id)
			replaced := p.Leader != kafka.NoBroker && eligible && lacksDirectory(b, &p)
			switch {
			case !p.InISR(id) && !eligible:
			case hasELR && except[kafka.TopicPartition{Topic: t.Name, Partition: n}]:
				records = c.updateLeader(records, crashed(id), t, n, &p)
			case p.InISR(id) || replaced:
				records = c.updateLeader(records, stopped, t, n, &p)
			}
		}
	}
	return records
}
