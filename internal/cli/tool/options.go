package tool

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Options parses command lines like joptsimple, which most of Kafka's tools use. It accepts `--opt
// value` and `--opt=value`, with one or two dashes. A required argument is always the next word,
// even if it looks like an option, and options may be repeated. Numeric arguments are not validated
// until the tool reads them. Messages are joptsimple's. Unlike joptsimple, it refuses --flag=false
// and --flag false, and a dry-run that it would not take for that option.
type Options struct {
	// Abbreviate accepts long names shortened to a unique prefix. Kafka's own tools disable this.
	Abbreviate bool
	// TakesNumbers says that a 0 after a flag is an argument, such as a node id, and not a no.
	TakesNumbers bool
	Declared     []*Option
	byName       map[string]*Option
	marks        Mark
	commands     []Command // until one is chosen
	command      string    // the chosen one
}

// Command is a sub-command of a tool that uses Options. See CommandLine.Dispatch.
type Command struct {
	Name, Summary string
	Run           func() error // adds the command's own options, parses, and does the work
}

// Is adds marks to the tool or to its sub-command.
func (o *Options) Is(m Mark) { o.marks |= m }

// Option is one option of a parser.
type Option struct {
	Names    []string
	Help     string
	Arg      string // the argument's name in help
	needs    argMode
	defaults []string
	split    bool // each value is a comma-separated list
	hidden   bool
	marks    Mark
}

type argMode int

const (
	noArg argMode = iota
	requiredArg
	optionalArg
)

// Flag adds an option without an argument.
func (o *Options) Flag(name, help string) *Option { return o.add(name, "", help, noArg) }

// Value adds an option with a required argument, which is called arg in help.
func (o *Options) Value(name, arg, help string) *Option { return o.add(name, arg, help, requiredArg) }

// Optional adds an option with an optional argument.
func (o *Options) Optional(name, arg, help string) *Option {
	return o.add(name, arg, help, optionalArg)
}

func (o *Options) add(name, arg, help string, mode argMode) *Option {
	if o.byName == nil {
		o.byName = make(map[string]*Option)
	}
	opt := &Option{Names: strings.Split(name, "|"), Help: help, Arg: arg, needs: mode}
	opt.marks = usualMarks(opt.dashed(0))
	o.Declared = append(o.Declared, opt)
	for _, n := range opt.Names {
		o.byName[n] = opt
	}
	return opt
}

// Default sets the values of an option that isn't given.
func (p *Option) Default(values ...string) *Option { p.defaults = values; return p }

// Is sets the option's marks, in place of the usual ones for its name.
func (p *Option) Is(m Mark) *Option { p.marks = m; return p }

func (p *Option) dashed(i int) string { return "--"[:min(len(p.Names[i]), 2)] + p.Names[i] }

// Split makes each value a comma-separated list.
func (p *Option) Split() *Option { p.split = true; return p }

// Hide leaves the option out of help.
func (p *Option) Hide() *Option { p.hidden = true; return p }

// String returns the option's names in the notation of error messages: [topic].
func (p *Option) String() string { return "[" + strings.Join(p.Names, ", ") + "]" }

// OptionError is the equivalent of joptsimple's exceptions. Class is the exception's name without
// the package.
type OptionError struct {
	Class string
	Text  string
}

func (e *OptionError) Error() string { return e.Text }

// Line returns the first line of the stack trace.
func (e *OptionError) Line() string { return "joptsimple." + e.Class + ": " + e.Text }

// Parsed is a parsed command line.
type Parsed struct {
	Command string  // the sub-command, or ""
	awaits  *Option // the last argument, if it lacks its value
	values  map[*Option][]string
	seen    map[*Option]bool
	Order   []*Option // one entry for each occurrence of an option
	Rest    []string  // arguments that don't belong to an option
}

