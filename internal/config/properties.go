package config

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Properties contains the keys and values of a .properties file in Java's format. If a key is
// repeated, its last value wins.
type Properties struct {
	values  map[string]string
	lines   map[string]int
	earlier map[string][]int // earlier lines of repeated keys, whose values are ignored
	// misread contains the values that Kafka reads, for keys where they differ from ours. "" means
	// that Kafka doesn't find the key.
	misread    map[string]string
	suspicious []SuspiciousLine
}

// SuspiciousLine is a line that Java accepts, but that may not mean what its author intended.
type SuspiciousLine struct {
	Line int
	Text string
}

// NewProperties creates Properties from a map.
func NewProperties(values map[string]string) *Properties {
	p := &Properties{values: maps.Clone(values), lines: make(map[string]int), earlier: make(map[string][]int)}
	if p.values == nil {
		p.values = make(map[string]string)
	}
	return p
}

// ParseProperties parses a file in the format of java.util.Properties: comments start with # or !,
// a trailing backslash continues a line, the escapes are \t \n \r \f and \uhhhh, and "=", ":" or
// blanks separate key and value. The error contains the line number.
//
// Java interprets each byte as an ISO 8859-1 character. But most editors save files as UTF-8, in
// which case log.dirs=/home/jörg would refer to a different directory. ParseProperties therefore
// decodes the file as UTF-8 if it is valid UTF-8, skipping its byte order mark, and as UTF-16 if it
// has a UTF-16 byte order mark. Misread returns the values that Kafka would read from such a file.
func ParseProperties(data []byte) (*Properties, error) {
	text, err := decodeProperties(data)
	if err != nil {
		return nil, err
	}
	p, err := parseProperties(text)
	if err != nil {
		return nil, err
	}
	if java := latin1(data); !bytes.Equal(java, text) {
		kafka, err := parseProperties(java)
		if err != nil {
			kafka = NewProperties(nil)
		}
		p.misread = make(map[string]string)
		for k, v := range p.values { // any order because the result is a map
			if kafka.values[k] != v {
				p.misread[k] = kafka.values[k]
			}
		}
	}
	return p, nil
}

func parseProperties(data []byte) (*Properties, error) {
	p := NewProperties(nil)
	for pos, line := 0, 1; pos < len(data); {
		first := line
		var logical []byte
		for more := true; more && pos < len(data); {
			var natural []byte
			natural, pos = cutLine(data, pos)
			line++
			natural = trimBlanks(natural)
			if len(logical) == 0 && more && (len(natural) == 0 || natural[0] == '#' || natural[0] == '!') && first == line-1 {
				break // a comment or blank line; neither can be continued
			}
			slashes := 0
			for slashes < len(natural) && natural[len(natural)-1-slashes] == '\\' {
				slashes++
			}
			more = slashes%2 == 1
			if more {
				natural = natural[:len(natural)-1]
			}
			logical = append(logical, natural...)
		}
		if len(logical) == 0 {
			continue
		}
		key, value := splitProperty(logical)
		k, err := unescape(key)
		if err == nil {
			value, err2 := unescape(value)
			if err2 == nil {
				if was, again := p.lines[k]; again {
					p.earlier[k] = append(p.earlier[k], was)
					if trim(p.values[k]) != trim(value) {
						p.suspicious = append(p.suspicious, SuspiciousLine{first, fmt.Sprintf("%s has another value in line %d; remove one of them", k, was)})
					}
				}
				// "key value" is valid, but a heading or a key by itself looks just the same.
				if rest := trimBlanks(logical[len(key):]); len(rest) == 0 || (rest[0] != '=' && rest[0] != ':' && !strings.ContainsAny(k, "._-")) {
					p.suspicious = append(p.suspicious, SuspiciousLine{first, "expected key=value, or # before a comment"})
				}
				p.values[k], p.lines[k] = value, first
				continue
			}
			err = err2
		}
		return nil, &Error{IllegalArgumentException, "", fmt.Sprintf("line %d: %v", first, err)}
	}
	return p, nil
}

func cutLine(data []byte, pos int) (line []byte, next int) {
	for i := pos; i < len(data); i++ {
		switch data[i] {
		case '\n':
			return data[pos:i], i + 1
		case '\r':
			if i+1 < len(data) && data[i+1] == '\n' {
				return data[pos:i], i + 2
			}
			return data[pos:i], i + 1
		}
	}
	return data[pos:], len(data)
}

func blank(c byte) bool { return c == ' ' || c == '\t' || c == '\f' }

func trimBlanks(b []byte) []byte {
	for len(b) > 0 && blank(b[0]) {
		b = b[1:]
	}
	return b
}

func splitProperty(b []byte) (key, value []byte) {
	i := 0
	for i < len(b) && !blank(b[i]) && b[i] != '=' && b[i] != ':' {
		if b[i] == '\\' {
			i++
		}
		i++
	}
	if i >= len(b) {
		return b, nil
	}
	key, value = b[:i], trimBlanks(b[i:])
	if len(value) > 0 && (value[0] == '=' || value[0] == ':') {
		value = trimBlanks(value[1:])
	}
	return key, value
}

