package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
)

// topicDescription is a broker's description of a topic.
type topicDescription struct {
	name       string
	id         kafka.TopicID
	partitions []partitionDescription
}

type partitionDescription struct {
	id, leader    int32
	replicas, isr []int32
	elr, lastElr  []int32
	hasElr        bool // the broker supports eligible leader replicas
}

// describeTopics returns topics by name, in the order of the names, or a single topic by id.
func describeTopics(a *client.Admin, names []string, id *kafka.TopicID, limit int32) ([]topicDescription, error) {
	if id == nil {
		out, err := describeTopicPartitions(a, names, limit)
		if !client.IsException(err, client.UnsupportedVersionException) {
			return out, err
		}
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	if id != nil {
		rt := kmsg.NewMetadataRequestTopic()
		rt.TopicID = *id
		req.Topics = []kmsg.MetadataRequestTopic{rt}
	}
	for _, n := range names {
		rt := kmsg.NewMetadataRequestTopic()
		rt.Topic = kmsg.StringPtr(n)
		req.Topics = append(req.Topics, rt)
	}
	r, err := a.Any("describeTopics", req)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]topicDescription)
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if err := client.CodeError(t.ErrorCode, nil); err != nil {
			return nil, err
		}
		d := topicDescription{id: t.TopicID}
		if t.Topic != nil {
			d.name = *t.Topic
		}
		d.partitions = make([]partitionDescription, 0, len(t.Partitions))
		for _, p := range t.Partitions {
			d.partitions = append(d.partitions, partitionDescription{id: p.Partition, leader: p.Leader, replicas: p.Replicas, isr: p.ISR})
		}
		sortPartitions(d.partitions)
		byName[d.name] = d
		if id != nil {
			return []topicDescription{d}, nil
		}
	}
	return inOrder(names, byName), nil
}

func inOrder(names []string, byName map[string]topicDescription) []topicDescription {
	var out []topicDescription
	for _, n := range names {
		if d, ok := byName[n]; ok {
			out = append(out, d)
		}
	}
	return out
}

func describeTopicPartitions(a *client.Admin, names []string, limit int32) ([]topicDescription, error) {
	byName := make(map[string]topicDescription)
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = limit
	for _, n := range names {
		rt := kmsg.NewDescribeTopicPartitionsRequestTopic()
		rt.Topic = n
		req.Topics = append(req.Topics, rt)
	}
	for {
		r, err := a.Any("describeTopicPartitions", req)
		if err != nil {
			return nil, err
		}
		resp := r.(*kmsg.DescribeTopicPartitionsResponse)
		for _, t := range resp.Topics {
			if t.Topic == nil {
				continue
			}
			if err := client.CodeError(t.ErrorCode, nil); err != nil {
				return nil, err
			}
			d := byName[*t.Topic]
			d.name, d.id = *t.Topic, t.TopicID
			for _, p := range t.Partitions {
				d.partitions = append(d.partitions, partitionDescription{
					id: p.Partition, leader: p.LeaderID, replicas: p.Replicas, isr: p.ISR,
					elr: p.EligibleLeaderReplicas, lastElr: p.LastKnownELR, hasElr: true,
				})
			}
			byName[d.name] = d
		}
		next := resp.NextCursor
		if next == nil {
			break
		}
		cursor := kmsg.NewDescribeTopicPartitionsRequestCursor()
		cursor.Topic, cursor.Partition = next.Topic, next.Partition
		req.Cursor = &cursor
		rest := req.Topics[:0:0]
		for _, t := range req.Topics { // skip topics before the cursor
			if t.Topic >= next.Topic {
				rest = append(rest, t)
			}
		}
		req.Topics = rest
	}
	for _, d := range byName {
		sortPartitions(d.partitions)
	}
	return inOrder(names, byName), nil
}

// reassignments returns the partitions that are being moved, or nil if the request fails.
func reassignments(a *client.Admin, of []topicDescription) map[kafka.TopicPartition]client.Reassignment {
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.TimeoutMillis = a.RequestTimeoutMillis()
	for _, d := range of {
		rt := kmsg.NewListPartitionReassignmentsRequestTopic()
		rt.Topic = d.name
		for _, p := range d.partitions {
			rt.Partitions = append(rt.Partitions, p.id)
		}
		req.Topics = append(req.Topics, rt)
	}
	r, err := a.Controller("listPartitionReassignments", req)
	if err != nil {
		return nil
	}
	resp := r.(*kmsg.ListPartitionReassignmentsResponse)
	out := make(map[kafka.TopicPartition]client.Reassignment)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			out[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = client.Reassignment{Replicas: p.Replicas, Adding: p.AddingReplicas, Removing: p.RemovingReplicas}
		}
	}
	return out
}

