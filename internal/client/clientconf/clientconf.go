package clientconf

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
)

// Kind is a kind of client. Each kind has its own properties and defaults.
type Kind string

// The kinds of clients.
const (
	Producer Kind = "producer"
	Consumer Kind = "consumer"
	Admin    Kind = "admin"
)

// property is one of Kafka's client properties.
type property struct{ name, kind, def, valid string }

func (k Kind) keys() []property {
	text := map[Kind]string{Producer: producerConfigs, Consumer: consumerConfigs, Admin: adminConfigs}[k]
	var out []property
	for _, l := range strings.Split(strings.TrimSpace(text), "\n") {
		f := strings.Split(l, "\t")
		out = append(out, property{f[0], f[1], f[2], f[3]})
	}
	return out
}

// Names returns the names of the properties of a kind of client.
func (k Kind) Names() (names []string) {
	for _, p := range k.keys() {
		names = append(names, p.name)
	}
	return names
}

// Config is a validated set of properties. Unknown properties are kept but have no effect, as in
// Kafka's clients.
type Config struct {
	kind   Kind
	values map[string]string
	given  map[string]bool // properties set explicitly
	log    *slog.Logger    // may be nil
}

// New validates the properties and adds the defaults. Its error is a *config.Error with Kafka's
// message.
func New(kind Kind, props map[string]string) (*Config, error) {
	c := &Config{kind: kind, values: maps.Clone(props), given: make(map[string]bool)}
	if c.values == nil {
		c.values = make(map[string]string)
	}
	for k := range props {
		c.given[k] = true
	}
	for _, k := range kind.keys() {
		v, ok := c.values[k.name]
		if !ok {
			if k.def == "(required)" {
				switch k.name {
				case "bootstrap.servers", "key.serializer", "value.serializer", "key.deserializer", "value.deserializer":
				default:
					return nil, configError("Missing required configuration \"%s\" which has no default value.", k.name)
				}
			}
			switch k.def {
			case "-", "null", "(required)", `""`:
			default:
				c.values[k.name] = k.def
			}
			continue
		}
		if text := k.check(strings.TrimSpace(v)); text != "" {
			return nil, configError("Invalid value %s for configuration %s: %s", strings.TrimSpace(v), k.name, text)
		}
		switch k.name {
		case "client.id", "group.id", "group.instance.id", "transactional.id": // blanks are part of a name
		default:
			c.values[k.name] = strings.TrimSpace(v)
		}
	}
	return c, nil
}

func configError(format string, args ...any) error {
	return &config.Error{Class: config.ConfigException, Text: fmt.Sprintf(format, args...)}
}

// check returns a description of what is wrong with a value, or "" if it is valid.
func (k property) check(v string) string {
	var n float64
	switch k.kind {
	case "INT", "LONG", "SHORT":
		bits := map[string]int{"INT": 32, "LONG": 64, "SHORT": 16}[k.kind]
		i, err := strconv.ParseInt(v, 10, bits)
		if err != nil {
			return "Not a number of type " + k.kind
		}
		n = float64(i)
	case "DOUBLE":
		var err error
		if n, err = strconv.ParseFloat(v, 64); err != nil {
			return "Not a number of type DOUBLE"
		}
	case "BOOLEAN":
		if l := strings.ToLower(v); l != "true" && l != "false" {
			return "Expected value to be either true or false"
		}
		return ""
	case "STRING":
		return k.checkChoice(v)
	default:
		return ""
	}
	if k.valid == "[1,...,9] or -1" && n == -1 {
		return ""
	}
	lo, hi, ok := bounds(k.valid)
	switch {
	case !ok:
	case n < lo:
		return "Value must be at least " + trimRange(k.valid, 0)
	case n > hi:
		return "Value must be no more than " + trimRange(k.valid, 1)
	}
	return ""
}

