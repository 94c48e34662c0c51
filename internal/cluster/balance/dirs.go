package balance

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// DirMove takes a replica to another log directory of its broker.
type DirMove struct {
	Partition kafka.TopicPartition
	From, To  string
	Bytes     int64
}

// EvenDirs pursues the goals for the disks among the volumes of one broker. It moves only the
// wanted partitions. The moves in progress come first.
func EvenDirs(resp *kmsg.DescribeLogDirsResponse, wanted func(kafka.TopicPartition) bool) (moves []DirMove) {
	volumes, c := Volumes(resp), &Cluster{}
	volumeOf := func(dir string) kafka.BrokerID {
		return kafka.BrokerID(slices.IndexFunc(volumes, func(v Volume) bool { return slices.Contains(v.Dirs, dir) }))
	}
	for i, v := range volumes {
		c.Brokers = append(c.Brokers, Broker{ID: kafka.BrokerID(i), Disk: v.Disk})
	}
	logs, futures := logsOf(resp)
	from := map[kafka.TopicPartition]DirMove{}
	for _, log := range logs {
		p := Partition{ID: log.Partition, Replicas: []kafka.BrokerID{volumeOf(log.From)}, Size: log.Bytes, Fixed: !wanted(log.Partition)}
		if future, moving := futures[p.ID]; moving {
			log.To = future.From
			moves, p.Fixed = append(moves, log), true
			c.countAsMoved(&p, volumeOf(log.To), future.Bytes)
		}
		c.Partitions, from[p.ID] = append(c.Partitions, p), log
	}
	l := newLayout(c)
	l.search(l.relieveDisks, l.levelBytes)
	for _, m := range l.moves() {
		move := from[m.Partition]
		move.To = volumes[m.Replicas[0]].Dirs[0]
		moves = append(moves, move)
	}
	return moves
}

// countAsMoved puts a log on the volume that has copied some of it. A closed directory has the
// volume -1.
func (c *Cluster) countAsMoved(p *Partition, to kafka.BrokerID, copied int64) {
	if from := p.Replicas[0]; from >= 0 {
		c.Brokers[from].Disk.Leaving += p.Size
	}
	if to >= 0 {
		c.Brokers[to].Disk.Used += max(p.Size-copied, 0)
	}
	p.Replicas[0] = to
}

// logsOf returns a broker's logs, and the copies that will replace some. From is their directory.
func logsOf(resp *kmsg.DescribeLogDirsResponse) (logs []DirMove, futures map[kafka.TopicPartition]DirMove) {
	futures = map[kafka.TopicPartition]DirMove{}
	for _, d := range resp.Dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				log := DirMove{Partition: kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, From: d.Dir, Bytes: p.Size}
				if p.IsFuture {
					futures[log.Partition] = log
				} else if t.Topic != kafka.ClusterMetadataTopic {
					logs = append(logs, log)
				}
			}
		}
	}
	slices.SortFunc(logs, func(a, b DirMove) int { return a.Partition.Compare(b.Partition) })
	return logs, futures
}
