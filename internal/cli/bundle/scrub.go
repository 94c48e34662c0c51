package bundle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/config"
)

// hideProperties returns a configuration without its comments, which often have old passwords. It
// only shows the values of known keys: any other key may be a plug-in's secret.
func hideProperties(p *config.Properties) string {
	var b strings.Builder
	for _, key := range p.FileOrder() {
		value, _ := p.Get(key)
		switch {
		case stray(key, value):
			fmt.Fprintf(&b, "# Line %d is not a known key, and is hidden.\n", p.Line(key))
		case !plainKey(key):
			fmt.Fprintf(&b, "%s=%s\n", key, config.Hidden)
		default:
			fmt.Fprintf(&b, "%s=%s\n", key, strings.ReplaceAll(value, "\n", `\n`))
		}
	}
	return b.String()
}

var keyShape = regexp.MustCompile(`^[a-z]+(\.[a-z0-9_-]+)+$`)

// stray reports whether a key may be a piece of a secret whose line break lacks the backslash.
func stray(key, value string) bool {
	return definition(key) == nil && (value == "" || !keyShape.MatchString(key))
}

// definition returns the broker's key with that name, which may have a listener's prefix, or nil.
func definition(key string) *config.Key {
	k := config.BrokerTable.Lookup(key)
	for rest, more := strings.CutPrefix(key, "listener.name."); more && k == nil; {
		_, rest, more = strings.Cut(rest, ".")
		k = config.BrokerTable.Lookup(rest)
	}
	return k
}

// plainKey reports whether a key is known to have no secret as its value.
func plainKey(key string) bool {
	if k := definition(key); k != nil {
		return k.Type != config.Password
	}
	return key == "super.users" || key == "allow.everyone.if.no.acl.found" ||
		(strings.HasPrefix(key, "config.providers.") && strings.HasSuffix(key, ".class"))
}

// secretKey reports whether a key is known or likely to have a secret as its value.
func secretKey(key string) bool { return !plainKey(key) && config.Secret(key) }

// scrubber hides secrets in text, in two ways. It looks for the values that it has learnt from the
// configuration, and for the shapes that other secrets have.
type scrubber struct {
	secrets []string // longest first
}

// distinctive is the length from which a value is unlikely to occur by chance. A shorter secret is
// only hidden as a whole word, and the shorter value of an unknown key not at all.
const distinctive = 10

func (s *scrubber) learnProperties(p *config.Properties) {
	for key, value := range p.Map() {
		if stray(key, value) && len(key) >= distinctive {
			s.add(key) // the node logs it as an unknown key
		}
		if secretKey(key) || (!plainKey(key) && len(value) >= distinctive) {
			s.learn(key, value)
		}
	}
}

var jaasOption = regexp.MustCompile(`([\w.-]+)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'([^']*)'|([^\s;]+))`)

// learn adds a secret value, and the secrets within it.
func (s *scrubber) learn(key, value string) {
	s.add(value)
	switch {
	case key == "highwater.http.users" || key == "highwater.telemetry.otlp.headers":
		for entry := range strings.SplitSeq(value, ",") {
			secret := entry[strings.IndexAny(entry, ":=")+1:]
			s.add(secret)
			if decoded, err := url.PathUnescape(secret); err == nil {
				s.add(decoded)
				s.add(decoded[strings.LastIndexByte(decoded, ' ')+1:]) // after Bearer or Basic
			}
		}
	case strings.Contains(value, "-----BEGIN"):
		for word := range strings.FieldsSeq(value) {
			if len(word) > 16 {
				s.add(word)
			}
		}
	default:
		for _, m := range jaasOption.FindAllStringSubmatch(value, -1) {
			if secretName().MatchString(m[1]) {
				s.add(m[2] + m[3] + m[4])
				s.add(strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(m[2]))
			}
		}
	}
}

