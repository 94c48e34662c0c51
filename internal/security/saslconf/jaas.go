package saslconf

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// module is a login module in a JAAS configuration: Class required key="value" …;
type module struct {
	class   string
	options map[string]string
	latin1  []string // the options whose name or value was not UTF-8
}

// parser reads JAAS syntax. Its errors name a position instead of quoting the text, which contains
// passwords. After an error, it accepts nothing more.
type parser struct {
	text string
	at   int
	err  error
	// ofFile means that a word may be in ISO 8859-1. latin1Words counts those.
	ofFile      bool
	latin1Words int
}

var (
	jaasBlank    = regexp.MustCompile(`^(?:\s|//[^\r\n]*|(?s:/\*.*?\*/))*`)
	jaasWord     = regexp.MustCompile(`^(?:"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|[^\s"'=;{}]+)`)
	jaasEscape   = regexp.MustCompile(`\\.`)
	jaasProperty = regexp.MustCompile(`\$\{[^}]+\}`)
)

// CheckEntry returns the syntax error in a value of sasl.jaas.config, if there is one.
func CheckEntry(text string) error {
	_, err := parseEntry(text)
	return err
}

// parseEntry parses the value of sasl.jaas.config.
func parseEntry(text string) (module, error) {
	p := parser{text: text}
	m := p.module()
	if p.more() {
		p.fail("nothing after the first login module")
	}
	return m, p.err
}

// parseFile parses a JAAS file, which has sections of the form Name { modules };
func parseFile(text string) (map[string][]module, error) {
	p, sections := parser{text: text, ofFile: true}, map[string][]module{}
	for p.more() {
		name := p.word("the name of a section")
		p.expect('{')
		for p.err == nil && !p.accept('}') {
			m := p.module()
			for key, value := range m.options {
				m.options[key] = jaasProperty.ReplaceAllStringFunc(value, func(s string) string {
					v := tlsconf.JavaOption(s[2 : len(s)-1])
					if v == "" { // the placeholder must not become a password
						p.fail("KAFKA_OPTS to define the system property in the option " + key)
					}
					return v
				})
			}
			sections[name] = append(sections[name], m)
		}
		p.expect(';')
	}
	return sections, p.err
}

func (p *parser) module() module {
	m := module{class: p.word("the class of a login module"), options: map[string]string{}}
	const flag = "the word required after the login module"
	if !slices.Contains([]string{"required", "requisite", "sufficient", "optional"}, strings.ToLower(p.word(flag))) {
		p.fail(flag)
	}
	for p.err == nil && !p.accept(';') {
		before := p.latin1Words
		key := p.word("an option, or the ; that ends the login module")
		p.expect('=')
		m.options[key] = p.word("a value in quotes")
		if p.latin1Words > before {
			m.latin1 = append(m.latin1, key)
		}
	}
	return m
}

// more skips blanks and comments, and reports whether anything follows.
func (p *parser) more() bool {
	p.at += len(jaasBlank.FindString(p.text[p.at:]))
	return p.err == nil && p.at < len(p.text)
}

func (p *parser) accept(c byte) bool {
	if !p.more() || p.text[p.at] != c {
		return false
	}
	p.at++
	return true
}

func (p *parser) expect(c byte) {
	if !p.accept(c) {
		p.fail(string(c))
	}
}

// word returns the next word or quoted string.
func (p *parser) word(expected string) string {
	p.more()
	s := jaasWord.FindString(p.text[p.at:])
	if s == "" {
		p.fail(expected)
		return ""
	}
	p.at += len(s)
	if decoded := config.UTF8OrLatin1(s); p.ofFile && decoded != s {
		s = decoded
		p.latin1Words++
	}
	if s[0] != '"' && s[0] != '\'' {
		return s
	}
	return jaasEscape.ReplaceAllStringFunc(s[1:len(s)-1], func(e string) string {
		if i := strings.Index("abfnrtv", e[1:]); i >= 0 {
			return "\a\b\f\n\r\t\v"[i : i+1]
		}
		return e[1:]
	})
}

func (p *parser) fail(expected string) {
	before := p.text[:p.at]
	p.err = cmp.Or(p.err, fmt.Errorf("line %d, column %d: expected %s", 1+strings.Count(before, "\n"), p.at-strings.LastIndexByte(before, '\n'), expected))
}
