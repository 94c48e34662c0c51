package cut

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// The simulator's TestCut has Highwater as its source. These cases have Kafka's records instead,
// whose markers carry the time of their append.

const base = 1_000_000 // all times count from here

// marker is a commit marker of the only producer, whose epoch never changes.
type marker struct {
	topic string
	time  int64
}

// commit is a transaction over the topics a and b. completed is 0 if the copy lacks that record.
type commit struct{ decided, completed int64 }

type fakeCopy struct {
	commits []commit
	markers []marker
	openInB bool
}

func (f *fakeCopy) Survey(w Window, logs []Log) {
	for i := range logs {
		l := &logs[i]
		for _, m := range f.markers {
			if m.topic == l.Partition.Topic && w.Has(base+m.time) {
				l.Markers = map[kafka.ProducerID]Stamp{0: {Time: base + m.time}}
			}
		}
		if f.openInB && l.Partition.Topic == "b" {
			l.Open = map[kafka.ProducerID]kafka.Offset{0: 7}
		}
	}
}

func (f *fakeCopy) Review(q *Question) []Verdict {
	r := NewReviewer(q, &q.Logs[0])
	for _, c := range f.commits {
		v := schema.TransactionLogValue{TransactionStatus: prepareCommit, TransactionStartTimestampMs: base + c.decided - 50, TransactionLastUpdateTimestampMs: base + c.decided}
		v.TransactionPartitions = []schema.TransactionLogValuePartitionsSchema{{Topic: "a", PartitionIDs: []int32{0}}, {Topic: "b", PartitionIDs: []int32{0}}}
		if q.Deep || q.Has(base+c.decided) {
			r.Add("app", &v, base+c.decided)
		}
		if c.completed != 0 {
			v.TransactionStatus, v.TransactionPartitions = completeCommit, nil
			r.Add("app", &v, base+c.completed)
		}
	}
	return []Verdict{r.Finish()}
}

func TestFind(t *testing.T) {
	two := []commit{{100, 110}, {200, 210}}
	first := []marker{{"a", 105}, {"b", 105}}
	onlyInA := append(slices.Clone(first), marker{"a", 205})
	tests := []struct {
		name                string
		copy                fakeCopy
		decisions, throughB int64
		leaveOutB           bool
		want                string // the markers that abort, and how many are added
	}{
		{"markers prove an old copy", fakeCopy{two, append(slices.Clone(onlyInA), marker{"b", 205}), false}, 1000, 0, false, "[] +0"},
		{"a partition lacks the end", fakeCopy{two, onlyInA, true}, 1000, 150, false, "[{a 205}] +0"},
		{"that partition is left out", fakeCopy{two, onlyInA, true}, 1000, 150, true, "[] +0"},
		{"it lacks only the marker", fakeCopy{two, onlyInA, true}, 1000, 202, false, "[] +1"},
		{"it has lost what it claims", fakeCopy{two, onlyInA, true}, 1000, 1000, false, "[{a 205}] +0"},
		{"a decision is missing", fakeCopy{two[:1], onlyInA, true}, 150, 1000, false, "[{a 205}] +0"},
		{"markers come after the cut", fakeCopy{[]commit{{100, 0}}, onlyInA, true}, 101, 1000, false, "[{a 205}] +0"},
		{"a leader's clock is behind", fakeCopy{two, append(slices.Clone(first), marker{"a", 180}), true}, 1000, 150, false, "[{a 180}] +0"},
		{"a marker hangs for minutes", fakeCopy{[]commit{{100, 0}}, first[:1], true}, 500_000, 500_000, false, "[] +1"},
		{"a clock was far ahead once", fakeCopy{nil, []marker{{"a", 9_000_000}}, false}, 1000, 1000, false, "[] +0"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := Find(&tt.copy, []Log{
				{Partition: kafka.TopicPartition{Topic: kafka.TransactionStateTopic}, Through: base + tt.decisions},
				{Partition: kafka.TopicPartition{Topic: "a"}, Through: base + 500_000},
				{Partition: kafka.TopicPartition{Topic: "b"}, Through: base + tt.throughB, LeftOut: tt.leaveOutB},
			}, Never, base+1_000_000, Source{})
			judges := map[string]*Markers{"a": c.MarkersOf(kafka.TopicPartition{Topic: "a"}), "b": c.MarkersOf(kafka.TopicPartition{Topic: "b"})}
			var aborted []marker
			for _, m := range tt.copy.markers {
				if !judges[m.topic].Keeps(0, Stamp{Time: base + m.time}) {
					aborted = append(aborted, m)
				}
			}
			if got := fmt.Sprintf("%v +%d", aborted, len(c.Commits)); got != tt.want {
				t.Errorf("got %s, want %s; the cut is %+v", got, tt.want, c)
			}
		})
	}
}

