package server

import (
	"context"
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"
)

// limiter writes ten log lines at once, and then ten per second. It is used for messages that peers
// can trigger, to prevent a hostile peer from filling the disk with log output. It counts the
// suppressed lines and adds their number to the next line.
type limiter struct {
	log    *slog.Logger
	lines  *rate.Limiter
	missed atomic.Int64
}

const linesPerSecond = 10

func newLimiter(log *slog.Logger) *limiter {
	return &limiter{log: log, lines: rate.NewLimiter(linesPerSecond, linesPerSecond)}
}

func (l *limiter) say(level slog.Level, message string, attrs ...any) {
	if !l.log.Enabled(context.Background(), level) {
		return
	}
	if allowed := l.lines.Allow(); !allowed {
		l.missed.Add(1)
		return
	}
	if missed := l.missed.Swap(0); missed > 0 {
		attrs = append(attrs, "suppressed", missed)
	}
	l.log.Log(context.Background(), level, message, attrs...)
}
