package console

import (
	"bytes"
	"net/http"

	"github.com/highwater/highwater/internal/record"
)

// matcherOf returns the test for the records that a search looks for.
func matcherOf(by, text string) (func(*record.Record) bool, error) {
	if text == "" {
		return nil, refuse(http.StatusBadRequest, "give a text to search for")
	}
	want := []byte(text)
	switch by {
	case "key":
		return func(r *record.Record) bool { return bytes.Equal(r.Key, want) }, nil
	case "header":
		wantName, wantValue, hasValue := bytes.Cut(want, []byte("="))
		return func(r *record.Record) bool {
			return hasHeader(r, func(name, value []byte) bool {
				return bytes.Equal(name, wantName) && (!hasValue || bytes.Equal(value, wantValue))
			})
		}, nil
	case "text":
		return func(r *record.Record) bool {
			return bytes.Contains(r.Key, want) || bytes.Contains(r.Value, want) ||
				hasHeader(r, func(_, value []byte) bool { return bytes.Contains(value, want) })
		}, nil
	}
	return nil, refuse(http.StatusBadRequest, "by must be key, header or text, not %.40q", by)
}

func hasHeader(r *record.Record, matches func(name, value []byte) bool) bool {
	for name, value := range r.Headers.All() {
		if matches(name, value) {
			return true
		}
	}
	return false
}
