package groups

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
)

// consumerGroups implements kafka-consumer-groups.
type consumerGroups struct {
	*tool.CommandLine
	*lookups
	now time.Time // one moment for all groups
	// inFile contains the offsets in --from-file by group, once the file has been read.
	inFile map[string]map[kafka.TopicPartition]int64

	bootstrap, group, topic, commandConfig, timeout     *tool.Option
	allTopics, allGroups                                *tool.Option
	list, describe, remove, reset, deleteOffsets, regex *tool.Option
	dryRun, execute, export                             *tool.Option
	toOffset, fromFile, toDatetime, byDuration          *tool.Option
	toEarliest, toLatest, toCurrent, shiftBy            *tool.Option
	members, verbose, offsets, state, kind              *tool.Option
	json                                                *tool.Option
	scenarios, needsDescribe                            []*tool.Option
}

// RunConsumerGroups implements kafka-consumer-groups.
func RunConsumerGroups(e *tool.Env) int {
	g := &consumerGroups{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(g.run, func(err error) { e.FailLine("Exception in thread \"main\" %s", client.JavaLine(err)) })
}

func (g *consumerGroups) options() {
	g.commonOptions()
	g.relativeOptions()
	g.bootstrap = g.Value("bootstrap-server", "server to connect to", "The servers to connect to. Required for everything but --validate-regex.")
	g.group = g.Value("group", "group id", "The consumer group. Can be repeated.")
	g.topic = g.Value("topic", "topic", "A topic whose offsets are reset or deleted, or some of its partitions: topic:0,1,2. Can be repeated.")
	g.allTopics = g.Flag("all-topics", "Reset the offsets of every topic that the group has read.")
	g.list = g.Flag("list", "List the consumer groups.").Is(tool.Lists)
	g.allGroups = g.Flag("all-groups", "Apply to all consumer groups.")
	g.reset = g.Flag("reset-offsets", "Set the offsets of a group without active members. Select topics with --topic or --all-topics, and the new offsets with one of --to-datetime, --by-duration, --to-earliest, --to-latest, --shift-by, --from-file, --to-current and --to-offset. --dry-run shows the new offsets, and --execute applies them.").Is(tool.Reads)
	g.kind = g.Optional("type", "String", "With --list: show the types, or only groups of the given types: classic,consumer.")
	g.json = g.JSONFlag("With --list, --describe or --reset-offsets: print one JSON object.")
	g.regex = g.Value("validate-regex", "regex", "Validate a regular expression for topic subscriptions in the consumer protocol.").Is(tool.Elsewhere)
}

// relativeOptions adds the ways to reset offsets that share groups lack. It follows commonOptions.
func (g *consumerGroups) relativeOptions() {
	g.byDuration = g.Value("by-duration", "duration", "Reset to the first record of the last PnDTnHnMnS, such as PT1H30M.")
	g.shiftBy = g.Value("shift-by", "number-of-offsets", "Shift the current offsets by this number, backwards if it is negative.")
	g.scenarios = []*tool.Option{g.fromFile, g.toDatetime, g.byDuration, g.toLatest, g.toCurrent, g.toEarliest, g.toOffset, g.shiftBy}
}

// commonOptions declares the options that the tools for share groups and streams groups have too.
func (g *consumerGroups) commonOptions() {
	g.describe = g.Flag("describe", "Show a group's offsets, members or state.").Is(tool.Lists)
	g.remove = g.Flag("delete", "Delete groups and their offsets.").Is(tool.Changes)
	g.timeout = g.Value("timeout", "timeout (ms)", "Timeout of each request.").Default("30000")
	g.commandConfig = g.Value("command-config", "command config property file", "A file with properties for the AdminClient.")
	g.deleteOffsets = g.Flag("delete-offsets", "Delete a group's offsets for topics.").Is(tool.Changes)
	g.dryRun = g.Flag("dry-run", "With --reset-offsets: only show the new offsets.")
	g.execute = g.Flag("execute", "Set the new offsets.").Is(tool.Changes)
	g.export = g.Flag("export", "Print the new offsets as CSV, for --from-file.")
	g.toOffset = g.Value("to-offset", "offset", "Reset to this offset.")
	g.fromFile = g.Value("from-file", "path to CSV file", "Reset to the offsets in a file with lines topic,partition,offset, or group,topic,partition,offset for several groups.")
	g.toDatetime = g.Value("to-datetime", "datetime", "Reset to the first record at or after a time, such as 2026-01-31T12:00:00.000.")
	g.toEarliest = g.Flag("to-earliest", "Reset to the first record.")
	g.toLatest = g.Flag("to-latest", "Reset to the end.")
	g.toCurrent = g.Flag("to-current", "Reset to the current offsets.")
	g.members = g.Flag("members", "With --describe: show the members.")
	g.verbose = g.Flag("verbose", "With --describe: show more.")
	g.offsets = g.Flag("offsets", "With --describe: show the offsets. This is the default.")
	g.state = g.Optional("state", "String", "With --describe: show the group's state. With --list: show the states, or only groups in the given ones.")
	g.needsDescribe = []*tool.Option{g.members, g.verbose, g.offsets}
}

func (g *consumerGroups) run() error {
	g.options()
	if err := g.Parse(); err != nil {
		return err
	}
	if err := g.check(); err != nil {
		return err
	}
	if g.Has(g.regex) {
		return g.validateRegex()
	}
	return g.report("consumer", g.connected(g.act))
}

// report prints the error of an action on a kind of group.
func (g *consumerGroups) report(kind string, err error) error {
	var s tool.Exit
	switch {
	case err == nil, errors.As(err, &s):
		return err
	case isMistake(err):
		return g.Usage(err.Error())
	}
	g.fail("Executing " + kind + " group command failed due to " + err.Error())
	tool.PrintTrace(g.Env, err)
	return nil
}

// isMistake reports whether an error is about the command line.
func isMistake(err error) bool {
	bad, isJava := errors.AsType[*client.JavaError](err)
	return (isJava && bad.Class == "java.lang.IllegalArgumentException") || errors.As(err, new(*tool.OptionError))
}

// fail reports an error without ending the tool.
func (g *consumerGroups) fail(text string) { g.Env.Failf("\nError: %s\n", text) }

// failInRow reports an error that Kafka's tool shows only in a row of its table.
func (g *consumerGroups) failInRow(subject string, err error) {
	if g.Env.Native {
		g.fail(subject + ": " + err.Error())
	}
}

// checkAvailable refuses options that need another action.
func (g *consumerGroups) checkAvailable() error {
	for _, o := range []*tool.Option{g.state, g.kind} {
		if g.Has(o) && !g.Has(g.list) && (o == g.kind || !g.Has(g.describe)) {
			return unavailable(o)
		}
	}
	for _, o := range g.needsDescribe {
		if g.Has(o) && !g.Has(g.describe) {
			return unavailable(o)
		}
	}
	return nil
}

func (g *consumerGroups) check() error {
	if err := g.checkAvailable(); err != nil {
		return err
	}
	if err := g.HelpOrVersion("This tool helps to list, describe, delete and manage the offsets of consumer groups."); err != nil {
		return err
	}
	if !g.Has(g.regex) {
		if err := g.Require(g.bootstrap); err != nil {
			return err
		}
	}
	if err := g.checkAction(); err != nil {
		return err
	}
	if err := g.Exclude(g.json, g.remove, g.deleteOffsets, g.regex, g.export); err != nil {
		return err
	}
	if err := g.Exclude(g.group, g.allGroups); err != nil {
		return err
	}
	if err := g.Exclude(g.group, g.list); err != nil {
		return err
	}
	if err := g.Exclude(g.topic, g.list, g.describe); err != nil {
		return err
	}
	actions := []*tool.Option{g.list, g.describe, g.remove, g.reset, g.deleteOffsets, g.regex}
	n, names := 0, []string(nil)
	for _, o := range actions {
		names = append(names, "--"+o.Names[0])
		if g.Has(o) {
			n++
		}
	}
	if n != 1 {
		return g.Usage("Command must include exactly one action: " + strings.Join(names, ", "))
	}
	return g.checkIgnored()
}

// checkIgnored refuses the options that Kafka's tools ignore, although they promise a smaller
// change, or none.
func (g *consumerGroups) checkIgnored() error {
	forReset := append([]*tool.Option{g.dryRun, g.export}, g.scenarios...)
	for _, o := range forReset {
		if err := g.Exclude(o, g.remove, g.deleteOffsets); err != nil {
			return err
		}
	}
	return g.Exclude(g.topic, g.allTopics)
}

// unavailable is joptsimple's error for an option requiring another one.
func unavailable(o *tool.Option) error {
	return &tool.OptionError{Class: "UnavailableOptionException", Text: fmt.Sprintf("Option(s) %s are unavailable given other options on the command line", o)}
}

// checkAction checks the options that are specific to each action.
func (g *consumerGroups) checkAction() error {
	someGroup := g.Has(g.group) || g.Has(g.allGroups)
	needsGroup := func(action *tool.Option) error {
		return g.Usage(fmt.Sprintf("Option %s takes one of these options: %s, %s", action, g.group, g.allGroups))
	}
	if g.Has(g.describe) {
		if !someGroup {
			return needsGroup(g.describe)
		}
		n := 0
		for _, o := range []*tool.Option{g.members, g.offsets, g.state} {
			if g.Has(o) {
				n++
			}
		}
		if n > 1 {
			return g.Usage(fmt.Sprintf("Option %s takes at most one of these options: %s, %s, %s", g.describe, g.members, g.offsets, g.state))
		}
		if v, _ := g.Get(g.state); v != "" {
			return g.Usage(fmt.Sprintf("Option %s does not take a value for %s", g.describe, g.state))
		}
	}
	if g.Has(g.remove) {
		if !someGroup {
			return needsGroup(g.remove)
		}
		if g.Has(g.topic) {
			return g.Usage("The consumer does not support topic-specific offset deletion from a consumer group.")
		}
	}
	if g.Has(g.deleteOffsets) && (!g.Has(g.group) || !g.Has(g.topic)) {
		return g.Usage(fmt.Sprintf("Option %s takes the following options: %s, %s", g.deleteOffsets, g.group, g.topic))
	}
	if g.Has(g.reset) {
		if g.Has(g.dryRun) && g.Has(g.execute) {
			return g.Usage(fmt.Sprintf("Option %s only accepts one of %s and %s", g.reset, g.execute, g.dryRun))
		}
		if !g.Has(g.dryRun) && !g.Has(g.execute) {
			g.Env.Errorf("WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if you are scripting this command and want to keep the current default behavior without prompting.")
		}
		if !someGroup {
			return needsGroup(g.reset)
		}
		for _, o := range []*tool.Option{g.toOffset, g.toDatetime, g.byDuration, g.toEarliest, g.toLatest, g.toCurrent, g.shiftBy, g.fromFile} {
			others := slices.DeleteFunc(slices.Clone(g.scenarios), func(x *tool.Option) bool { return x == o })
			if err := g.Exclude(o, others...); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *consumerGroups) validateRegex() error {
	text, err := g.Get(g.regex)
	if err != nil {
		return err
	}
	if _, err := regexp.Compile(text); err != nil {
		why := err.Error()
		var s *syntax.Error
		if errors.As(err, &s) {
			why = string(s.Code)
			if s.Code == syntax.ErrMissingParen {
				why = "missing closing )"
			}
		}
		g.Env.Failf("The regular expression `%s` is invalid: %s.\n", text, why)
		return nil
	}
	g.Env.Printf("The regular expression `%s` is valid.\n", text)
	return nil
}

// connected connects to the cluster and performs the action.
func (g *consumerGroups) connected(action func() error) error {
	servers, err := g.Get(g.bootstrap)
	if err != nil {
		return err
	}
	props, err := g.BootstrapProps(g.commandConfig, "bootstrap.servers", servers)
	if err != nil {
		return client.RuntimeError(err)
	}
	admin, err := g.Env.NewAdmin(props)
	if err != nil {
		return err
	}
	defer admin.Close()
	g.lookups, g.now = newLookups(admin), time.Now()
	ms, _, err := g.Long(g.timeout)
	if err != nil {
		return err
	}
	if g.Has(g.timeout) || !client.HasProperty(props, "default.api.timeout.ms") {
		g.admin.Timeout = duration.Millis(ms)
	}
	return action()
}

func (g *consumerGroups) act() error {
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
}

var groupStates = []string{"Dead", "Reconciling", "Assigning", "CompletingRebalance", "Stable", "Empty", "PreparingRebalance"}

// filter returns the values of an option that selects groups, in Kafka's spelling.
func filter(input string, known []string, refuse func() error) ([]string, error) {
	if input == "" {
		return nil, nil
	}
	var out []string
	for _, s := range strings.Split(input, ",") {
		i := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, strings.TrimSpace(s)) })
		if i < 0 {
			return nil, refuse()
		}
		out = append(out, known[i])
	}
	return out, nil
}

