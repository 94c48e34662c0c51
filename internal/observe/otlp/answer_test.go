package otlp

import (
	"bytes"
	"io"
	"net/http"
	"testing"
)

func FuzzAnswer(f *testing.F) {
	f.Add([]byte("\x0a\x07\x08\x03\x12\x03old"))
	f.Add([]byte("\x13\x14\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Fuzz(func(t *testing.T, body []byte) {
		a := answerOf(&http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body))})
		if a.err != nil && a.warning != "" {
			t.Errorf("%q is both refused and accepted: %+v", body, a)
		}
	})
}
