package clusterview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unique"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// reading is one broker's description of all topics. It stands for the brokers with its digest.
type reading struct {
	brokers []kafka.BrokerID // the first one was asked
	topics  []string
}

// agreeing groups the brokers that have answered by their digests. Kafka's brokers send none, so
// each of them is alone.
func (v *View) agreeing() (groups [][]kafka.BrokerID) {
	byDigest := map[string]int{}
	for _, b := range v.Brokers {
		r := v.Reports[b.ID]
		if !r.Answered {
			continue
		}
		if i, seen := byDigest[r.digest]; seen && r.digest != "" {
			groups[i] = append(groups[i], b.ID)
			continue
		}
		byDigest[r.digest] = len(groups)
		groups = append(groups, []kafka.BrokerID{b.ID})
	}
	return groups
}

// readTopics fills in the partitions. It asks one broker of each group, and one after the other, so
// that the memory doesn't grow with the number of brokers.
func (v *View) readTopics(describe func(*Report) ([]kmsg.MetadataResponseTopic, error)) (readings []reading) {
	m := newMerger(v)
	for _, group := range v.agreeing() {
		for ; len(group) > 0; group = group[1:] {
			r := v.Reports[group[0]]
			topics, err := describe(r)
			if err == nil {
				readings = append(readings, reading{group, m.add(group, topics)})
				break
			}
			r.Answered, r.Err = false, err
		}
	}
	m.finish()
	return readings
}

func (s Reader) describeTopics(r *Report) ([]kmsg.MetadataResponseTopic, error) {
	resp, err := s.AskOnce(r.Link, client.LookUpAllTopics())
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.MetadataResponse).Topics, nil
}

// intern lets all reports share one copy of a topic's name.
func intern(name string) string { return unique.Make(name).Value() }

const minISRKey = "min.insync.replicas"

// topicsPerRequest keeps an answer of DescribeConfigs at a few megabytes.
const topicsPerRequest = 5000

// readConfigs asks once for each reading, because the default of min.insync.replicas may differ
// between brokers, and any of them may be the next leader.
func (s Reader) readConfigs(v *View, readings []reading) error {
	v.Configs = map[string]map[string]string{}
	keys := append([]string{minISRKey, uncleanKey, flushKey, "cleanup.policy", "retention.ms", client.LeaderReplicas, client.FollowerReplicas}, v.tierKeys()...)
	minISRs, readingOf := map[string][]kafka.MinISR{}, map[kafka.BrokerID]int{}
	var previous map[string]string
	for i, r := range readings {
		flushed := map[string]bool{}
		for _, id := range r.brokers {
			readingOf[id], v.Reports[id].durability.flushed = i, flushed
		}
		err := s.eachConfig(v, r, keys, func(topic string, values map[string]string, minISR kafka.MinISR) {
			if !maps.Equal(values, previous) { // most topics have the same values
				previous = values
			}
			if values[flushKey] == "1" {
				flushed[topic] = true
			}
			if minISRs[topic] == nil {
				minISRs[topic] = make([]kafka.MinISR, len(readings))
			}
			v.Configs[topic], minISRs[topic][i] = previous, minISR
		})
		if err != nil {
			return err
		}
	}
	for i := range v.Partitions {
		setMinISR(&v.Partitions[i], minISRs, readingOf)
	}
	return nil
}

func setMinISR(p *safety.Partition, byTopic map[string][]kafka.MinISR, readingOf map[kafka.BrokerID]int) {
	var leaders kafka.MinISR
	all := byTopic[p.ID.Topic]
	if i, answered := readingOf[p.Leader]; answered && all != nil {
		leaders = all[i]
	}
	p.SetMinISR(leaders, all)
}

// eachConfig passes on the configs of a reading's topics.
func (s Reader) eachConfig(v *View, r reading, keys []string, each func(topic string, values map[string]string, minISR kafka.MinISR)) error {
	for topics := range slices.Chunk(r.topics, topicsPerRequest) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range topics {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: keys})
		}
		resp, err := s.AskOnce(v.Reports[r.brokers[0]].Link, req)
		if err != nil {
			// A broker that is short of memory is late with large answers. doctor must still speak.
			v.Incomplete = cmp.Or(v.Incomplete, fmt.Errorf("ask broker %d for the configs of topics: %w", r.brokers[0], err))
			return nil
		}
		for _, t := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			if err := client.CodeError(t.ErrorCode, t.ErrorMessage); err != nil {
				if err := s.without(v, fmt.Errorf("read the configs of topic %s: %w", t.ResourceName, NeedsACL("DescribeConfigs", err))); err != nil {
					return err
				}
				continue
			}
			values, byDefault := map[string]string{}, false
			for _, c := range t.Configs {
				byDefault = byDefault || (c.Name == minISRKey && c.Source == kmsg.ConfigSourceDefaultConfig)
				if c.Value != nil {
					values[c.Name] = *c.Value
				}
			}
			n, err := strconv.Atoi(values[minISRKey])
			if err != nil {
				return fmt.Errorf("read %s of topic %s: %w", minISRKey, t.ResourceName, err)
			}
			each(intern(t.ResourceName), values, kafka.DescribedMinISR(n, byDefault))
		}
	}
	return nil
}