// bounds parses a range such as "[0,...]" or "[1,...,9] or -1". ok is false if valid is not a
// range.
func bounds(valid string) (lo, hi float64, ok bool) {
	if !strings.Contains(valid, ",...") {
		return 0, 0, false
	}
	var err error
	if lo, err = strconv.ParseFloat(trimRange(valid, 0), 64); err != nil {
		return 0, 0, false
	}
	hi = math.Inf(1)
	if s := trimRange(valid, 1); s != "" {
		if hi, err = strconv.ParseFloat(s, 64); err != nil {
			return 0, 0, false
		}
	}
	return lo, hi, true
}

func trimRange(valid string, side int) string {
	in, _, _ := strings.Cut(strings.TrimPrefix(valid, "["), "]")
	lo, hi, _ := strings.Cut(in, ",...")
	if side == 0 {
		return lo
	}
	return strings.TrimPrefix(hi, ",")
}

func (k property) checkChoice(v string) string {
	list, fold := k.valid, false
	if s, ok := strings.CutPrefix(list, "(case insensitive) "); ok {
		list, fold = s, true
	}
	if !strings.HasPrefix(list, "[") {
		if k.valid == "non-empty string" && v == "" {
			return "String must be non-empty"
		}
		return ""
	}
	if k.name == "auto.offset.reset" { // one of its allowed values is a pattern, not a word
		switch l := strings.ToLower(v); {
		case l == "earliest", l == "latest", l == "none":
			return ""
		case strings.HasPrefix(l, "by_duration:"):
			if _, ok := isoDuration(v[len("by_duration:"):]); ok {
				return ""
			}
		}
		return fmt.Sprintf("Invalid value `%s` for configuration %s. The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'.", v, k.name)
	}
	choices := strings.Split(strings.Trim(list, "[]"), ", ")
	for _, c := range choices {
		if c == v || (fold && strings.EqualFold(c, v)) {
			return ""
		}
	}
	if fold {
		return "String must be one of (case insensitive): " + strings.Join(choices, ", ")
	}
	return "String must be one of: " + strings.Join(choices, ", ")
}

// isoDuration parses a duration of the form PnDTnHnMn.nS.
func isoDuration(s string) (time.Duration, bool) {
	s, ok := strings.CutPrefix(strings.ToUpper(s), "P")
	if !ok || s == "" {
		return 0, false
	}
	day, rest, _ := strings.Cut(s, "T")
	var d time.Duration
	for _, part := range []struct {
		text  string
		units string
	}{{day, "D"}, {rest, "HMS"}} {
		t := part.text
		for t != "" {
			i := strings.IndexAny(t, part.units)
			if i <= 0 {
				return 0, false
			}
			n, err := strconv.ParseFloat(t[:i], 64)
			if err != nil {
				return 0, false
			}
			unit := map[byte]time.Duration{'D': 24 * time.Hour, 'H': time.Hour, 'M': time.Minute, 'S': time.Second}[t[i]]
			if n*float64(unit) >= float64(duration.Forever) {
				d = duration.Forever
			} else {
				d = duration.Sum(d, time.Duration(n*float64(unit)))
			}
			t = t[i+1:]
		}
	}
	return d, true
}

// Kind returns the kind of client.
func (c *Config) Kind() Kind { return c.kind }

// Get returns a value, or "" if the property is not set and has no default.
func (c *Config) Get(key string) string { return c.values[key] }

// Given reports whether a property was set explicitly.
func (c *Config) Given(key string) bool { return c.given[key] }

// Bool returns a property of type BOOLEAN.
func (c *Config) Bool(key string) bool { return strings.EqualFold(c.values[key], "true") }

// Int returns the value as a number, or 0 if it isn't one.
func (c *Config) Int(key string) int64 {
	n, err := strconv.ParseInt(c.values[key], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// Duration returns the value of a property in milliseconds, capped at the longest possible
// time.Duration.
func (c *Config) Duration(key string) time.Duration {
	return duration.Millis(c.Int(key))
}

// List returns the elements of a comma-separated list, without surrounding blanks.
func (c *Config) List(key string) []string {
	var out []string
	for _, s := range strings.Split(c.values[key], ",") {
		s = strings.TrimSpace(s)
		if s != "" {
			out = append(out, s)
		}
	}
	return out
}