func unescape(b []byte) (string, error) {
	var out []uint16 // UTF-16 because \uhhhh may be half of a surrogate pair
	for len(b) > 0 {
		c, n := utf8.DecodeRune(b)
		b = b[n:]
		if c != '\\' {
			out = utf16.AppendRune(out, c)
			continue
		}
		if len(b) == 0 {
			break
		}
		c, n = utf8.DecodeRune(b)
		b = b[n:]
		switch c {
		case 't':
			c = '\t'
		case 'n':
			c = '\n'
		case 'r':
			c = '\r'
		case 'f':
			c = '\f'
		case 'u':
			if len(b) < 4 {
				return "", fmt.Errorf("Malformed \\uxxxx encoding.") //nolint:staticcheck // Java's words
			}
			unit, err := strconv.ParseUint(string(b[:4]), 16, 16)
			if err != nil {
				return "", fmt.Errorf("Malformed \\uxxxx encoding.") //nolint:staticcheck // Java's words
			}
			out = append(out, uint16(unit))
			b = b[4:]
			continue
		}
		out = utf16.AppendRune(out, c)
	}
	return string(utf16.Decode(out)), nil
}

// FormatProperty returns a line for a .properties file, without the line feed. It is ASCII so that
// Java and ParseProperties read the same value.
func FormatProperty(key, value string) string {
	var b strings.Builder
	escape := func(s string, blanks bool) {
		for i, c := range s {
			switch {
			case c == '\t':
				b.WriteString(`\t`)
			case c == '\n':
				b.WriteString(`\n`)
			case c == '\r':
				b.WriteString(`\r`)
			case c == '\f':
				b.WriteString(`\f`)
			case c == ' ' && (blanks || i == 0), strings.ContainsRune(`\=:#!`, c):
				b.WriteByte('\\')
				b.WriteRune(c)
			case c < ' ' || c > '~':
				for _, unit := range utf16.AppendRune(nil, c) {
					fmt.Fprintf(&b, `\u%04X`, unit)
				}
			default:
				b.WriteRune(c)
			}
		}
	}
	escape(key, true)
	b.WriteByte('=')
	escape(value, false)
	return b.String()
}

// Get returns the value of key.
func (p *Properties) Get(key string) (string, bool) {
	v, ok := p.values[key]
	return v, ok
}

// Set sets the value of key.
func (p *Properties) Set(key, value string) {
	p.values[key] = value
	delete(p.lines, key)
	delete(p.earlier, key)
	delete(p.misread, key)
}

// Line returns the line in the file that sets the key, or 0.
func (p *Properties) Line(key string) int { return p.lines[key] }

// Earlier returns the lines before Line that also set the key. Their values are ignored.
func (p *Properties) Earlier(key string) []int { return p.earlier[key] }

// SuspiciousLines returns the suspicious lines, in order.
func (p *Properties) SuspiciousLines() []SuspiciousLine { return p.suspicious }

// Keys returns all keys, sorted.
func (p *Properties) Keys() []string { return slices.Sorted(maps.Keys(p.values)) }

// FileOrder returns all keys, ordered by their first occurrence in the file. Keys that were not set
// by the file come first, sorted.
func (p *Properties) FileOrder() []string {
	first := func(key string) int {
		if e := p.earlier[key]; e != nil {
			return e[0]
		}
		return p.lines[key]
	}
	keys := p.Keys()
	slices.SortStableFunc(keys, func(a, b string) int { return first(a) - first(b) })
	return keys
}

// Misread returns the value that Kafka reads for a key if it differs from Get's, and false
// otherwise. Values differ in files that contain non-ASCII characters and aren't saved as ISO
// 8859-1. The value is "" if Kafka doesn't find the key.
func (p *Properties) Misread(key string) (string, bool) {
	v, ok := p.misread[key]
	return v, ok
}

// Map returns a copy of all keys and values.
func (p *Properties) Map() map[string]string { return maps.Clone(p.values) }

// Override applies --override arguments of the form key=value. Like Kafka, it sets an empty value
// if there is no "=" and ignores an argument without a key.
func (p *Properties) Override(args []string) {
	for _, a := range args {
		k, v, _ := strings.Cut(a, "=")
		if k != "" {
			p.Set(k, v)
		}
	}
}

// Providers contains the functions that config providers use for reading. A nil function finds
// nothing.
type Providers struct {
	Env func(name string) (string, bool)
	// File returns the contents of a file, for FileConfigProvider and DirectoryConfigProvider.
	File func(name string) ([]byte, error)
	// Kubernetes returns the data of a Secret or ConfigMap. An empty namespace means the pod's.
	Kubernetes func(kind, namespace, name string) (map[string]string, error)
}

// The config providers that come with Kafka.
const (
	envProvider       = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
	fileProvider      = "org.apache.kafka.common.config.provider.FileConfigProvider"
	directoryProvider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
)

// Resolve replaces ${provider:path:key} and ${provider:key} in values if config.providers is set.
// As in Kafka, a variable remains unchanged if its provider can't resolve it.
func (p *Properties) Resolve(from Providers) error {
	if errs := p.ResolveAll(from); len(errs) > 0 {
		return errs[0]
	}
	return nil
}

