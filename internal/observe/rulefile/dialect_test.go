package rulefile

import "testing"

func TestJavaDialect(t *testing.T) {
	f := func(pattern, matches, differs string) {
		t.Helper()
		for _, pattern := range []string{pattern, "(?!#)" + pattern} { // one for each engine
			p, err := Compile(pattern)
			if err != nil {
				t.Errorf("%s: %v", pattern, err)
				continue
			}
			yes, _ := p.Match(matches)
			no, _ := p.Match(differs)
			if o := outlineOf(pattern); yes == nil || no != nil || !o.fits(matches) {
				t.Errorf("%s: got %q and %q, with the outline %v", pattern, yes, no, o)
			}
		}
	}
	f(`[a-z[A-Z]]+`, "aZ", "a]")
	f(`[^a[b]]`, "c", "b")
	f(`[[a]-z]+`, "a-z", "b")
	f(`[[a-]z]+`, "a-z", "b")
	f(`[]a]+`, "]a", "b")
	f(`\[a&&b]`, "[a&&b]", "a")
	f(`\p{Alpha}+\P{Digit}`, "ab_", "é_")
	f(`[\p{Punct}\p{Digit}]+`, `[\]^~1`, "a")
	f(`\h\H\v`, "\ta\n", "  \n")
	f(`a\_b\\h`, `a_b\h`, "a_b ")
	f(`\Q[a.\E+`, "[a..", "[ab")
	for _, pattern := range []string{`[a[^b]]`, `[a\H]`, `[[a-z]&&b]`} {
		if _, err := Compile(pattern); err == nil {
			t.Errorf("%s was accepted", pattern)
		}
	}
}
