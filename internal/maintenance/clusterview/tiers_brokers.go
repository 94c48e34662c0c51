package clusterview

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// sampledPartitions is how many partitions each broker reads. A wrong store fails them all.
const sampledPartitions = 10

// TryTiers finds the brokers that can't serve tiered topics. Each one downloads a few records for
// that, so it is not part of Diagnose, which the console repeats.
func (s Reader) TryTiers(v *View) []Notice {
	topics := slices.DeleteFunc(slices.Sorted(maps.Keys(v.Configs)), func(topic string) bool { return !v.Tiered(topic) })
	if len(topics) == 0 {
		return nil
	}
	const systemKey = "remote.log.storage.system.enable"
	off, failing := make([][]string, len(v.Brokers)), make([][]string, len(v.Brokers))
	var wg sync.WaitGroup
	for i, b := range v.Brokers {
		if r := v.Reports[b.ID]; r.Answered {
			wg.Go(func() {
				if s.brokerConfigs(r, b.ID, systemKey)[systemKey] == "false" {
					off[i] = []string{fmt.Sprint(b.ID)}
				}
				failing[i] = s.failingReads(v, b.ID)
			})
		}
	}
	wg.Wait()
	var all notices
	if !v.hasCatalog() && v.Incomplete == nil {
		all.add(topics, "Tiered topics that wait for "+catalogTopic, "Nothing is uploaded until the brokers have created it. That needs as many brokers as "+
			"rlmm.config.remote.log.metadata.topic.replication.factor, 3 by default. Their logs have the reason.")
	}
	all.add(slices.Concat(off...), "Brokers with "+systemKey+"=false",
		"They neither upload nor read remote records, and don't start again with a replica of a tiered topic. Give them the other brokers' settings for tiered storage, and restart them.")
	all.add(slices.Concat(failing...), "Remote records that can't be read",
		"The broker's log has the reason. All brokers need working credentials, and the same bucket or shared directory, key.prefix and key pairs. highwater fsck --config FILE --remote lists the affected segments.")
	return all
}

// failingReads names the sampled partitions whose oldest record a broker can't download. It
// searches by time, which needs no right to read the topic.
func (s Reader) failingReads(v *View, id kafka.BrokerID) (names []string) {
	var sample []kafka.TopicPartition
	for _, key := range client.SortedPartitions(v.Tiers) {
		if t := v.Tiers[key]; t.Start < t.LocalStart && len(sample) < sampledPartitions && slices.Contains(v.Partitions[v.Index[key]].ISR, id) {
			sample = append(sample, key)
		}
	}
	s.listOffsets(v.Reports[id].Link, sample, client.DebuggingReplica, 0, func(key kafka.TopicPartition, p kmsg.ListOffsetsResponseTopicPartition) {
		name := fmt.Sprintf("%v on broker %d", key, id)
		switch start := v.Tiers[key].Start; p.ErrorCode {
		case kerr.UnknownServerError.Code:
			names = append(names, name)
		case kerr.RequestTimedOut.Code:
			names = append(names, name+" (timed out)")
		case kerr.ReplicaNotAvailable.Code:
			names = append(names, name+" (waiting for "+catalogTopic+")")
		case kerr.KafkaStorageError.Code:
			names = append(names, name+" (probably not in "+catalogTopic+")")
		case 0:
			if p.Offset != start && s.unlisted(v.Reports[id], v.topicIDs[key.Topic], key, start) {
				names = append(names, name+" (probably not in "+catalogTopic+")")
			}
		}
	})
	return names
}

// unlisted reports whether a broker refuses a fetch at the start of its log. A search that skips
// the start is no proof: it also skips compacted records, and those without a timestamp.
func (s Reader) unlisted(r *Report, topicID [16]byte, key kafka.TopicPartition, start int64) bool {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = key.Partition, start, 1
	req.ReplicaID, req.MinBytes, req.MaxWaitMillis = -1, 1, 500
	req.Topics = []kmsg.FetchRequestTopic{{Topic: key.Topic, TopicID: topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := s.AskOnce(r.Link, req)
	if err != nil || !slices.ContainsFunc(resp.(*kmsg.FetchResponse).Topics, func(t kmsg.FetchResponseTopic) bool {
		return len(t.Partitions) == 1 && slices.Contains([]int16{kerr.OffsetOutOfRange.Code, kerr.KafkaStorageError.Code}, t.Partitions[0].ErrorCode)
	}) {
		return false
	}
	now, known := s.Offsets(r.Link, []kafka.TopicPartition{key}, client.DebuggingReplica, earliest)[key]
	return known && now == start // otherwise retention has passed it
}
