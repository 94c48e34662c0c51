package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
)

// runOverview implements highwater without arguments. It must fit on one screen.
func runOverview(e *tool.Env) int {
	for _, names := range []string{"dev lab", "topics console-producer console-consumer consumer-groups",
		"init config storage server-start", "doctor safe roll drain balance", "links version help"} {
		for name := range strings.FieldsSeq(names) {
			e.Printf("highwater %-17s %s\n", name, lookup(name).Summary)
		}
		e.Println()
	}
	e.Printf("Highwater %s is Apache Kafka's broker, controller and tools in one binary.\n", tool.Version)
	return 0
}

// runHelp implements highwater help [TOOL [COMMAND]].
func runHelp(e *tool.Env) int {
	if len(e.Args) == 0 || e.Args[0] == "help" || e.Args[0] == "--help" {
		listTools(e)
		return 0
	}
	t := lookup(e.Args[0])
	if t == nil {
		e.Errorf("highwater: %s", unknownTool(e.Args[0]))
		return 1
	}
	inner := *e
	inner.Name, inner.Own, inner.Args = t.program(), t.Own, t.helpArgs()
	// Pass on only a known sub-command. Any other word might make the tool do its work.
	u := t.usage()
	ofCommand := len(e.Args) > 1 && command(u, e.Args[1]) != nil
	if ofCommand {
		inner.Args = []string{e.Args[1], "--help"}
	}
	inner.Defaults = nil
	inner.Stderr = e.Stdout // help that was asked for is no error
	inner.Run(t.Run)
	if t.Own && !ofCommand {
		listCommandOptions(e, u)
	}
	return 0
}

// listCommandOptions names the options that sub-commands have besides those of their tool.
func listCommandOptions(e *tool.Env, u tool.Usage) {
	title := "\nFurther options of the commands (highwater help " + u.Name + " COMMAND explains them):\n"
	for _, c := range u.Commands {
		var names []string
		for _, o := range c.Options {
			if !slices.ContainsFunc(u.Options, func(shared tool.UsageOption) bool { return slices.Equal(shared.Names, o.Names) }) {
				names = append(names, o.Names...)
			}
		}
		for row := range slices.Chunk(names, 5) {
			e.Printf("%s  %-10s %s\n", title, c.Name, strings.Join(row, " "))
			title, c.Name = "", ""
		}
	}
}

// asksForHelp takes -h only right after the tool or its command, and as the last word. In other
// programs it names a host, and that slip must not let a check such as safe end with status 0.
func asksForHelp(args []string) bool {
	if end := slices.Index(args, "--"); end >= 0 {
		args = args[:end]
	}
	return slices.Contains(args, "--help") || (len(args) > 0 && len(args) <= 2 && args[len(args)-1] == "-h")
}

// helpTopic returns the arguments of highwater help for a command line of this tool.
func (t *Tool) helpTopic(args []string) []string {
	u := t.usage()
	if c := command(u, u.Read(args).Command); c != nil {
		return []string{t.Name, c.Name}
	}
	return []string{t.Name}
}

func listTools(e *tool.Env) {
	const row = "  %-30s %s\n"
	e.Println("highwater TOOL [ARGUMENT…]: Apache Kafka's broker, controller and tools in one binary.")
	for _, k := range tasks() {
		e.Printf("\n%s:\n", k.title)
		for _, t := range k.tools {
			e.Printf(row, t.Name+map[bool]string{true: " *"}[t.Own], t.Summary)
			for _, c := range t.commands() {
				e.Printf(row, "  "+t.Name+" "+c.Name, "  "+c.Summary)
			}
		}
	}
	e.Println("\n* Only in Highwater. `highwater links DIR` gives the others Kafka's names, such as kafka-topics.sh.")
	e.Printf("%s and %s are the defaults of --bootstrap-server\n", tool.ServersVariable, tool.ConfigVariable)
	e.Println("and --command-config. Tools that are called by Kafka's names ignore them.")
	e.Println("`highwater help TOOL [COMMAND]` shows the options:\n\n  highwater help standby promote")
}

// helpArgs returns the arguments with which a tool prints its help.
func (t *Tool) helpArgs() []string {
	if t.Name == "e2e-latency" {
		return nil // like Kafka's, it takes a lone --help for the first of its positional arguments
	}
	return []string{"--help"}
}

// helpRecorder receives a tool's help.
type helpRecorder struct {
	strings.Builder
	table *tool.Usage // nil unless the tool uses one of the parsers in package tool
}

// WriteUsage implements tool.UsageWriter.
func (r *helpRecorder) WriteUsage(u tool.Usage) { r.table = &u }

// usage asks a tool for its help. The result comes from the tool's own parser, so completion and
// the manual page have no lists of their own that could get out of date.
func (t *Tool) usage() tool.Usage {
	if t.Name == "help" || t.Name == "version" {
		return tool.Usage{Name: t.Name} // they have no options
	}
	u := t.askHelp(t.helpArgs())
	u.Name = t.Name
	for _, name := range t.ScriptOptions {
		u.Options = append(u.Options, tool.UsageOption{Names: []string{name}})
	}
	for i, c := range u.Commands {
		if c.Summary == "" {
			continue // an ArgParser has described it already
		}
		sub := t.askHelp([]string{c.Name, "--help"})
		sub.Name, sub.Summary = c.Name, c.Summary
		if sub.About == u.About {
			sub.About = ""
		}
		u.Commands[i] = sub
	}
	return u
}

// commands returns the sub-commands that highwater help lists.
func (t *Tool) commands() []tool.Usage {
	return slices.DeleteFunc(t.usage().Commands, func(c tool.Usage) bool { return c.Summary == "" })
}

// read parses an unfinished command line of a tool. It also returns the usage of the sub-command
// that the line names, or else u.
func read(u tool.Usage, args []string) (*tool.Line, tool.Usage) {
	line := u.Read(args)
	c := command(u, line.Command)
	switch {
	case c == nil:
		return line, u
	case c.Summary == "":
		return line, *c
	}
	return c.Read(args), *c
}

// connects reports whether a tool or one of its sub-commands has an option for servers.
func connects(u tool.Usage) bool {
	return slices.ContainsFunc(u.Options, func(o tool.UsageOption) bool { return o.Marks&tool.Servers != 0 }) || slices.ContainsFunc(u.Commands, connects)
}

func (t *Tool) askHelp(args []string) tool.Usage {
	var r helpRecorder
	t.Run(&tool.Env{Name: t.program(), Own: t.Own, Args: args, Stdin: strings.NewReader(""), Stdout: &r, Stderr: &r, Context: context.Background(), Stoppable: func() {}})
	text := strings.TrimSpace(r.String())
	if r.table != nil {
		r.table.About = strings.TrimSpace(text + "\n" + r.table.About)
		return *r.table
	}
	return tool.Usage{About: text}
}

// command returns the sub-command with a name, or nil.
func command(u tool.Usage, name string) *tool.Usage {
	if i := slices.IndexFunc(u.Commands, func(c tool.Usage) bool { return c.Name == name }); i >= 0 {
		return &u.Commands[i]
	}
	return nil
}
