package assignor

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// TestSimple changes a group at random. Each assignment must use all partitions and members evenly,
// and must not change if it is computed again.
func TestSimple(t *testing.T) {
	topics := []kafka.TopicID{{1}, {2}}
	r := rand.New(rand.NewPCG(1, 1))
	before := map[int]Assignment{}
	for range 3000 {
		g, ready, partitions := &Group{Same: true}, map[kafka.TopicID][]int32{}, 0
		for _, id := range topics {
			for p := range 1 + r.Int32N(6) {
				ready[id] = append(ready[id], 2*p)
				partitions++
			}
		}
		for i := range 1 + r.IntN(15) {
			g.Members = append(g.Members, Member{Topics: topics, Before: before[i]})
		}
		got := Simple(g, ready)
		readers, loads := map[topicPartition]int{}, make([]int, len(got))
		for i, a := range got {
			before[i], g.Members[i].Before = a, a
			for _, x := range a {
				for _, p := range x.Partitions {
					readers[topicPartition{x.ID, p}]++
					loads[i]++
				}
			}
		}
		most := slices.Max(slices.Collect(maps.Values(readers)))
		if len(readers) != partitions || (most-1)*partitions >= len(got) || slices.Min(loads) < max(1, slices.Max(loads)-1) {
			t.Fatalf("%v for the partitions %v", got, ready)
		}
		if again := Simple(g, ready); !slices.EqualFunc(got, again, Assignment.Equal) {
			t.Fatalf("%v became %v", got, again)
		}
	}
}

func TestSimpleWithDifferentTopics(t *testing.T) {
	a, b, unready := kafka.TopicID{1}, kafka.TopicID{2}, kafka.TopicID{3}
	got := Simple(&Group{Members: []Member{{Topics: []kafka.TopicID{a, b}}, {Topics: []kafka.TopicID{b, unready}}}}, map[kafka.TopicID][]int32{a: {0, 1}, b: {0}})
	want := []Assignment{{{a, []int32{0, 1}}, {b, []int32{0}}}, {{b, []int32{0}}}}
	if !slices.EqualFunc(got, want, Assignment.Equal) {
		t.Errorf("got %v, want %v", got, want)
	}
}
