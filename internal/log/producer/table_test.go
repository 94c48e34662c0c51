package producer

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

func TestTableAgreesWithMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var got table
	want := map[kafka.ProducerID]int64{}
	for round := range int64(200) {
		for range random.IntN(400) {
			id := kafka.ProducerID(random.IntN(5000))
			got.add(&Producer{ID: id, LastTimestamp: round})
			want[id] = round
		}
		if random.IntN(4) == 0 {
			oldest := round + 1 - random.Int64N(20)
			got.remove(func(p *Producer) bool { return p.LastTimestamp < oldest })
			maps.DeleteFunc(want, func(_ kafka.ProducerID, at int64) bool { return at < oldest })
		}
		same := func(p *Producer, id kafka.ProducerID) bool {
			return p.ID == id && p.LastTimestamp == want[id] && got.byID[id] == p
		}
		if len(got.byID) != len(want) || !slices.EqualFunc(got.Sorted(), slices.Sorted(maps.Keys(want)), same) {
			t.Fatalf("round %d: the table of %d producers differs from the map of %d", round, len(got.list), len(want))
		}
	}
}

// pastProducers returns producers that wrote at the millisecond of their number. Their ids come in
// blocks from three brokers.
func pastProducers(n int64) *State {
	ps := NewState(0)
	for i := range n {
		id := i/3000*3000 + i%3*1000 + i%3000/3
		ps.add(&Producer{ID: kafka.ProducerID(id), LastTimestamp: i, TxnFirstOffset: -1})
	}
	return ps
}

func TestPastProducersAreNearlySorted(t *testing.T) {
	if ps := pastProducers(50_000); ps.sorted < 49_000 {
		t.Errorf("a snapshot would have to sort %d producers", ps.Len()-ps.sorted)
	}
}

func TestExpiredProducersLeaveNoMemory(t *testing.T) {
	ps := pastProducers(10_000)
	for now := int64(90); now < 10_000; now += 100 {
		ps.Expire(time.UnixMilli(now), 0)
	}
	if ps.Len() != 9 || cap(ps.list) > 36 {
		t.Errorf("%d producers have space for %d", ps.Len(), cap(ps.list))
	}
	ps.Expire(time.UnixMilli(10_000), 0)
	if ps.byID != nil || ps.list != nil {
		t.Error("a log without producers keeps its table")
	}
}

func BenchmarkPastProducers(b *testing.B) {
	ps := pastProducers(200_000)
	f := func(name string, do func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				do()
			}
		})
	}
	f("snapshot", func() { logfile.EncodeSnapshot(ps.Entries()) })
	f("resume point", func() { ps.AllEntries() })
	f("expiry", func() { ps.Expire(time.UnixMilli(0), time.Hour) })
	f("compaction", func() { ps.Lasts() })
}