// add adds a secret as it is, and as JSON and URLs spell it.
func (s *scrubber) add(secret string) {
	secret = strings.Trim(secret, " \t\r\n\"';")
	if secret == "" || secret == "true" || secret == "false" {
		return
	}
	var quoted strings.Builder
	e := json.NewEncoder(&quoted)
	e.SetEscapeHTML(false)
	_ = e.Encode(secret) // a string always has an encoding
	for _, form := range []string{secret, quoted.String()[1 : quoted.Len()-2], url.QueryEscape(secret)} {
		if !slices.Contains(s.secrets, form) {
			s.secrets = append(s.secrets, form)
		}
	}
	slices.SortStableFunc(s.secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
}

// secretNames matches the end of a name whose value is a secret.
const secretNames = `(?:pass(?:word|wd|phrase)|secret|token|credentials?|hmac|salt|authorization|http\.users|otlp\.headers|` +
	`(?:secret|api|access|private|stored|server|keystore)[._-]?key|\buser_[\w.@-]+)`

var secretName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(?i)` + secretNames + `$`)
})

// A shape is applied to each line that contains one of its hints. That is much faster than the
// pattern alone. The first group of a pattern stays, and so does the second.
type shape struct {
	hints   []string // in lower case
	pattern *regexp.Regexp
}

// shapes are compiled at their first use, so that the start of a node doesn't pay for them.
var shapes = sync.OnceValue(func() []shape {
	return []shape{
		{[]string{"jaas.config"}, regexp.MustCompile(`(?i)(jaas\.config\\?"?\s*[=:]\s*)[^\s]*LoginModule.*`)},
		{[]string{"bearer", "basic"}, regexp.MustCompile(`(?i)(\b(?:bearer|basic)(?: |%20))[\w.~+/=-]{8,}`)},
		{
			[]string{"pass", "secret", "token", "credential", "hmac", "salt", "authorization", "key", "user", "headers"},
			// The value is in escaped quotes, in quotes, in brackets, or ends at a blank.
			regexp.MustCompile(`(?i)(` + secretNames + `(?:\s*=|\\?"\s*:)\s*)(?:\\".*?\\"|"(?:\\.|[^"\\])*"|'[^']*'|\[[^\]]*\]|\S+)`),
		},
		{[]string{"://"}, regexp.MustCompile(`(://)[^\s"]*(@)`)},
		{[]string{"://"}, regexp.MustCompile(`(://[^\s"?]*\?)[^\s"]+`)},
		{[]string{"eyj"}, regexp.MustCompile(`\beyJ[\w-]+\.[\w-]+\.[\w-]*`)}, // a JSON web token
		{[]string{"private key"}, regexp.MustCompile(`(PRIVATE KEY-----).+`)},
	}
})

// base64Line matches a line of a key in PEM. All but the last one have 64 characters.
var base64Line = regexp.MustCompile(`^\s*[A-Za-z0-9+/]+=*\\?\s*$`)

func (s *scrubber) scrub(text string) string {
	var out strings.Builder
	inKey := false
	for line := range strings.Lines(text) {
		inKey = (inKey || len(line) > 60) && base64Line.MatchString(line)
		if inKey {
			out.WriteString(config.Hidden + "\n")
			continue
		}
		lower := strings.ToLower(line)
		for _, secret := range s.secrets {
			line = hide(line, secret)
		}
		for _, shape := range shapes() {
			if slices.ContainsFunc(shape.hints, func(hint string) bool { return strings.Contains(lower, hint) }) {
				line = shape.pattern.ReplaceAllString(line, "${1}"+config.Hidden+"${2}")
			}
		}
		out.WriteString(line)
	}
	return out.String()
}

// hide replaces one secret in a line.
func hide(line, secret string) string {
	if len(secret) >= distinctive || !strings.Contains(line, secret) {
		return strings.ReplaceAll(line, secret, config.Hidden)
	}
	inWord := func(i int) bool {
		return i >= 0 && i < len(line) && (line[i] == '_' || ('0' <= line[i] && line[i] <= '9') || ('a' <= line[i]|' ' && line[i]|' ' <= 'z'))
	}
	var out strings.Builder
	for i := 0; i < len(line); i++ {
		if strings.HasPrefix(line[i:], secret) && !inWord(i-1) && !inWord(i+len(secret)) {
			out.WriteString(config.Hidden)
			i += len(secret) - 1
		} else {
			out.WriteByte(line[i])
		}
	}
	return out.String()
}
