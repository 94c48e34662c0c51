package clusterview

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// merger builds a view's partitions from the brokers' descriptions, and notes where they differ. Of
// each description after the first, it keeps only what is newer.
type merger struct {
	*View
	newest   map[kafka.TopicPartition]*kmsg.MetadataResponseTopicPartition
	mentions int // of a partition by a broker
}

func newMerger(v *View) *merger {
	v.topicIDs = map[string][16]byte{}
	return &merger{View: v, newest: map[kafka.TopicPartition]*kmsg.MetadataResponseTopicPartition{}}
}

// add takes the description on which some brokers agree, and returns the names of its topics.
func (m *merger) add(brokers []kafka.BrokerID, topics []kmsg.MetadataResponseTopic) (names []string) {
	for _, t := range topics {
		name := intern(text(t.Topic))
		names, m.topicIDs[name] = append(names, name), t.TopicID
		for i := range t.Partitions {
			p := &t.Partitions[i]
			m.addPartition(kafka.TopicPartition{Topic: name, Partition: p.Partition}, p, slices.Contains(brokers, kafka.BrokerID(p.Leader)))
		}
		m.mentions += len(t.Partitions) * len(brokers)
	}
	return names
}

func (m *merger) addPartition(key kafka.TopicPartition, p *kmsg.MetadataResponseTopicPartition, byLeader bool) {
	known := m.newest[key]
	if known == nil {
		known, m.newest[key] = p, p
	}
	move, moving := m.Ongoing[key]
	if !slices.Equal(p.Replicas, known.Replicas) || (moving && !slices.Equal(p.Replicas, move.Replicas)) {
		m.Incomplete = fmt.Errorf("the nodes disagree about the replicas of %s", key)
	}
	m.Changing = m.Changing || p.LeaderEpoch != known.LeaderEpoch || !slices.Equal(p.ISR, known.ISR)
	if p.LeaderEpoch > known.LeaderEpoch || (p.LeaderEpoch == known.LeaderEpoch && byLeader) {
		*known = *p
	}
}

func (m *merger) finish() {
	m.Changing = m.Changing || m.mentions != len(m.newest)*m.checkBrokers()
	m.Partitions = make([]safety.Partition, 0, len(m.newest))
	m.Index = make(map[kafka.TopicPartition]int, len(m.newest))
	m.unelectable = map[kafka.TopicPartition][]kafka.BrokerID{}
	for i, key := range client.SortedPartitions(m.newest) {
		m.Partitions, m.Index[key] = append(m.Partitions, m.partition(key)), i
	}
	m.sumTraffic()
	// Metadata leaves out the topics that the user may not describe. DescribeLogDirs doesn't.
	for id, r := range m.Reports {
		for key := range r.Sizes {
			if m.newest[key] == nil && r.Err == nil && key.Topic != kafka.ClusterMetadataTopic {
				m.hidden = key.Topic
				m.Incomplete = fmt.Errorf("broker %d stores %s, but doesn't describe it; this command needs Describe and DescribeConfigs on all topics", id, key)
				break
			}
		}
	}
}

// checkBrokers notes a live broker that is silent or lists other brokers. It returns how many live.
func (m *merger) checkBrokers() int {
	var live []kafka.BrokerID
	for _, b := range m.Brokers {
		if b.Live {
			live = append(live, b.ID)
		}
	}
	slices.Sort(live)
	for _, id := range live {
		switch r := m.Reports[id]; {
		case r.Err != nil:
			m.Incomplete = fmt.Errorf("the cluster counts on broker %d, but it doesn't answer at %s: %w", id, r.Addr, r.Err)
		case !slices.Equal(r.alive, live):
			m.Incomplete = fmt.Errorf("broker %d disagrees about which brokers are alive", id)
		}
	}
	return len(live)
}

func (m *merger) partition(key kafka.TopicPartition) safety.Partition {
	n, ids := m.newest[key], ConvertIDs[kafka.BrokerID, int32]
	// A member that lacks records is listed as offline, and can't be elected.
	isr := slices.DeleteFunc(ids(n.ISR), func(id kafka.BrokerID) bool {
		return int32(id) != n.Leader && slices.Contains(n.OfflineReplicas, int32(id))
	})
	if len(isr) < len(n.ISR) {
		m.unelectable[key] = slices.DeleteFunc(ids(n.ISR), func(id kafka.BrokerID) bool { return slices.Contains(isr, id) })
	}
	p := safety.Partition{ID: key, Leader: kafka.BrokerID(n.Leader), LeaderEpoch: n.LeaderEpoch,
		Replicas: ids(n.Replicas), ISR: isr, Adding: ids(m.Ongoing[key].Adding), Removing: ids(m.Ongoing[key].Removing)}
	p.Size = m.Size(key, p.Leader)
	if r := m.Reports[p.Leader]; r != nil {
		p.Skipped = r.backlogs[key].Skipped(p.Size)
	}
	p.LastCopies = m.lastCopies(p)
	return p
}
