package strimzioauth

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// path is a JsonPath that leads to one value. A step is a name (string) or an index (int).
type path []any

const stepSyntax = `\.([\w:/-]+)|\.?\['([^'\\]+)'\]|\.?\["([^"\\]+)"\]|\[(\d{1,9})\]`

var pathStep = regexp.MustCompile(`^(?:` + stepSyntax + `)`)

func parsePath(text string) (p path, err error) {
	text = trim(text)
	if strings.HasPrefix(text, "$") || strings.HasPrefix(text, "@") {
		text = text[1:]
	} else {
		text = "." + text
	}
	for text != "" || p == nil {
		m := pathStep.FindStringSubmatch(text)
		if m == nil {
			return nil, errors.New("a path may only have the steps .name, ['name'] and [0]")
		}
		if index, err := strconv.Atoi(m[4]); err == nil {
			p = append(p, index)
		} else {
			p = append(p, m[1]+m[2]+m[3])
		}
		text = text[len(m[0]):]
	}
	return p, nil
}

func (p path) find(c Claims) (value any, found bool) {
	value = map[string]any(c)
	for _, step := range p {
		switch step := step.(type) {
		case string:
			object, _ := value.(map[string]any)
			value, found = object[step]
		case int:
			// In the library, an element after the end of a list exists, and is null.
			list, isList := value.([]any)
			value, found = nil, isList
			if step < len(list) {
				value = list[step]
			}
		}
		if !found {
			return nil, false
		}
	}
	return value, found
}
