package undelete

import (
	"cmp"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Copy is a kept log of one partition.
type Copy struct {
	Broker     kafka.BrokerID
	Partition  int32
	Deletion   kafka.LeaderEpoch // Topic.Epoch of the entry for which the broker kept it
	Start, End kafka.Offset
	LastEpoch  kafka.LeaderEpoch // of its last record, or -1
	Bytes      int64
	// Intact means that the log has all that the replica had: it has no known damage, and the
	// broker didn't crash before it kept the log.
	Intact bool
}

// Source is the copy from which a partition is restored.
type Source struct {
	Broker    kafka.BrokerID    `json:"Broker"`
	Start     kafka.Offset      `json:"Start"`
	End       kafka.Offset      `json:"End"`
	LastEpoch kafka.LeaderEpoch `json:"LastEpoch"`
	Missing   bool              `json:"Missing,omitempty"` // there is no copy, so the partition begins empty
	Complete  bool              `json:"Complete"`          // it provably has every committed record
}

// Plan chooses the source of each partition, among the copies of the brokers that have answered.
//
// A complete copy beats all others, even a longer or newer one: that may be the log of a former
// leader, with records that were never committed. Otherwise the order is that of an unclean
// election. The first of equal replicas wins, so that the leaders are spread as they were.
func Plan(t Topic, l Layout, answered []kafka.BrokerID, copies []Copy) []Source {
	byPartition := map[int32][]Copy{}
	outdated := false // the entry is from a backup of the metadata, and the topic has lived since
	for _, c := range copies {
		byPartition[c.Partition] = append(byPartition[c.Partition], c)
		outdated = outdated || c.LastEpoch >= t.Epoch
	}
	sources := make([]Source, len(l.Partitions))
	for i, p := range l.Partitions {
		best := Source{Broker: kafka.NoBroker, LastEpoch: kafka.NoLeaderEpoch, Missing: true}
		for _, id := range p.Replicas {
			if best.Broker == kafka.NoBroker && slices.Contains(answered, id) {
				best.Broker = id
			}
			for _, c := range byPartition[int32(i)] {
				s := Source{Broker: id, Start: c.Start, End: c.End, LastEpoch: c.LastEpoch}
				s.Complete = slices.Contains(p.InSync, id) && c.Intact && c.Deletion == t.Epoch && !outdated
				if c.Broker == id && s.beats(best) {
					best = s
				}
			}
		}
		if best.Broker == kafka.NoBroker && len(answered) > 0 { // all its brokers may be gone for good
			best.Broker = answered[i%len(answered)]
		}
		sources[i] = best
	}
	return sources
}

// Possible reports whether Plan can have chosen a source for a partition. A leader epoch near the
// maximum would overflow at the next elections.
func (s Source) Possible(t Topic, p Partition) bool {
	if s.Complete && (s.Missing || !slices.Contains(p.InSync, s.Broker)) {
		return false
	}
	return s.LastEpoch < max(t.Epoch, math.MaxInt32/2)
}

func (s Source) beats(o Source) bool {
	if o.Missing || s.Complete != o.Complete {
		return !o.Complete
	}
	return cmp.Or(cmp.Compare(s.LastEpoch, o.LastEpoch), cmp.Compare(s.End, o.End), cmp.Compare(s.Start, o.Start)) > 0
}

// Restoration is the entry of a topic while it is Restoring. The zero value is none.
type Restoration struct {
	Topic
	sources []Source
}

// RestorationOf returns the restoration of a topic, if one is under way.
func RestorationOf(img *metadata.Image, id kafka.TopicID) Restoration {
	t, ok := Get(img, id)
	if !ok || !t.Restoring {
		return Restoration{}
	}
	l, _ := t.Layout(img)
	return Restoration{t, l.Sources}
}

// Awaits reports whether a partition waits for a broker as its first leader. If the plan has seen
// its copy, it must not lead with any other log, because the followers would truncate theirs.
func (r Restoration) Awaits(id kafka.BrokerID, partition int32, p *metadata.Partition) (Source, bool) {
	if int(partition) >= len(r.sources) {
		return Source{}, false
	}
	s := r.sources[partition]
	return s, s.Broker == id && p.Recovery == metadata.Recovering && (p.Leader == id || p.Leader == kafka.NoBroker)
}

// SourceWithin returns a partition's source if another copy has all of its records, and otherwise
// the zero value. The controller elects such a copy if the source crashes. It has the source's last
// offset in the same leader epoch, so it is as complete as the source.
func (r Restoration) SourceWithin(partition int32, end kafka.Offset, epochAt func(kafka.Offset) (kafka.LeaderEpoch, bool)) Source {
	if int(partition) >= len(r.sources) {
		return Source{}
	}
	s := r.sources[partition]
	if epoch, known := epochAt(s.End - 1); known && epoch == s.LastEpoch && end >= s.End {
		return s
	}
	return Source{}
}

// MayUse reports whether a kept log may become the replica of its broker. Unless it is the source,
// it must begin outside the ISR and the ELR. It then has to match the leader's log like any other.
func (r Restoration) MayUse(c Copy, p *metadata.Partition) bool {
	if s, awaited := r.Awaits(c.Broker, c.Partition, p); awaited {
		asPlanned := c.End == s.End && c.LastEpoch == s.LastEpoch
		return s.Missing || asPlanned
	}
	trusted := p.InISR(c.Broker) || slices.Contains(p.ELR, c.Broker)
	nothingBetter := p.Recovery == metadata.Recovering // after an unclean election
	return p.HasReplica(c.Broker) && (!trusted || nothingBetter)
}
