package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
)

// This file contains the AdminClient calls that kafka-reassign-partitions needs, and the tool's
// moves between log directories.

// ClusterNode is a live node.
type ClusterNode struct {
	ID   int32
	rack *string
}

func hasNode(nodes []ClusterNode, id int32) bool {
	return slices.ContainsFunc(nodes, func(n ClusterNode) bool { return n.ID == id })
}

// clusterNodes returns the live brokers, or the controllers in controller mode.
func clusterNodes(a *client.Admin) ([]ClusterNode, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	if a.OnControllers {
		req.EndpointType = 2
	}
	r, err := a.Any("listNodes", req)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	var out []ClusterNode
	for _, b := range r.(*kmsg.DescribeClusterResponse).Brokers {
		out = append(out, ClusterNode{b.NodeID, b.Rack})
	}
	return out, nil
}

const (
	// AnswerTimeout is how long the tool waits for a broker's response before it checks whether the
	// broker is still alive. The value is a guess.
	AnswerTimeout = 5 * time.Second
	// answerTries is the number of times that a request is sent to a live broker.
	answerTries = 6
)

// ifAlive sends a request to a broker if it is one of nodes. If the broker dies while the request
// is in flight, alive is false and there is no error.
func ifAlive(a *client.Admin, nodes []ClusterNode, id int32, call string, req kmsg.Request) (resp kmsg.Response, alive bool, err error) {
	for range answerTries {
		if !hasNode(nodes, id) {
			return nil, false, nil
		}
		resp, err = a.Broker(call, id, min(AnswerTimeout, a.Timeout), req)
		var j *client.JavaError
		if err == nil || (errors.As(err, &j) && !client.IsException(j, client.TimeoutException)) || a.Context.Err() != nil {
			return resp, true, err
		}
		if nodes, _ = clusterNodes(a); nodes == nil {
			break
		}
	}
	return nil, true, err
}

// ListReassignments returns the ongoing moves of a plan's partitions, or all ongoing moves if of is
// nil. If the plan is empty, so is the result.
func ListReassignments(a *client.Admin, of *Plan) (map[kafka.TopicPartition]client.Reassignment, error) {
	var keys []kafka.TopicPartition
	if of != nil {
		keys = append([]kafka.TopicPartition{}, of.Partitions...)
	}
	moves, err := a.ListReassignments(keys)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	return moves, nil
}

// replicasOf returns the replicas of all partitions of the given topics.
func replicasOf(a *client.Admin, topics []string) (map[kafka.TopicPartition][]int32, error) {
	req := client.LookUpTopics(topics...)
	r, err := a.Any("describeTopics", req)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	out := map[kafka.TopicPartition][]int32{}
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if t.Topic == nil {
			continue
		}
		err := client.CodeError(t.ErrorCode, nil)
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			err.Text = fmt.Sprintf("Topic %s not found.", *t.Topic)
		}
		if err != nil {
			return nil, client.ExecutionError(err)
		}
		for _, p := range t.Partitions {
			out[kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = p.Replicas
		}
	}
	return out, nil
}

// currentReplicas returns the replicas of the plan's partitions.
func (t *reassignTool) currentReplicas(p *Plan) (map[kafka.TopicPartition][]int32, error) {
	all, err := replicasOf(t.admin, p.topics())
	if err != nil {
		return nil, err
	}
	out := map[kafka.TopicPartition][]int32{}
	var missing []kafka.TopicPartition
	for _, k := range p.Partitions {
		out[k] = all[k]
		if all[k] == nil {
			missing = append(missing, k)
		}
	}
	if len(missing) > 0 {
		return nil, client.ExecutionError(client.CodeError(kerr.UnknownTopicOrPartition.Code, new("Unable to find partition: "+tool.JoinStrings(missing, ","))))
	}
	return out, nil
}

// ConfigChange sets and removes configs of a single resource.
type ConfigChange struct {
	Kind   kmsg.ConfigResourceType
	Name   string
	Set    []client.Property
	Remove []string
}

// ConfigRequest returns the request that makes the changes.
func ConfigRequest(changes []ConfigChange) *kmsg.IncrementalAlterConfigsRequest {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, c := range changes {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = c.Kind, c.Name
		for _, p := range c.Set {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: p.Key, Op: kmsg.IncrementalAlterConfigOpSet, Value: new(p.Value)})
		}
		for _, key := range c.Remove {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete})
		}
		req.Resources = append(req.Resources, r)
	}
	return req
}

