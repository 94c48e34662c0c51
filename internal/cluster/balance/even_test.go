package balance

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

// withDisks gives the brokers disks that differ up to threefold, and that the logs fill to about
// some percent of their sum. A broker may have more than its disk can hold.
func (c cluster) withDisks(r *rand.Rand, percent int64) cluster {
	_, _, bytes := c.load()
	var total int64
	for _, n := range bytes {
		total += n
	}
	for i := range c.open {
		capacity := max(total*100/percent/int64(len(c.open))*(5+r.Int64N(11))/10, bytes[i], 1<<30)
		c.open[i].Disk = Disk{Capacity: capacity, Used: bytes[i], Reserve: capacity / 100}
	}
	return c
}

// withTraffic makes a few partitions a hundred times as busy as most.
func (c cluster) withTraffic(r *rand.Rand) cluster {
	for i := range c.partitions {
		p := &c.partitions[i]
		p.In = int64(1e4 * math.Pow(100, math.Pow(r.Float64(), 3)))
		p.Out = p.In * r.Int64N(4)
	}
	return c
}

func (c cluster) traffic() []int64 {
	all := make([]int64, len(c.open))
	for _, p := range c.partitions {
		for i, b := range p.Replicas {
			all[b] += Traffic(p.In, p.Out, len(p.Replicas), i == 0)
		}
	}
	return all
}

func nearMean(amounts []int64) bool {
	var sum int64
	for _, n := range amounts {
		sum += n
	}
	return float64(slices.Max(amounts)) <= 1.15*float64(sum)/float64(len(amounts))
}

func randomCluster(r *rand.Rand, n int, percent int64) cluster {
	return grown(r, n, 1+r.IntN(n), 1+r.IntN(3), r.IntN(200), 1+r.IntN(3), 1<<32).withDisks(r, percent).withTraffic(r)
}

func TestEvenDoesNoHarm(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c := randomCluster(r, n, 20+r.Int64N(75))
		c.open[0].State = State(r.IntN(3))
		for i := range c.partitions {
			c.partitions[i].Fixed, c.partitions[i].Uncopied = r.IntN(10) == 0, r.IntN(10) == 0
		}
		moves := c.input().Even()
		d, _ := c.after(t, moves)
		copied := make([]int64, n)
		for _, m := range moves {
			was, is := c.partitions[m.Partition.Partition], d.partitions[m.Partition.Partition]
			added := filter(is.Replicas, func(b kafka.BrokerID) bool { return !was.has(b) })
			touchesFirst := was.has(0) != is.has(0) || (was.Replicas[0] == 0) != (is.Replicas[0] == 0)
			if d.racks(is.has) < c.racks(was.has) || was.Fixed || (was.Uncopied && added != nil) || (c.open[0].State != Open && touchesFirst) {
				t.Fatalf("%+v moves to %v", was, m.Replicas)
			}
			for _, b := range added {
				copied[b] += was.Size
			}
		}
		for i, b := range d.open {
			if copied[i] > 0 && (b.Disk.RoomBelowCeiling() < 0 || c.open[i].Disk.RoomBelowCeiling() < 0 || copied[i] > c.open[i].Disk.Room()) {
				t.Fatalf("broker %d copies %d bytes, from %+v to %+v", i, copied[i], c.open[i].Disk, b.Disk)
			}
		}
		if _, n := c.after(t, c.input().Leaders()); n > 0 || !reflect.DeepEqual(moves, c.input().Even()) {
			t.Fatalf("Leaders copies %d replicas, or a second call of Even differs", n)
		}
	})
}

// Each partition's traffic then changes by up to 3 %, and its log grows by up to 1 %.
func TestEvenOnce(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c := randomCluster(r, n, 10+r.Int64N(50))
		for i := range c.open {
			b := &c.open[i] // a disk that is nearly full can only take replicas in a second plan
			b.LeaderRank, b.Disk.Capacity = -count(r.IntN(8) == 0), max(b.Disk.Capacity, 2*b.Disk.Used)
		}
		first := c.input().Even()
		d, _ := c.after(t, first)
		for i := range d.partitions {
			p, change := &d.partitions[i], 97+r.Int64N(7)
			p.In, p.Out, p.Size = p.In*change/100, p.Out*change/100, p.Size+r.Int64N(p.Size/100+1)
		}
		if again := d.input().Even(); first != nil && again != nil {
			replicas, leaders, _ := d.load()
			t.Fatalf("replicas %v, leaders %v, traffic %v, second plan %v", replicas, leaders, d.traffic(), again)
		}
	})
}

// With twenty partitions for each broker and replica, none is so busy that it decides alone.
func TestEvenTraffic(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		n += 4
		c := grown(r, n, 2+r.IntN(n-1), 1, 60*n, 1+r.IntN(3), 1<<32).withDisks(r, 25).withTraffic(r)
		d, _ := c.after(t, c.input().Even())
		if !nearMean(d.traffic()) {
			t.Fatalf("traffic %v, before %v", d.traffic(), c.traffic())
		}
		var used, capacity float64
		for _, b := range d.open {
			used, capacity = used+float64(b.Disk.Used), capacity+float64(b.Disk.Capacity)
		}
		for _, b := range d.open {
			if float64(b.Disk.Used)/float64(b.Disk.Capacity) > 1.2*used/capacity {
				t.Fatalf("disks %+v", d.open)
			}
		}
	})
}

func TestTrafficPrefersLeaders(t *testing.T) {
	c := cluster{open: []Broker{{ID: 0}, {ID: 1}, {ID: 2}, {ID: 3}}}
	for i := range int32(24) {
		p := Partition{ID: kafka.TopicPartition{Partition: i}, Size: 1 << 30, Replicas: []kafka.BrokerID{0, kafka.BrokerID(1 + i%3)}, Out: 1 << 20}
		if i >= 12 { // idle
			p.Replicas, p.Out = []kafka.BrokerID{kafka.BrokerID(1 + i%3), kafka.BrokerID(1 + (i+1)%3)}, 0
		}
		c.partitions = append(c.partitions, p)
	}
	if d, copied := c.after(t, c.input().Even()); copied > 0 || !nearMean(d.traffic()) {
		t.Errorf("%d copies, traffic %v", copied, d.traffic())
	}
}

func TestFullDiskIsRelieved(t *testing.T) {
	c := grown(rand.New(rand.NewPCG(1, 0)), 4, 4, 1, 100, 2, 1<<30)
	_, _, bytes := c.load()
	for i := range c.open {
		c.open[i].Disk = Disk{Capacity: 4 * bytes[0], Used: bytes[i]}
	}
	c.open[0].Disk.Used += bytes[0] * 27 / 10 // other files make it 92 %
	if d, _ := c.after(t, c.input().Even()); d.open[0].Disk.Percent(0) > Ceiling {
		t.Errorf("the disk stays at %d %%", d.open[0].Disk.Percent(0))
	}
	for i := range c.open { // other files fill it, and the logs are next to nothing
		c.open[i].Disk = Disk{Capacity: 1000 * bytes[0]}
	}
	c.open[0].Disk.Used = 900 * bytes[0]
	if d, _ := c.after(t, c.input().Even()); d.open[0].Disk.Used < c.open[0].Disk.Used-bytes[0]/2 {
		t.Error("the broker gives up its replicas for nothing")
	}
}

// Ten of fifty brokers are new.
func BenchmarkEven(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 0))
	c := grown(r, 50, 40, 3, 200_000, 3, 1<<32).withDisks(r, 40).withTraffic(r)
	b.ReportAllocs()
	for b.Loop() {
		b.ReportMetric(float64(len(c.input().Even())), "moves")
	}
}
