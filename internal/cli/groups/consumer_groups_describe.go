package groups

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

const missing = "-" // what Kafka's tools print for a missing value

func (g *consumerGroups) describeGroups() error {
	ids, err := g.chosen()
	if err != nil {
		return err
	}
	slices.Sort(ids)
	g.groups = slices.Compact(ids)
	answers := g.admin.DescribeConsumerGroups(g.groups...)
	for _, id := range g.groups {
		if err := answers[id].Err; err != nil {
			return client.ExecutionError(err)
		}
	}
	if g.CountGiven(g.members, g.state) == 0 {
		g.expectCommitted()
		for _, answer := range answers {
			for _, m := range answer.Value.Members {
				g.expect(slices.Values(m.Assigned))
			}
		}
	}
	for _, id := range g.groups {
		d := answers[id].Value
		var err error
		switch {
		case g.Has(g.members):
			g.printMembers(d)
		case g.Has(g.state):
			g.printState(d, answers[id].Node)
		default:
			err = g.printOffsets(d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// describable reports whether there is anything to show, after printing a notice if the group's
// state calls for one.
func (g *consumerGroups) describable(d *client.GroupDescription, rows int) bool {
	switch d.State {
	case "Dead":
		g.fail("Consumer group '" + d.ID + "' does not exist.")
		return false
	case "Empty":
		g.Env.Errorf("\nConsumer group '%s' has no active members.", d.ID)
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		g.Env.Errorf("\nWarning: Consumer group '%s' is rebalancing.", d.ID)
	}
	return rows > 0
}

// offsetRow is one line in the description of a group's offsets.
type offsetRow struct {
	kafka.TopicPartition
	committed            *client.CommittedOffset
	end                  *int64
	consumer, host, name string
}

func (g *consumerGroups) printOffsets(d *client.GroupDescription) error {
	committed, err := g.current(d.ID)
	if err != nil {
		return client.RuntimeError(client.ExecutionError(err))
	}
	assigned := map[kafka.TopicPartition]bool{}
	var rows []offsetRow
	members := slices.Clone(d.Members)
	slices.SortStableFunc(members, func(a, b client.GroupMember) int { return len(b.Assigned) - len(a.Assigned) })
	for _, m := range members {
		for _, k := range m.Assigned {
			assigned[k] = true
		}
		client.SortPartitions(m.Assigned)
		for _, k := range m.Assigned {
			rows = append(rows, offsetRow{TopicPartition: k, consumer: m.ID, host: m.Host, name: m.ClientID})
		}
	}
	var rest []kafka.TopicPartition
	for k := range committed {
		if !assigned[k] {
			rest = append(rest, k)
		}
	}
	client.SortPartitions(rest)
	for _, k := range rest {
		rows = append(rows, offsetRow{TopicPartition: k, consumer: missing, host: missing, name: missing})
	}
	if err := g.addEnds(rows, committed); err != nil {
		return err
	}
	if !g.describable(d, len(rows)) {
		return nil
	}
	group, topic, consumer, host := max(15, tool.Columns(d.ID)), 15, 15, 15
	for _, r := range rows {
		topic, consumer, host = max(topic, tool.Columns(r.Topic)), max(consumer, tool.Columns(r.consumer)), max(host, tool.Columns(r.host))
	}
	line := func(groupID, topicName, partition, epoch, offset, end, lag, consumerID, hostName, client string) {
		g.Env.Printf("\n%-*s %-*s %-10s ", group, groupID, topic, topicName, partition)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15s ", epoch)
		}
		g.Env.Printf("%-15s %-15s %-15s %-*s %-*s %s", offset, end, lag, consumer, consumerID, host, hostName, client)
	}
	line("GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, r := range rows {
		epoch, offset, end, lag := missing, missing, missing, missing
		if r.end != nil {
			end = strconv.FormatInt(*r.end, 10)
		}
		if c := r.committed; c != nil {
			offset = strconv.FormatInt(c.Offset, 10)
			if c.Epoch >= 0 {
				epoch = strconv.Itoa(int(c.Epoch))
			}
			if r.end != nil {
				lag = strconv.FormatInt(*r.end-c.Offset, 10)
			}
		}
		line(d.ID, r.Topic, strconv.Itoa(int(r.Partition)), epoch, offset, end, lag, r.consumer, r.host, r.name)
	}
	g.Env.Println("")
	return nil
}

// addEnds fills in the committed offsets and log end offsets. A partition has no log end offset if
// it has no leader or its topic was deleted. For a group with a deleted topic, Kafka's tool prints
// nothing at all.
func (g *consumerGroups) addEnds(rows []offsetRow, committed map[kafka.TopicPartition]client.CommittedOffset) error {
	var ask []kafka.TopicPartition
	for _, r := range rows {
		leader, _, err := g.leader(r.TopicPartition)
		if err != nil && client.JavaCode(err) != kerr.UnknownTopicOrPartition.Code {
			return client.RuntimeError(client.ExecutionError(err))
		} else if leader >= 0 {
			ask = append(ask, r.TopicPartition)
		}
	}
	ends := g.listOffsets(ask, -1)
	for i := range rows {
		r := &rows[i]
		if c, ok := committed[r.TopicPartition]; ok {
			r.committed = &c
		}
		if x, ok := ends[r.TopicPartition]; ok {
			if x.Err != nil {
				return client.RuntimeError(client.ExecutionError(x.Err))
			}
			r.end = &x.Offset
		}
	}
	return nil
}

func (g *consumerGroups) printMembers(d *client.GroupDescription) {
	group, consumer, instance, host, client, current, target := 15, 15, 17, 15, 15, 20, 20
	static, classic, modern := false, false, false
	if g.describable(d, len(d.Members)) {
		for i := range d.Members {
			m := &d.Members[i]
			group, consumer, instance = max(group, tool.Columns(d.ID)), max(consumer, tool.Columns(m.ID)), max(instance, tool.Columns(m.InstanceID))
			host, client = max(host, tool.Columns(m.Host)), max(client, tool.Columns(m.ClientID))
			current, target = max(current, tool.Columns(assignmentText(m.Assigned))), max(target, tool.Columns(assignmentText(m.Target)))
			static = static || m.InstanceID != ""
			if m.Upgraded != nil {
				classic, modern = classic || !*m.Upgraded, modern || *m.Upgraded
			}
		}
	}
	line := func(groupID, consumerID, instanceID, hostName, clientID, n, epoch, assigned, targetEpoch, targets, upgraded string) {
		g.Env.Printf("%-*s %-*s ", group, groupID, consumer, consumerID)
		if static {
			g.Env.Printf("%-*s ", instance, instanceID)
		}
		g.Env.Printf("%-*s %-*s %-15s ", host, hostName, client, clientID, n)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15s %-*s %-15s %-*s", epoch, current, assigned, targetEpoch, target, targets)
			if classic && modern {
				g.Env.Printf(" %s", upgraded)
			}
		}
		g.Env.Println("")
	}
	g.Env.Println("")
	line("GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT", "UPGRADED")
	for i := range d.Members {
		m := &d.Members[i]
		upgraded := missing
		if m.Upgraded != nil {
			upgraded = strconv.FormatBool(*m.Upgraded)
		}
		line(d.ID, m.ID, m.InstanceID, m.Host, m.ClientID, strconv.Itoa(len(m.Assigned)),
			number(m.Epoch), assignmentText(m.Assigned), number(d.TargetEpoch), assignmentText(m.Target), upgraded)
	}
}

func number(n *int32) string {
	if n == nil {
		return missing
	}
	return strconv.Itoa(int(*n))
}

// assignmentText returns partitions as topic:0,1;other:2.
func assignmentText(keys []kafka.TopicPartition) string {
	if len(keys) == 0 {
		return missing
	}
	var topics []string
	client.ByTopic(keys, func(topic string, partitions []int32) {
		topics = append(topics, topic+":"+tool.JoinInts(partitions, ","))
	})
	slices.Sort(topics)
	return strings.Join(topics, ";")
}

func (g *consumerGroups) printState(d *client.GroupDescription, at client.Coordinator) {
	if !g.describable(d, 1) {
		return
	}
	node := fmt.Sprintf("%s:%d  (%d)", at.Host, at.Port, at.ID)
	assignor := d.Assignor
	if assignor == "" {
		assignor = missing
	}
	line := func(group, coordinator, strategy, state, epoch, targetEpoch, members string) {
		g.Env.Printf("\n%-*s %-*s %-20s %-20s ", max(15, tool.Columns(d.ID)), group, max(25, tool.Columns(node)), coordinator, strategy, state)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15s %-25s ", epoch, targetEpoch)
		}
		g.Env.Printf("%s", members)
	}
	line("GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS")
	line(d.ID, node, assignor, d.State, number(d.Epoch), number(d.TargetEpoch), strconv.Itoa(len(d.Members)))
	g.Env.Println("")
}
