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
	answers, err := g.descriptions()
	if err != nil {
		return err
	}
	withOffsets := g.CountGiven(g.members, g.state) == 0
	if withOffsets {
		g.expectCommitted()
		for _, id := range g.groups {
			for _, m := range answers[id].Value.Members {
				g.expect(slices.Values(m.Assigned))
			}
		}
	}
	report := new(groupsReport[describedGroup])
	g.Env.Result(report, nil)
	for _, id := range g.groups {
		d, at := answers[id].Value, answers[id].Node
		var rows []offsetRow
		if withOffsets {
			rows, err = g.offsetRows(d)
		}
		switch {
		case err != nil && g.goesOn("Describing", id, err):
		case err != nil:
			return err
		case g.Env.WantsJSON() && d.State != "Dead":
			report.Groups = append(report.Groups, reportGroup(d, at, rows))
		case g.Has(g.members):
			g.printMembers(d)
		case g.Has(g.state):
			g.printState(d, at)
		default:
			g.printOffsets(d, rows)
		}
	}
	return nil
}

// descriptions describes the chosen groups, and sets groups to those with a description.
func (g *consumerGroups) descriptions() (map[string]client.Answer[*client.GroupDescription], error) {
	ids, err := g.chosen()
	if err != nil {
		return nil, err
	}
	g.groups = slices.Compact(slices.Sorted(slices.Values(ids)))
	answers := g.admin.DescribeConsumerGroups(g.groups...)
	for _, id := range g.groups {
		if err := answers[id].Err; err != nil && !g.goesOn("Describing", id, err) {
			return nil, client.ExecutionError(err)
		}
	}
	g.groups = slices.DeleteFunc(g.groups, func(id string) bool { return answers[id].Err != nil })
	return answers, nil
}

// goesOn reports the error of one group among several. Kafka's tool ends at the first instead.
func (g *consumerGroups) goesOn(action, id string, err error) bool {
	several := g.Env.Native && (g.Has(g.allGroups) || len(g.All(g.group)) > 1)
	if several {
		g.fail(action + " group '" + id + "' failed due to " + client.JavaLine(err))
	}
	return several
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

// offsetRows returns the assigned partitions, and then the others that have an offset.
func (g *consumerGroups) offsetRows(d *client.GroupDescription) ([]offsetRow, error) {
	committed, err := g.current(d.ID)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	assigned, rows := map[kafka.TopicPartition]bool{}, []offsetRow{}
	members := slices.Clone(d.Members)
	slices.SortStableFunc(members, func(a, b client.GroupMember) int { return len(b.Assigned) - len(a.Assigned) })
	for _, m := range members {
		client.SortPartitions(m.Assigned)
		for _, k := range m.Assigned {
			assigned[k], rows = true, append(rows, offsetRow{partitionReport: partitionReport(k), Member: m.ID, Host: m.Host, ClientID: m.ClientID})
		}
	}
	for _, k := range client.SortedPartitions(committed) {
		if !assigned[k] {
			rows = append(rows, offsetRow{partitionReport: partitionReport(k)})
		}
	}
	return rows, g.addOffsets(rows, committed)
}

// addOffsets fills in the committed offsets and log end offsets. A partition has no log end offset
// if it has no leader or its topic was deleted. For a group with a deleted topic, Kafka's tool
// prints nothing at all.
func (g *consumerGroups) addOffsets(rows []offsetRow, committed client.Committed) error {
	var ask []kafka.TopicPartition
	for _, r := range rows {
		key := kafka.TopicPartition(r.partitionReport)
		leader, _, err := g.leader(key)
		if err != nil && client.JavaCode(err) != kerr.UnknownTopicOrPartition.Code {
			return client.RuntimeError(client.ExecutionError(err))
		} else if leader >= 0 {
			ask = append(ask, key)
		}
	}
	ends, err := g.offsetsAt(ask, -1)
	for i := range rows {
		r, key := &rows[i], kafka.TopicPartition(rows[i].partitionReport)
		r.Offset, r.LeaderEpoch, r.End = -1, -1, -1
		c, hasOffset := committed[key]
		if hasOffset {
			r.Offset, r.LeaderEpoch = c.Offset, c.Epoch
		}
		if end, ok := ends[key]; ok {
			r.End = end
			if hasOffset {
				r.Lag = new(end - c.Offset)
			}
		}
	}
	return err
}

func (g *consumerGroups) printOffsets(d *client.GroupDescription, rows []offsetRow) {
	if !g.describable(d, len(rows)) {
		return
	}
	group, topic, consumer, host := max(15, tool.Columns(d.ID)), 15, 15, 15
	for _, r := range rows {
		topic, consumer, host = max(topic, tool.Columns(r.Topic)), max(consumer, tool.Columns(r.Member)), max(host, tool.Columns(r.Host))
	}
	line := func(groupID, topicName, partition, epoch, offset, end, lag, consumerID, hostName, client string) {
		g.Env.Printf("\n%-*s %-*s %-10s ", group, groupID, topic, topicName, partition)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15s ", epoch)
		}
		g.Env.Printf("%-15s %-15s %-15s %-*s %-*s %s", offset, end, lag, consumer, consumerID, host, hostName, client)
	}
	known := func(n int64) string {
		if n < 0 {
			return missing
		}
		return strconv.FormatInt(n, 10)
	}
	line("GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, r := range rows {
		lag := missing
		if r.Lag != nil {
			lag = strconv.FormatInt(*r.Lag, 10)
		}
		if r.Member == "" {
			r.Member, r.Host, r.ClientID = missing, missing, missing
		}
		line(d.ID, r.Topic, strconv.Itoa(int(r.Partition)), known(int64(r.LeaderEpoch)), known(r.Offset), known(r.End), lag, r.Member, r.Host, r.ClientID)
	}
	g.Env.Println("")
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
