package groups

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// shareGroups implements kafka-share-groups. Its options are a subset of those of
// kafka-consumer-groups, and it chooses new offsets in the same way.
type shareGroups struct{ consumerGroups }

// RunShareGroups implements kafka-share-groups.
func RunShareGroups(e *tool.Env) int {
	g := &shareGroups{consumerGroups{CommandLine: tool.NewCommandLine(e)}}
	return tool.Run(g.run, func(err error) { e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err)) })
}

func (g *shareGroups) options() {
	g.bootstrap = g.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to.")
	g.group = g.Value("group", "share group", "The share group.")
	g.topic = g.Value("topic", "topic", "A topic whose offsets are reset or deleted. To reset some partitions: topic:0,1,2. Can be repeated.")
	g.allTopics = g.Flag("all-topics", "Reset the offsets of every topic that the group has read.")
	g.list = g.Flag("list", "List the share groups.").Is(tool.Lists)
	g.allGroups = g.Flag("all-groups", "Apply to all share groups.")
	g.reset = g.Flag("reset-offsets", "Set the start offsets of a group without active members. Needs --dry-run or --execute.").Is(tool.Reads)
	g.commonOptions()
	g.scenarios = []*tool.Option{g.fromFile, g.toCurrent, g.toDatetime, g.toEarliest, g.toLatest, g.toOffset}
}

func (g *shareGroups) run() error {
	g.options()
	if err := g.Parse(); err != nil {
		return err
	}
	if err := g.check(); err != nil {
		return err
	}
	return g.report("share", g.connected(func() error {
		g.committed.fetch = g.startOffsets
		switch {
		case g.Has(g.list):
			return g.listGroups()
		case g.Has(g.describe):
			return g.describeGroups()
		case g.Has(g.remove):
			return g.deleteGroups()
		case g.Has(g.reset):
			return g.resetOffsets()
		}
		return g.deleteGroupOffsets()
	}))
}

func (g *shareGroups) check() error {
	return g.checkOptions("This tool helps to list, describe, reset and delete share groups.", "--delete-offsets", g.mistake, g.topic, g.allTopics, g.fromFile)
}

// mistake returns Kafka's message if the options don't suit the action.
func (g *shareGroups) mistake() string {
	has, count := g.Has, g.CountGiven
	switch {
	case has(g.describe) && count(g.group, g.allGroups) == 0:
		return "Option [describe] takes one of these options: [all-groups], [group]"
	case has(g.describe) && count(g.members, g.offsets, g.state) > 1:
		return "Option [describe] takes at most one of these options: [members], [offsets], [state]"
	case has(g.describe) && strings.Join(g.All(g.state), "") != "":
		return "Option [describe] does not take a value for [state]"
	case has(g.remove) && count(g.group, g.allGroups) == 0:
		return "Option [delete] takes the options [group] or [all-groups]."
	case has(g.remove) && count(g.group, g.allGroups) == 2:
		return "Option [delete] takes either [group] or [all-groups], not both."
	case has(g.remove) && count(g.topic, g.allTopics) > 0:
		return "Option [delete] does not take the options [topic] or [all-topics]."
	case has(g.deleteOffsets) && count(g.group, g.topic) < 2:
		return "Option [delete-offsets] takes the following options: [group], [topic]"
	case !has(g.reset):
	case count(g.execute, g.dryRun) == 2:
		return "Option [reset-offsets] only accepts one of [execute] and [dry-run]"
	case count(g.execute, g.dryRun) == 0:
		return "Option [reset-offsets] takes the option: [execute] or [dry-run]"
	case !has(g.group):
		return "Option [reset-offsets] takes the option: [group]"
	case count(g.topic, g.allTopics, g.fromFile) == 0:
		return "Option [reset-offsets] takes one of these options: [all-topics], [from-file], [topic]"
	case count(g.scenarios...) == 0:
		return "Option [reset-offsets] takes one of these options: [from-file], [to-current], [to-datetime], [to-earliest], [to-latest], [to-offset]"
	}
	return ""
}

// states returns the state of each share group that is in one of the given states, or in any.
func (g *shareGroups) states(only ...string) (map[string]string, error) {
	all, err := g.admin.ListGroups([]string{"Share"}, only)
	out := map[string]string{}
	for _, x := range all {
		if x.ProtocolType == "share" { // old brokers ignore the filter
			out[x.Group] = title(x.GroupState)
		}
	}
	return out, err
}

func (g *shareGroups) listGroups() error {
	text, err := g.Get(g.state)
	if err != nil {
		return err
	}
	known := []string{"Empty", "Dead", "Stable"}
	only, err := filter(text, known, func() error {
		return client.IllegalArgument(fmt.Sprintf("Invalid state list '%s'. Valid states are: %s", text, strings.Join(known, ", ")))
	})
	if err != nil {
		return err
	}
	states, err := g.states(only...)
	if err != nil {
		return err
	}
	var rows [][]any
	for _, id := range slices.Sorted(maps.Keys(states)) {
		rows = append(rows, []any{id, states[id]})
		if !g.Has(g.state) {
			g.Env.Println(id)
		}
	}
	if g.Has(g.state) {
		g.Env.Printf("%s", g.table([]shareColumn{{"GROUP", 15}, {"STATE", 0}}, rows))
	}
	return nil
}

// chosen returns the groups that the options select, in order.
func (g *shareGroups) chosen() ([]string, error) {
	if !g.Has(g.allGroups) {
		return slices.Compact(slices.Sorted(slices.Values(g.All(g.group)))), nil
	}
	states, err := g.states()
	return slices.Sorted(maps.Keys(states)), err
}

func (g *shareGroups) deleteGroups() error {
	ids, err := g.chosen()
	if err != nil {
		return err
	}
	states, err := g.states()
	if err != nil {
		return err
	}
	g.deleteEach("share", ids, func(id string) error {
		switch states[id] {
		case "": // DeleteGroups would delete a group of any type
			return client.Exception("GroupIdNotFoundException", "Group '"+id+"' is not a share group.")
		case "Empty":
			return nil
		}
		return client.Exception("GroupNotEmptyException", "Share group '"+id+"' is not EMPTY.")
	})
	return nil
}
