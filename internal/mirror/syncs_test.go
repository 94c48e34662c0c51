package mirror

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

var partition = kafka.TopicPartition{Topic: "t"}

func syncsOf(all ...Sync) *Syncs {
	s := new(Syncs)
	for _, sync := range all {
		s.Add(partition, sync)
	}
	return s
}

func pairAt(up, down, run int64) Sync { return Sync{Upstream: up, Downstream: down, Run: run} }

func TestTranslate(t *testing.T) {
	f := func(s *Syncs, from Side, offset, want, wantKnown kafka.Offset) {
		t.Helper()
		got, known, ok := s.of(partition).translate(from, offset)
		if !ok {
			got, known = -1, -1
		}
		equal(t, []int64{got, known}, []int64{want, wantKnown})
	}
	java := syncsOf(pairAt(10, 0, 1), pairAt(21, 11, 1))
	f(java, Upstream, 9, -1, -1)
	f(java, Upstream, 10, 0, 10)
	f(java, Upstream, 20, 1, 11) // the same difference on both ends proves nothing
	f(java, Upstream, 99, 12, 22)
	f(java, Downstream, 5, 11, 1)
	ours := syncsOf(pairAt(10, 0, 1), pairAt(21, 11, 12))
	f(ours, Upstream, 20, 10, 20)
	f(ours, Downstream, 5, 15, 5)
	again := syncsOf(pairAt(99, 99, 100), pairAt(90, 100, 1)) // after a crash
	f(again, Upstream, 89, 89, 89)
	f(again, Upstream, 95, 101, 91)
	f(again, Downstream, 95, 90, 90)
	f(syncsOf(pairAt(99, 99, 100), pairAt(100, 0, 1)), Upstream, 50, -1, -1) // the copy was created again
	f(syncsOf(pairAt(99, 99, 100), Sync{Upstream: 50, Downstream: 50, Run: 51, Repeated: true}), Upstream, 80, 80, 80)
	f(syncsOf(Sync{Upstream: 9, Downstream: 9, Run: 10, TopicID: oldTopic}, Sync{Upstream: 50, Downstream: 60, Run: 1, TopicID: newTopic}), Downstream, 5, -1, -1)
}

// logOf returns a log that has only its id and its end.
func logOf(id kafka.TopicID, end kafka.Offset) *Log {
	return &Log{ID: id, Epoch: -1, Stable: end, End: end}
}

func TestPositionCompletesSyncs(t *testing.T) {
	f := func(p Position, source *Log, want kafka.Offset) {
		t.Helper()
		s := syncsOf(Sync{Upstream: 99, Downstream: 99, Run: 100, TopicID: oldTopic})
		p.Epoch = -1
		l, _ := flowOf(t).Link(partition, p, s, source, logOf(oldTopic, 200))
		equal(t, l.syncs.end(Upstream), want)
	}
	source := logOf(oldTopic, 200)
	f(NoPosition, source, 100)
	f(NoPosition, logOf(newTopic, 200), -1)
	f(Position{Last: 120, Next: 121, Downstream: 120, Run: 121, TopicID: oldTopic}, source, 121)
	f(Position{Last: 50, Next: 51, Downstream: 50, Run: 51, TopicID: oldTopic}, source, 100)
	f(Position{Last: 59, Next: 60, Downstream: -1, TopicID: oldTopic}, source, 60) // the source was truncated
}

// copyModel copies a source with holes into a target with markers. The copy crashes, loses syncs,
// and is sometimes made by Kafka's MirrorMaker.
type copyModel struct {
	source []kafka.Offset // of the records
	target []kafka.Offset // the source offset of each target offset; -1 for a marker
	syncs  Syncs
}

func (m *copyModel) run(r *rand.Rand, faults bool, eachSync func()) {
	for offset := range int64(600) {
		if r.IntN(8) > 0 {
			m.source = append(m.source, offset)
		}
	}
	saved, java := NoPosition, false
	flow := &Flow{OffsetLagMax: 10}
	c := flow.cursor(saved)
	publish := func(s Sync, due bool) {
		record := SyncRecord(partition, s)
		if due && (!faults || r.IntN(4) > 0) {
			if java {
				record.Extra = nil
			}
			_, s, _ = ParseSync(record)
			m.syncs.Add(partition, s)
			eachSync()
		}
	}
	flush := func() {
		for _, s := range c.TakeFindings().Syncs {
			publish(s, true)
		}
	}
	for i := 0; i < len(m.source); i, _ = slices.BinarySearch(m.source, c.Next) {
		m.target = append(m.target, m.source[i])
		c.Copied(m.source[i], int64(len(m.target)-1), 0, -1)
		flush()
		switch n := r.IntN(40); {
		case n < 4:
			m.target = append(m.target, -1)
		case n < 8:
			saved = c.Save()
			flush()
		case n == 8 && faults:
			c = flow.cursor(saved)
			java = r.IntN(3) == 0
			if !java {
				publish(saved.SavedSync())
			}
		}
	}
	c.Save()
	flush()
}

// missed returns a record that is neither before a source offset nor from a target offset onward,
// or with back the other way round.
func (m *copyModel) missed(upstream, downstream kafka.Offset, back bool) (kafka.Offset, bool) {
	read := m.target[downstream:]
	if back {
		read = m.target[:downstream]
	}
	for _, record := range m.source {
		if (record >= upstream) != back && !slices.Contains(read, record) {
			return record, true
		}
	}
	return 0, false
}

func TestTranslationNeverSkips(t *testing.T) {
	for seed := range uint64(30) {
		r, m := rand.New(rand.NewPCG(seed, 0)), new(copyModel)
		m.run(r, true, func() {})
		if seed%2 == 0 {
			m.syncs.partitions[partition].thin(2)
		}
		for offset := int64(r.IntN(7)); offset <= 600; offset += 7 {
			if down, _, ok := m.syncs.of(partition).translate(Upstream, offset); ok {
				if record, missed := m.missed(offset, down, false); missed {
					t.Fatalf("seed %d: %d becomes %d, which skips %d", seed, offset, down, record)
				}
			}
			if up, _, ok := m.syncs.of(partition).translate(Downstream, offset); ok {
				if record, missed := m.missed(up, min(offset, int64(len(m.target))), true); missed {
					t.Fatalf("seed %d: %d goes back to %d, which skips %d", seed, offset, up, record)
				}
			}
		}
	}
}

func TestTranslationIsClose(t *testing.T) {
	m := new(copyModel)
	m.run(rand.New(rand.NewPCG(1, 0)), false, func() {})
	for _, offset := range m.source {
		down, _, ok := m.syncs.of(partition).translate(Upstream, offset)
		if again := int64(slices.Index(m.target, offset)) - down; !ok || again < 0 || again > 10 {
			t.Fatalf("a group at %d reads %d offsets again", offset, again)
		}
	}
}

func TestSyncsStayFew(t *testing.T) {
	var s Syncs
	for p := range int32(2000) {
		s.Add(kafka.TopicPartition{Topic: "other", Partition: p}, pairAt(0, 0, 1))
	}
	const end = 400000
	for i := int64(0); i < end; i += 2 {
		s.Add(partition, pairAt(i, i/2, 1))
	}
	if n := len(s.partitions[partition].runs); n > minRuns {
		t.Errorf("%d runs", n)
	}
	for offset := int64(0); offset < end; offset += 997 {
		if _, known, ok := s.of(partition).translate(Upstream, offset); !ok || offset-known > (end-offset)/4+2 {
			t.Fatalf("a group at %d goes back to %d", offset, known)
		}
	}
}
