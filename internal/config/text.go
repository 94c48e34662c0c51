package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The errors for files in other encodings. They never quote a file, so they are safe for secrets.
var (
	// ErrUnmarkedUTF16 comes from DecodeText and ParseProperties. Callers add the file's name.
	ErrUnmarkedUTF16 = errors.New("the text has zero bytes, like UTF-16 without a byte order mark; save the file as UTF-8")
	// ErrNotUTF8 is for parsers that find invalid bytes where they have a meaning.
	ErrNotUTF8 = errors.New("the text is not valid UTF-8; save the file as UTF-8")
)

// wideASCII matches an ASCII character next to another one in UTF-16, in either byte order.
var wideASCII = regexp.MustCompile(`\x00[^\x00]\x00`)

// DecodeText returns the contents of a file without a byte order mark. It converts UTF-16 that has
// such a mark, as PowerShell writes it, to UTF-8.
//
// Other bytes stay as they are, so that an umlaut in an old comment does no harm. Where
// they have a meaning, the caller uses UTF8OrLatin1, or refuses them with ErrNotUTF8.
func DecodeText(data []byte) ([]byte, error) {
	// A shell's echo appends half a character to UTF-16. As U+FFFD, it would join the last value.
	if bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) {
		data = data[:len(data)-len(data)%2]
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	if at := wideASCII.FindIndex(text); at != nil {
		return nil, fmt.Errorf("line %d: %w", 1+bytes.Count(text[:at[0]], []byte("\n")), ErrUnmarkedUTF16)
	}
	return text, err
}

// UTF8OrLatin1 returns a word or a line of a file, which it reads as ISO 8859-1 unless it is valid
// UTF-8. Unlike U+FFFD, that keeps different bytes different.
func UTF8OrLatin1(part string) string {
	if utf8.ValidString(part) {
		return part
	}
	return string(latin1([]byte(part)))
}

// decodeProperties is DecodeText for properties, which may also be in Java's ISO 8859-1.
func decodeProperties(data []byte) ([]byte, error) {
	text, err := DecodeText(data)
	if !utf8.Valid(text) {
		return latin1(data), nil
	}
	return text, err
}

// latin1 converts ISO 8859-1 to UTF-8.
func latin1(data []byte) []byte {
	text, _ := charmap.ISO8859_1.NewDecoder().Bytes(data) // every byte is a character
	return text
}
