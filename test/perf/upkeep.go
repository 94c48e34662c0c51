package main

// Under the load "upkeep", the measured topic's segments roll. At the same time, retention deletes
// a second topic's records, the cleaner compacts a third one, and a new replica copies a fourth.

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The bytes of those topics, for each second of the round. In a minute, retention deletes 3.6 GB
// on the three nodes.
const (
	expiredBytes   = 20e6
	compactedBytes = 4e6
	copiedBytes    = 15e6
)

// upkeepRate throttles the copy and each cleaner, as an operator would. Otherwise the round would
// only measure how they share the cores with the clients.
const upkeepRate = "20000000"

var upkeepProperties = []string{"log.retention.check.interval.ms=2000", "log.initial.task.delay.ms=2000", "log.cleaner.backoff.ms=1000", "log.cleaner.io.max.bytes.per.second=" + upkeepRate}

// prepareUpkeep fills the topics. The result starts their work, and waits until it is done.
func (h *host) prepareUpkeep(round time.Duration) (func() error, error) {
	expired, compacted, copied := h.newName("expired"), h.newName("compacted"), h.newName("copied")
	h.topics = append(h.topics, expired, compacted, copied)
	segment := strconv.Itoa(max(1<<20, int(compactedBytes*round.Seconds()/5)))
	err := errors.Join(h.create(expired, 1, nil), h.create(compacted, 1, map[string]*string{"segment.bytes": &segment}), createOn(h.addr, copied, h.nodes[0]))
	if err != nil {
		return nil, err
	}
	for topic, bytes := range map[string]float64{expired: expiredBytes, compacted: compactedBytes, copied: copiedBytes} {
		if err := h.fill(topic, bytes*round.Seconds()); err != nil {
			return nil, fmt.Errorf("fill %s: %w", topic, err)
		}
	}
	follower := strconv.Itoa(h.nodes[1].ID())
	err = errors.Join(alterTopic(h.addr, copied, "follower.replication.throttled.replicas", "0:"+follower),
		alterConfig(h.nodes[1].Addr(), kmsg.ConfigResourceTypeBroker, follower, "follower.replication.throttled.rate", upkeepRate))
	return func() error {
		err := errors.Join(alterTopic(h.addr, expired, "retention.ms", "1"), alterTopic(h.addr, compacted, "cleanup.policy", "compact"), addReplica(h.rival, copied))
		if err != nil {
			return err
		}
		return poll("retention and compaction", func() (bool, error) {
			<-time.After(200 * time.Millisecond)
			left, err := filepath.Glob(filepath.Join(h.home, "*", "data", expired+"-0", "00000000000000000000.log*"))
			return len(left) == 0 && cleanedTo(&rival{node: h.nodes[0]}, compacted) > 0, err
		})
	}, err
}
