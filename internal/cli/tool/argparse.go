package tool

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/highwater/highwater/internal/kafka"
)

// ArgParser parses command lines like argparse4j, for the Kafka tools using it (storage, features,
// metadata-quorum, producer-perf-test, …). It supports sub-commands, one-letter and long names,
// long names shortened to a unique prefix, and groups of mutually exclusive options. Messages and
// their line breaks are argparse4j's.
type ArgParser struct {
	Prog        string // "kafka-storage"
	Description string

	args   []*Arg
	groups []*ArgGroup
	subs   []*ArgParser
	parent *ArgParser
	name   string
	help   string
	marks  Mark
}

// Is adds marks to the tool or the sub-command.
func (p *ArgParser) Is(m Mark) *ArgParser { p.marks |= m; return p }

// Arg is one option of an ArgParser.
type Arg struct {
	Names    []string // "--cluster-id", "-t"; without a dash, a required word that stands alone
	Meta     string   // the argument's name in help; "" for a flag
	Help     string
	Required bool
	Repeat   bool     // repeated occurrences add values instead of replacing them
	Many     bool     // takes one or more words (nargs +)
	Choices  []string // allowed values
	Type     string   // "", "Integer", "Long", "Double": checked by Parse
	Default  string
	Version  bool // prints kafka.Release and ends parsing with ErrVersion
	Is       Mark // the default is the usual marks for its name
	group    *ArgGroup
}

// ArgGroup is a group of mutually exclusive options. If Required is set, exactly one must be given.
type ArgGroup struct {
	Required bool
	args     []*Arg
}

// Namespace contains the values of a parsed command line.
type Namespace struct {
	Command string // the sub-command, "" if there is none
	values  map[string][]string

	parsers []*ArgParser // the tool's, and that of its sub-command
	seen    map[*Arg]bool
	inGroup map[*ArgGroup]*Arg
	awaits  *Arg // the last argument, if it lacks its value
}

func newNamespace() *Namespace {
	return &Namespace{values: map[string][]string{}, seen: map[*Arg]bool{}, inGroup: map[*ArgGroup]*Arg{}}
}

// line returns n in the form that both parsers share.
func (n *Namespace) line() *Line {
	l := &Line{Command: n.Command}
	if n.awaits != nil {
		l.Awaits = new(n.awaits.usageOption())
	}
	for _, p := range n.parsers {
		l.marks |= p.marks
		for _, a := range p.args {
			l.options = append(l.options, &lineOption{a.long(), a.Is, n.seen[a], n.values[a.long()], func(value string) {
				n.seen[a], n.values[a.long()] = true, []string{value}
				if a.group != nil {
					n.inGroup[a.group] = a
				}
			}})
		}
	}
	return l
}

// ErrHelp is returned by Parse after it printed help. argparse4j then exits with status 0, but a
// tool may choose another status.
var ErrHelp = errors.New("help printed")

// ErrVersion is returned by Parse after it printed the version. argparse4j then exits with status
// 0.
var ErrVersion = errors.New("version printed")

// ArgError is an error in the command line. The caller of Parse prints it with Parser.PrintError.
type ArgError struct {
	Parser *ArgParser
	Text   string
}

func (e *ArgError) Error() string { return e.Text }

// Add adds an option.
func (p *ArgParser) Add(a Arg) *Arg {
	a.Is = cmp.Or(a.Is, usualMarks(a.long()))
	p.args = append(p.args, &a)
	return &a
}

// Group adds a group of mutually exclusive options.
func (p *ArgParser) Group(required bool, args ...Arg) *ArgGroup {
	g := &ArgGroup{Required: required}
	for _, a := range args {
		q := p.Add(a)
		q.group = g
		g.args = append(g.args, q)
	}
	p.groups = append(p.groups, g)
	return g
}

// Sub adds a sub-command.
func (p *ArgParser) Sub(name, help string) *ArgParser {
	s := &ArgParser{Prog: p.Prog, name: name, help: help, parent: p}
	p.subs = append(p.subs, s)
	return s
}

