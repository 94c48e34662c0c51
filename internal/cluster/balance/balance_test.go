package balance

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

type cluster struct {
	open       []Broker
	partitions []Partition
}

func (c cluster) input() *Cluster { return &Cluster{Brokers: c.open, Partitions: c.partitions} }

// grown returns a cluster whose partitions are all on its first used brokers.
func grown(r *rand.Rand, brokers, used, racks, partitions, factor int, size int64) (c cluster) {
	for i := range brokers {
		c.open = append(c.open, Broker{ID: kafka.BrokerID(i), Rack: fmt.Sprint(r.IntN(racks))})
	}
	for i := range partitions {
		p := Partition{ID: kafka.TopicPartition{Topic: fmt.Sprint(i / 12), Partition: int32(i)}, Size: r.Int64N(size+1) >> r.IntN(6)}
		for _, b := range r.Perm(used)[:min(factor, used)] {
			p.Replicas = append(p.Replicas, kafka.BrokerID(b))
		}
		c.partitions = append(c.partitions, p)
	}
	return c
}

// after applies a plan, checks what every plan guarantees, and counts the copied replicas.
func (c cluster) after(t *testing.T, moves []Move) (_ cluster, copied int) {
	t.Helper()
	c.partitions, c.open = slices.Clone(c.partitions), slices.Clone(c.open)
	for _, m := range moves {
		p := &c.partitions[m.Partition.Partition]
		if len(slices.Compact(slices.Sorted(slices.Values(m.Replicas)))) != len(p.Replicas) || slices.Equal(m.Replicas, p.Replicas) {
			t.Fatalf("%v moves to %v", p, m.Replicas)
		}
		for _, b := range m.Replicas {
			if !slices.Contains(p.Replicas, b) {
				copied++
				if int(b) >= len(c.open) {
					t.Fatalf("%v moves to the closed broker %d", p, b)
				}
			}
		}
		for i := range c.open {
			b := &c.open[i]
			b.Disk.Used -= p.Size * int64(count(slices.Contains(p.Replicas, b.ID))-count(slices.Contains(m.Replicas, b.ID)))
		}
		p.Replicas = m.Replicas
	}
	return c, copied
}

func (c cluster) load() (replicas, leaders, bytes []int64) {
	replicas, leaders, bytes = make([]int64, len(c.open)), make([]int64, len(c.open)), make([]int64, len(c.open))
	for _, p := range c.partitions {
		leaders[p.Replicas[0]]++
		for _, b := range p.Replicas {
			replicas[b]++
			bytes[b] += p.Size
		}
	}
	return replicas, leaders, bytes
}

func (c cluster) racks(of func(kafka.BrokerID) bool) int {
	seen := map[string]bool{}
	for _, b := range c.open {
		if of(b.ID) {
			seen[b.Rack] = true
		}
	}
	return len(seen)
}

func (p Partition) has(b kafka.BrokerID) bool { return slices.Contains(p.Replicas, b) }

func gap(n []int64) int64 { return slices.Max(n) - slices.Min(n) }

func seeds(t *testing.T, f func(r *rand.Rand, brokers int)) {
	var seed uint64
	defer func() {
		if t.Failed() {
			t.Log("seed", seed)
		}
	}()
	for seed = range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		f(r, 2+r.IntN(8))
	}
}

// Without racks and sizes, the plan is perfect and copies as few replicas as any plan could.
func TestEvenIsMinimal(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c := grown(r, n, 1+r.IntN(n), 1, r.IntN(80), 1+r.IntN(3), 0)
		d, copied := c.after(t, c.input().Even())
		before, _, _ := c.load()
		replicas, leaders, _ := d.load()
		slices.Sort(before)
		slices.Sort(replicas)
		least := 0
		for i := range before {
			least += int(max(before[i]-replicas[i], 0))
		}
		if gap(replicas) > 1 || gap(leaders) > 1 || copied != least {
			t.Fatalf("replicas %v, leaders %v, %d copies instead of %d", replicas, leaders, copied, least)
		}
	})
}

