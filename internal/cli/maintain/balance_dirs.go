package maintain

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// dirMove takes a replica to another log directory. Its JSON form is a public interface.
type dirMove struct {
	Broker    kafka.BrokerID `json:"broker"`
	Topic     string         `json:"topic"`
	Partition int32          `json:"partition"`
	From      string         `json:"from"`
	To        string         `json:"to"`
	Bytes     int64          `json:"bytes"`
}

func (d dirMove) key() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: d.Topic, Partition: d.Partition}
}

// planDirs evens out the disks of each broker, without the partitions that are about to move.
func (b *balancer) planDirs(v *clusterView, moves []safety.Move) (all []dirMove, _ error) {
	if b.leadersOnly || b.resizes {
		return nil, nil
	}
	moving := map[kafka.TopicPartition]bool{}
	for _, move := range moves {
		moving[move.Partition] = true
	}
	wanted := func(key kafka.TopicPartition) bool {
		p, exists := v.Partition(key)
		return exists && b.wants(key) && !moving[key] && !p.Moving()
	}
	for _, x := range v.Brokers {
		if !x.Live || len(v.Reports[x.ID].Volumes) < 2 || slices.Contains(b.excluded, x.ID) {
			continue
		}
		dirs, err := b.describeDirs(x.ID)
		if err != nil {
			return nil, err
		}
		for _, m := range balance.EvenDirs(dirs, wanted) {
			all = append(all, dirMove{x.ID, m.Partition.Topic, m.Partition.Partition, m.From, m.To, m.Bytes})
		}
	}
	return all, nil
}

func (b *balancer) describeDirs(id kafka.BrokerID) (*kmsg.DescribeLogDirsResponse, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	extension.Disks.SetIf(&req.UnknownTags, true)
	resp, err := b.Admin.Broker("describeLogDirs", int32(id), b.Admin.Timeout, req)
	if err == nil {
		err = client.ErrorOf(client.CodeError(resp.(*kmsg.DescribeLogDirsResponse).ErrorCode, nil))
	}
	if err != nil {
		return nil, fmt.Errorf("describe the log directories of broker %d: %w", id, err)
	}
	return resp.(*kmsg.DescribeLogDirsResponse), nil
}

func (b *balancer) printDirs(moves []dirMove) {
	b.report.DirMoves = moves
	var lines []string
	for _, m := range moves {
		lines = append(lines, fmt.Sprintf("%v on broker %d: %s -> %s (%s)", m.key(), m.Broker, m.From, m.To, clusterview.SizeText(m.Bytes)))
	}
	b.section(fmt.Sprintf("Move %s to other log directories:", tool.Many(len(moves), "replica")), lines)
}

// moveDirs goes through the brokers one after the other, and moves one replica at a time. Its old
// disk then has room for the next, and the copy takes little from the clients.
func (b *balancer) moveDirs(v *clusterView, moves []dirMove) error {
	if len(moves) == 0 {
		return nil
	}
	b.resume = "A move between log directories that has begun continues, with its throttle. Repeat the command to finish the rest."
	var brokers []int32
	for _, m := range moves {
		brokers = append(brokers, int32(m.Broker))
	}
	throttle := func(set []client.Property, remove ...string) error {
		if b.rate == 0 {
			return nil
		}
		if err := admin.AlterBrokers(quiet(), b.Admin, liveNodes(v), slices.Clone(brokers), "", set, remove); err != nil {
			return fmt.Errorf("change %s: %w", admin.MoveRate, clusterview.NeedsACL("AlterConfigs", client.Cause(err)))
		}
		return nil
	}
	if err := throttle([]client.Property{{Key: admin.MoveRate, Value: strconv.FormatInt(b.rate, 10)}}); err != nil {
		return err
	}
	for i, m := range moves {
		if err := b.moveDir(m, fmt.Sprintf("%d of %d replicas done", i, len(moves))); err != nil {
			return fmt.Errorf("move %v to %s on broker %d: %w", m.key(), m.To, m.Broker, err)
		}
	}
	b.Env.Printf("Moved %s to other log directories.\n", tool.Many(len(moves), "replica"))
	return throttle(nil, admin.MoveRate)
}

func (b *balancer) moveDir(m dirMove, done string) error {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	addToDir(req, m.To, m.key())
	resp, err := b.Admin.Broker("alterReplicaLogDirs", int32(m.Broker), b.Admin.Timeout, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.AlterReplicaLogDirsResponse).Topics {
		for _, p := range t.Partitions {
			if err := client.CodeError(p.ErrorCode, nil); err != nil {
				return clusterview.NeedsACL("Alter", err)
			}
		}
	}
	lastSeen := time.Now()
	return b.poll(func(time.Duration) (bool, error) {
		current, future, err := admin.DirsOfReplica(b.Admin, int32(m.Broker), m.key())
		switch {
		case err != nil || (current == m.To && future == ""):
			return true, err
		case future == m.To:
			lastSeen = time.Now()
			b.progress("%s, copying %v on broker %d", done, m.key(), m.Broker)
		case time.Since(lastSeen) > 5*time.Second:
			return false, errors.New("the broker has given up, or somebody else has moved or deleted it; the server log has the cause")
		}
		return false, nil
	})
}
