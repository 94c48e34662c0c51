package cli

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
)

// manualHead has no date, so that the same commit gives the same packages.
const manualHead = `.TH HIGHWATER 1 "" "Highwater %s" "User Commands"
.nh
.ad l
.SH NAME
highwater \- a server for Apache Kafka's clients, and Kafka's command-line tools
.SH SYNOPSIS
.B highwater
.I tool
.RI [ argument ...]
.br
.BI kafka\- tool\fR[\fB.sh\fR]
.RI [ argument ...]
.SH DESCRIPTION
One binary contains a node that is compatible with Apache Kafka %s, Kafka's tools and some of its own.
It selects the tool by the name under which it was called, or else by its first argument.
Under Kafka's names, the tools have Kafka's options, output and exit status.
Under the name highwater, errors go to standard error, and the status after an error is never 0.
.B highwater help
.I tool
prints the options of one tool.
`

const manualTail = `.SH ENVIRONMENT
Tools that are called by Kafka's names ignore these:
.TP
.B HIGHWATER_BOOTSTRAP_SERVER
The servers of a command that names none.
.TP
.B HIGHWATER_COMMAND_CONFIG
The client file for those servers, if the command names none.
.SH FILES
The Debian package uses these:
.TP
.I /etc/highwater/server.properties
The node's configuration.
.B highwater config check
explains it.
.TP
.I /var/lib/highwater
The node's data.
.TP
.I /var/log/highwater/server.log
The node's log.
.SH EXAMPLES
Run a node, and send it a record from another terminal:
.PP
.nf
.RS 4
highwater dev
echo Hello | kafka\-console\-producer.sh \e
    \-\-bootstrap\-server localhost:9092 \-\-topic greetings
.RE
.fi
`

// runManual implements highwater manual.
func runManual(e *tool.Env) int {
	if asksForHelp(e.Args) {
		e.Println("Prints the manual page for all tools.\n\n  highwater manual | man -l -")
		return 0
	}
	p := &tool.ArgParser{Prog: "highwater manual"}
	if _, err := p.Parse(e, e.Args); err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	e.Printf(manualHead, roff(tool.Version), kafka.Release)
	list := slices.SortedFunc(slices.Values(tools()), func(a, b Tool) int { return strings.Compare(a.Name, b.Name) })
	for _, own := range []bool{true, false} {
		e.Println(".SH " + map[bool]string{true: "OWN COMMANDS", false: "KAFKA'S TOOLS"}[own])
		for _, t := range list {
			if t.Own != own {
				continue
			}
			title := "highwater " + t.Name
			heading := title
			if !own {
				heading += ", " + t.program() + ".sh"
			}
			e.Printf(".SS %s\n", roff(heading))
			u := t.usage()
			u.About = cmp.Or(u.About, strings.ToUpper(t.Summary[:1])+t.Summary[1:]+".")
			printManualEntry(e, u)
			for _, sub := range u.Commands {
				if reflect.DeepEqual(sub.Options, u.Options) {
					sub.Options = nil
				}
				if sub.About != "" || sub.Options != nil {
					e.Printf(".SS %s\n", roff(title+" "+sub.Name))
					printManualEntry(e, sub)
				}
			}
		}
	}
	e.Printf("%s", manualTail)
	return 0
}

// printManualEntry prints the text and the options of a tool or a sub-command.
func printManualEntry(e *tool.Env, u tool.Usage) {
	for n, paragraph := range strings.Split(u.About, "\n\n") {
		if paragraph == "" {
			continue
		}
		if n > 0 {
			e.Println(".PP")
		}
		alone := false // whether the last line must stay a line of its own
		for i, line := range strings.Split(paragraph, "\n") {
			indented := strings.HasPrefix(line, " ")
			if i > 0 && (alone || indented) {
				e.Println(".br")
			}
			alone = indented || strings.HasPrefix(strings.ToLower(line), "usage: ")
			if example, meaning, ok := strings.Cut(strings.TrimSpace(line), "  "); ok && indented {
				line = example + " – " + meaning
			}
			e.Println(roff(line))
		}
	}
	for _, o := range u.Options {
		if o.Help == "" || slices.Contains(o.Names, "--help") {
			continue
		}
		head := ""
		if len(o.Names) > 0 {
			head = `\fB` + roff(strings.Join(o.Names, ", ")) + `\fR`
		}
		switch {
		case o.Optional:
			head += ` [\fI` + roff(o.Arg) + `\fR]`
		case o.Arg != "":
			head += ` \fI` + roff(o.Arg) + `\fR`
		}
		e.Printf(".TP\n%s\n%s\n", strings.TrimSpace(head), roff(o.Help))
	}
}

// roff returns text as one line of a manual page. Dashes and quotes stay those of ASCII, so that
// users can copy them. Long words may break after a comma or a dot.
func roff(text string) string {
	const longWord = 40 // about half a line
	var b strings.Builder
	for i, word := range strings.Fields(text) {
		if i > 0 {
			b.WriteByte(' ')
		} else if word[0] == '.' {
			b.WriteString(`\&`) // the line would be a request
		}
		for _, r := range word {
			switch escape := map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '"': `\(dq`, '`': `\(ga`, '~': `\(ti`, '^': `\(ha`}[r]; {
			case escape != "":
				b.WriteString(escape)
			case r > 127:
				fmt.Fprintf(&b, `\[u%04X]`, r)
			case len(word) > longWord && (r == ',' || r == '.'):
				b.WriteString(string(r) + `\:`)
			default:
				b.WriteRune(r)
			}
		}
	}
	return b.String()
}
