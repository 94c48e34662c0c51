package logging

// Clients choose many of the names in a log. This file keeps them from forging an entry, from
// controlling a terminal, and from making a huge line, whichever code logs them.

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxValue is enough for a stack trace, or a request in the log of requests.
const maxValue = 8 << 10

func shorten(s string) string {
	if len(s) <= maxValue {
		return s
	}
	return strings.ToValidUTF8(s[:maxValue], "") + "…"
}

func isUnsafe(r rune) bool { return r == utf8.RuneError || (r != '\t' && !unicode.IsGraphic(r)) }

func replaceUnsafe(s string, replacement func(rune) string) string {
	if !strings.ContainsFunc(s, isUnsafe) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if isUnsafe(r) {
			b.WriteString(replacement(r))
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// inOneLine writes a character as in a Go string.
func inOneLine(r rune) string { return strings.Trim(strconv.QuoteRune(r), "'") }

// inIndentedLines keeps line breaks. The indentation shows that the entry goes on.
func inIndentedLines(r rune) string {
	if r == '\n' {
		return "\n\t"
	}
	return inOneLine(r)
}

// inJSON is for the characters that JSON allows but a terminal obeys, such as U+009B.
func inJSON(r rune) (escaped string) {
	for _, unit := range utf16.AppendRune(nil, r) {
		escaped += fmt.Sprintf(`\u%04x`, unit)
	}
	return escaped
}