// Parse parses args. Its error is an *OptionError, and the result then has what came before it.
// While no sub-command is chosen, it stops at that word, because the later options are unknown.
func (o *Options) Parse(args []string) (*Parsed, error) {
	p := &Parsed{values: make(map[*Option][]string), seen: make(map[*Option]bool)}
	return p, o.parse(p, args)
}

func (o *Options) parse(p *Parsed, args []string) error {
	for i := 0; i < len(args); i++ {
		a := args[i]
		if a == "--" {
			p.Rest = append(p.Rest, args[i+1:]...)
			break
		}
		if !looksLikeOption(a) {
			switch {
			case o.commands != nil:
				p.Command = a
				return nil
			case p.Command != o.command:
				p.Command = a
			default:
				p.Rest = append(p.Rest, a)
			}
			continue
		}
		long := strings.HasPrefix(a, "--")
		name, value, inline := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(a, "-"), "-"), "=")
		opt, ok := o.find(name)
		if !ok {
			if !long { // -xyz means several one-letter options, of which the first is unknown
				return unrecognized(string([]rune(name)[:1]))
			}
			return unrecognized(name)
		}
		p.seen[opt] = true
		p.Order = append(p.Order, opt)
		switch {
		case opt.needs == noArg && ((inline && !isOneOf(value, yesWords)) || (i+1 < len(args) && o.meansNo(args[i+1]))):
			return &OptionError{"OptionArgumentConversionException", fmt.Sprintf("--%s takes no value, so leave it out to turn it off", name)}
		case opt.needs == noArg:
		case inline:
			p.values[opt] = append(p.values[opt], value)
		case opt.needs == requiredArg:
			if i+1 == len(args) {
				p.awaits = opt
			}
			if i+1 == len(args) || isDryRunOption(args[i+1]) {
				return &OptionError{"OptionMissingRequiredArgumentException", fmt.Sprintf("Option %s requires an argument", opt.Names[0])}
			}
			i++
			p.values[opt] = append(p.values[opt], args[i])
		case i+1 < len(args) && (!looksLikeOption(args[i+1]) || isNegative(args[i+1])) && !isDryRunOption(args[i+1]):
			i++
			p.values[opt] = append(p.values[opt], args[i])
		}
	}
	if i := slices.IndexFunc(p.Rest, meansDryRun); i >= 0 {
		return unrecognized(p.Rest[i])
	}
	return nil
}

// line returns p in the form that both parsers share.
func (o *Options) line(p *Parsed) *Line {
	l := &Line{Command: p.Command, Words: p.Rest, marks: o.marks}
	if p.awaits != nil {
		l.Awaits = new(p.awaits.usage())
	}
	for _, opt := range o.Declared {
		l.options = append(l.options, &lineOption{opt.dashed(0), opt.marks, p.seen[opt], p.values[opt], func(value string) {
			p.seen[opt], p.values[opt], p.Order = true, []string{value}, append(p.Order, opt)
		}})
	}
	return l
}

// A user may take a flag for an option with a value, as in --execute=true or --execute false.
var (
	yesWords = []string{"true", "t", "yes", "y", "on", "1"}
	noWords  = []string{"false", "f", "no", "n", "off"}
)

func isOneOf(word string, words []string) bool { return slices.Contains(words, strings.ToLower(word)) }

func (o *Options) meansNo(word string) bool {
	return isOneOf(word, noWords) || (word == "0" && !o.TakesNumbers)
}

// meansDryRun reports whether a word is --dry-run, also without dashes or with those of a word
// processor. The tool would do its work if it ignored that.
func meansDryRun(word string) bool {
	name, _, _ := strings.Cut(strings.TrimLeftFunc(word, isDash), "=")
	return isOneOf(name, []string{"dry-run", "dry_run", "dryrun"})
}

// isDryRunOption is for the place of a value, where --dry-run ends up after an empty variable.
// Without dashes it may be a name.
func isDryRunOption(word string) bool {
	return meansDryRun(word) && strings.IndexFunc(word, isDash) == 0
}

