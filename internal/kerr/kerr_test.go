package kerr

// TestTexts verifies that every code has Kafka's name and message.

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

func TestTexts(t *testing.T) {
	var v struct {
		Errors []struct {
			Code    int16
			Name    string
			Message *string
		}
	}
	fixture.JSON(t, "vectors/misc.json", &v)
	for _, want := range v.Errors {
		if want.Code == 0 {
			continue
		}
		e := byCode[want.Code]
		if e == nil || e.Name != want.Name || (want.Message != nil && e.Message() != *want.Message) {
			t.Errorf("code %d: %+v with text %q, want %s with %q", want.Code, e, e.Message(), want.Name, *want.Message)
		}
	}
	if len(v.Errors) < 100 {
		t.Errorf("only %d codes", len(v.Errors))
	}
}

func TestLongMessage(t *testing.T) {
	got := InvalidRequest.With("The name %s is too long.", strings.Repeat("é", 20_000)).Message()
	if len(got) > maxText+3 || !utf8.ValidString(got) || !strings.HasSuffix(got, "é is too long.") {
		t.Errorf("%d bytes: %s", len(got), got)
	}
}
