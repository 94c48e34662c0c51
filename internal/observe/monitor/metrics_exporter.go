package monitor

// Kafka has no metrics for the topics of a whole cluster. These names are kafka_exporter's, whose
// dashboards expect each series once. So each has one broker that reports it: a partition's leader,
// or else the unfenced broker with the lowest id.

import (
	"strconv"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/peer"
)

// reportsCluster reports whether this broker is the unfenced one with the lowest id.
func (m *Monitor) reportsCluster(image *metadata.Image) bool {
	for b := range image.Brokers() {
		if !b.Fenced {
			return b.ID == m.id
		}
	}
	return false
}

func (m *Monitor) writeCluster(w *observe.Writer, image *metadata.Image) {
	if !m.reportsCluster(image) {
		return
	}
	var brokers int64
	f := w.Gauge("kafka_broker_info", "1 for each unfenced broker, with the address of its inter-broker listener.")
	for b := range image.Brokers() {
		brokers += oneIf(!b.Fenced)
		if e, ok := b.Endpoint(m.static.InterBrokerListener); ok && !b.Fenced {
			f.Int(1, w.Label("address", peer.Endpoint{Host: e.Host, Port: e.Port}.String()), w.Label("id", strconv.Itoa(int(b.ID))))
		}
	}
	w.Gauge("kafka_brokers", "Unfenced brokers.").Int(brokers)
	f = w.Gauge("kafka_topic_partitions", "Partitions of the topic.")
	for t := range image.Topics() {
		f.Int(int64(t.Len()), w.Label("topic", t.Name))
	}
}

// writeAssignments writes the leader and the replicas of partitions. expected is about how many.
func (m *Monitor) writeAssignments(w *observe.Writer, image *metadata.Image, expected int) {
	type assignment struct {
		labels                observe.Labels
		leader, replicas, isr int64
		preferred             bool
	}
	all := make([]assignment, 0, expected)
	leaderless, leaders := m.reportsCluster(image), safeguard.LeaderRacksOf(image)
	for t := range image.Topics() {
		for id, p := range t.Partitions() {
			if p.Leader == m.id || (p.Leader == kafka.NoBroker && leaderless) {
				all = append(all, assignment{w.Partition(t.Name, id), int64(p.Leader), int64(len(p.Replicas)), int64(len(p.ISR)), p.Leader == leaders.Preferred(p.Replicas, p.ISR)})
			}
		}
	}
	each := func(name, help string, value func(*assignment) int64) {
		f := w.Gauge("kafka_topic_partition_"+name, help)
		for i := range all {
			f.Int(value(&all[i]), all[i].labels)
		}
	}
	each("leader", "Id of the leader, or -1.", func(a *assignment) int64 { return a.leader })
	each("leader_is_preferred", "1 if the first replica leads.", func(a *assignment) int64 { return oneIf(a.preferred) })
	each("replicas", "Number of replicas.", func(a *assignment) int64 { return a.replicas })
	each("in_sync_replica", "Number of replicas in the ISR.", func(a *assignment) int64 { return a.isr })
	each("under_replicated_partition", "1 if a replica is not in the ISR.", func(a *assignment) int64 { return oneIf(a.isr < a.replicas) })
}

// writeOffsets writes the range that consumers can read in each partition that this broker leads.
func writeOffsets(w *observe.Writer, all []replica.PartitionStats, labels []observe.Labels) {
	each := func(name, help string, value func(*replica.PartitionStats) int64) {
		f := w.Gauge("kafka_topic_partition_"+name, help)
		for i := range all {
			if all[i].Leads {
				f.Int(value(&all[i]), labels[i])
			}
		}
	}
	each("oldest_offset", "Start of the leader's log.", func(p *replica.PartitionStats) int64 { return p.LogStart })
	each("current_offset", "High watermark.", func(p *replica.PartitionStats) int64 { return p.HighWatermark })
}
