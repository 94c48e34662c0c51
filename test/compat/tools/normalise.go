package tools

import (
	"regexp"
	"slices"
	"sort"
	"strings"
)

var (
	logLine    = regexp.MustCompile(`^\[\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d[,.]\d+\] (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) `)
	logMore    = regexp.MustCompile(`^(\s|java\.|org\.apache\.kafka|kafka\.|$)`)
	logger     = regexp.MustCompile(` \([\w.$]+\)$`)
	traceLine  = regexp.MustCompile(`^(\tat |\t\.\.\. \d+ |\tSuppressed: |Caused by: )`)
	noiseLine  = regexp.MustCompile(`^(SLF4J|log4j:|WARNING: (An illegal|Please|Use|All|A Java agent|sun\.|A terminally)|OpenJDK )`)
	optionHead = regexp.MustCompile(`^Option( \(\* = required\))?\s+Description\s*$`)
	errorLine  = regexp.MustCompile(`^\S+:\s+error:\s`)
	javaClass  = regexp.MustCompile(`^(Exception in thread "main" )?(java|javax|org\.apache\.kafka|kafka|joptsimple|com\.fasterxml|net\.sourceforge)\.[\w.$]+(Exception|Error)(: |$)`)
	blanks     = regexp.MustCompile(`\s+`)
	// franz-go formats the ID of a consumer protocol member with padding, unlike Java. By chance
	// the part before the padding may look like a Java ID, which a case's rules have replaced.
	memberID  = regexp.MustCompile(`([A-Za-z0-9_-]{22}|\{ID\})==`)
	wordBreak = regexp.MustCompile(`[\s,\[\]]+`)
)

// tidy removes log lines and stack traces from a tool's output, and shortens usage texts. If log is
// set, it keeps log lines at level ERROR and FATAL, but without the time and the logger.
func tidy(text string, log bool) []string {
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	if lines[len(lines)-1] == "" {
		lines = lines[:len(lines)-1]
	}
	var out []string
	inLog, level := false, ""
	for i, l := range lines {
		if m := logLine.FindStringSubmatch(l); m != nil {
			level = m[1]
			inLog = !(log && (m[1] == "ERROR" || m[1] == "FATAL"))
			if !inLog {
				out = append(out, m[1]+" "+logger.ReplaceAllString(l[len(m[0]):], ""))
			}
			continue
		}
		if traceLine.MatchString(l) {
			if !inLog && (len(out) == 0 || out[len(out)-1] != "{TRACE}") {
				out = append(out, "{TRACE}")
			}
			continue
		}
		// After an error, the exception is part of the log. After a warning, it is part of the log
		// only if stack frames follow; otherwise it is the tool's own output.
		if inLog && logMore.MatchString(l) && (level == "ERROR" || level == "FATAL" || strings.TrimLeft(l, " \t") != l || l == "" || (i+1 < len(lines) && traceLine.MatchString(lines[i+1]))) {
			continue
		}
		inLog = false
		if noiseLine.MatchString(l) {
			continue
		}
		if strings.TrimSpace(l) == "" {
			l = ""
		}
		out = append(out, l)
	}
	return cutUsage(out)
}

// cutUsage replaces a usage text with {USAGE}. With joptsimple, a usage text extends to the end of
// the output; with argparse4j, it ends at the error line.
func cutUsage(lines []string) []string {
	var out []string
	for i := 0; i < len(lines); i++ {
		l := lines[i]
		if optionHead.MatchString(l) {
			return append(out, "{USAGE}")
		}
		if strings.HasPrefix(l, "usage: ") {
			out = append(out, "{USAGE}")
			for i+1 < len(lines) && !errorLine.MatchString(lines[i+1]) {
				i++
			}
			continue
		}
		out = append(out, l)
	}
	return out
}

// onlyUsage returns only {USAGE} if the lines contain a usage text and no error line. Otherwise it
// returns the lines unchanged.
func onlyUsage(lines []string) []string {
	if !slices.Contains(lines, "{USAGE}") {
		return lines
	}
	for _, l := range lines {
		if strings.Contains(l, "error:") {
			return lines
		}
	}
	return []string{"{USAGE}"}
}

