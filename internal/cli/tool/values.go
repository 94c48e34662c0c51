package tool

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// ParseKeyValueArgs parses arguments of the form key=value. Without a "=", the value is "".
func ParseKeyValueArgs(args []string) []client.Property {
	var props []client.Property
	for _, a := range args {
		k, v, _ := strings.Cut(a, "=")
		if k != "" || v != "" {
			props = client.SetProperty(props, k, v)
		}
	}
	return props
}

// TopicFilter works like Kafka's IncludeList. It returns a regular expression matching whole topic
// names. A comma in raw means "or"; blanks and surrounding quotes are ignored.
func TopicFilter(raw string) (*regexp.Regexp, error) {
	s := strings.ReplaceAll(strings.TrimSpace(raw), ",", "|")
	s = strings.ReplaceAll(s, " ", "")
	s = strings.TrimLeft(s, `"'`)
	s = strings.TrimRight(s, `"'`)
	return wholeRegexp(s, raw)
}

// wholeRegexp compiles a Java regular expression that must match the whole string. Go supports the
// syntax that topic patterns usually need. Java-only constructs (back references, look-around) are
// rejected as invalid.
func wholeRegexp(s, shown string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(s); err != nil {
		return nil, &client.JavaError{Class: "java.lang.RuntimeException", Text: shown + " is an invalid regex."}
	}
	return regexp.MustCompile("^(?:" + s + ")$"), nil
}

// ParseUUID parses an id. Its errors have Kafka's messages.
func ParseUUID(s string) (kafka.UUID, error) {
	if len(s) > 24 {
		return kafka.UUID{}, client.IllegalArgument(fmt.Sprintf("Input string with prefix `%s` is too long to be decoded as a base64 UUID", s[:24]))
	}
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(s, "="))
	if err != nil {
		return kafka.UUID{}, client.IllegalArgument("Illegal base64 character in " + s)
	}
	if len(b) != 16 {
		return kafka.UUID{}, client.IllegalArgument(fmt.Sprintf("Input string `%s` decoded as %d bytes, which is not equal to the expected 16 bytes of a base64-encoded UUID", s, len(b)))
	}
	return kafka.UUID(b), nil
}

// PlainName returns the letters of a name in lower case, without the s of a plural.
func PlainName(s string) string {
	return strings.TrimSuffix(strings.Map(func(r rune) rune {
		if !unicode.IsLetter(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, s), "s")
}
