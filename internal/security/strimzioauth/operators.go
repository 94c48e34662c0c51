package strimzioauth

import (
	"encoding/json"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// operators contains the comparisons of a filter.
var operators = map[string]func(left, right any) verdict{
	"==": func(left, right any) verdict { return verdictOf(equal(left, right)) },
	"!=": func(left, right any) verdict { return verdictOf(!equal(left, right)) },
	"<":  ordered(-1), "<=": ordered(-1, 0), ">": ordered(1), ">=": ordered(0, 1),
	"in": in, "nin": func(left, right any) verdict { return in(left, right).not() },
	"contains": contains, "anyof": anyOf,
}

// equal converts between strings and numbers. The left side decides which way.
func equal(left, right any) bool {
	if _, ok := left.(json.Number); ok {
		a, b := asNumber(left), asNumber(right)
		return a != nil && b != nil && a.Cmp(b) == 0
	}
	if _, ok := right.(json.Number); ok {
		right = asText(right)
	}
	return reflect.DeepEqual(left, right)
}

var decimal = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`)

// asNumber returns nil for a value that is no decimal number.
func asNumber(value any) (n *big.Rat) {
	if text := asText(value); decimal.MatchString(text) {
		n, _ = new(big.Rat).SetString(text)
	}
	return n
}

// ordered returns the comparison of two numbers or two strings that accepts these signs.
func ordered(signs ...int) func(left, right any) verdict {
	return func(left, right any) verdict {
		if reflect.TypeOf(left) != reflect.TypeOf(right) {
			return no
		}
		if text, ok := left.(string); ok {
			return verdictOf(slices.Contains(signs, strings.Compare(text, asText(right))))
		}
		a, b := asNumber(left), asNumber(right)
		return verdictOf(a != nil && b != nil && slices.Contains(signs, a.Cmp(b)))
	}
}

// readable reports whether the library can search a list. It fails if any element is a list or an
// object, even after a match. That must not become "no", which a negation would turn into "yes".
func readable(list []any) bool {
	for _, element := range list {
		switch element.(type) {
		case []any, map[string]any:
			return false
		}
	}
	return true
}

// anyOf tests whether two lists share an element. As in the library, a string is no list.
func anyOf(left, right any) verdict {
	for _, side := range []any{right, left} {
		if _, isObject := side.(map[string]any); isObject {
			return no
		}
		if list, isList := side.([]any); !isList || !readable(list) {
			return abort
		}
	}
	return verdictOf(slices.ContainsFunc(left.([]any), func(element any) bool { return in(element, right) == yes }))
}

func in(left, right any) verdict {
	switch right := right.(type) {
	case []any:
		if !readable(right) {
			return abort
		}
		return verdictOf(slices.ContainsFunc(right, func(element any) bool { return equal(left, element) }))
	case map[string]any:
		return no
	}
	return abort
}

func contains(left, right any) verdict {
	switch left := left.(type) {
	case []any:
		return in(right, left)
	case string:
		part, ok := right.(string)
		return verdictOf(ok && strings.Contains(left, part))
	}
	return no
}

// disputed contains the characters for which Java and Go disagree on a pattern in ASCII: line ends,
// and the letters that Go folds to k and s.
const disputed = "\r\v\u0085\u2028\u2029\u212a\u017f"

// matches tests a claim, or each element of a list until one matches.
func matches(re *regexp.Regexp, claim any) verdict {
	list, ok := claim.([]any)
	if !ok {
		list = []any{claim}
	} else if !readable(list) {
		return abort
	}
	for _, value := range list {
		text := ""
		if value != nil {
			text = asText(value)
		}
		if strings.ContainsAny(text, disputed) {
			return abort
		}
		if re.MatchString(text) {
			return yes
		}
	}
	return no
}