// lenient removes details that another implementation can't be expected to reproduce. It drops Java
// class names, stack traces, blank lines and repeated lines, and collapses each run of spaces.
func lenient(lines []string) []string {
	var out []string
	for _, l := range lines {
		l = strings.TrimSpace(blanks.ReplaceAllString(javaClass.ReplaceAllString(l, ""), " "))
		l = memberID.ReplaceAllString(l, "{ID}")
		if l != "" && l != "{TRACE}" && (len(out) == 0 || out[len(out)-1] != l) {
			out = append(out, l)
		}
	}
	return out
}

// answer is the part of a tool's result that is compared.
type answer struct {
	exit           Exit
	stdout, stderr []string // nil: not compared
}

// shaped applies the comparison options of a case to a tool's result.
func (c *Case) shaped(exit Exit, stdout, stderr []string) (answer, error) {
	stdout, stderr = slices.Clone(stdout), slices.Clone(stderr)
	if c.UsageOnly {
		stdout, stderr = onlyUsage(stdout), onlyUsage(stderr)
	}
	if c.Keep != "" {
		re, err := regexp.Compile(c.Keep)
		if err != nil {
			return answer{}, err
		}
		stdout = slices.DeleteFunc(stdout, func(l string) bool { return !re.MatchString(l) })
	}
	for _, s := range []*[]string{&stdout, &stderr} {
		if c.Sort {
			sort.Strings(*s)
		}
		if c.AnyOrder {
			for i, l := range *s {
				words := wordBreak.Split(l, -1)
				sort.Strings(words)
				(*s)[i] = strings.Join(words, " ")
			}
		}
		if c.First > 0 && len(*s) > c.First {
			*s = (*s)[:c.First]
		}
		*s = lenient(*s)
		if *s == nil {
			*s = []string{}
		}
	}
	a := answer{exit, stdout, stderr}
	if slices.Contains(c.Ignore, "stdout") {
		a.stdout = nil
	}
	if slices.Contains(c.Ignore, "stderr") {
		a.stderr = nil
	}
	return a, nil
}

// rule is a replacement in a case. The regular expressions are in Python's syntax. Go doesn't
// support look-around, but the cases use only one form of it: a character class that must not occur
// before or after the match.
type rule struct {
	re     *regexp.Regexp
	beside *regexp.Regexp // must not match directly before or after a match of re
	with   string
}

var (
	lookAround = regexp.MustCompile(`^\(\?<!(\[[^\]]+\])\)(.*)\(\?!(\[[^\]]+\])\)$`)
	backRef    = regexp.MustCompile(`\\(\d)`)
)

func newRule(pattern, replacement string) (rule, error) {
	r := rule{with: backRef.ReplaceAllString(strings.ReplaceAll(replacement, "$", "$$"), "$${$1}")}
	var err error
	if m := lookAround.FindStringSubmatch(pattern); m != nil {
		pattern = m[2]
		if r.beside, err = regexp.Compile("^" + m[1]); err != nil {
			return r, err
		}
	}
	r.re, err = regexp.Compile(pattern)
	return r, err
}

func (r rule) apply(l string) string {
	if r.beside == nil {
		return r.re.ReplaceAllString(l, r.with)
	}
	var out strings.Builder
	for at := 0; ; {
		m := r.re.FindStringIndex(l[at:])
		if m == nil {
			return out.String() + l[at:]
		}
		from, to := at+m[0], at+m[1]
		if (from > 0 && r.beside.MatchString(l[from-1:])) || (to < len(l) && r.beside.MatchString(l[to:])) || from == to {
			out.WriteString(l[at : from+1]) // no match here; the next one may start one byte later
			at = from + 1
			continue
		}
		out.WriteString(l[at:from])
		out.WriteString(r.with)
		at = to
	}
}

// rules compiles the replacements of a case.
func (c *Case) rules() ([]rule, error) {
	var out []rule
	for _, p := range c.Normalise {
		r, err := newRule(p[0], p[1])
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

func normalised(lines []string, rules []rule) []string {
	var out []string
	for _, l := range lines {
		for _, r := range rules {
			l = r.apply(l)
		}
		out = append(out, l)
	}
	return out
}