// ConfigResult returns the first error in a response to ConfigRequest.
func ConfigResult(r kmsg.Response) error {
	for _, res := range r.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if err := client.CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

// AlterConfigs changes configs through any broker.
func AlterConfigs(a *client.Admin, changes []ConfigChange) error {
	if len(changes) == 0 {
		return nil
	}
	r, err := a.Controller("incrementalAlterConfigs", ConfigRequest(changes))
	if err != nil {
		return err
	}
	return ConfigResult(r)
}

// replicaDir contains the log directory of a replica, and the one to which it is being moved.
// Either may be "".
type replicaDir struct {
	current, future string
	awaitsRepair    bool // it has damaged records that another replica may have
}

// replicaDirs returns the log directories of replicas. The result only contains replicas on live
// brokers.
func replicaDirs(a *client.Admin, nodes []ClusterNode, of []replicaKey) (map[replicaKey]replicaDir, error) {
	byBroker := map[int32][]kafka.TopicPartition{}
	var brokers []int32
	for _, k := range of {
		if byBroker[k.broker] == nil {
			brokers = append(brokers, k.broker)
		}
		byBroker[k.broker] = append(byBroker[k.broker], k.TopicPartition)
	}
	out := map[replicaKey]replicaDir{}
	for _, id := range brokers {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		client.ByTopic(byBroker[id], func(topic string, partitions []int32) {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: partitions})
		})
		r, alive, err := ifAlive(a, nodes, id, "describeReplicaLogDirs", req)
		if err != nil {
			return nil, err
		}
		if !alive {
			continue
		}
		for _, k := range byBroker[id] {
			out[replicaKey{k, id}] = replicaDir{}
		}
		for _, d := range r.(*kmsg.DescribeLogDirsResponse).Dirs {
			if d.ErrorCode != 0 {
				continue
			}
			for _, topic := range d.Topics {
				for _, p := range topic.Partitions {
					k := replicaKey{kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}, id}
					at := out[k]
					if p.IsFuture {
						at.future = d.Dir
					} else {
						at.current = d.Dir
						at.awaitsRepair = slices.ContainsFunc(repair.Findings(&p), func(f repair.Finding) bool { return !f.Lost })
					}
					out[k] = at
				}
			}
		}
	}
	return out, nil
}

// DirsOfReplica returns the log directory of a replica, and the one to which it is being moved.
// Either may be "".
func DirsOfReplica(a *client.Admin, broker int32, p kafka.TopicPartition) (current, future string, err error) {
	key := replicaKey{p, broker}
	dirs, err := replicaDirs(a, []ClusterNode{{ID: broker}}, []replicaKey{key})
	return dirs[key].current, dirs[key].future, err
}

// currentDirs returns the log directories of all replicas on live brokers.
func (t *reassignTool) currentDirs(nodes []ClusterNode, replicas map[kafka.TopicPartition][]int32) (map[replicaKey]replicaDir, error) {
	var keys []replicaKey
	for _, k := range client.SortedPartitions(replicas) {
		for _, id := range replicas[k] {
			keys = append(keys, replicaKey{k, id})
		}
	}
	places, err := replicaDirs(t.admin, nodes, keys)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	return places, nil
}

func pathsOf(dirs map[replicaKey]replicaDir) map[replicaKey]string {
	out := map[replicaKey]string{}
	for k, d := range dirs {
		if d.current != "" {
			out[k] = d.current
		}
	}
	return out
}

// checkKeptReplicas refuses to delete replicas while all that stay need them for a repair. In a
// cluster with Kafka or an older release, nothing else would.
func checkKeptReplicas(target, current map[kafka.TopicPartition][]int32, dirs map[replicaKey]replicaDir) error {
	ids := func(list []int32) (out []kafka.BrokerID) {
		for _, id := range list {
			out = append(out, kafka.BrokerID(id))
		}
		return out
	}
	for _, p := range client.SortedPartitions(target) {
		damaged := func(id kafka.BrokerID) bool { return dirs[replicaKey{p, int32(id)}].awaitsRepair }
		running := func(id kafka.BrokerID) bool { return dirs[replicaKey{p, int32(id)}].current != "" }
		if err := controller.CheckKeptReplicas(p, ids(current[p]), ids(target[p]), damaged, running); err != nil {
			return tool.Tersef("Nothing was changed. %s", *kerr.Message(err))
		}
	}
	return nil
}