// ResolveAll is like Resolve, but resolves what it can, and returns all errors.
func (p *Properties) ResolveAll(from Providers) (errs []*Error) {
	get := make(map[string]provider)
	for _, name := range splitList(trim(p.values["config.providers"])) {
		var err error
		if get[name], err = p.provider(name, from); err != nil {
			errs = append(errs, err.(*Error))
		}
	}
	for _, k := range p.Keys() {
		if k == "config.providers" || strings.HasPrefix(k, "config.providers.") {
			continue
		}
		if v, err := expand(p.values[k], get); err != nil {
			errs = append(errs, err.(*Error))
		} else {
			p.values[k] = v
		}
	}
	return errs
}

// provider looks up the value of a variable.
type provider func(path, key string) (value string, found bool, err error)

// provider returns the provider with a name from config.providers.
func (p *Properties) provider(n string, from Providers) (provider, error) {
	class := trim(p.values["config.providers."+n+".class"])
	allowed := func(param string) []string {
		return splitList(trim(p.values["config.providers."+n+".param."+param]))
	}
	for _, a := range allowed("allowed.paths") {
		if !strings.HasPrefix(a, "/") {
			return nil, configError("config.providers", "Path %s in config.providers.%s.param.allowed.paths is not absolute", a, n)
		}
	}
	switch class {
	case envProvider:
		pattern := trim(p.values["config.providers."+n+".param.allowlist.pattern"])
		re, err := regexp.Compile("^(?:" + pattern + ")$")
		if err != nil {
			return nil, configError("config.providers", "Invalid value %s for configuration config.providers.%s.param.allowlist.pattern: %v", pattern, n, err)
		}
		return func(path, key string) (string, bool, error) {
			if path != "" {
				return "", false, configError("config.providers", "Path is not supported for EnvVarConfigProvider, invalid value '%s'", path)
			}
			if from.Env == nil || (pattern != "" && !re.MatchString(key)) {
				return "", false, nil
			}
			v, ok := from.Env(key)
			return v, ok, nil
		}, nil
	case fileProvider:
		paths := allowed("allowed.paths")
		cache := make(map[string]*Properties)
		return func(path, key string) (string, bool, error) {
			if path == "" || from.File == nil || !pathAllowed(paths, path) {
				return "", false, nil
			}
			if cache[path] == nil {
				b, err := from.File(path)
				if err == nil {
					cache[path], err = ParseProperties(b)
				}
				if errors.Is(err, ErrUnmarkedUTF16) {
					return "", false, configError("config.providers", "Could not read properties from file %s: %v", path, err)
				} else if err != nil {
					return "", false, configError("config.providers", "Could not read properties from file %s", path)
				}
			}
			v, ok := cache[path].Get(key)
			return v, ok, nil
		}, nil
	case directoryProvider:
		paths := allowed("allowed.paths")
		return func(path, key string) (string, bool, error) {
			if path == "" || strings.Contains(key, "/") || from.File == nil || !pathAllowed(paths, path) {
				return "", false, nil
			}
			b, err := from.File(strings.TrimSuffix(path, "/") + "/" + key)
			if err != nil {
				return "", false, nil
			}
			return string(b), true, nil
		}, nil
	case secretProvider:
		return p.kubernetesProvider(n, "Secret", from), nil
	case configMapProvider:
		return p.kubernetesProvider(n, "ConfigMap", from), nil
	case "":
		return nil, configError("config.providers", "Could not load config provider class or instantiate ConfigProvider: config.providers.%s.class is not set", n)
	default:
		return nil, invalid("config.providers", class, "Could not load config provider class or instantiate ConfigProvider")
	}
}

// expand replaces ${provider:[path:]key} in v. The path may contain colons because the last colon
// precedes the key.
func expand(v string, get map[string]provider) (string, error) {
	var out strings.Builder
	for {
		start := strings.Index(v, "${")
		if start < 0 {
			break
		}
		end := strings.IndexByte(v[start:], '}')
		if end < 0 {
			break
		}
		end += start
		out.WriteString(v[:start])
		provider, rest, ok := strings.Cut(v[start+2:end], ":")
		text := v[start : end+1]
		if f := get[provider]; ok && f != nil {
			path, key := "", rest
			if i := strings.LastIndexByte(rest, ':'); i >= 0 {
				path, key = rest[:i], rest[i+1:]
			}
			x, found, err := f(path, key)
			if err != nil {
				return "", err
			}
			if found {
				text = x
			}
		}
		out.WriteString(text)
		v = v[end+1:]
	}
	out.WriteString(v)
	return out.String(), nil
}

// pathAllowed reports whether name is inside one of the allowed paths (allowed.paths) after
// resolving "..". An empty list allows all paths.
func pathAllowed(allowed []string, name string) bool {
	if len(allowed) == 0 {
		return true
	}
	name = path.Clean(name)
	for _, a := range allowed {
		a = path.Clean(a)
		if name == a || strings.HasPrefix(name, strings.TrimSuffix(a, "/")+"/") {
			return true
		}
	}
	return false
}
