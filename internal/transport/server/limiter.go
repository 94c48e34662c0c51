package server

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// limiter writes at most ten log lines per second. It is used for messages that peers can trigger,
// to prevent a hostile peer from filling the disk with log output. It counts the suppressed lines
// and adds their number to the next line.
type limiter struct {
	log *slog.Logger

	mu     sync.Mutex // guards the fields below
	second int64
	lines  int
	missed int
}

const linesPerSecond = 10

func newLimiter(log *slog.Logger) *limiter { return &limiter{log: log} }

func (l *limiter) say(level slog.Level, message string, attrs ...any) {
	if !l.log.Enabled(context.Background(), level) {
		return
	}
	l.mu.Lock()
	if now := time.Now().Unix(); now != l.second {
		l.second, l.lines = now, 0
	}
	l.lines++
	if l.lines > linesPerSecond {
		l.missed++
		l.mu.Unlock()
		return
	}
	missed := l.missed
	l.missed = 0
	l.mu.Unlock()
	if missed > 0 {
		attrs = append(attrs, "suppressed", missed)
	}
	l.log.Log(context.Background(), level, message, attrs...)
}
