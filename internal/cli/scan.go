package cli

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
)

// commandLine is what can be known about a tool's arguments from its usage, before it runs.
type commandLine struct {
	usage     tool.Usage
	command   *tool.Usage         // the sub-command, or nil
	commandAt int                 // its index in the arguments
	given     map[string][]string // the sub-command, and each name of each option, with its values
	words     []string            // the other arguments
}

// scan reads args as the tool's parser will, so that a value is never taken for an option. It
// passes over mistakes, which the tool reports.
func scan(u tool.Usage, args []string) commandLine {
	line := commandLine{usage: u, given: map[string][]string{}}
	isArgParser := option(u, "-h") != nil
	isValue := func(i int) bool { return i < len(args) && (len(args[i]) < 2 || args[i][0] != '-') }
	for i := 0; i < len(args); i++ {
		if args[i] == "--" {
			line.words = append(line.words, args[i+1:]...)
			break
		}
		if isValue(i) {
			if c := command(u, args[i]); c != nil && line.command == nil && line.words == nil {
				line.command, line.commandAt, line.given[c.Name] = c, i, []string{}
			} else {
				line.words = append(line.words, args[i])
			}
			continue
		}
		o, values := line.find(args[i], isArgParser)
		if o == nil {
			continue
		}
		if o.Arg != "" && values == nil {
			takesAnyWord := !isArgParser && !o.Optional && i+1 < len(args)
			if takesAnyWord || isValue(i+1) {
				i++
				values = append(values, args[i])
			}
			for isArgParser && slices.Contains(propertyOptions, o.Names[0]) && isValue(i+1) {
				i++
				values = append(values, args[i])
			}
		}
		for _, name := range o.Names {
			line.given[name] = slices.Concat(line.given[name], values)
		}
	}
	return line
}

// find returns the option that an argument names, or nil, and the value within the argument.
func (l commandLine) find(arg string, isArgParser bool) (*tool.UsageOption, []string) {
	u := l.usage
	if l.command != nil {
		u.Options = slices.Concat(l.command.Options, u.Options)
	}
	name, value, inline := strings.Cut(arg, "=")
	switch long := strings.HasPrefix(arg, "--"); {
	case !long && isArgParser: // -bVALUE
		name, value, inline = arg[:2], strings.TrimPrefix(arg[2:], "="), len(arg) > 2
	case !long:
		name = "-" + name
	}
	var values []string
	if inline {
		values = []string{value}
	}
	if o := option(u, name); o != nil || !isArgParser {
		return o, values
	}
	// An ambiguous abbreviation may match any option, because the tool refuses it.
	for i, o := range u.Options {
		if slices.ContainsFunc(o.Names, func(n string) bool { return strings.HasPrefix(n, name) }) {
			return &u.Options[i], values
		}
	}
	return nil, nil
}

// has reports whether any of these options or sub-commands is given.
func (l commandLine) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		_, given := l.given[name]
		return given
	})
}

// all returns the values of these options.
func (l commandLine) all(names ...string) (values []string) {
	for _, name := range names {
		values = append(values, l.given[name]...)
	}
	return values
}

// placeOf returns the index at which an option can be inserted, if the command takes it.
func (l commandLine) placeOf(name string) (at int, ok bool) {
	switch {
	case l.command == nil:
		return 0, l.usage.Commands == nil && option(l.usage, name) != nil
	case option(*l.command, name) != nil:
		return l.commandAt + 1, true
	}
	return 0, option(l.usage, name) != nil
}
