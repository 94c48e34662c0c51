package arch

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

const commentWidth = 100 // columns; a tab counts as four

var generatedFile = regexp.MustCompile(`(?m)^// Code generated .* DO NOT EDIT\.$`)

// TestCommentWidth finds comments too wide to read next to code. Preformatted text, which is
// indented by a tab or spaces, may be wider.
func TestCommentWidth(t *testing.T) {
	for _, f := range files(t) {
		if filepath.Ext(f) != ".go" {
			continue
		}
		body := read(t, f)
		if generatedFile.MatchString(body) {
			continue
		}
		for i, line := range strings.Split(body, "\n") {
			if wide(line) {
				t.Errorf("%s:%d: a comment wider than %d columns", f, i+1, commentWidth)
			}
		}
	}
	for line, want := range map[string]bool{
		"\t// " + strings.Repeat("x", 93):   false,
		"\t// " + strings.Repeat("x", 94):   true,
		"//\tx " + strings.Repeat("x", 100): false,
		"f() // " + strings.Repeat("x", 99): false, // next to code
	} {
		if wide(line) != want {
			t.Errorf("wide(%q) is %v", line, !want)
		}
	}
}

func wide(line string) bool {
	text := strings.TrimLeft(line, "\t")
	return strings.HasPrefix(text, "// ") && !strings.HasPrefix(text, "//       ") &&
		utf8.RuneCountInString(line)+3*strings.Count(line, "\t") > commentWidth
}
