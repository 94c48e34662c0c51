package logging

// This file writes the log as one JSON object on each line (highwater.server.log.format=json).

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"
)

// jsonStart is how every line begins.
const jsonStart = `{"time":`

// NewJSON is like New, but its entries are JSON.
func NewJSON(w io.Writer, flush func(), loggers *Loggers) *slog.Logger {
	log := New(w, flush, loggers)
	log.Handler().(*handler).json = true
	return log
}

// jsonLine returns a line. attrs has results of jsonAttr.
func jsonLine(at time.Time, level, logger, message, attrs string) string {
	return fmt.Sprintf(`%s"%s","level":%s,"logger":%s,"message":%s%s}`+"\n",
		jsonStart, at.Format("2006-01-02T15:04:05.000Z07:00"), quote(level), quote(logger), quote(message), attrs)
}

// jsonAttr returns a comma and a member. Numbers and booleans keep their type. Any other value is
// the same string as in a log of text. One that has quotes there loses them by a method Unquoted.
func jsonAttr(a slog.Attr) string {
	key := a.Key
	if key == "time" || key == "level" || key == "logger" || key == "message" {
		key += "_" // these belong to the entry
	}
	value := a.Value.Any()
	if q, ok := value.(interface{ Unquoted() string }); ok {
		value = q.Unquoted()
	}
	text := shorten(fmt.Sprint(value))
	_, named := value.(fmt.Stringer)
	_, failure := value.(error)
	v := reflect.ValueOf(value)
	plain := v.CanInt() || v.CanUint() || v.Kind() == reflect.Bool || (v.CanFloat() && !math.IsNaN(v.Float()) && !math.IsInf(v.Float(), 0))
	if named || failure || !plain {
		text = quote(text)
	}
	return "," + quote(key) + ":" + text
}

func quote(s string) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a string always has an encoding
	return replaceUnsafe(strings.TrimSuffix(b.String(), "\n"), inJSON)
}

// AsJSON returns a writer that turns each write of text into one JSON entry. It is for what a node
// prints without its logger. level applies unless the text is an entry in log4j's format. JSON
// entries pass unchanged.
func AsJSON(w io.Writer, level slog.Level) io.Writer { return asJSON{w, level} }

type asJSON struct {
	w     io.Writer
	level slog.Level
}

var textEntry = regexp.MustCompile(`(?s)^\[[-0-9]+ [0-9:,]+\] ([A-Z]+) (.*?) \(([\w.$]+)\)(?:\n(.*))?$`)

func (j asJSON) Write(p []byte) (int, error) {
	if bytes.HasPrefix(p, []byte(jsonStart)) {
		return j.w.Write(p)
	}
	level, logger, message, attrs := j.level.String(), components[CLI].name, strings.TrimSpace(string(p)), ""
	if message == "" {
		return len(p), nil
	}
	if m := textEntry.FindStringSubmatch(message); m != nil {
		level, message, logger = m[1], m[2], m[3]
		if m[4] != "" {
			attrs = jsonAttr(slog.String("error", m[4]))
		}
	}
	if _, err := io.WriteString(j.w, jsonLine(time.Now(), level, logger, message, attrs)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush flushes the output if it is buffered.
func (j asJSON) Flush() error { return flush(j.w) }
