package logfile

import (
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/highwater/highwater/internal/log/border"
)

// BorderFile says which gaps a log may have; see docs/contributors/format/border.md. Kafka and
// older releases remove it because of its suffix, and so can't leave one that is outdated.
const BorderFile = "highwater-border" + DeletedSuffix

const (
	borderLine    = "border %d\n"
	uncheckedLine = "unchecked %d %d\n"
	givenUpLine   = "given-up %d %d\n"
)

// EncodeBorder returns the content of BorderFile.
func EncodeBorder(b border.Border) []byte {
	text := fmt.Appendf([]byte("0\n"), borderLine, b.Offset)
	if !b.Unchecked.Empty() {
		text = fmt.Appendf(text, uncheckedLine, b.Unchecked.First, b.Unchecked.End)
	}
	for _, s := range b.GivenUp {
		text = fmt.Appendf(text, givenUpLine, s.First, s.End)
	}
	return withChecksumLine(text)
}

// DecodeBorder is the inverse of EncodeBorder.
func DecodeBorder(text []byte) (b border.Border, _ error) {
	lines, err := checkedLines(text)
	if err != nil {
		return b, err
	}
	scans := func(line, format string, values ...any) bool {
		_, err := fmt.Sscanf(line, format, values...)
		return err == nil
	}
	for line := range strings.Lines(lines) {
		var s border.Span
		switch {
		case scans(line, borderLine, &s.End):
			b = b.Raised(s.End)
		case scans(line, uncheckedLine, &s.First, &s.End):
			b.Unchecked = s
		case scans(line, givenUpLine, &s.First, &s.End):
			b = b.With(s)
		default:
			return border.Border{}, fmt.Errorf("malformed line %.80q", line)
		}
	}
	return b, nil
}

// withChecksumLine ends a text with the line that has its checksum.
func withChecksumLine(text []byte) []byte {
	return fmt.Appendf(text, "%08x\n", crc32.Checksum(text, castagnoli))
}

// checkedLines returns the lines between a text's version, which must be 0, and its checksum.
func checkedLines(text []byte) (string, error) {
	n := max(len(text)-len("01234567\n"), 0)
	if string(text[n:]) != fmt.Sprintf("%08x\n", crc32.Checksum(text[:n], castagnoli)) {
		return "", errors.New("its checksum is wrong")
	}
	version, rest, _ := strings.Cut(string(text[:n]), "\n")
	if version != "0" {
		return "", &VersionError{version[:min(len(version), 20)]}
	}
	return rest, nil
}
