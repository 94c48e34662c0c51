package maintain

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// newReplica is a replica that a move adds.
type newReplica struct {
	broker    kafka.BrokerID
	partition kafka.TopicPartition
}

// chooseDirs tells each broker with several disks where to put the new replicas of some moves. It
// must come before them. Without it, a broker deals them out by number, and a small disk overflows.
func (m *mover) chooseDirs(v *clusterView, moves []safety.Move) error {
	for id, req := range m.dirRequests(v, moves) {
		// The answer is REPLICA_NOT_AVAILABLE, and the broker remembers the directory. A denial
		// would stop the reassignment too.
		if _, err := m.Admin.Broker("alterReplicaLogDirs", int32(id), m.Admin.Timeout, req); err != nil {
			return fmt.Errorf("choose the log directories on broker %d: %w", id, err)
		}
	}
	return nil
}

func (m *mover) dirRequests(v *clusterView, moves []safety.Move) map[kafka.BrokerID]*kmsg.AlterReplicaLogDirsRequest {
	requests, volumes := map[kafka.BrokerID]*kmsg.AlterReplicaLogDirsRequest{}, map[kafka.BrokerID][]balance.Volume{}
	for _, move := range moves {
		p, _ := v.Partition(move.Partition)
		for _, id := range move.Replicas {
			if r := v.Reports[id]; r == nil || !balance.NeedsChoice(r.Volumes, p.Size) || slices.Contains(p.Replicas, id) {
				continue
			}
			if requests[id] == nil {
				requests[id], volumes[id] = kmsg.NewPtrAlterReplicaLogDirsRequest(), m.volumesAfterCopies(v, id)
			}
			dir := balance.ChooseVolume(volumes[id], p.Size).Dirs[0]
			m.chosenDirs[newReplica{id, p.ID}] = dir
			addToDir(requests[id], dir, p.ID)
		}
	}
	return requests
}

// volumesAfterCopies counts what this run's moves have still to copy to a broker.
func (m *mover) volumesAfterCopies(v *clusterView, id kafka.BrokerID) []balance.Volume {
	volumes := slices.Clone(v.Reports[id].Volumes)
	for r, dir := range m.chosenDirs {
		p, _ := v.Partition(r.partition)
		i := slices.IndexFunc(volumes, func(x balance.Volume) bool { return slices.Contains(x.Dirs, dir) })
		if r.broker == id && i >= 0 && !slices.Contains(p.ISR, id) {
			volumes[i].Used += max(p.Size-v.Size(r.partition, id), 0)
		}
	}
	return volumes
}

// addToDir names a directory, and a topic in it, only once. Kafka would drop the others.
func addToDir(req *kmsg.AlterReplicaLogDirsRequest, dir string, p kafka.TopicPartition) {
	i := slices.IndexFunc(req.Dirs, func(d kmsg.AlterReplicaLogDirsRequestDir) bool { return d.Dir == dir })
	if i < 0 {
		i, req.Dirs = len(req.Dirs), append(req.Dirs, kmsg.AlterReplicaLogDirsRequestDir{Dir: dir})
	}
	d := &req.Dirs[i]
	j := slices.IndexFunc(d.Topics, func(t kmsg.AlterReplicaLogDirsRequestDirTopic) bool { return t.Topic == p.Topic })
	if j < 0 {
		j, d.Topics = len(d.Topics), append(d.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: p.Topic})
	}
	d.Topics[j].Partitions = append(d.Topics[j].Partitions, p.Partition)
}
