package cli

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
)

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
	u := t.askHelp(t.helpArgs())
	u.Name = t.Name
	if !t.Own || len(u.Commands) > 0 {
		return u
	}
	// Our own tools have no parser for their sub-commands. They show each in a line of their help.
	synopsis := regexp.MustCompile(`(?m)^(?:usage:| ) highwater ` + t.Name + ` ([a-z][a-z-]*)`)
	for _, m := range synopsis.FindAllStringSubmatch(u.About, -1) {
		if command(u, m[1]) != nil {
			continue
		}
		sub := t.askHelp([]string{m[1], "--help"})
		if sub.Name = m[1]; sub.About == u.About {
			sub.About = ""
		}
		u.Commands = append(u.Commands, sub)
	}
	return u
}

func (t *Tool) askHelp(args []string) tool.Usage {
	var r helpRecorder
	t.Run(&tool.Env{Name: t.program(), Args: args, Stdin: strings.NewReader(""), Stdout: &r, Stderr: &r, Context: context.Background(), Stoppable: func() {}})
	text := strings.TrimSpace(r.String())
	if r.table != nil {
		r.table.About = strings.TrimSpace(text + "\n" + r.table.About)
		return *r.table
	}
	if !strings.HasPrefix(strings.ToLower(text), "usage: ") && !strings.Contains(text, "\n  highwater "+t.Name+" ") {
		return tool.Usage{} // the tool has no help
	}
	return parseHelp(text)
}

// parseHelp reads the help of a tool that parses its arguments by itself. Its options are the rows
// of a table, and the flags in its first line.
func parseHelp(text string) (u tool.Usage) {
	row := regexp.MustCompile(`^\s*(--[a-z][a-z-]*)(?: <?([^\s<>]+)>?)?\s\s+(\S.*)`)
	for line := range strings.Lines(text) {
		if m := row.FindStringSubmatch(line); m != nil {
			u.Options = append(u.Options, tool.UsageOption{Names: []string{m[1]}, Arg: m[2], Help: m[3]})
		} else if !strings.HasPrefix(line, "Option  ") && !strings.HasPrefix(line, "------") {
			u.About += line
		}
	}
	u.About = strings.TrimSpace(u.About)
	first, _, _ := strings.Cut(text, "\n")
	for _, m := range regexp.MustCompile(`\[(-[a-z-]+)(?: (\w+))?\]`).FindAllStringSubmatch(first, -1) {
		if option(u, m[1]) == nil {
			u.Options = append(u.Options, tool.UsageOption{Names: []string{m[1]}, Arg: m[2]})
		}
	}
	return u
}

// command returns the sub-command with a name, or nil.
func command(u tool.Usage, name string) *tool.Usage {
	if i := slices.IndexFunc(u.Commands, func(c tool.Usage) bool { return c.Name == name }); i >= 0 {
		return &u.Commands[i]
	}
	return nil
}

// option returns the option with a name, or nil.
func option(u tool.Usage, name string) *tool.UsageOption {
	if i := slices.IndexFunc(u.Options, func(o tool.UsageOption) bool { return slices.Contains(o.Names, name) }); i >= 0 {
		return &u.Options[i]
	}
	return nil
}
