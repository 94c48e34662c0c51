package assignor

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// balanceBySorting is balancer.balance without its heaps and its shortcut. Equal loads are ordered
// by the loads at the start, and then by member.
func balanceBySorting(owners, subscribers []int32, load []int) {
	start := slices.Clone(load)
	byLoad := func(x, y int32) int {
		return cmp.Or(cmp.Compare(load[x], load[y]), cmp.Compare(start[x], start[y]), cmp.Compare(x, y))
	}
	for len(owners) > 0 {
		from, to := slices.MaxFunc(owners, byLoad), slices.MinFunc(subscribers, byLoad)
		if load[from]-load[to] <= 1 {
			return
		}
		last := len(owners) - 1
		for owners[last] != from {
			last--
		}
		owners[last] = to
		load[from]--
		load[to]++
	}
}

func TestBalanceEqualsSorting(t *testing.T) {
	random, id := rand.New(rand.NewPCG(1, 2)), kafka.TopicID{1}
	for run := range 5000 {
		subscribers, load := make([]int32, 1+random.IntN(8)), make([]int, 8)
		for i := range subscribers {
			subscribers[i], load[i] = int32(i), random.IntN(6)
		}
		before := make([]int32, random.IntN(20))
		for p := range before {
			before[p] = subscribers[random.IntN(1+random.IntN(len(subscribers)))]
			load[before[p]]++
		}
		b := &balancer{owners: owners{id: slices.Clone(before)}, subscribers: map[kafka.TopicID][]int32{id: subscribers}, load: slices.Clone(load)}
		moved, want := b.balance(id), slices.Clone(before)
		balanceBySorting(want, subscribers, load)
		if !slices.Equal(b.owners[id], want) || !slices.Equal(b.load, load) || moved == slices.Equal(before, want) {
			t.Fatalf("run %d: owners %v became %v, want %v; moved is %v", run, before, b.owners[id], want, moved)
		}
	}
}

func TestSharedListsChangeNoAssignment(t *testing.T) {
	random, ids := rand.New(rand.NewPCG(1, 2)), []kafka.TopicID{{1}, {2}, {3}, {4}}
	partitions := map[kafka.TopicID]int32{{1}: 1, {2}: 7, {3}: 3, {4}: 12}
	for run := range 500 {
		shared, separate := &Group{Partitions: partitions}, &Group{Partitions: partitions}
		for range 1 + random.IntN(10) {
			from := random.IntN(2)
			list := ids[from : from+random.IntN(4)]
			shared.Members, separate.Members = append(shared.Members, Member{Topics: list}), append(separate.Members, Member{Topics: slices.Clone(list)})
		}
		if got, want := Uniform(shared), Uniform(separate); !slices.EqualFunc(got, want, Assignment.Equal) {
			t.Fatalf("run %d: got %v, want %v", run, got, want)
		}
	}
}
