package manual

import (
	"regexp"
	"slices"
	"strings"
)

// step is a command in a console block.
type step struct {
	command string
	output  string
	heading string // the last one above the block
	indent  string // of the block
	// The output is in the page's lines [first, end), counted from 0.
	first, end int
}

var hereDocument = regexp.MustCompile(`(?:^|[^<])<<-? ?['"]?(\w+)`)

// parse returns the steps of a page.
func parse(page string) (steps []step) {
	lines := strings.Split(page, "\n")
	heading := ""
	for i := 0; i < len(lines); i++ {
		if strings.HasPrefix(lines[i], "#") {
			heading = strings.TrimLeft(lines[i], "# ")
		}
		if !isFence(lines[i]) {
			continue
		}
		indent, language, _ := strings.Cut(lines[i], "```")
		first := i + 1
		for i = first; i < len(lines) && !isFence(lines[i]); i++ {
			lines[i] = strings.TrimPrefix(lines[i], indent)
		}
		if language != "console" {
			continue
		}
		for _, s := range parseBlock(lines[:i], first) {
			s.heading, s.indent = heading, indent
			steps = append(steps, s)
		}
	}
	return steps
}

func isFence(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "```") }

// parseBlock returns the steps in lines[i:].
func parseBlock(lines []string, i int) (steps []step) {
	for i < len(lines) {
		command, isCommand := strings.CutPrefix(lines[i], "$ ")
		i++
		if !isCommand {
			continue
		}
		for ; i < len(lines) && goesOn(command); i++ {
			command += "\n" + lines[i]
		}
		first := i
		for i < len(lines) && !strings.HasPrefix(lines[i], "$ ") {
			i++
		}
		steps = append(steps, step{command: command, output: strings.Join(lines[first:i], "\n"), first: first, end: i})
	}
	return steps
}

// goesOn reports whether the next line belongs to a command.
func goesOn(command string) bool {
	if m := hereDocument.FindStringSubmatch(command); m != nil {
		return !strings.HasSuffix(command, "\n"+m[1])
	}
	return strings.HasSuffix(command, `\`)
}

// withOutput returns the page with another output for this step.
func (s step) withOutput(page, output string) string {
	var lines []string
	for line := range strings.Lines(strings.Trim(output, "\n")) {
		lines = append(lines, strings.TrimRight(s.indent+line, " \t\r\n"))
	}
	return strings.Join(slices.Replace(strings.Split(page, "\n"), s.first, s.end, lines...), "\n")
}
