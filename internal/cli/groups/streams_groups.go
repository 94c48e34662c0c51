package groups

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// streamsGroups implements kafka-streams-groups. It changes offsets like kafka-consumer-groups.
type streamsGroups struct {
	consumerGroups
	described batch[string, client.Answer[*streamsDescription]]

	topology, internalTopic, allInternalTopics *tool.Option
}

// RunStreamsGroups implements kafka-streams-groups.
func RunStreamsGroups(e *tool.Env) int {
	g := &streamsGroups{consumerGroups: consumerGroups{CommandLine: tool.NewCommandLine(e)}}
	return tool.Run(g.run, func(err error) { e.Errorf("%s", err) })
}

func (g *streamsGroups) options() {
	g.bootstrap = g.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to.")
	g.group = g.Value("group", "group id", "The streams group, which is the application.id.")
	g.topic = g.Value("input-topic", "topic", "A topic whose offsets are reset or deleted, or some of its partitions: topic:0,1,2. Can be repeated.").Is(tool.Topic)
	g.allTopics = g.Flag("all-input-topics", "Reset or delete the offsets of all source topics.")
	g.list = g.Flag("list", "List the streams groups.").Is(tool.Lists)
	g.allGroups = g.Flag("all-groups", "Apply to all streams groups.")
	g.reset = g.Flag("reset-offsets", "Set the offsets of a group without active members. Needs --dry-run or --execute.").Is(tool.Reads)
	g.topology = g.Flag("topology", "With --describe: show the topology's description, if the broker stores one.")
	g.internalTopic = g.Value("delete-internal-topic", "topic", "With --reset-offsets --execute: delete this topic. Can be repeated.")
	g.allInternalTopics = g.Flag("delete-all-internal-topics", "With --delete or --reset-offsets --execute: delete the group's repartition and changelog topics.")
	g.commonOptions()
	g.relativeOptions()
	g.needsDescribe = append(g.needsDescribe, g.topology)
}

func (g *streamsGroups) run() error {
	g.options()
	if err := g.Parse(); err != nil {
		return err
	}
	if err := g.check(); err != nil {
		return err
	}
	if err := g.connected(g.act); err != nil {
		return cmp.Or(g.report("streams", err), error(tool.Exit(1)))
	}
	return nil
}

func (g *streamsGroups) act() error {
	g.described.fetch = func(ids ...string) map[string]client.Answer[*streamsDescription] {
		return describeStreamsGroups(g.admin, g.Has(g.topology), ids...)
	}
	switch {
	case g.Has(g.list):
		return g.listGroups()
	case g.Has(g.deleteOffsets):
		return g.deleteInputOffsets()
	}
	ids := g.All(g.group)
	if g.Has(g.allGroups) {
		states, err := g.states()
		if err != nil {
			return err
		}
		ids = slices.Sorted(maps.Keys(states))
	}
	g.groups = ids
	switch {
	case g.Has(g.describe):
		return g.describeGroups(ids)
	case g.Has(g.remove):
		return g.deleteGroups(ids)
	}
	return g.resetOffsets(ids)
}

func (g *streamsGroups) check() error {
	if err := g.checkOptions("This tool helps to list, describe, delete and manage the offsets of streams groups.", "or --delete-offsets", g.mistake); err != nil {
		return err
	}
	return g.Exclude(g.internalTopic, g.allInternalTopics)
}

// mistake returns Kafka's message if the options don't suit the action.
func (g *streamsGroups) mistake() string {
	has, count := g.Has, g.CountGiven
	for _, action := range []*tool.Option{g.describe, g.remove, g.reset} {
		if has(action) && count(g.group, g.allGroups) == 0 {
			return fmt.Sprintf("Option %s takes one of these options: [all-groups], [group]", action)
		}
	}
	switch {
	case has(g.describe) && count(g.members, g.offsets, g.state, g.topology) > 1:
		return "Option [describe] takes at most one of these options: [members], [offsets], [state], [topology]"
	case has(g.describe) && strings.Join(g.All(g.state), "") != "":
		return "Option [describe] does not take a value for [state]"
	case has(g.remove) && count(g.topic, g.allTopics) > 0:
		return "Kafka Streams does not support topic-specific offset deletion from a streams group."
	case has(g.deleteOffsets) && (!has(g.group) || count(g.topic, g.allTopics) == 0):
		return "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]"
	case has(g.deleteOffsets) && len(g.All(g.group)) > 1:
		return "Option [delete-offsets] supports only one [group] at a time, but found: [" + strings.Join(g.All(g.group), ", ") + "]"
	case has(g.reset) && count(g.execute, g.dryRun) == 2:
		return "Option [reset-offsets] only accepts one of [execute] and [dry-run]"
	case has(g.reset) && count(g.execute, g.dryRun) == 0:
		return "Option [reset-offsets] takes the option: [execute] or [dry-run]"
	case has(g.allInternalTopics) && count(g.reset, g.remove) == 0:
		return "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets]"
	case has(g.allInternalTopics) && has(g.reset) && !has(g.execute):
		return "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used."
	case has(g.internalTopic) && !has(g.allInternalTopics) && count(g.reset, g.execute) < 2:
		return "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used."
	case !has(g.reset) && count(g.execute, g.dryRun) > 0:
		return "Only Option [reset-offsets] accepts [execute] or [dry-run]"
	case has(g.reset) && count(g.topic, g.allTopics, g.fromFile) == 0:
		return "One of the reset scopes should be defined: --all-input-topics, --input-topic."
	}
	return ""
}

// states returns the state of each streams group.
func (g *streamsGroups) states() (map[string]string, error) {
	all, err := g.admin.ListGroups([]string{"Streams"}, nil)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	out := map[string]string{}
	for _, x := range all {
		if strings.EqualFold(x.GroupType, "streams") { // old brokers ignore the filter
			out[x.Group] = x.GroupState
		}
	}
	return out, nil
}

func (g *streamsGroups) listGroups() error {
	text, err := g.Get(g.state)
	if err != nil {
		return err
	}
	known := []string{"Reconciling", "NotReady", "Dead", "Stable", "Empty", "Assigning"}
	only, err := filter(text, known, func() error {
		return client.IllegalArgument(fmt.Sprintf("Invalid state list '%s'. Valid states are: %s", text, strings.Join(known, ", ")))
	})
	if err != nil {
		return err
	}
	states, err := g.states()
	if err != nil {
		return err
	}
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(states)), func(id string) bool { return only != nil && !slices.Contains(only, states[id]) })
	width := widest(ids, func(id string) string { return id })
	if g.Has(g.state) {
		g.Env.Printf("%-*s STATE\n", width, "GROUP")
	}
	for _, id := range ids {
		if g.Has(g.state) {
			g.Env.Printf("%-*s %s\n", width, id, states[id])
		} else {
			g.Env.Println(id)
		}
	}
	return nil
}

// widest returns the width of a column, which is at least 15.
func widest[T any](rows []T, cell func(T) string) int {
	width := 15
	for _, r := range rows {
		width = max(width, tool.Columns(cell(r)))
	}
	return width
}