func (g *consumerGroups) listGroups() error {
	states, err := g.Get(g.state)
	if err != nil {
		return err
	}
	kinds, err := g.Get(g.kind)
	if err != nil {
		return err
	}
	wantStates, err := filter(states, groupStates, func() error {
		return client.IllegalArgument(fmt.Sprintf("Invalid state list '%s'. Valid states are: %s", states, strings.Join(groupStates, ", ")))
	})
	if err != nil {
		return err
	}
	wantTypes, err := filter(kinds, []string{"Consumer", "Classic"}, func() error {
		return client.IllegalArgument(fmt.Sprintf("Invalid types list '%s'. Valid types are: Consumer, Classic", strings.ToLower(kinds)))
	})
	if err != nil {
		return err
	}
	if wantTypes == nil {
		wantTypes = []string{"Consumer", "Classic"}
	}
	all, err := g.consumerGroups(wantTypes, wantStates)
	if err != nil {
		if g.Has(g.kind) || g.Has(g.state) {
			return client.ExecutionError(err)
		}
		return client.RuntimeError(client.ExecutionError(err))
	}
	var listed []listedGroup
	for _, x := range all {
		listed = append(listed, listedGroup{x.Group, title(x.GroupType), title(x.GroupState)})
	}
	g.Env.Result(groupsReport[listedGroup]{listed}, func() { g.printList(listed) })
	return nil
}