func TestLastCommitOfAProducerID(t *testing.T) {
	c := Cut{Window: Window{Until: Never}, Bounds: map[kafka.ProducerID]Bound{1: {From: Stamp{Epoch: math.MaxInt16}}}}
	v := &schema.TransactionLogValue{TransactionStatus: completeCommit, ClientTransactionVersion: 2, PreviousProducerID: 1, ProducerID: 2, TransactionLastUpdateTimestampMs: 1}
	if c.KeepsRecord(v) {
		t.Error("the record of an aborted commit stays, because it has the next id")
	}
}

// Highwater gives an old client's markers the time of their decision. A copy that is complete at a
// later time lacks that decision if it wasn't replicated yet.
func TestFirstDecisionIsMissing(t *testing.T) {
	q := &Question{Window: Window{Until: Never}, Logs: []Log{{Through: 202}}, Limit: Limit{Time: 202}}
	r := NewReviewer(q, &q.Logs[0])
	r.Add("app", &schema.TransactionLogValue{TransactionStatus: ongoing, TransactionLastUpdateTimestampMs: 150}, 150)
	r.Add("later", &schema.TransactionLogValue{ProducerID: 1, TransactionStatus: ongoing, TransactionLastUpdateTimestampMs: 400}, 400)
	c := Cut{Window: q.Window, Transactions: q.Limit, Bounds: r.Finish().Bounds}
	markers := c.MarkersOf(kafka.TopicPartition{})
	if !markers.Keeps(0, Stamp{Time: 100}) {
		t.Error("a commit is aborted because compaction has removed its decision")
	}
	if markers.Keeps(0, Stamp{Time: 200}) || markers.Keeps(1, Stamp{Time: 300}) {
		t.Error("a commit stays although nothing shows that it is whole")
	}
}

// The copy lacks the decision of a transaction that began at 150.
func TestSlowDecisionIsMissing(t *testing.T) {
	f := func(stamped bool, earlierMarker, nextMarker int64) {
		t.Helper()
		q := &Question{Window: Window{Until: Never}, Logs: []Log{{Through: 1000}}, Limit: Limit{Time: 1000}, Stamped: stamped}
		r := NewReviewer(q, &q.Logs[0])
		add := func(status int8, time int64) {
			r.Add("app", &schema.TransactionLogValue{TransactionStatus: status, TransactionLastUpdateTimestampMs: time}, time)
		}
		add(prepareCommit, 100)
		add(completeCommit, 110)
		add(ongoing, 150)
		c := Cut{Window: q.Window, Transactions: q.Limit, Bounds: r.Finish().Bounds}
		markers := c.MarkersOf(kafka.TopicPartition{})
		if !markers.Keeps(0, Stamp{Time: earlierMarker}) || markers.Keeps(0, Stamp{Time: nextMarker}) {
			t.Errorf("%+v isn't between %d and %d", c.Bounds[0], earlierMarker, nextMarker)
		}
	}
	f(true, 100, 200)   // that decision has waited 800 ms for its replication
	f(false, 170, 1005) // Kafka's leader has a clock that is ahead
}
