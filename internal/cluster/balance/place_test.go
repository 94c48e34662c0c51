package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// Broker 1 leaves rack a, where 2 and 3 are too. Broker 4 is in the rack of the other replica.
func TestDrainFillsDisksInOrder(t *testing.T) {
	f := func(want kafka.BrokerID, used2, used3 int64, in int64) {
		t.Helper()
		disk := func(used int64) Disk { return Disk{Capacity: 1000, Used: used} }
		c := Cluster{
			Brokers:    []Broker{{ID: 1, Rack: "a"}, {ID: 2, Rack: "a", Disk: disk(used2)}, {ID: 3, Rack: "a", Disk: disk(used3)}, {ID: 4, Rack: "b", Disk: disk(0)}, {ID: 5, Rack: "b"}},
			Partitions: []Partition{{Replicas: []kafka.BrokerID{5, 1}, Size: 100, In: in}},
			Rate:       10,
		}
		if moves, _ := c.Drain(1); len(moves) != 1 || moves[0].Replicas[1] != want {
			t.Errorf("disks at %d and %d: got %v, want broker %d", used2, used3, moves, want)
		}
	}
	f(2, 700, 0, 0)
	f(3, 701, 0, 0)
	f(3, 700, 0, 1) // what is written during the copy counts
	f(2, 850, 851, 0)
	f(4, 851, 851, 0)
}

func TestResize(t *testing.T) {
	seeds(t, func(r *rand.Rand, n int) {
		c, factor := grown(r, n, n, 1+r.IntN(4), 1+r.IntN(80), 1+r.IntN(4), 1<<20), 1+r.IntN(n)
		wanted := func(Partition) int { return factor }
		d := cluster{c.open, slices.Clone(c.partitions)}
		for _, m := range c.input().Resize(wanted) {
			d.partitions[m.Partition.Partition].Replicas = m.Replicas
		}
		all := c.racks(func(kafka.BrokerID) bool { return true })
		for i, is := range d.partitions {
			was := c.partitions[i]
			kept, racks := len(filter(is.Replicas, was.has)), min(c.racks(was.has)+max(factor-len(was.Replicas), 0), factor, all)
			if len(is.Replicas) != factor || kept != min(factor, len(was.Replicas)) || d.racks(is.has) != racks {
				t.Fatalf("factor %d: %v becomes %v in %+v", factor, was.Replicas, is.Replicas, c.open)
			}
		}
		if again := d.input().Resize(wanted); again != nil {
			t.Fatalf("second plan: %v", again)
		}
	})
}

// twoDirs has ten logs of a gigabyte in /a. Both disks have 20 GB.
func twoDirs(facts map[string]DirFacts) *kmsg.DescribeLogDirsResponse {
	topic := kmsg.DescribeLogDirsResponseDirTopic{Topic: "t"}
	for i := range int32(10) {
		topic.Partitions = append(topic.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: i, Size: 1e9})
	}
	resp := &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{
		{Dir: "/a", TotalBytes: 20e9, UsableBytes: 10e9, Topics: []kmsg.DescribeLogDirsResponseDirTopic{topic}}, {Dir: "/b", TotalBytes: 20e9, UsableBytes: 20e9},
	}}
	if facts != nil {
		extension.Disks.SetJSON(&resp.UnknownTags, facts)
	}
	return resp
}

func TestDirs(t *testing.T) {
	f := func(want string, resp *kmsg.DescribeLogDirsResponse) {
		t.Helper()
		moves := EvenDirs(resp, func(kafka.TopicPartition) bool { return true })
		if got := fmt.Sprint(len(moves), " moves, room for ", DiskOf(resp).RoomBelowCeiling()/1e9); got != want {
			t.Errorf("got %s, want %s: %v", got, want, moves)
		}
	}
	f("5 moves, room for 22", twoDirs(map[string]DirFacts{"/a": {Device: 1}, "/b": {Device: 2}}))
	f("0 moves, room for 6", twoDirs(map[string]DirFacts{"/a": {Device: 1}, "/b": {Device: 1}}))
	f("0 moves, room for 8", twoDirs(map[string]DirFacts{"/a": {Device: 1, Withheld: 5e9, Leaving: 2e9, Reserve: 1e9}, "/b": {Device: 1}}))
	f("5 moves, room for 12", twoDirs(nil)) // Kafka
	interrupted := twoDirs(nil)
	interrupted.Dirs[1].Topics = []kmsg.DescribeLogDirsResponseDirTopic{{Topic: "t", Partitions: []kmsg.DescribeLogDirsResponseDirTopicPartition{{IsFuture: true}}}}
	f("5 moves, room for 12", interrupted)
}

func TestReplicaFitsOneVolume(t *testing.T) {
	f := func(size, freeOfFirst int64, want kafka.BrokerID) {
		t.Helper()
		resp := twoDirs(map[string]DirFacts{"/a": {Device: 1}, "/b": {Device: 2}})
		resp.Dirs[0].UsableBytes = freeOfFirst
		c := Cluster{
			Brokers:    []Broker{{ID: 0}, {ID: 1, Disk: DiskOf(resp)}, {ID: 2, Disk: Disk{Capacity: 200e9, Used: 170e9}}},
			Partitions: []Partition{{Replicas: []kafka.BrokerID{0}, Size: size}},
		}
		if moves, _ := c.Drain(0); moves[0].Replicas[0] != want {
			t.Errorf("%d bytes go to broker %d", size, moves[0].Replicas[0])
		}
	}
	f(8e9, 10e9, 1)
	f(12e9, 10e9, 2)
	f(12e9, 3e9, 1) // the broker passes over a nearly full disk
}
