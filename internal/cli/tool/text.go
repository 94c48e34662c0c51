package tool

import (
	"fmt"
	"strings"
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

func JoinStrings[T fmt.Stringer](list []T, sep string) string {
	var out []string
	for _, x := range list {
		out = append(out, x.String())
	}
	return strings.Join(out, sep)
}

func Plural(one, many string, n int) string {
	if n == 1 {
		return one
	}
	return many
}

func Many(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func OrNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}
