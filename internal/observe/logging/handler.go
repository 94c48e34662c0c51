package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// New returns the logger of CLI, which writes to w and obeys the levels in loggers. It calls flush
// after each entry.
func New(w io.Writer, flush func(), loggers *Loggers) *slog.Logger {
	return slog.New(&handler{w: w, flush: flush, loggers: loggers, component: CLI, mu: new(sync.Mutex)})
}

// Named returns the logger of a component, with the output and the attributes of log. If log does
// not come from New, it has no names, and Named returns it as it is.
func Named(log *slog.Logger, c Component) *slog.Logger {
	h, ok := log.Handler().(*handler)
	if !ok {
		return log
	}
	named := *h
	named.component = c
	return slog.New(&named)
}

// handler writes a node's log in the format of Kafka's default log4j configuration, or as JSON.
type handler struct {
	mu        *sync.Mutex // guards w; shared with all handlers derived from this one
	w         io.Writer
	flush     func()
	loggers   *Loggers
	component Component
	json      bool
	attrs     string // results of format
}

func (l *handler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= l.loggers.effective[l.component].Level()
}

func (l *handler) Handle(_ context.Context, r slog.Record) error {
	var attrs strings.Builder
	attrs.WriteString(l.attrs)
	r.Attrs(func(a slog.Attr) bool {
		attrs.WriteString(l.format(a))
		return true
	})
	entry := textLine
	if l.json {
		entry = jsonLine
	}
	line := entry(r.Time, r.Level.String(), components[l.component].name, r.Message, attrs.String())
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := io.WriteString(l.w, line)
	l.flush()
	return err
}

func textLine(at time.Time, level, logger, message, attrs string) string {
	return fmt.Sprintf("[%s] %s %s%s (%s)\n", at.Format("2006-01-02 15:04:05,000"), level, replaceUnsafe(message, inIndentedLines), attrs, logger)
}

func (l *handler) format(a slog.Attr) string {
	if l.json {
		return jsonAttr(a)
	}
	escape := inOneLine
	if a.Key == "stack" {
		escape = inIndentedLines
	}
	return " " + a.Key + "=" + replaceUnsafe(shorten(a.Value.String()), escape)
}

func (l *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	c := *l
	for _, a := range attrs {
		c.attrs += l.format(a)
	}
	return &c
}

func (l *handler) WithGroup(string) slog.Handler { return l }
