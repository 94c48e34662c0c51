package groups

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// streamsDescription is a streams group. Topology isn't nil.
type streamsDescription struct {
	kmsg.StreamsGroupDescribeResponseGroup
}

func (g *streamsGroups) answerAbout(id string) client.Answer[*streamsDescription] {
	return g.described.get(slices.Values(g.groups), id)[id]
}

func (g *streamsGroups) describeGroup(id string) (*streamsDescription, error) {
	answer := g.answerAbout(id)
	return answer.Value, answer.Err
}

func describeStreamsGroups(admin *client.Admin, withTopology bool, ids ...string) map[string]client.Answer[*streamsDescription] {
	return client.CoordinatorCall[*streamsDescription]{
		Name: "describeStreamsGroups",
		Request: func(ids []string) kmsg.Request {
			return &kmsg.StreamsGroupDescribeRequest{Groups: ids, IncludeTopologyDescription: withTopology}
		},
		Read: func(_ []string, resp kmsg.Response, answer func(string, *streamsDescription, error)) {
			for _, d := range resp.(*kmsg.StreamsGroupDescribeResponse).Groups {
				if err := client.CodeError(d.ErrorCode, d.ErrorMessage); err != nil {
					answer(d.Group, nil, err)
					continue
				}
				d.Topology = cmp.Or(d.Topology, new(kmsg.StreamsGroupDescribeResponseGroupTopology))
				answer(d.Group, &streamsDescription{d}, nil)
			}
		},
	}.Ask(admin, ids...)
}

// isSource reports whether a topic is an input from outside the application.
func (d *streamsDescription) isSource(topic string) bool {
	return slices.ContainsFunc(d.Topology.Subtopologies, func(s kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology) bool {
		return slices.Contains(s.SourceTopics, topic)
	})
}

func (g *streamsGroups) describeGroups(ids []string) (result error) {
	for _, id := range ids {
		if d, err := g.describeGroup(id); err == nil {
			g.expect(slices.Values(d.activePartitions()))
		}
	}
	for _, id := range ids {
		d, err := g.describeGroup(id)
		switch {
		case err != nil:
			return client.ExecutionError(err)
		case g.Has(g.topology):
			result = cmp.Or(g.printTopology(d), result)
		case g.Has(g.state):
			g.printState(d)
		case len(d.Members) == 0:
		case g.Has(g.members):
			g.printMembers(d)
		default:
			if err := g.printOffsets(d); err != nil {
				return err
			}
		}
	}
	return result
}

func (g *streamsGroups) printState(d *streamsDescription) {
	if d.State == "Empty" {
		g.Env.Warnf("\nError: Streams group '%s' has no active members.\n", d.Group)
	}
	at := g.answerAbout(d.Group).Node
	node, name := fmt.Sprintf("%s:%d (%d)", at.Host, at.Port, at.ID), *cmp.Or(d.AssignorName, new(""))
	line := func(group, coordinator, assignor, state, epoch, targetEpoch, members any) {
		g.Env.Printf("%-*v %-*v %-*v %-25v ", max(15, tool.Columns(d.Group)), group, max(25, tool.Columns(node)), coordinator, max(15, tool.Columns(name)), assignor, state)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15v %-25v ", epoch, targetEpoch)
		}
		g.Env.Printf("%v\n", members)
	}
	line("GROUP", "COORDINATOR (ID)", "ASSIGNOR", "STATE", "GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH", "#MEMBERS")
	line(d.Group, node, name, d.State, d.Epoch, d.AssignmentEpoch, len(d.Members))
}

func (g *streamsGroups) printMembers(d *streamsDescription) {
	type member = kmsg.StreamsGroupDescribeResponseGroupMember
	ids := widest(d.Members, func(m member) string { return m.MemberID })
	processes := widest(d.Members, func(m member) string { return m.ProcessID })
	clients := widest(d.Members, func(m member) string { return m.ClientID })
	line := func(group, targetEpoch, topologyEpoch, id, protocol, epoch, process, client, tasks any) {
		g.Env.Printf("%-*v ", max(15, tool.Columns(d.Group)), group)
		if g.Has(g.verbose) {
			g.Env.Printf("%-25v %-15v%-*v %-15v %-15v ", targetEpoch, topologyEpoch, ids, id, protocol, epoch)
		} else {
			g.Env.Printf("%-*v ", ids, id)
		}
		g.Env.Printf("%-*v %-*v %v\n", processes, process, clients, client, tasks)
	}
	line("GROUP", "TARGET-ASSIGNMENT-EPOCH", "TOPOLOGY-EPOCH", "MEMBER", "MEMBER-PROTOCOL", "MEMBER-EPOCH", "PROCESS", "CLIENT-ID", "ASSIGNMENTS")
	for _, m := range d.Members {
		protocol, tasks := "streams", tasksText("", m.Assignment)
		if m.IsClassic {
			protocol = "classic"
		}
		if g.Has(g.verbose) {
			tasks += tasksText("TARGET-", m.TargetAssignment)
		}
		line(d.Group, d.AssignmentEpoch, d.Topology.Epoch, m.MemberID, protocol, m.MemberEpoch, m.ProcessID, m.ClientID, tasks)
	}
}

