package clusterview

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// Tier says where the records of a tiered partition are.
type Tier struct {
	Start      int64 `json:"-"`
	LocalStart int64 `json:"localStart"`
	// Pending is the first offset that is not uploaded.
	Pending int64 `json:"pending"`
	Stalled bool  `json:"stalled"`
}

const (
	catalogTopic = kafka.RemoteLogMetadata

	// The timestamps of ListOffsets. The one for the first pending offset has no answer for an idle
	// partition, so Pending is derived.
	earliest, earliestLocal, latestTiered = -2, -4, -5

	// backlogSegments allows for the active segment, one being uploaded, and one that waits.
	backlogSegments = 3
)

// tierKeys returns the topic configs that this file reads.
func (v *View) tierKeys() []string {
	if !v.hasCatalog() {
		return []string{"remote.storage.enable"}
	}
	return []string{"remote.storage.enable", "remote.log.copy.disable", "remote.copy.lag.ms", "remote.copy.lag.bytes",
		"segment.bytes", "retention.bytes"}
}

func (v *View) hasCatalog() bool {
	_, ok := v.Index[kafka.TopicPartition{Topic: catalogTopic}]
	return ok
}

// Tiered reports whether a topic has remote storage.
func (v *View) Tiered(topic string) bool {
	return v.Configs[topic]["remote.storage.enable"] == "true" && topic != catalogTopic && !kafka.IsInternalTopic(topic)
}

// probeTiers asks a broker about the tiered partitions that it leads, and watches those whose
// uploads are behind.
func (s Reader) probeTiers(x *Diagnosis, id kafka.BrokerID) map[kafka.TopicPartition]*Tier {
	var led, behind []kafka.TopicPartition
	r, tiers := x.Reports[id], map[kafka.TopicPartition]*Tier{}
	for i := range x.Partitions {
		p := &x.Partitions[i]
		if p.Leader == id && r.Answered && x.Tiered(p.ID.Topic) {
			led = append(led, KeyOf(p.ID))
		}
	}
	ask := func(keys []kafka.TopicPartition, timestamp int64) map[kafka.TopicPartition]int64 {
		return s.Offsets(r.Link, keys, client.DebuggingReplica, timestamp)
	}
	starts, locals, uploaded := ask(led, earliest), ask(led, earliestLocal), ask(led, latestTiered)
	for _, key := range led {
		start, ok1 := starts[key]
		local, ok2 := locals[key]
		if last, ok3 := uploaded[key]; ok1 && ok2 && ok3 {
			tiers[key] = &Tier{Start: start, LocalStart: local, Pending: max(last+1, start)}
			if x.hasCatalog() && x.behind(x.Partitions[x.Index[key]], tiers[key]) {
				behind = append(behind, key)
			}
		}
	}
	if len(behind) > 0 && client.Sleep(s.Admin.Context, x.interval) == nil {
		later := ask(behind, latestTiered)
		for _, key := range behind {
			last, ok := later[key]
			tiers[key].Stalled = ok && last == uploaded[key]
		}
	}
	return tiers
}

// behind reports whether more of a partition waits for its upload than its configs explain.
func (v *View) behind(p safety.Partition, t *Tier) bool {
	configs := v.Configs[p.ID.Topic]
	number := func(key string) int64 {
		n, _ := strconv.ParseInt(configs[key], 10, 64) // an older Kafka has no lags, which is like 0
		return n
	}
	if configs["remote.log.copy.disable"] == "true" || (number("remote.copy.lag.ms") != 0 && number("remote.copy.lag.bytes") != 0) {
		return false
	}
	backlog, known := v.Reports[p.Leader].backlogs[KeyOf(p.ID)]
	if !known && t.Pending <= t.LocalStart {
		backlog.Bytes = p.Size
	}
	return backlog.Bytes > backlogSegments*number("segment.bytes")
}

// TierLines describes each tiered partition.
func (v *View) TierLines() (lines []string) {
	for _, key := range client.SortedPartitions(v.Tiers) {
		t, uploaded := v.Tiers[key], "nothing is known to be uploaded"
		if t.Pending > t.Start {
			uploaded = fmt.Sprint("uploaded through ", t.Pending-1)
		}
		lines = append(lines, fmt.Sprintf("%v starts at offset %d, and on its leader's disk at %d; %s", key, t.Start, t.LocalStart, uploaded))
	}
	return lines
}

// TierNotices names remote records that are at risk, stalled uploads, and settings with which the
// catalogue forgets segments.
func (v *View) TierNotices() []Notice {
	all := v.remoteNotices()
	var stalled, harmful []string
	for _, key := range client.SortedPartitions(v.Tiers) {
		if v.Tiers[key].Stalled {
			stalled = append(stalled, key.String())
		}
	}
	all.add(stalled, fmt.Sprintf("Uploads that are over %d segments behind, and did not advance", backlogSegments),
		"The disks keep these records meanwhile. Test the store on the leader's machine with highwater config check --remote FILE. "+
			"An open transaction, the quota for copying, and missing ACLs or an offline partition of "+catalogTopic+" also hold uploads back.")
	all.add(v.compactedTiers(), "Tiered topics that a default of the brokers makes compacted",
		"They upload nothing, and aren't compacted if they have uploaded before, so their disks fill. Set cleanup.policy=delete on each, or switch its tiering off.")
	configs := v.Configs[catalogTopic]
	policy := configs["cleanup.policy"]
	if strings.Contains(policy, "compact") {
		harmful = append(harmful, "cleanup.policy="+policy)
	}
	for _, key := range []string{"retention.ms", "retention.bytes"} {
		if n, err := strconv.ParseInt(configs[key], 10, 64); err == nil && n >= 0 && strings.Contains(policy, "delete") {
			harmful = append(harmful, key+"="+configs[key])
		}
	}
	all.add(harmful, "Settings with which "+catalogTopic+" can lose entries", "A remote segment without its entry can be neither read nor deleted. Keep all entries: "+
		"kafka-configs.sh --bootstrap-server … --alter --topic "+catalogTopic+" --add-config cleanup.policy=delete,retention.ms=-1,retention.bytes=-1")
	return all
}

func (v *View) compactedTiers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Configs)), func(topic string) bool {
		return !v.Tiered(topic) || !strings.Contains(v.Configs[topic]["cleanup.policy"], "compact")
	})
}