// verifyDirs prints the state of moves between log directories and reports whether a move is in
// progress or may be because the replica wasn't found.
func (t *reassignTool) verifyDirs(nodes []ClusterNode, target map[replicaKey]string) (moving bool, err error) {
	places, err := replicaDirs(t.admin, nodes, sortedReplicas(target))
	if err != nil {
		return false, client.ExecutionError(err)
	}
	if len(target) == 0 {
		t.Env.Println("")
	}
	for _, k := range sortedReplicas(target) {
		d, alive := places[k]
		switch to := target[k]; {
		case !alive:
			moving = true
			t.Env.Failf("Partition %s cannot be found in any live log directory on broker %d.\n", k.TopicPartition, k.broker)
		case d.current == "":
			moving = true
			t.Env.Failf("Partition %s is not found in any live log dir on broker %d. There is likely an offline log directory on the broker.\n", k.TopicPartition, k.broker)
		case d.future == to:
			moving = true
			t.Env.Printf("Reassignment of replica %s is still in progress.\n", k)
		case d.future != "":
			moving = true
			t.Env.Failf("Partition %s on broker %d is being moved to log dir %s instead of %s.\n", k.TopicPartition, k.broker, d.future, to)
		case d.current == to:
			t.Env.Printf("Reassignment of replica %s completed successfully.\n", k)
		default:
			t.Env.Failf("Partition %s on broker %d is not being moved from log dir %s to %s.\n", k.TopicPartition, k.broker, d.current, to)
		}
	}
	return moving, nil
}

// dirsBackoff is the delay before retrying a request to move replicas, as in Kafka.
const dirsBackoff = 100 * time.Millisecond

// moveDirs asks brokers to move replicas to other log directories. A broker can't move a replica it
// doesn't have yet, so moveDirs retries until wait has passed.
func (t *reassignTool) moveDirs(target map[replicaKey]string, wait time.Duration) error {
	deadline := time.Now().Add(wait)
	pending := sortedReplicas(target)
	for len(pending) > 0 {
		var again []replicaKey
		var failed *client.JavaError
		refusals := t.requestDirs(target, pending, min(t.admin.Timeout, max(wait, AnswerTimeout)))
		for _, k := range pending {
			err := refusals[k]
			if err != nil && client.JavaCode(err) == kerr.ReplicaNotAvailable.Code {
				again = append(again, k)
				continue
			}
			if err != nil {
				failed = cmp.Or(failed, &client.JavaError{Class: "org.apache.kafka.tools.AdminCommandFailedException", Text: "Failed to alter dir for " + k.String(), Inner: client.ExecutionError(err)})
				continue
			}
			t.Env.Printf("Successfully started moving log directory to %s for replica %s-%d with broker %d \n", target[k], k.Topic, k.Partition, k.broker)
		}
		if failed != nil {
			return failed
		}
		pending = again
		if len(pending) == 0 {
			return nil
		}
		if !time.Now().Before(deadline) {
			plural := "s"
			if len(pending) == 1 {
				plural = ""
			}
			return tool.Tersef("Timed out before log directory move%s could be started for: %s", plural, tool.JoinStrings(pending, ","))
		}
		pause := time.NewTimer(dirsBackoff)
		select {
		case <-pause.C:
		case <-t.admin.Context.Done():
			pause.Stop()
			return t.admin.Context.Err()
		}
	}
	return nil
}

// requestDirs sends one request to each broker, and returns the errors of the replicas.
func (t *reassignTool) requestDirs(target map[replicaKey]string, replicas []replicaKey, timeout time.Duration) map[replicaKey]error {
	byBroker := map[int32][]replicaKey{}
	for _, k := range replicas {
		byBroker[k.broker] = append(byBroker[k.broker], k)
	}
	refusals := map[replicaKey]error{}
	for id, keys := range byBroker {
		byDir := map[string][]kafka.TopicPartition{}
		for _, k := range keys {
			byDir[target[k]] = append(byDir[target[k]], k.TopicPartition)
		}
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		for dir, partitions := range byDir {
			d := kmsg.AlterReplicaLogDirsRequestDir{Dir: dir}
			client.ByTopic(partitions, func(topic string, partitions []int32) {
				d.Topics = append(d.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: partitions})
			})
			req.Dirs = append(req.Dirs, d)
		}
		r, err := t.admin.Broker("alterReplicaLogDirs", id, timeout, req)
		if err != nil {
			for _, k := range keys {
				refusals[k] = err
			}
			continue
		}
		for _, topic := range r.(*kmsg.AlterReplicaLogDirsResponse).Topics {
			for _, p := range topic.Partitions {
				refusals[replicaKey{kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}, id}] = client.ErrorOf(client.CodeError(p.ErrorCode, nil))
			}
		}
	}
	return refusals
}
