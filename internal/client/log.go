package client

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Log writes log lines in log4j's format. Like Kafka's tools, its users only log
// WARN and above.
type Log struct {
	mu sync.Mutex
	w  io.Writer // guarded by mu
}

// NewLog returns a log that writes to w.
func NewLog(w io.Writer) *Log { return &Log{w: w} }

// Line writes one log entry. more contains additional lines, such as an exception.
func (l *Log) Line(level, logger, text string, more ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := fmt.Sprintf("[%s] %s %s (%s)\n", time.Now().Format("2006-01-02 15:04:05,000"), level, text, logger)
	for _, m := range more {
		s += m + "\n"
	}
	// If writing to the log fails, there is nowhere else to report it.
	_, _ = io.WriteString(l.w, s)
}