// factor returns the replication factor. Replicas that are still being added by a move don't count.
func (p partitionDescription) factor(m *client.Reassignment) int {
	if m != nil {
		moving := make(map[int32]bool)
		for _, r := range append(append([]int32(nil), m.Adding...), m.Removing...) {
			moving[r] = true
		}
		for _, r := range p.replicas {
			if moving[r] {
				return len(m.Replicas) - len(m.Adding)
			}
		}
	}
	return len(p.replicas)
}

// defaultMinISR returns how many replicas must be in sync if nobody has named a number.
func (p partitionDescription) defaultMinISR(m *client.Reassignment) int {
	if m != nil && slices.Equal(m.Replicas, p.replicas) { // otherwise the move has ended meanwhile
		return kafka.DefaultMinISR.Of(len(m.Replicas), len(m.Adding), len(m.Removing))
	}
	return kafka.DefaultMinISR.Of(len(p.replicas), 0, 0)
}

// topicsReport is the answer of --describe. Its JSON form is a public interface.
type topicsReport struct {
	Topics []topicReport `json:"topics"`
}

type topicReport struct {
	Name              string             `json:"name"`
	ID                string             `json:"id"` // "" if the broker is too old
	PartitionCount    int                `json:"partitionCount"`
	ReplicationFactor int                `json:"replicationFactor"`
	Configs           map[string]*string `json:"configs"`    // without defaults; nil for a secret
	Partitions        []partitionReport  `json:"partitions"` // those that the options select

	configOrder []string // Kafka's
}

type partitionReport struct {
	Partition    int32   `json:"partition"`
	Leader       int32   `json:"leader"`
	Replicas     []int32 `json:"replicas"`
	ISR          []int32 `json:"isr"`
	Adding       []int32 `json:"addingReplicas"`
	Removing     []int32 `json:"removingReplicas"`
	ELR          []int32 `json:"elr"`
	LastKnownELR []int32 `json:"lastKnownElr"`

	moving, hasELR bool
}

// printDescribed prints the topics and partitions that the options select.
func (t *topicsTool) printDescribed(described []topicDescription) (err error) {
	var r topicsReport
	if len(described) > 0 {
		if r.Topics, err = t.selectDescribed(described); err != nil {
			return err
		}
	}
	if t.Env.WantsJSON() {
		slices.SortFunc(r.Topics, func(a, b topicReport) int { return strings.Compare(a.Name, b.Name) })
	}
	t.Env.Result(r, func() {
		for _, topic := range r.Topics {
			if !t.filtersPartitions() {
				t.Env.Println(topic.line())
			}
			for _, p := range topic.Partitions {
				t.Env.Println(p.line(topic.Name))
			}
		}
	})
	return nil
}

func (t *topicsTool) filtersPartitions() bool {
	return t.CountGiven(t.underReplicated, t.unavailable, t.underMinISR, t.atMinISR) > 0
}