func (a *Arg) long() string {
	for _, n := range a.Names {
		if strings.HasPrefix(n, "--") {
			return n
		}
	}
	return a.Names[0]
}

// Has reports whether the option was given. name is its long name without dashes.
func (n *Namespace) Has(name string) bool { return n.values["--"+name] != nil }

// Get returns the last value of an option, or its default.
func (n *Namespace) Get(name string) string {
	v := n.values["--"+name]
	if len(v) == 0 {
		return ""
	}
	return v[len(v)-1]
}

// All returns all values of an option in order.
func (n *Namespace) All(name string) []string { return n.values["--"+name] }

// Int64 returns the option's last value as a number. Parse has already validated it if the option
// has a numeric Type.
func (n *Namespace) Int64(name string) int64 {
	i, err := strconv.ParseInt(n.Get(name), 10, 64)
	if err != nil {
		return 0
	}
	return i
}

// Parse parses args, and adds e's defaults. It returns ErrHelp after printing help, and ErrVersion
// after printing the version. Any other error is an *ArgError or an Exit.
func (p *ArgParser) Parse(e *Env, args []string) (*Namespace, error) {
	n := newNamespace()
	err := p.parse(n, args)
	last := len(n.parsers) - 1
	toComplete := n.parsers
	switch {
	case err == nil:
		if err := e.parsed(n.line()); err != nil {
			return nil, err
		}
	case e.Native:
		toComplete = nil // the defaults might have given the missing option
	default:
		toComplete = n.parsers[:last] // argparse4j checks the tool's options before the command's
	}
	for _, q := range toComplete {
		if err := q.complete(n); err != nil {
			return nil, err
		}
	}
	switch err {
	case nil:
		return n, nil
	case ErrHelp:
		n.parsers[last].PrintHelp(e.Stdout)
	case ErrVersion:
		e.Println(kafka.Release)
	}
	return nil, err
}

func (p *ArgParser) parse(n *Namespace, args []string) error {
	fail := func(format string, v ...any) error { return &ArgError{p, fmt.Sprintf(format, v...)} }
	n.parsers = append(n.parsers, p)
	seen, inGroup := n.seen, n.inGroup
	for i := 0; i < len(args); i++ {
		word := args[i]
		if len(word) < 2 || word[0] != '-' || isNegative(word) {
			if a := p.nextPositional(seen); a != nil {
				seen[a], n.values["--"+a.long()] = true, []string{word}
				continue
			}
			if len(p.subs) == 0 {
				return fail("unrecognized arguments: '%s'", word)
			}
			for _, s := range p.subs {
				if s.name == word {
					n.Command = word
					return s.parse(n, args[i+1:])
				}
			}
			var names []string
			for _, s := range p.subs {
				names = append(names, "'"+s.name+"'")
			}
			return fail("invalid choice: '%s' (choose from %s)", word, strings.Join(names, ", "))
		}
		name, value, inline := word, "", false
		if strings.HasPrefix(word, "--") {
			name, value, inline = strings.Cut(word, "=")
		}
		if name == "-h" || name == "--help" {
			return ErrHelp
		}
		a, err := p.find(name)
		if err != nil {
			return err
		}
		if a == nil && !strings.HasPrefix(word, "--") { // -tVALUE
			if a, _ = p.find(word[:2]); a != nil {
				value, inline = strings.TrimPrefix(word[2:], "="), true
			}
		}
		if a == nil {
			return fail("unrecognized arguments: '%s'", word)
		}
		if a.Version {
			return ErrVersion
		}
		seen[a] = true
		if a.group != nil {
			if other := inGroup[a.group]; other != nil && other != a {
				return fail("argument %s: not allowed with argument %s", strings.Join(a.Names, "/"), strings.Join(other.Names, "/"))
			}
			inGroup[a.group] = a
		}
		key := a.long()
		if a.Meta == "" {
			n.values[key] = []string{"true"}
			continue
		}
		var got []string
		if inline {
			got = []string{value}
		} else {
			for i+1 < len(args) && (len(args[i+1]) < 2 || args[i+1][0] != '-' || isNegative(args[i+1])) {
				i++
				got = append(got, args[i])
				if !a.Many {
					break
				}
			}
		}
		if len(got) == 0 {
			if i+1 == len(args) {
				n.awaits = a
			}
			if a.Many {
				return fail("argument %s: expected at least one argument", strings.Join(a.Names, "/"))
			}
			return fail("argument %s: expected one argument", strings.Join(a.Names, "/"))
		}
		for _, v := range got {
			if err := a.check(v); err != "" {
				return fail("argument %s: %s", strings.Join(a.Names, "/"), err)
			}
		}
		if a.Repeat {
			got = append(n.values[key], got...)
		}
		n.values[key] = got
	}
	if len(p.subs) > 0 || p.nextPositional(seen) != nil {
		return fail("too few arguments")
	}
	return nil
}

