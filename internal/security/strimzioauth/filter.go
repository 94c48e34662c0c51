package strimzioauth

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// filter is a custom claim check, in a subset of Jayway's JsonPath. The libraries for Go follow RFC
// 9535, which has no operator "in" and compares differently.
type filter func(Claims) verdict

type verdict int8

const (
	no verdict = iota
	yes
	// abort refuses the token, even below a negation or before an alternative.
	abort
)

func verdictOf(b bool) verdict {
	if b {
		return yes
	}
	return no
}

func (v verdict) not() verdict { return [...]verdict{no: yes, yes: no, abort: abort}[v] }

var (
	// Each of these has the token as its first group. Jayway ends a path only at these characters.
	pathToken     = regexp.MustCompile(`^(@(?:` + stepSyntax + `)+)(?:$|[ )=!<>])`)
	literalToken  = regexp.MustCompile(`^('[^'"\\]*'|"[^'"\\]*"|-?(?:0|[1-9]\d*)(?:\.\d+)?|true|false|null)`)
	operatorToken = regexp.MustCompile(`^([=!<>~]+|[a-zA-Z]+ )`)
	// Classes within classes, and some escapes, mean different things in Java and in Go.
	patternToken = regexp.MustCompile(`^(/(?:[^/\\\[]|\\[\WdDsSwW]|\[(?:[^/\\\[\]&]|\\[\WdDsSwW])+\])+/i?)`)
)

// filterParser keeps its first error.
type filterParser struct {
	rest string
	err  error
}

func parseFilter(text string) (filter, error) {
	p := &filterParser{rest: trim(text)}
	f := p.alternatives()
	p.require(p.rest == "")
	return f, p.err
}

func (p *filterParser) alternatives() filter {
	return p.chain("||", no, func() filter { return p.chain("&&", yes, p.term) })
}

// chain parses operands that are evaluated from the left, as long as their verdict is goOn.
func (p *filterParser) chain(operator string, goOn verdict, operand func() filter) filter {
	first := operand()
	if !p.accept(operator) {
		return first
	}
	rest := p.chain(operator, goOn, operand)
	return func(c Claims) verdict {
		if v := first(c); v != goOn {
			return v
		}
		return rest(c)
	}
}

func (p *filterParser) term() filter {
	if p.accept("!") {
		var f filter
		if at := p.path(); at != nil {
			f = at.exists
		} else {
			p.require(strings.HasPrefix(p.rest, "("))
			f = p.term()
		}
		return func(c Claims) verdict { return f(c).not() }
	}
	if p.accept("(") {
		f := p.alternatives()
		p.require(p.accept(")"))
		return f
	}
	var test func(claim any) verdict
	at := p.path()
	if at == nil {
		value, compare := p.literal(), p.operator()
		at, test = p.path(), func(claim any) verdict { return compare(value, claim) }
		p.require(at != nil)
	} else if p.accept("=~") {
		test = p.pattern()
	} else if operatorToken.MatchString(p.rest) {
		compare, value := p.operator(), p.literals()
		test = func(claim any) verdict { return compare(claim, value) }
	} else {
		return at.exists
	}
	return func(c Claims) verdict {
		claim, _ := at.find(c) // a missing claim compares like null
		return test(claim)
	}
}

func (p path) exists(c Claims) verdict {
	_, found := p.find(c)
	return verdictOf(found)
}

// path returns nil if no path follows.
func (p *filterParser) path() path {
	at, _ := parsePath(p.token(pathToken))
	return at
}

func (p *filterParser) operator() func(left, right any) verdict {
	compare := operators[strings.ToLower(trim(operatorToken.FindString(p.rest)))]
	p.require(compare != nil)
	p.token(operatorToken)
	return compare
}

// literals parses a literal, or a list of them.
func (p *filterParser) literals() any {
	if !p.accept("[") {
		return p.literal()
	}
	list := []any{p.literal()}
	for p.accept(",") {
		list = append(list, p.literal())
	}
	p.require(p.accept("]"))
	return list
}

func (p *filterParser) literal() any {
	switch text := p.token(literalToken); {
	case text == "" || text == "null":
		p.require(text != "")
		return nil
	case text == "true" || text == "false":
		return text == "true"
	case text[0] == '\'' || text[0] == '"':
		return text[1 : len(text)-1]
	default:
		return json.Number(text)
	}
}

func (p *filterParser) pattern() func(any) verdict {
	text := p.token(patternToken)
	p.require(text != "")
	if text == "" {
		return nil
	}
	end := strings.LastIndexByte(text, '/')
	_, unbalanced := regexp.Compile(text[1:end])
	re, err := regexp.Compile(`^(?` + text[end+1:] + `:` + text[1:end] + `)$`)
	p.err = cmp.Or(p.err, unbalanced, err)
	return func(claim any) verdict { return matches(re, claim) }
}

// token returns the next token, or "" if it is of another kind.
func (p *filterParser) token(kind *regexp.Regexp) string {
	if m := kind.FindStringSubmatch(p.rest); m != nil && p.accept(m[1]) {
		return m[1]
	}
	return ""
}

func (p *filterParser) accept(text string) bool {
	rest, ok := strings.CutPrefix(p.rest, text)
	p.rest = strings.TrimLeft(rest, " ")
	return ok
}

func (p *filterParser) require(ok bool) {
	if !ok && p.err == nil {
		p.err = fmt.Errorf("the syntax at %.40q is not supported", cmp.Or(p.rest, "the end"))
	}
}
