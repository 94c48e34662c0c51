package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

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
	var all []*groupDescription
	for _, id := range slices.Compact(ids) {
		d, err := g.admin.describeConsumerGroup(id)
		if err != nil {
			return executionError(err)
		}
		all = append(all, d)
	}
	for _, d := range all {
		var err error
		switch {
		case g.Has(g.members):
			g.printMembers(d)
		case g.Has(g.state):
			g.printState(d)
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
func (g *consumerGroups) describable(d *groupDescription, rows int) bool {
	switch d.state {
	case "Dead":
		g.fail("Consumer group '" + d.id + "' does not exist.")
		return false
	case "Empty":
		g.e.Errorf("\nConsumer group '%s' has no active members.", d.id)
	case "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling":
		g.e.Errorf("\nWarning: Consumer group '%s' is rebalancing.", d.id)
	}
	return rows > 0
}

// offsetRow is one line in the description of a group's offsets.
type offsetRow struct {
	kafka.TopicPartition
	committed            *committedOffset
	end                  *int64
	consumer, host, name string
}

func (g *consumerGroups) printOffsets(d *groupDescription) error {
	committed, err := g.admin.groupOffsets(d.id, false)
	if err != nil {
		return runtimeError(executionError(err))
	}
	assigned := map[kafka.TopicPartition]bool{}
	var rows []offsetRow
	members := slices.Clone(d.members)
	slices.SortStableFunc(members, func(a, b groupMember) int { return len(b.assigned) - len(a.assigned) })
	for _, m := range members {
		for _, k := range m.assigned {
			assigned[k] = true
		}
		sortKeys(m.assigned)
		for _, k := range m.assigned {
			rows = append(rows, offsetRow{TopicPartition: k, consumer: m.id, host: m.host, name: m.client})
		}
	}
	var rest []kafka.TopicPartition
	for k := range committed {
		if !assigned[k] {
			rest = append(rest, k)
		}
	}
	sortKeys(rest)
	for _, k := range rest {
		rows = append(rows, offsetRow{TopicPartition: k, consumer: missing, host: missing, name: missing})
	}
	if err := g.addEnds(rows, committed); err != nil {
		return err
	}
	if !g.describable(d, len(rows)) {
		return nil
	}
	group, topic, consumer, host := max(15, columns(d.id)), 15, 15, 15
	for _, r := range rows {
		topic, consumer, host = max(topic, columns(r.Topic)), max(consumer, columns(r.consumer)), max(host, columns(r.host))
	}
	line := func(groupID, topicName, partition, epoch, offset, end, lag, consumerID, hostName, client string) {
		g.e.Printf("\n%-*s %-*s %-10s ", group, groupID, topic, topicName, partition)
		if g.Has(g.verbose) {
			g.e.Printf("%-15s ", epoch)
		}
		g.e.Printf("%-15s %-15s %-15s %-*s %-*s %s", offset, end, lag, consumer, consumerID, host, hostName, client)
	}
	line("GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "CONSUMER-ID", "HOST", "CLIENT-ID")
	for _, r := range rows {
		epoch, offset, end, lag := missing, missing, missing, missing
		if r.end != nil {
			end = strconv.FormatInt(*r.end, 10)
		}
		if c := r.committed; c != nil {
			offset = strconv.FormatInt(c.offset, 10)
			if c.epoch >= 0 {
				epoch = strconv.Itoa(int(c.epoch))
			}
			if r.end != nil {
				lag = strconv.FormatInt(*r.end-c.offset, 10)
			}
		}
		line(d.id, r.Topic, strconv.Itoa(int(r.Partition)), epoch, offset, end, lag, r.consumer, r.host, r.name)
	}
	g.e.Println("")
	return nil
}

// addEnds fills in the committed offsets and log end offsets. A partition has no log end offset if
// it has no leader or its topic was deleted. For a group with a deleted topic, Kafka's tool prints
// nothing at all.
func (g *consumerGroups) addEnds(rows []offsetRow, committed map[kafka.TopicPartition]committedOffset) error {
	led := map[kafka.TopicPartition]bool{}
	asked := map[string]bool{}
	for _, r := range rows {
		if asked[r.Topic] {
			continue
		}
		asked[r.Topic] = true
		partitions, err := g.admin.describeTopic(r.Topic)
		if err != nil && javaCode(err) != kerr.UnknownTopicOrPartition.Code {
			return runtimeError(executionError(err))
		}
		for _, p := range partitions {
			led[kafka.TopicPartition{Topic: r.Topic, Partition: p.Partition}] = p.Leader >= 0
		}
	}
	var ask []kafka.TopicPartition
	for _, r := range rows {
		if led[r.TopicPartition] {
			ask = append(ask, r.TopicPartition)
		}
	}
	ends := g.admin.listOffsets(ask, -1)
	for i := range rows {
		r := &rows[i]
		if c, ok := committed[r.TopicPartition]; ok {
			r.committed = &c
		}
		if x, ok := ends[r.TopicPartition]; ok {
			if x.err != nil {
				return runtimeError(executionError(x.err))
			}
			r.end = &x.offset
		}
	}
	return nil
}

func (g *consumerGroups) printMembers(d *groupDescription) {
	group, consumer, instance, host, client, current, target := 15, 15, 17, 15, 15, 20, 20
	static, classic, modern := false, false, false
	if g.describable(d, len(d.members)) {
		for i := range d.members {
			m := &d.members[i]
			group, consumer, instance = max(group, columns(d.id)), max(consumer, columns(m.id)), max(instance, columns(m.instance))
			host, client = max(host, columns(m.host)), max(client, columns(m.client))
			current, target = max(current, columns(assignmentText(m.assigned))), max(target, columns(assignmentText(m.target)))
			static = static || m.instance != ""
			if m.upgraded != nil {
				classic, modern = classic || !*m.upgraded, modern || *m.upgraded
			}
		}
	}
	line := func(groupID, consumerID, instanceID, hostName, clientID, n, epoch, assigned, targetEpoch, targets, upgraded string) {
		g.e.Printf("%-*s %-*s ", group, groupID, consumer, consumerID)
		if static {
			g.e.Printf("%-*s ", instance, instanceID)
		}
		g.e.Printf("%-*s %-*s %-15s ", host, hostName, client, clientID, n)
		if g.Has(g.verbose) {
			g.e.Printf("%-15s %-*s %-15s %-*s", epoch, current, assigned, targetEpoch, target, targets)
			if classic && modern {
				g.e.Printf(" %s", upgraded)
			}
		}
		g.e.Println("")
	}
	g.e.Println("")
	line("GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT", "UPGRADED")
	for i := range d.members {
		m := &d.members[i]
		upgraded := missing
		if m.upgraded != nil {
			upgraded = strconv.FormatBool(*m.upgraded)
		}
		line(d.id, m.id, m.instance, m.host, m.client, strconv.Itoa(len(m.assigned)),
			number(m.epoch), assignmentText(m.assigned), number(d.targetEpoch), assignmentText(m.target), upgraded)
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
	byTopic(keys, func(topic string, partitions []int32) { topics = append(topics, topic+":"+joinInts(partitions, ",")) })
	slices.Sort(topics)
	return strings.Join(topics, ";")
}

func (g *consumerGroups) printState(d *groupDescription) {
	if !g.describable(d, 1) {
		return
	}
	node := fmt.Sprintf("%s:%d  (%d)", d.node.host, d.node.port, d.node.id)
	assignor := d.assignor
	if assignor == "" {
		assignor = missing
	}
	line := func(group, coordinator, strategy, state, epoch, targetEpoch, members string) {
		g.e.Printf("\n%-*s %-*s %-20s %-20s ", max(15, columns(d.id)), group, max(25, columns(node)), coordinator, strategy, state)
		if g.Has(g.verbose) {
			g.e.Printf("%-15s %-25s ", epoch, targetEpoch)
		}
		g.e.Printf("%s", members)
	}
	line("GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS")
	line(d.id, node, assignor, d.state, number(d.epoch), number(d.targetEpoch), strconv.Itoa(len(d.members)))
	g.e.Println("")
}
