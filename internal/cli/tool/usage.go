package tool

import (
	"io"
	"slices"
	"strings"
)

// Usage describes a command line, for shell completion and the manual page.
type Usage struct {
	Name     string // of a tool or a sub-command
	Summary  string // only of a Command, whose other fields come from its own help
	About    string
	Options  []UsageOption
	Commands []Usage // the sub-commands

	read func(args []string) *Line // nil if the tool uses neither parser
}

// Read parses an unfinished command line with the tool's own parser, up to its first mistake.
func (u Usage) Read(args []string) *Line {
	if u.read == nil {
		return &Line{Words: args}
	}
	return u.read(args)
}

// UsageOption describes an option, or a word that stands alone.
type UsageOption struct {
	Names    []string // with their dashes; none for a word that stands alone
	Arg      string   // the argument's name; "" for a flag
	Optional bool     // the argument may be left out
	Choices  []string // the allowed arguments, if there is a list
	Help     string   // includes the default
	Marks    Mark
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
		if !opt.hidden {
			u.Options = append(u.Options, opt.usage())
		}
	}
	for _, c := range o.commands {
		u.Commands = append(u.Commands, Usage{Name: c.Name, Summary: c.Summary})
	}
	u.read = func(args []string) *Line {
		p, _ := o.Parse(args)
		return o.line(p)
	}
	return u
}

func (p *Option) usage() UsageOption {
	x := UsageOption{Arg: p.Arg, Optional: p.needs == optionalArg, Help: p.Help, Marks: p.marks}
	for i := range p.Names {
		x.Names = append(x.Names, p.dashed(i))
	}
	if len(p.defaults) > 0 && p.needs != noArg {
		x.Help += " (default: " + strings.Join(p.defaults, ",") + ")"
	}
	return x
}

func (p *ArgParser) usage() Usage {
	u := Usage{Name: p.name, About: p.Description + p.help}
	u.Options = []UsageOption{{Names: []string{"-h", "--help"}, Help: "show this help message and exit"}}
	for _, a := range p.args {
		u.Options = append(u.Options, a.usageOption())
	}
	for _, s := range p.subs {
		u.Commands = append(u.Commands, s.usage())
	}
	u.read = func(args []string) *Line {
		n := newNamespace()
		_ = p.parse(n, args)
		return n.line()
	}
	return u
}

func (a *Arg) usageOption() UsageOption {
	x := UsageOption{Arg: a.Meta, Choices: a.Choices, Help: a.Help, Marks: a.Is}
	if !a.positional() {
		x.Names = a.Names
	}
	if a.Default != "" {
		x.Help += " (default: " + a.Default + ")"
	}
	return x
}