func isDash(r rune) bool { return unicode.Is(unicode.Dash, r) }

func looksLikeOption(a string) bool { return len(a) > 1 && a[0] == '-' }

func unrecognized(name string) error {
	return &OptionError{"UnrecognizedOptionException", name + " is not a recognized option"}
}

func (o *Options) find(name string) (*Option, bool) {
	if opt, ok := o.byName[name]; ok || !o.Abbreviate {
		return opt, ok
	}
	var found *Option
	for n, opt := range o.byName {
		if strings.HasPrefix(n, name) && opt != found {
			if found != nil {
				return nil, false
			}
			found = opt
		}
	}
	return found, found != nil
}

// Has reports whether the option was given.
func (p *Parsed) Has(o *Option) bool { return p.seen[o] }

// All returns the values of an option in order, or its default.
func (p *Parsed) All(o *Option) []string {
	v := p.values[o]
	if len(v) == 0 {
		v = o.defaults
	}
	if !o.split {
		return v
	}
	var out []string
	for _, s := range v {
		out = append(out, strings.Split(s, ",")...)
	}
	return out
}

// Get returns the only value of an option, or "" if there is none. It returns an *OptionError if
// there is more than one.
func (p *Parsed) Get(o *Option) (string, error) {
	v := p.All(o)
	switch len(v) {
	case 0:
		return "", nil
	case 1:
		return v[0], nil
	}
	return "", &OptionError{"MultipleArgumentsForOptionException", fmt.Sprintf("Found multiple arguments for option %s, but you asked for only one", o.Names[0])}
}

// Int returns the value as a 32-bit number, like Java's Integer. ok is false if there is no value.
func (p *Parsed) Int(o *Option) (n int, ok bool, err error) {
	n64, ok, err := p.number(o, 32)
	return int(n64), ok, err
}

// Long returns the value as a 64-bit number, like Java's Long. ok is false if there is no value.
func (p *Parsed) Long(o *Option) (n int64, ok bool, err error) { return p.number(o, 64) }

func (p *Parsed) number(o *Option, bits int) (int64, bool, error) {
	s, err := p.Get(o)
	if err != nil || (s == "" && len(p.All(o)) == 0) {
		return 0, false, err
	}
	n, err := strconv.ParseInt(s, 10, bits)
	if err != nil || strings.Contains(s, "_") {
		return 0, false, &OptionError{"OptionArgumentConversionException", fmt.Sprintf("Cannot parse argument '%s' of option %s", s, o.Names[0])}
	}
	return n, true, nil
}

// PrintHelp writes a table of all options. See also UsageWriter.
func (o *Options) PrintHelp(w io.Writer) {
	if uw, ok := w.(UsageWriter); ok {
		uw.WriteUsage(o.usage())
		return
	}
	const left, width = 40, 100
	fmt.Fprintf(w, "%-*s%s\n%-*s%s\n", left, "Option", "Description", left, "------", "-----------")
	for _, opt := range o.usage().Options {
		head := strings.Join(opt.Names, ", ")
		switch {
		case opt.Optional:
			head += " [" + opt.Arg + "]"
		case opt.Arg != "":
			head += " <" + opt.Arg + ">"
		}
		lines := fold(opt.Help, width-left)
		if len(head) >= left {
			fmt.Fprintln(w, head)
			head = ""
		}
		for i, l := range lines {
			if i > 0 {
				head = ""
			}
			fmt.Fprintf(w, "%-*s%s\n", left, head, l)
		}
	}
}

// fold breaks text into lines of at most width characters.
func fold(text string, width int) []string {
	var out []string
	line := ""
	for _, w := range strings.Fields(text) {
		if line != "" && len(line)+1+len(w) > width {
			out = append(out, line)
			line = ""
		}
		if line != "" {
			line += " "
		}
		line += w
	}
	return append(out, line)
}
