package config

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/java"
)

// Hidden replaces passwords wherever a configuration is shown.
const Hidden = "[hidden]"

// Value is a parsed property. Type determines which field contains the value. If Null is true, all
// of these fields are zero.
type Value struct {
	Type Type
	Null bool
	Bool bool
	Int  int64 // for Int, Short and Long
	Num  float64
	Str  string // for String, Class and Password
	List []string
}

// Text formats the value as Kafka prints it in DescribeConfigs. It doesn't hide passwords and
// returns "" for null; use Null to distinguish this from an empty string.
func (v Value) Text() string {
	if v.Null {
		return ""
	}
	switch v.Type {
	case Boolean:
		return strconv.FormatBool(v.Bool)
	case Int, Short, Long:
		return strconv.FormatInt(v.Int, 10)
	case Double:
		return java.FormatDouble(v.Num)
	case List:
		return strings.Join(v.List, ",")
	}
	return v.Str
}

// shown formats the value as Java prints it in an error message.
func (v Value) shown() string {
	switch {
	case v.Null:
		return "null"
	case v.Type == List:
		return "[" + strings.Join(v.List, ", ") + "]"
	case v.Type == Password:
		return Hidden
	}
	return v.Text()
}

// Error indicates that a configuration is unusable. Text is Kafka's message.
type Error struct {
	Class string // the key that causes the error, or "" if multiple keys do
	Key   string // the key that causes the error, or "" if there are several
	Text  string
}

func (e *Error) Error() string { return e.Text }

// Names of Java exceptions.
const (
	ConfigException          = "org.apache.kafka.common.config.ConfigException"
	IllegalArgumentException = "java.lang.IllegalArgumentException"
)

func configError(key, format string, args ...any) *Error {
	return &Error{ConfigException, key, fmt.Sprintf(format, args...)}
}

func requirement(key, format string, args ...any) *Error {
	return &Error{IllegalArgumentException, key, "requirement failed: " + fmt.Sprintf(format, args...)}
}

func invalid(key, value, why string) *Error {
	if why == "" {
		return configError(key, "Invalid value %s for configuration %s", value, key)
	}
	return configError(key, "Invalid value %s for configuration %s: %s", value, key, why)
}

// Parse parses and validates the text of a property. Like Kafka, it first removes duplicate
// elements from a list.
func (k *Key) Parse(text string) (Value, error) {
	v, err := k.Type.parse(k.Name, text)
	if err != nil {
		return Value{}, err
	}
	if l, ok := k.Check.(listCheck); ok && len(v.List) > 1 && l.unique() {
		v.List = distinct(v.List)
	}
	if k.Check != nil {
		if err := k.Check.check(k.Name, v); err != nil {
			return Value{}, err
		}
	}
	return v, nil
}

// oldBounds contains the old values of lower limits that Kafka has raised since version 3.3. The
// metadata may still contain such values, and a node must be able to start with them. All other
// topic configs and dynamic broker configs have the same limits as before, except that lists may no
// longer contain duplicates, which Parse removes.
var oldBounds = map[string]int64{"segment.bytes": 14, "log.segment.bytes": 14}

// ParseStored parses a value from the metadata. It accepts values that an older Kafka allowed, even
// if Kafka 4.4 rejects them. In that case, note explains the new limit.
func (k *Key) ParseStored(text string) (v Value, note string, err error) {
	if v, err = k.Parse(text); err == nil {
		return v, "", nil
	}
	if least, ok := oldBounds[k.Name]; ok {
		if v, perr := k.Type.parse(k.Name, text); perr == nil && v.Int >= least {
			return v, fmt.Sprintf("an older Kafka allowed it, but Kafka 4.4 rejects it: %v", err), nil
		}
	}
	return Value{}, "", err
}

// DefaultValue returns the parsed default. It is null for a required key.
func (k *Key) DefaultValue() Value {
	if k.Null || k.Required {
		return Value{Type: k.Type, Null: true}
	}
	v, err := k.Type.parse(k.Name, k.Default)
	if err != nil {
		panic(err)
	}
	return v
}

func distinct(list []string) []string {
	var out []string
	for i, s := range list {
		if indexOf(list[:i], s) < 0 {
			out = append(out, s)
		}
	}
	return out
}

func indexOf(list []string, s string) int {
	for i, x := range list {
		if x == s {
			return i
		}
	}
	return -1
}

// trim works like java.lang.String.trim: it removes the space and all characters below it from both
// ends.
func trim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

func (t Type) parse(name, text string) (Value, error) {
	v := Value{Type: t}
	s := trim(text)
	switch t {
	case Boolean:
		switch {
		case strings.EqualFold(s, "true"):
			v.Bool = true
		case strings.EqualFold(s, "false"):
		default:
			return v, invalid(name, text, "Expected value to be either true or false")
		}
	case Int, Short, Long:
		bits := 64
		if t == Int {
			bits = 32
		} else if t == Short {
			bits = 16
		}
		n, err := java.ParseInt(s, bits)
		if err != nil {
			return v, invalid(name, text, "Not a number of type "+t.String())
		}
		v.Int = n
	case Double:
		n, ok := java.ParseDouble(s)
		if !ok {
			return v, invalid(name, text, "Not a number of type DOUBLE")
		}
		v.Num = n
	case List:
		v.List = splitList(s)
	case Password:
		v.Str = s
	case String, Class:
		v.Str = s
	}
	return v, nil
}

// splitList splits a text at commas and trims the elements. Empty elements are kept, but "" yields
// an empty list.
func splitList(s string) []string {
	if s == "" {
		return []string{}
	}
	parts := strings.Split(s, ",")
	for i, p := range parts {
		if i > 0 {
			p = strings.TrimLeft(p, " \t\n\v\f\r")
		}
		if i < len(parts)-1 {
			p = strings.TrimRight(p, " \t\n\v\f\r")
		}
		parts[i] = p
	}
	return parts
}