func (a *Arg) positional() bool { return !strings.HasPrefix(a.Names[0], "-") }

// nextPositional returns the first argument without a dash that has no value yet, or nil.
func (p *ArgParser) nextPositional(seen map[*Arg]bool) *Arg {
	for _, a := range p.args {
		if a.positional() && !seen[a] {
			return a
		}
	}
	return nil
}

// isNegative reports whether a word that starts with a dash is a negative number and therefore an
// argument rather than an option.
func isNegative(s string) bool {
	_, err := strconv.ParseFloat(s, 64)
	return err == nil
}

func (p *ArgParser) find(name string) (*Arg, error) {
	var match []string
	var found *Arg
	for _, a := range p.args {
		for _, n := range a.Names {
			if n == name {
				return a, nil
			}
			if strings.HasPrefix(name, "--") && strings.HasPrefix(n, name) {
				match = append(match, n)
				found = a
			}
		}
	}
	if len(match) > 1 {
		return nil, &ArgError{p, fmt.Sprintf("ambiguous option: %s could match %s", name, strings.Join(match, ", "))}
	}
	return found, nil
}

func (a *Arg) check(v string) string {
	for i, c := range a.Choices {
		if c == v {
			break
		}
		if i == len(a.Choices)-1 {
			return fmt.Sprintf("invalid choice: '%s' (choose from {%s})", v, strings.Join(a.Choices, ","))
		}
	}
	var err error
	switch a.Type {
	case "Integer":
		_, err = strconv.ParseInt(v, 10, 32)
	case "Long":
		_, err = strconv.ParseInt(v, 10, 64)
	case "Double":
		if _, err = strconv.ParseFloat(v, 64); err != nil {
			return fmt.Sprintf("could not convert '%s' to Double (For input string: \"%s\")", v, v)
		}
	}
	if err != nil {
		return fmt.Sprintf("could not convert '%s' to %s (For input string: \"%s\")", v, a.Type, v)
	}
	return ""
}

// complete checks that all required options are present, and fills in defaults.
func (p *ArgParser) complete(n *Namespace) error {
	seen, inGroup := n.seen, n.inGroup
	for _, a := range p.args {
		if a.Required && !seen[a] {
			return &ArgError{p, fmt.Sprintf("argument %s is required", strings.Join(a.Names, "/"))}
		}
		if !seen[a] && a.Default != "" {
			n.values[a.long()] = []string{a.Default}
		}
	}
	for _, g := range p.groups {
		if g.Required && inGroup[g] == nil {
			var names []string
			for _, a := range g.args {
				names = append(names, strings.Join(a.Names, "/"))
			}
			return &ArgError{p, fmt.Sprintf("one of the arguments %s is required", strings.Join(names, " "))}
		}
	}
	return nil
}

// PrintError writes the usage and the error line, as argparse4j's handleError does.
func (p *ArgParser) PrintError(w io.Writer, text string) {
	p.printUsage(w)
	for _, l := range wrapJava(p.Prog+": error: "+text, 75) {
		fmt.Fprintln(w, l)
	}
}

