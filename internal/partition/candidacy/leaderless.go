package candidacy

// Before an election that may lose records, the controller asks the brokers where their logs end.
// But Kafka's controllers never connect to a broker, so many have neither a login nor a route for
// that. The broker therefore also describes its leaderless replicas in its heartbeats.

import (
	"bytes"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// Leaderless has a broker's partitions without a leader. The zero value is empty.
type Leaderless struct {
	partitions map[kafka.TopicPartition]bool // may contain some that have a leader again
	reported   []byte                        // the last result of Report
}

// Add records that a partition has no leader. Report forgets it when it has one.
func (l *Leaderless) Add(tp kafka.TopicPartition) {
	if l.partitions == nil {
		l.partitions = make(map[kafka.TopicPartition]bool)
	}
	l.partitions[tp] = true
}

// EndOf describes the end of a replica's log. ok is false if there is nothing to report.
type EndOf func(kafka.TopicPartition) (end kafka.Offset, epochs []extension.EpochEnd, ok bool)

// Report returns the field extension.LogEnds of broker id, and whether it differs from the last.
func (l *Leaderless) Report(image *metadata.Image, id kafka.BrokerID, endOf EndOf) (report []byte, changed bool) {
	for _, tp := range slices.SortedFunc(maps.Keys(l.partitions), kafka.TopicPartition.Compare) {
		t, p := WithoutLeader(image, id, tp)
		if p == nil {
			delete(l.partitions, tp)
			continue
		}
		end, epochs, ok := endOf(tp)
		if !ok {
			continue
		}
		key := kafka.TopicIDPartition{TopicID: t.ID, Partition: tp.Partition}
		e := extension.LogEnd{TopicIDPartition: key, LeaderEpoch: p.LeaderEpoch, End: end, Epochs: epochs}
		// The others follow when these have a leader.
		if longer := e.AppendTo(report); len(longer) <= extension.MaxLogEndsBytes {
			report = longer
		}
	}
	changed = !bytes.Equal(report, l.reported)
	l.reported = report
	return report, changed
}

// WithoutLeader returns a partition that has a replica on broker id and no leader, or nil.
func WithoutLeader(image *metadata.Image, id kafka.BrokerID, tp kafka.TopicPartition) (*metadata.Topic, *metadata.Partition) {
	if t := image.Topic(tp.Topic); t != nil {
		if p, ok := t.Partition(tp.Partition); ok && p.Leader == kafka.NoBroker && p.HasReplica(id) {
			return t, &p
		}
	}
	return nil, nil
}