// tasksText returns tasks as "ACTIVE: 0:[0,1]; 1:[0]; ".
func tasksText(prefix string, a kmsg.StreamsAssignment) string {
	var b strings.Builder
	add := func(role string, tasks []kmsg.TaskIDs) {
		if len(tasks) > 0 {
			b.WriteString(prefix + role + ": ")
		}
		for _, t := range tasks {
			fmt.Fprintf(&b, "%s:[%s]; ", t.SubtopologyID, tool.JoinInts(t.Partitions, ","))
		}
	}
	add("ACTIVE", a.ActiveTasks)
	add("STANDBY", a.StandbyTasks)
	add("WARMUP", a.WarmupTasks)
	return b.String()
}

// activePartitions returns the partitions that the active tasks read. Some may not exist, because
// a topic can have fewer partitions than there are tasks.
func (d *streamsDescription) activePartitions() (keys []kafka.TopicPartition) {
	active := map[string][]int32{}
	for _, m := range d.Members {
		for _, t := range m.Assignment.ActiveTasks {
			active[t.SubtopologyID] = append(active[t.SubtopologyID], t.Partitions...)
		}
	}
	for _, s := range d.Topology.Subtopologies {
		names := slices.Clone(s.SourceTopics)
		for _, t := range s.RepartitionSourceTopics {
			names = append(names, t.Topic)
		}
		for _, name := range names {
			for _, p := range active[s.SubtopologyID] {
				keys = append(keys, kafka.TopicPartition{Topic: name, Partition: p})
			}
		}
	}
	client.SortPartitions(keys)
	return keys
}

func (g *streamsGroups) printOffsets(d *streamsDescription) error {
	var keys []kafka.TopicPartition
	for _, k := range d.activePartitions() {
		if _, exists, err := g.leader(k); err != nil {
			return client.ExecutionError(err)
		} else if exists {
			keys = append(keys, k)
		}
	}
	committed, err := g.current(d.Group)
	if err != nil {
		return client.RuntimeError(client.ExecutionError(err))
	}
	starts, err := g.offsetsAt(keys, -2)
	if err != nil {
		return err
	}
	ends, err := g.offsetsAt(keys, -1)
	if err != nil {
		return err
	}
	topics := widest(keys, func(k kafka.TopicPartition) string { return k.Topic })
	line := func(group, topic, partition, offset, epoch, end, lag any) {
		g.Env.Printf("%-*v %-*v %-10v ", max(15, tool.Columns(d.Group)), group, topics, topic, partition)
		if g.Has(g.verbose) {
			g.Env.Printf("%-15v %-15v %-15v %-15v\n", offset, epoch, end, lag)
		} else {
			g.Env.Printf("%v\n", lag)
		}
	}
	line("GROUP", "TOPIC", "PARTITION", "CURRENT-OFFSET", "LEADER-EPOCH", "LOG-END-OFFSET", "OFFSET-LAG")
	for _, k := range keys {
		var offset, epoch any = missing, missing
		from := starts[k]
		if c, ok := committed[k]; ok {
			offset, from = c.Offset, c.Offset
			if c.Epoch >= 0 {
				epoch = c.Epoch
			}
		}
		line(d.Group, k.Topic, k.Partition, offset, epoch, ends[k], ends[k]-from)
	}
	return nil
}

// printTopology prints the description that a plug-in of a Kafka broker has stored.
func (g *streamsGroups) printTopology(d *streamsDescription) error {
	const pluginFailed = 2
	t := d.TopologyDescription
	switch {
	case d.TopologyDescriptionStatus == pluginFailed:
		g.fail("The broker failed to fetch the topology description for streams group '" + d.Group + "'. See the broker logs for details.")
		return tool.Exit(1)
	case t == nil:
		g.fail("No topology description is stored for streams group '" + d.Group + "'.")
		return tool.Exit(1)
	}
	g.Env.Println("Topologies:")
	for _, s := range t.Subtopologies {
		g.printSubtopology(s.SubtopologyID, s.Nodes...)
	}
	for i, s := range t.GlobalStores {
		g.printSubtopology(fmt.Sprint(len(t.Subtopologies)+i, " for global store (will not generate tasks)"), s.Source, s.Processor)
	}
	g.Env.Println("")
	return nil
}

func (g *streamsGroups) printSubtopology(name string, nodes ...kmsg.TopologyDescriptionNode) {
	const source, sink = 1, 3
	list := func(names []string) string { return strings.Join(slices.Sorted(slices.Values(names)), ", ") }
	before := map[string][]string{}
	for _, n := range nodes {
		for _, next := range n.Successors {
			before[next] = append(before[next], n.Name)
		}
	}
	g.Env.Printf("   Sub-topology: %s\n", name)
	for _, n := range nodes {
		to, from := "      --> "+cmp.Or(list(n.Successors), "none"), "      <-- "+cmp.Or(list(before[n.Name]), "none")
		switch n.NodeType {
		case source:
			g.Env.Printf("    Source: %s (topics: [%s])\n%s\n", n.Name, list(n.SourceTopics), to)
		case sink:
			g.Env.Printf("    Sink: %s (topic: %s)\n%s\n", n.Name, *cmp.Or(n.SinkTopic, new("null")), from)
		default:
			g.Env.Printf("    Processor: %s (stores: [%s])\n%s\n%s\n", n.Name, list(n.Stores), to, from)
		}
	}
	g.Env.Println("")
}
