package java

import (
	"strings"
	"unicode/utf8"
)

// AppendString appends b in the way that Java decodes UTF-8. Java replaces each malformed sequence
// with one U+FFFD, but it delimits these sequences differently from Go and the Unicode standard.
// For example, a surrogate is a single sequence of three bytes.
func AppendString(dst, b []byte) []byte {
	for len(b) > 0 {
		n := 0
		for n < len(b) && b[n] < utf8.RuneSelf {
			n++
		}
		dst = append(dst, b[:n]...)
		b = b[n:]
		if len(b) == 0 {
			break
		}
		if r, n := utf8.DecodeRune(b); r != utf8.RuneError || n > 1 {
			dst = append(dst, b[:n]...)
			b = b[n:]
			continue
		}
		dst = append(dst, "\uFFFD"...)
		b = b[malformed(b):]
	}
	return dst
}

// malformed returns the number of bytes at the start of b that Java replaces with one U+FFFD. b
// must not start with valid UTF-8.
func malformed(b []byte) int {
	follows := func(i int) bool { return b[i]&0xc0 == 0x80 }
	switch c := b[0]; {
	case c>>4 == 0xe: // three bytes
		switch {
		case len(b) == 1, c == 0xe0 && b[1]&0xe0 == 0x80, !follows(1):
			return 1
		case len(b) == 2:
			return 2
		case !follows(2):
			return 2
		}
		return 3 // a surrogate
	case c>>3 == 0x1e: // four bytes
		switch {
		case len(b) == 1, c > 0xf4, c == 0xf0 && b[1] < 0x90, c == 0xf4 && b[1]&0xf0 != 0x80, !follows(1):
			return 1
		case len(b) == 2:
			return 2
		case !follows(2):
			return 2
		}
		return 3
	}
	return 1
}

// SplitCommas works like String.split(","): it drops empty strings at the end, but returns one
// element for an empty string.
func SplitCommas(s string) []string {
	parts := strings.Split(s, ",")
	for s != "" && len(parts) > 0 && parts[len(parts)-1] == "" {
		parts = parts[:len(parts)-1]
	}
	return parts
}
