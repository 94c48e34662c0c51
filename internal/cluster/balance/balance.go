package balance

import "github.com/highwater/highwater/internal/kafka"

// Cluster is the input of a plan.
type Cluster struct {
	Brokers    []Broker // a replica may also name one that is not registered
	Partitions []Partition
	// Rate is how many bytes a broker copies in a second, or 0 if that is unknown. It tells how
	// much producers write to a disk while the plan is carried out.
	Rate int64
}

// Broker is a registered broker.
type Broker struct {
	ID    kafka.BrokerID
	Rack  string // brokers without a rack count as one rack
	State State
	Disk  Disk // the sum of those that take new replicas
	// LeaderRank stands for highwater.leader.racks. A partition's leader is chosen among its
	// replicas with the lowest rank.
	LeaderRank int
}

// State says what a plan may do with a broker. In any state, its replicas count for its rack.
type State int

// The states of a broker.
const (
	Open State = iota
	// Excluded brokers neither get nor give replicas and leaders.
	Excluded
	// Closed brokers are dead or cordoned. Even leaves all their partitions alone: the controller
	// rejects every assignment that names a cordoned broker.
	Closed
)

// Partition is a partition and its replicas.
type Partition struct {
	ID       kafka.TopicPartition
	Replicas []kafka.BrokerID // the preferred leader first
	Size     int64            // of one replica, in bytes
	// Skipped is the part of Size that a new replica leaves in remote storage. It grows to Size
	// later, so the disks are still planned by that.
	Skipped int64
	In, Out int64 // bytes a second from producers and to consumers
	// Even and Leaders don't change a Fixed partition, and only reorder the replicas of one that is
	// Uncopied.
	Fixed, Uncopied bool
}

// Copied returns the bytes that a new replica copies.
func (p *Partition) Copied() int64 { return p.Size - p.Skipped }

// Traffic returns the bytes a second that a replica receives and sends.
func Traffic(in, out int64, replicas int, leads bool) int64 {
	if !leads {
		return in
	}
	return in*int64(replicas) + out
}

// Move gives a partition new replicas, or the same ones in a new order.
type Move struct {
	Partition kafka.TopicPartition
	Replicas  []kafka.BrokerID
}