// selectDescribed adds the configs and the moves, and applies the options. The order is Kafka's.
func (t *topicsTool) selectDescribed(described []topicDescription) (topics []topicReport, _ error) {
	live := make(map[int32]bool)
	meta := client.LookUpTopics()
	r, err := t.admin.Any("listNodes", meta)
	if err != nil {
		return nil, err
	}
	for _, b := range r.(*kmsg.MetadataResponse).Brokers {
		live[b.NodeID] = true
	}
	names := make([]string, 0, len(described))
	byName := make(map[string]topicDescription, len(described))
	for _, d := range described {
		names = append(names, d.name)
		byName[d.name] = d
	}
	configs, refused, err := describeEachConfig(t.admin, kmsg.ConfigResourceTypeTopic, names, false, -1)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := refused[name]; err != nil && (!t.Env.Native || len(names) == 1) { // Kafka's tool ends here
			return nil, err
		} else if err != nil {
			t.Env.FailLine("Topic %s is left out, because its configs are unknown: %v", name, err)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return refused[name] != nil })
	moves := reassignments(t.admin, described)
	under, unavailable := t.Has(t.underReplicated), t.Has(t.unavailable)
	underMin, atMin := t.Has(t.underMinISR), t.Has(t.atMinISR)
	filtered := t.filtersPartitions()
	// Kafka collects the responses in two successive hash maps.
	for _, name := range java.StringOrder(java.StringOrder(names, 0), len(names)) {
		d := byName[name]
		topic := topicReport{Name: name, PartitionCount: len(d.partitions), Configs: map[string]*string{}}
		if d.id != kafka.ZeroUUID {
			topic.ID = d.id.String()
		}
		if len(d.partitions) > 0 {
			topic.ReplicationFactor = d.partitions[0].factor(moveOf(moves, name, d.partitions[0].id))
		}
		described, byDefault := 1, false
		for _, n := range java.StringOrder(configNames(configs[name]), 0) {
			e := configs[name][n]
			if e.source != sourceDefault {
				topic.Configs[e.name], topic.configOrder = e.value, append(topic.configOrder, e.name)
			}
			if e.name == "min.insync.replicas" {
				fmt.Sscan(e.text(), &described)
				byDefault = e.source == sourceDefault
			}
		}
		if t.Has(t.overrides) {
			if len(topic.Configs) > 0 {
				topics = append(topics, topic)
			}
			continue
		}
		for _, p := range d.partitions {
			move := moveOf(moves, name, p.id)
			hasLeader, minISR := p.leader >= 0, described
			if kafka.DescribedMinISR(described, byDefault) == kafka.DefaultMinISR {
				minISR = p.defaultMinISR(move)
			}
			if !filtered || (under && p.factor(move) > len(p.isr)) || (unavailable && (!hasLeader || !live[p.leader])) ||
				(underMin && (!hasLeader || len(p.isr) < minISR)) || (atMin && len(p.isr) == minISR) {
				topic.Partitions = append(topic.Partitions, p.report(move))
			}
		}
		if !filtered || len(topic.Partitions) > 0 {
			topics = append(topics, topic)
		}
	}
	return topics, nil
}

func moveOf(moves map[kafka.TopicPartition]client.Reassignment, topic string, partition int32) *client.Reassignment {
	if m, ok := moves[kafka.TopicPartition{Topic: topic, Partition: partition}]; ok {
		return &m
	}
	return nil
}

func (p partitionDescription) report(move *client.Reassignment) partitionReport {
	r := partitionReport{Partition: p.id, Leader: p.leader, Replicas: p.replicas, ISR: p.isr, ELR: p.elr, LastKnownELR: p.lastElr, hasELR: p.hasElr}
	if move != nil {
		r.moving, r.Adding, r.Removing = true, move.Adding, move.Removing
	}
	return r
}

func (t topicReport) line() string {
	var list []string
	for _, key := range t.configOrder {
		list = append(list, key+"="+tool.OrNull(t.Configs[key]))
	}
	return fmt.Sprintf("Topic: %s\tTopicId: %s\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s", t.Name, t.ID, t.PartitionCount, t.ReplicationFactor, strings.Join(list, ","))
}

func (p partitionReport) line(topic string) string {
	var b strings.Builder
	leader := "none"
	if p.Leader >= 0 {
		leader = fmt.Sprint(p.Leader)
	}
	fmt.Fprintf(&b, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s", topic, p.Partition, leader, tool.JoinInts(p.Replicas, ","), tool.JoinInts(p.ISR, ","))
	if p.moving {
		fmt.Fprintf(&b, "\tAdding Replicas: %s\tRemoving Replicas: %s", tool.JoinInts(p.Adding, ","), tool.JoinInts(p.Removing, ","))
	}
	if p.hasELR {
		fmt.Fprintf(&b, "\tElr: %s\tLastKnownElr: %s", tool.JoinInts(p.ELR, ","), tool.JoinInts(p.LastKnownELR, ","))
	} else {
		b.WriteString("\tElr: N/A\tLastKnownElr: N/A")
	}
	return b.String()
}

func sortPartitions(list []partitionDescription) {
	for i := 1; i < len(list); i++ { // nearly always sorted already
		for j := i; j > 0 && list[j].id < list[j-1].id; j-- {
			list[j], list[j-1] = list[j-1], list[j]
		}
	}
}
