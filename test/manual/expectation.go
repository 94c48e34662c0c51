package manual

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// expectation is what a test asks of a command, besides the output in the page.
type expectation struct {
	status   int
	shows    []*regexp.Regexp
	varying  []*regexp.Regexp
	columns  []string
	anyOrder bool
}

// Option changes what is expected of a command.
type Option func(*expectation)

// Status expects another exit status than 0.
func Status(status int) Option { return func(e *expectation) { e.status = status } }

// Shows expects the output to contain a regular expression, even with -rewrite.
func Shows(pattern string) Option {
	return func(e *expectation) { e.shows = append(e.shows, regexp.MustCompile(pattern)) }
}

// Vary lets the text that a regular expression matches differ between the page and the output. It
// has to match in both, as `LeaderId: \d` would. It sees one line at a time, with single blanks.
func Vary(pattern string) Option {
	return func(e *expectation) { e.varying = append(e.varying, regexp.MustCompile(pattern)) }
}

// VaryColumns lets the values below some headers of a table differ. Blanks separate the columns,
// and the table ends at a line that has another number of them.
func VaryColumns(headers ...string) Option {
	return func(e *expectation) { e.columns = append(e.columns, headers...) }
}

// AnyOrder lets the lines come in any order. The page must then show all of them, without "…".
func AnyOrder() Option { return func(e *expectation) { e.anyOrder = true } }

func expect(options ...[]Option) (e expectation) {
	for _, apply := range slices.Concat(options...) {
		apply(&e)
	}
	return e
}

// unmet says why a result is not the one that the test waits for, or returns "".
func (e expectation) unmet(output string, status int) string {
	if status != e.status {
		return fmt.Sprintf("the exit status is %d, want %d", status, e.status)
	}
	for _, pattern := range e.shows {
		if !pattern.MatchString(output) {
			return fmt.Sprintf("the output lacks `%s`", pattern)
		}
	}
	return ""
}

// alwaysVarying are the values that differ in every run.
var alwaysVarying = []*regexp.Regexp{
	regexp.MustCompile(`\b[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}\b`),                     // a UUID
	regexp.MustCompile(`\b(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d([.,]\d+)?(Z|[+-]\d\d:?\d\d)?`), // a time
	regexp.MustCompile(`\b\d{4}-\d\d-\d\d\b`),                                                 // a date
	regexp.MustCompile(`\b[12]\d{12}\b`),                                                      // milliseconds since 1970
	regexp.MustCompile(`\b(\d+(\.\d+)?(h|ms|m|s|µs|ns))+\b`),                                  // a duration
}

// usingCluster is the line with which a tool names its default cluster, or says that it has
// another.
var usingCluster = regexp.MustCompile(`(?m)^(Using (cluster \S+|the cluster) at .* \(HIGHWATER_BOOTSTRAP_SERVER\)|These are not the servers of HIGHWATER_BOOTSTRAP_SERVER\. .*)\.\n`)

// withoutCluster removes that line from an output, unless the page shows it.
func withoutCluster(output, shown string) string {
	if usingCluster.MatchString(shown + "\n") {
		return output
	}
	return usingCluster.ReplaceAllString(output, "")
}

// matches reports whether the page shows this output.
func (e expectation) matches(output, shown string) bool {
	for _, aside := range asides {
		if !aside.MatchString(shown) {
			output = aside.ReplaceAllString(output, "")
		}
	}
	var pattern, text strings.Builder
	for _, line := range e.normalize(shown) {
		if line == "..." {
			pattern.WriteString(`(.*\n)*`)
			continue
		}
		line = longWord.ReplaceAllStringFunc(regexp.QuoteMeta(line), anyID)
		pattern.WriteString(strings.ReplaceAll(line, "…", ".*") + `\n`)
	}
	for _, line := range e.normalize(output) {
		text.WriteString(line + "\n")
	}
	return regexp.MustCompile("^" + pattern.String() + "$").MatchString(text.String())
}

// asides are parts of doctor's output that count only if a page shows them. The tests' clusters are
// smaller than those of the pages, and their consumers don't keep running.
var asides = []*regexp.Regexp{regexp.MustCompile(`(?m)^ *Risk: .*`), regexp.MustCompile(`(?m)^ *Groups that lag .*(\n  .*)*`)}

var (
	longWord = regexp.MustCompile(`[\w-]{22,}`)
	// name matches a-topic, AN_ERROR and ClassName, which may be as long as an id.
	name = regexp.MustCompile(`^([a-z0-9_-]+|[A-Z]+([_-][A-Z]+)+|([A-Z]?[a-z]{2,})+)$`)
)

// anyID returns a pattern for all ids if a word of the page is one, and otherwise the word. The
// output's words are not judged, because a random id may look like a name.
func anyID(word string) string {
	if len(word) != 22 || name.MatchString(word) {
		return word
	}
	return `[\w-]{22}`
}

// normalize returns the lines that aren't empty, with a mark in place of each value that varies.
func (e expectation) normalize(text string) (lines []string) {
	var headers []string // of the table that the line is in
	varies := func(header string) bool { return slices.Contains(e.columns, header) }
	patterns := slices.Concat(e.varying, alwaysVarying)
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 0:
			continue
		case slices.ContainsFunc(fields, varies):
			headers = fields
		case len(fields) == len(headers):
			for i, header := range headers {
				if varies(header) {
					fields[i] = "§"
				}
			}
		case fields[0] != "...":
			headers = nil
		}
		line = strings.Join(fields, " ")
		for i, pattern := range patterns {
			mark := string(rune('①' + i)) // no later pattern takes it for a number or a word
			line = pattern.ReplaceAllLiteralString(line, mark)
		}
		lines = append(lines, line)
	}
	if e.anyOrder {
		slices.Sort(lines)
	}
	return lines
}