func TestEvenRacks(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c := grown(r, n, 1+r.IntN(n), 1+r.IntN(4), r.IntN(80), 1+r.IntN(4), 1<<10)
		d, _ := c.after(t, c.input().Even())
		for _, p := range d.partitions {
			if d.racks(p.has) != min(len(p.Replicas), d.racks(func(kafka.BrokerID) bool { return true })) {
				t.Fatalf("%v in %v", p, d.open)
			}
		}
		replicas, _, _ := d.load()
		byRack := map[string][]int64{}
		for _, b := range d.open {
			byRack[b.Rack] = append(byRack[b.Rack], replicas[b.ID])
		}
		for rack := range maps.Values(byRack) {
			if gap(rack) > 1 {
				t.Fatalf("replicas by rack: %v", byRack)
			}
		}
	})
}

func TestEvenBytes(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c := grown(r, n, 1+r.IntN(n), 1, 25*n, 1+r.IntN(3), 1<<32)
		d, _ := c.after(t, c.input().Even())
		if _, _, bytes := d.load(); !nearMean(bytes) {
			t.Fatalf("bytes: %v", bytes)
		}
	})
}

func TestDrain(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		factor := min(n, 1+r.IntN(3))
		c := grown(r, n, n, 1+r.IntN(4), 1+r.IntN(80), factor, 1<<32)
		leaving := []kafka.BrokerID{0, 1}[:1+r.IntN(2)]
		moves, stuck := c.input().Drain(leaving...)
		if n-len(leaving) < factor {
			if len(stuck) != len(c.partitions) || moves != nil {
				t.Fatalf("too few brokers, but moves %v and stuck %v", moves, stuck)
			}
			return
		}
		d, copied := c.after(t, moves)
		before, _, _ := c.load()
		for _, b := range leaving {
			copied -= int(before[b])
		}
		remaining := c.racks(func(b kafka.BrokerID) bool { return !slices.Contains(leaving, b) })
		for i, p := range d.partitions {
			if slices.ContainsFunc(leaving, p.has) || d.racks(p.has) < min(remaining, c.racks(c.partitions[i].has)) {
				t.Fatalf("%v moves to %v in %v", c.partitions[i], p.Replicas, c.open)
			}
		}
		if copied != 0 || stuck != nil {
			t.Fatalf("%d needless copies, stuck: %v", copied, stuck)
		}
	})
}

// Broker 5 is down, but will be back in rack b. So broker 1 is the right choice, although it is
// fuller than broker 2.
func TestDrainCountsRacksOfDeadBrokers(t *testing.T) {
	open := []Broker{{ID: 1, Rack: "a"}, {ID: 2, Rack: "b"}, {ID: 3, Rack: "c"}, {ID: 4, Rack: "a"}}
	partitions := []Partition{{Replicas: []kafka.BrokerID{5, 4, 3}}, {ID: kafka.TopicPartition{Topic: "other"}, Replicas: []kafka.BrokerID{1}}}
	moves, _ := cluster{append(open, Broker{ID: 5, Rack: "b", State: Closed}), partitions}.input().Drain(4)
	if len(moves) != 1 || !slices.Equal(moves[0].Replicas, []kafka.BrokerID{5, 1, 3}) {
		t.Errorf("moves: %v", moves)
	}
}

func TestLeadersStayInTheirRacks(t *testing.T) {
	open := []Broker{{ID: 1}, {ID: 2}, {ID: 3, LeaderRank: -1}, {ID: 4, LeaderRank: -1}}
	var partitions []Partition
	for i := range int32(8) {
		partitions = append(partitions, Partition{ID: kafka.TopicPartition{Partition: i}, Replicas: []kafka.BrokerID{1, 3, 4, 2}})
	}
	leaders := map[kafka.BrokerID]int{}
	for _, m := range (cluster{open, partitions}).input().Leaders() {
		partitions[m.Partition.Partition].Replicas = m.Replicas
		leaders[m.Replicas[0]]++
	}
	if leaders[3] != 4 || leaders[4] != 4 {
		t.Errorf("new leaders: %v, want four each on 3 and 4", leaders)
	}
	if moves := (cluster{open, partitions}).input().Even(); moves != nil {
		t.Errorf("a second run moves %v", moves)
	}
}

func TestDrainPrefersAKnownRack(t *testing.T) {
	open := []Broker{{ID: 1, Rack: "a"}, {ID: 2}, {ID: 3, Rack: "b"}, {ID: 4, Rack: "b"}}
	moves, _ := cluster{open, []Partition{{Replicas: []kafka.BrokerID{1, 3}}}}.input().Drain(3)
	if len(moves) != 1 || !slices.Equal(moves[0].Replicas, []kafka.BrokerID{1, 4}) {
		t.Errorf("got %v, want a move to [1 4]", moves)
	}
}
