package config

import (
	"fmt"
	"strings"
	"testing"
)

// Explain should recognize habits from other file formats, and directories that are listed twice.
func TestExplainSlips(t *testing.T) {
	f := func(line, text string, want bool) {
		t.Helper()
		p, err := ParseProperties([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Explain("f", p).Findings); strings.Contains(got, text) != want {
			t.Errorf("%s: found %q: %t, in %s", line, text, !want, got)
		}
	}
	f(`num.partitions="3"`, "Remove the quotes", true)
	f(`log.dirs='/data'`, "Remove the quotes", true)
	f(`num.partitions=3 # enough`, "Move the comment", true)
	f(`log.dirs=/data # the large disk`, "Move the comment", true)
	f(`log.dirs=/data#1`, "Move the comment", false)
	f(`ssl.key.password="a #b"`, "Remove the quotes", false)
	f(`log.dirs=/a,/b,/a/`, "lists /a twice", true)
	f(`log.dirs=/a,/a`, "lists /a twice", true)
	f(`log.dirs=/a,/b`, "twice", false)
}