// HandleError prints an error from Parse and returns the exit status for it: 0 after help, 1
// otherwise.
func HandleError(w io.Writer, err error) int {
	var a *ArgError
	var status Exit
	switch {
	case errors.Is(err, ErrHelp):
		return 0
	case errors.As(err, &status):
		return int(status)
	case errors.As(err, &a):
		a.Parser.PrintError(w, a.Text)
	default:
		fmt.Fprintln(w, err)
	}
	return 1
}

func (p *ArgParser) prog() string {
	if p.parent != nil {
		return p.parent.prog() + " " + p.name
	}
	return p.Prog
}

func (p *ArgParser) printUsage(w io.Writer) {
	parts := []string{"[-h]"}
	for _, a := range p.args {
		s := a.usage()
		if a.group != nil {
			if a.group.args[0] != a {
				continue
			}
			var of []string
			for _, b := range a.group.args {
				of = append(of, b.usage())
			}
			s = strings.Join(of, " | ")
			if a.group.Required {
				s = "(" + s + ")"
			} else {
				s = "[" + s + "]"
			}
		} else if a.positional() {
			s = a.Meta
		} else if !a.Required {
			s = "[" + s + "]"
		}
		parts = append(parts, s)
	}
	if len(p.subs) > 0 {
		var names []string
		for _, s := range p.subs {
			names = append(names, s.name)
		}
		parts = append(parts, "{"+strings.Join(names, ",")+"} ...")
	}
	head := "usage: " + p.prog()
	indent := strings.Repeat(" ", min(len(head)+1, 24))
	line := head
	for _, s := range parts {
		if len(line)+1+len(s) > 75 && line != head {
			fmt.Fprintln(w, line)
			line = indent + s
			continue
		}
		line += " " + s
	}
	fmt.Fprintln(w, line)
}

func (a *Arg) usage() string {
	s := a.long()
	if a.Meta != "" {
		s += " " + a.Meta
		if a.Many {
			s += " [" + a.Meta + " ...]"
		}
	}
	return s
}

// PrintHelp writes the usage, the description and the options. See also UsageWriter.
func (p *ArgParser) PrintHelp(w io.Writer) {
	if uw, ok := w.(UsageWriter); ok {
		uw.WriteUsage(p.usage())
		return
	}
	p.printUsage(w)
	if d := p.Description + p.help; d != "" {
		fmt.Fprintln(w)
		for _, l := range fold(d, 78) {
			fmt.Fprintln(w, l)
		}
	}
	row := func(head, text string) {
		const left = 26
		if len(head) >= left {
			fmt.Fprintln(w, head)
			head = ""
		}
		for _, l := range fold(text, 78-left) {
			fmt.Fprintf(w, "%-*s%s\n", left, head, l)
			head = ""
		}
	}
	if len(p.subs) > 0 {
		fmt.Fprintln(w, "\ncommands:")
		for _, s := range p.subs {
			row("  "+s.name, s.help)
		}
	}
	fmt.Fprintln(w, "\noptions:")
	for _, o := range p.usage().Options {
		var names []string
		for _, n := range o.Names {
			names = append(names, strings.TrimSpace(n+" "+o.Arg))
		}
		row("  "+cmp.Or(strings.Join(names, ", "), o.Arg), o.Help)
	}
}

// wrapJava breaks text into lines where argparse4j does, which uses Java's line-break iterator:
// after blanks, and after hyphens followed by a letter. argparse4j also pads the lines with blanks
// to the full width, but we don't.
func wrapJava(text string, width int) []string {
	var pieces []string
	start := 0
	r := []rune(text + " ") // the line's end counts like a blank
	for i := 1; i < len(r); i++ {
		if (r[i-1] == ' ' && r[i] != ' ') || (r[i-1] == '-' && unicode.IsLetter(r[i]) && i > 1) {
			pieces = append(pieces, string(r[start:i]))
			start = i
		}
	}
	pieces = append(pieces, string(r[start:]))
	var out []string
	line := ""
	for _, s := range pieces {
		if line != "" && len([]rune(line+s)) > width {
			out = append(out, strings.TrimRight(line, " "))
			line = ""
		}
		line += s
	}
	return append(out, strings.TrimRight(line, " "))
}
