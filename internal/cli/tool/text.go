package tool

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// PrintTable prints rows like Kafka's ToolsUtils: each column is padded and followed by a tab.
func PrintTable(e *Env, headers []string, rows [][]string) {
	width := make([]int, len(headers))
	rows = append([][]string{headers}, rows...)
	for _, r := range rows {
		for i, s := range r {
			width[i] = max(width[i], Columns(s))
		}
	}
	for _, r := range rows {
		for i, s := range r {
			e.Printf("%-*s\t", width[i], s)
		}
		e.Println("")
	}
}

// Columns returns the width of a text in a table. Kafka's tools use Java's String.length.
func Columns(s string) int { return utf8.RuneCountInString(s) }

// JoinInts is strings.Join for numbers.
func JoinInts[T ~int32](list []T, sep string) string {
	var b strings.Builder
	for i, n := range list {
		if i > 0 {
			b.WriteString(sep)
		}
		fmt.Fprint(&b, n)
	}
	return b.String()
}

// JoinStrings is strings.Join for values that have a String method.
func JoinStrings[T fmt.Stringer](list []T, sep string) string {
	var out []string
	for _, x := range list {
		out = append(out, x.String())
	}
	return strings.Join(out, sep)
}

// Plural returns one if n is 1, and otherwise many.
func Plural(one, many string, n int) string {
	if n == 1 {
		return one
	}
	return many
}

// Many returns a number with its noun: "1 file", "2 files".
func Many(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// OrNull returns a string as Java prints it: "null" for nil.
func OrNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

// Printable replaces the control characters in a user's text, which a terminal would obey.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, s)
}

// ShellWord quotes a word, unless a shell takes it as it is.
func ShellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.,:=/-"
	if word != "" && strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
