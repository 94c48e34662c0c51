package candidacy

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Ledger has the records of a broker's replicas. An ordinary replica has none, so periodic work
// visits only the others. The zero value is empty.
type Ledger struct {
	records map[kafka.TopicIDPartition]record
}

// record says why the controller may not simply hear a replica's real directory.
type record struct {
	// probation outlasts a log that is refused and reopened.
	probation probation
	// lack belongs to the open log. It is nil unless that log lacks records, or has only just
	// become whole.
	lack *lack
}

func (l *Ledger) put(key kafka.TopicIDPartition, r record) {
	if r == (record{}) {
		delete(l.records, key)
		return
	}
	if l.records == nil {
		l.records = make(map[kafka.TopicIDPartition]record)
	}
	l.records[key] = r
}

// Forget removes the record of a replica that has left this broker.
func (l *Ledger) Forget(key kafka.TopicIDPartition) { delete(l.records, key) }

// Doubts reports whether a replica lacks records or is on probation. It must then stay in its
// directory, because a move would report another.
func (l *Ledger) Doubts(key kafka.TopicIDPartition) bool { return l.records[key].doubted() }

func (r record) doubted() bool { return r.probation.unproven() || r.lack != nil }

// keys returns the replicas whose records match, by topic ID and partition.
func (l *Ledger) keys(match func(record) bool) (keys []kafka.TopicIDPartition) {
	for key, r := range l.records { // any order: they are sorted below
		if match(r) {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b kafka.TopicIDPartition) int {
		return cmp.Or(a.TopicID.Compare(b.TopicID), cmp.Compare(a.Partition, b.Partition))
	})
	return keys
}
