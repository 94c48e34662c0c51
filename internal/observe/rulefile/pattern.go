package rulefile

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	"github.com/dlclark/regexp2/v2"
)

// matchTime limits one match of a pattern that needs backtracking. It is a guess, far above the
// microseconds of an ordinary match, so that a busy machine doesn't reach it.
const matchTime = 500 * time.Millisecond

// ErrSlow means that it is unknown whether a pattern matches.
var ErrSlow = errors.New("the pattern takes too long; write it without look-around and back references")

// Pattern is one of Java's regular expressions. It uses Go's engine, whose time is linear, unless
// it needs features that only a backtracking one has.
type Pattern struct {
	linear       *regexp.Regexp
	backtracking *regexp2.Regexp
	groups       int // including the whole text
}

// Compile compiles a pattern that must match a whole text.
func Compile(text string) (*Pattern, error) {
	text, err := translate(text)
	if err != nil {
		return nil, err
	}
	text = `\A(?:` + text + `)\z`
	if re, err := regexp.Compile(text); err == nil {
		return &Pattern{linear: re, groups: re.NumSubexp() + 1}, nil
	}
	re, err := regexp2.Compile(text, regexp2.OptionMaintainCaptureOrder())
	if err != nil {
		return nil, err
	}
	re.MatchTimeout = matchTime
	return &Pattern{backtracking: re, groups: len(re.GetGroupNumbers())}, nil
}

// Match returns the text and its groups, or nil if the pattern doesn't match. The error is ErrSlow.
func (p *Pattern) Match(text string) (groups []string, _ error) {
	if p.linear != nil {
		return p.linear.FindStringSubmatch(text), nil
	}
	m, err := p.backtracking.FindStringMatch(text)
	if err != nil {
		return nil, ErrSlow
	}
	if m != nil {
		for _, g := range m.Groups() {
			groups = append(groups, g.String())
		}
	}
	return groups, nil
}

// expand replaces $1, ${name} and escaped characters in a template, as Java's Matcher does.
func (p *Pattern) expand(template string, groups []string) (string, error) {
	var out strings.Builder
	for rest := template; rest != ""; {
		c := rest[0]
		switch rest = rest[1:]; {
		case c == '\\' && rest != "":
			out.WriteByte(rest[0])
			rest = rest[1:]
		case c == '$':
			var n int
			if n, rest = p.reference(rest, len(groups)); n < 0 {
				return "", fmt.Errorf("%q refers to a group that the pattern doesn't have", template)
			}
			out.WriteString(groups[n])
		default:
			out.WriteByte(c)
		}
	}
	return out.String(), nil
}

// reference returns the group that the text after a $ names, or -1. A number has as many digits as
// still name a group.
func (p *Pattern) reference(text string, groups int) (n int, rest string) {
	if name, rest, ok := strings.Cut(text, "}"); ok && text[0] == '{' {
		if p.linear != nil {
			return p.linear.SubexpIndex(name[1:]), rest
		}
		return p.backtracking.GroupNumberFromName(name[1:]), rest
	}
	for n = -1; text != "" && isDigit(rune(text[0])); text = text[1:] {
		longer := max(n, 0)*10 + int(text[0]-'0')
		if longer >= groups {
			break
		}
		n = longer
	}
	return n, text
}

// numeric contains the characters with which Java writes a finite number.
const numeric = "0123456789.-E"

// outline is what is known about all matches of a pattern. The zero value claims nothing.
type outline struct {
	// literals are in every match, in this order. None ends with a numeric character, so none can
	// reach into a number at the end of the text.
	literals []string
	// blind means that such a number changes neither whether the pattern matches nor its groups.
	blind bool
}

func outlineOf(pattern string) (o outline) {
	pattern, err := translate(pattern)
	if err != nil {
		return o
	}
	re, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return o
	}
	o.addLiterals(re)
	inNumber, empty := ending(re)
	o.blind = !inNumber && !empty
	return o
}

func (o *outline) addLiterals(re *syntax.Regexp) {
	switch {
	case re.Op == syntax.OpConcat || re.Op == syntax.OpCapture:
		for _, part := range re.Sub {
			o.addLiterals(part)
		}
	case re.Op == syntax.OpLiteral && re.Flags&syntax.FoldCase == 0:
		o.literals = append(o.literals, strings.TrimRight(string(re.Rune), numeric))
	}
}

// fits reports whether a text has the literals.
func (o *outline) fits(text string) (found bool) {
	for _, literal := range o.literals {
		if _, text, found = strings.Cut(text, literal); !found {
			return false
		}
	}
	return true
}

// ending reports whether a match may end with a numeric character or an assertion, and whether it
// may be empty. In doubt, it may.
func ending(re *syntax.Regexp) (inNumber, empty bool) {
	switch re.Op {
	case syntax.OpEmptyMatch:
		return false, true
	case syntax.OpLiteral:
		return re.Flags&syntax.FoldCase != 0 || strings.ContainsRune(numeric, re.Rune[len(re.Rune)-1]), false
	case syntax.OpCharClass:
		for span := range slices.Chunk(re.Rune, 2) {
			inNumber = inNumber || strings.ContainsFunc(numeric, func(c rune) bool { return span[0] <= c && c <= span[1] })
		}
		return inNumber, false
	case syntax.OpCapture, syntax.OpPlus, syntax.OpAlternate, syntax.OpStar, syntax.OpQuest:
		for _, part := range re.Sub {
			n, e := ending(part)
			inNumber, empty = inNumber || n, empty || e
		}
		return inNumber, empty || re.Op == syntax.OpStar || re.Op == syntax.OpQuest
	case syntax.OpConcat:
		for _, part := range slices.Backward(re.Sub) {
			if inNumber, empty = ending(part); inNumber || !empty {
				break
			}
		}
		return inNumber, empty
	}
	return true, true
}
