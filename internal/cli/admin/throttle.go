package admin

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

const (
	aboutReassign = "This tool helps to move topic partitions between replicas."

	existingReassignment = "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. " +
		"The --additional flag can also be used to change the throttle by resubmitting the current reassignment."
	verifyPeriodically = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed."

	// MoveRate throttles the moves between log directories.
	MoveRate = "replica.alter.log.dirs.io.max.bytes.per.second"
)

// ThrottleMoves limits the rate of all moves. It lists the moving replicas in their topics' configs
// and sets the rate on each broker that is involved.
func ThrottleMoves(e *tool.Env, a *client.Admin, nodes []ClusterNode, moves map[kafka.TopicPartition]PartitionMove, rate int64) error {
	leaders, followers := throttledReplicas(moves)
	var changes []ConfigChange
	for _, topic := range slices.Sorted(maps.Keys(leaders)) {
		changes = append(changes, ConfigChange{kmsg.ConfigResourceTypeTopic, topic, []client.Property{{Key: client.LeaderReplicas, Value: leaders[topic]}, {Key: client.FollowerReplicas, Value: followers[topic]}}, nil})
	}
	if err := AlterConfigs(a, changes); err != nil {
		return client.ExecutionError(err)
	}
	var ids []int32
	for _, m := range moves {
		ids = append(append(ids, m.sources...), m.destinations...)
	}
	text := fmt.Sprint(rate)
	if err := AlterBrokers(e, a, nodes, ids, "its throttle was not set", []client.Property{{Key: client.LeaderRate, Value: text}, {Key: client.FollowerRate, Value: text}}, nil); err != nil {
		return err
	}
	e.Printf("The inter-broker throttle limit was set to %d B/s\n", rate)
	return nil
}

// AlterBrokers changes the configs of brokers. For each dead broker, it prints a warning instead;
// otherwise states the consequence, such as "its throttle was not set".
func AlterBrokers(e *tool.Env, a *client.Admin, nodes []ClusterNode, ids []int32, otherwise string, set []client.Property, remove []string) error {
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		change := []ConfigChange{{kmsg.ConfigResourceTypeBroker, fmt.Sprint(id), set, remove}}
		if a.OnControllers {
			if err := AlterConfigs(a, change); err != nil {
				return client.ExecutionError(err)
			}
			continue
		}
		r, alive, err := ifAlive(a, nodes, id, "incrementalAlterConfigs", ConfigRequest(change))
		if err == nil && alive {
			err = ConfigResult(r)
		}
		if err != nil {
			return client.ExecutionError(err)
		}
		if !alive {
			e.Errorf("Warning: broker %d is not alive, so %s. Repeat this command when the broker has started.", id, otherwise)
		}
	}
	return nil
}

// throttledReplicas returns the values of leader.replication.throttled.replicas and
// follower.replication.throttled.replicas for each topic with a moving partition.
func throttledReplicas(moves map[kafka.TopicPartition]PartitionMove) (leaders, followers map[string]string) {
	leaders, followers = map[string]string{}, map[string]string{}
	parts := map[string]*[2][]string{}
	for k, m := range moves {
		p := parts[k.Topic]
		if p == nil {
			p = new([2][]string)
			parts[k.Topic] = p
		}
		for i, ids := range [][]int32{m.sources, m.destinations} {
			for _, id := range ids {
				p[i] = append(p[i], fmt.Sprintf("%d:%d", k.Partition, id))
			}
		}
	}
	for topic, p := range parts {
		for i, out := range []map[string]string{leaders, followers} {
			slices.Sort(p[i])
			out[topic] = strings.Join(p[i], ",")
		}
	}
	return leaders, followers
}
