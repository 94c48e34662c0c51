package tool

import (
	"strings"
	"testing"
)

func TestDocumentAfterPartialFailure(t *testing.T) {
	var out, errs strings.Builder
	e := &Env{Args: []string{"--json"}, Stdout: &out, Stderr: &errs}
	status := e.Run(func(e *Env) int {
		a := NewCommandLine(e)
		a.JSONFlag("")
		if err := a.Parse(); err != nil {
			t.Error(err)
		}
		e.Println("progress")
		e.Failf("\nError: %s\n", "one of two")
		e.Result(struct {
			Group string `json:"group"`
		}{"a\xff\u009b"}, func() { t.Error("the text was printed") })
		return 0
	})
	const want = "{\n  \"errors\": [\n    \"Error: one of two\"\n  ],\n  \"group\": \"a\ufffd\\u009b\"\n}\n"
	if status != 1 || out.String() != want || errs.String() != "progress\nError: one of two\n" {
		t.Errorf("status %d, %q, %q", status, &out, &errs)
	}
}