func (g *consumerGroups) printList(all []listedGroup) {
	if !g.Has(g.kind) && !g.Has(g.state) {
		for _, x := range all {
			g.Env.Println(x.Name)
		}
		return
	}
	width := 15
	for _, x := range all {
		width = max(width, tool.Columns(x.Name))
	}
	row := func(group, kind, state string) {
		g.Env.Printf("%-*s", width+10, group)
		if g.Has(g.kind) {
			g.Env.Printf(" %-20s", kind)
		}
		if g.Has(g.state) {
			g.Env.Printf(" %-20s", state)
		}
		g.Env.Println("")
	}
	row("GROUP", "TYPE", "STATE")
	for _, x := range all {
		row(x.Name, x.Type, x.State)
	}
}

// title capitalizes the name of a state or a type. It returns Unknown for "" because some brokers
// don't send one.
func title(s string) string {
	if s == "" {
		return "Unknown"
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// consumerGroups lists the groups that consumers use: groups of the consumer protocol, and classic
// groups whose protocol type is "consumer" or empty.
func (g *consumerGroups) consumerGroups(types, states []string) ([]kmsg.ListGroupsResponseGroup, error) {
	all, err := g.admin.ListGroups(types, states)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(x kmsg.ListGroupsResponseGroup) bool {
		return x.ProtocolType != "" && x.ProtocolType != "consumer"
	}), nil
}

// chosen returns the groups that the options select.
func (g *consumerGroups) chosen() ([]string, error) {
	if !g.Has(g.allGroups) {
		return g.All(g.group), nil
	}
	all, err := g.consumerGroups([]string{"Consumer", "Classic"}, nil)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	var ids []string
	for _, x := range all {
		ids = append(ids, x.Group)
	}
	return ids, nil
}

func (g *consumerGroups) deleteGroups() error {
	ids, err := g.chosen()
	if err != nil {
		return err
	}
	g.deleteEach("consumer", ids, func(string) error { return nil })
	return nil
}

// deleteEach deletes the groups of one kind that pass a check, prints the results, and returns the
// groups that are gone.
func (g *consumerGroups) deleteEach(kind string, ids []string, check func(id string) error) (gone []string) {
	refused := map[string]error{}
	for _, id := range ids {
		refused[id] = check(id)
	}
	answers := g.admin.DeleteGroups(slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return refused[id] != nil })...)
	var deleted, failed []string
	for _, id := range ids {
		if err := cmp.Or(refused[id], answers[id].Err); err != nil {
			failed = append(failed, fmt.Sprintf("* Group '%s' could not be deleted due to: %s", id, client.JavaLine(err)))
		} else {
			gone, deleted = append(gone, id), append(deleted, "'"+id+"'")
		}
	}
	names := strings.Join(deleted, ", ")
	if len(failed) == 0 {
		g.Env.Printf("Deletion of requested %s groups (%s) was successful.\n", kind, names)
		return gone
	}
	g.fail("Deletion of some " + kind + " groups failed:")
	for _, f := range failed {
		g.Env.Failf("%s\n", f)
	}
	if len(deleted) > 0 {
		if kind == "streams" {
			names += "." // only this one of Kafka's tools ends the sentence
		}
		g.Env.Printf("\nThese %s groups were deleted successfully: %s\n", kind, names)
	}
	return gone
}

// checkOptions validates the command line for share groups and streams groups. Only one of
// exclusive may be given.
func (g *consumerGroups) checkOptions(about, lastAction string, mistake func() string, exclusive ...*tool.Option) error {
	if err := g.checkAvailable(); err != nil {
		return err
	}
	if err := g.HelpOrVersion(about); err != nil {
		return err
	}
	if err := g.Require(g.bootstrap); err != nil {
		return err
	}
	if text := mistake(); text != "" {
		return g.Usage(text)
	}
	for _, set := range [][]*tool.Option{exclusive, g.scenarios, {g.group, g.allGroups}, {g.group, g.list}, {g.topic, g.list}, {g.topic, g.describe}} {
		for i, o := range set {
			if err := g.Exclude(o, set[i+1:]...); err != nil {
				return err
			}
		}
	}
	if g.CountGiven(g.list, g.describe, g.remove, g.reset, g.deleteOffsets) != 1 {
		return g.Usage("Command must include exactly one action: --list, --describe, --delete, --reset-offsets, " + lastAction + ".")
	}
	return g.checkIgnored()
}
