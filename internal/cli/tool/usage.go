package tool

import (
	"io"
	"slices"
	"strings"
)

// Usage describes a command line, for shell completion and the manual page.
type Usage struct {
	Name     string // of a tool or a sub-command
	About    string
	Options  []UsageOption
	Commands []Usage // the sub-commands
}

// UsageOption describes an option, or a word that stands alone.
type UsageOption struct {
	Names    []string // with their dashes; none for a word that stands alone
	Arg      string   // the argument's name; "" for a flag
	Optional bool     // the argument may be left out
	Choices  []string // the allowed arguments, if there is a list
	Help     string   // includes the default
}

// UsageWriter is a writer that wants a parser's table. PrintHelp passes it that table instead of
// writing it as text. Running a tool with --help thus yields the options that it parses.
type UsageWriter interface {
	io.Writer
	WriteUsage(Usage)
}

// usage returns the options that are not hidden, sorted by name.
func (o *Options) usage() (u Usage) {
	list := slices.SortedFunc(slices.Values(o.Declared), func(a, b *Option) int { return strings.Compare(a.Names[0], b.Names[0]) })
	for _, opt := range list {
		if opt.hidden {
			continue
		}
		x := UsageOption{Arg: opt.Arg, Optional: opt.needs == optionalArg, Help: opt.Help}
		for _, n := range opt.Names {
			x.Names = append(x.Names, "--"[:min(len(n), 2)]+n)
		}
		if len(opt.defaults) > 0 && opt.needs != noArg {
			x.Help += " (default: " + strings.Join(opt.defaults, ",") + ")"
		}
		u.Options = append(u.Options, x)
	}
	return u
}

func (p *ArgParser) usage() Usage {
	u := Usage{Name: p.name, About: p.Description + p.help}
	u.Options = []UsageOption{{Names: []string{"-h", "--help"}, Help: "show this help message and exit"}}
	for _, a := range p.args {
		x := UsageOption{Arg: a.Meta, Choices: a.Choices, Help: a.Help}
		if !a.positional() {
			x.Names = a.Names
		}
		if a.Default != "" {
			x.Help += " (default: " + a.Default + ")"
		}
		u.Options = append(u.Options, x)
	}
	for _, s := range p.subs {
		u.Commands = append(u.Commands, s.usage())
	}
	return u
}
