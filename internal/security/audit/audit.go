// Package audit logs the authorizer's decisions. It has no goroutines.
package audit

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/highwater/highwater/internal/security/auth"
)

// Log writes decisions to a logger. Any goroutine may use it.
type Log struct {
	Logger *slog.Logger

	mu         sync.Mutex    // guards the fields below
	denials    *rate.Limiter // nil before the first
	suppressed int           // since the last denial that was logged
}

// denialsPerSecond keeps a client that retries in a loop from filling the disk. It is a guess.
const denialsPerSecond = 20

const levelTrace = slog.LevelDebug - 4

// Level returns the level at which a decision is logged. The levels are Kafka's.
func Level(allowed, quiet bool) slog.Level {
	switch {
	case allowed:
		return slog.LevelDebug
	case quiet:
		return levelTrace
	}
	return slog.LevelInfo
}

// Write logs a decision. Names are quoted and shortened, because clients choose them.
func (l *Log) Write(now time.Time, c auth.Client, a auth.Action, d auth.Decision) {
	level, suppressed := Level(d.Allowed, a.Quiet), 0
	if level == slog.LevelInfo {
		var ok bool
		if suppressed, ok = l.admit(now); !ok {
			return
		}
	}
	message, name := "denied operation", any(Quoted(a.Name))
	if d.Allowed {
		message = "allowed operation"
	}
	if a.AnyName {
		name = "any"
	}
	attrs := []any{
		"principal", Quoted(c.Principal), "host", c.Host, "operation", auth.OperationName(a.Operation),
		"resourceType", a.Type.String(), "resource", name, "reason", Quoted(d.Reason),
	}
	if x := d.ACL; x != nil {
		attrs = append(attrs, "acl", Quoted(fmt.Sprintf("%v %s on %v %s for %s from %s", kmsg.ACLPermissionType(x.Permission),
			auth.OperationName(kmsg.ACLOperation(x.Operation)), kmsg.ACLResourcePatternType(x.PatternType), x.ResourceName, x.Principal, x.Host)))
	}
	if suppressed > 0 {
		attrs = append(attrs, "suppressed", suppressed)
	}
	l.Logger.Log(context.Background(), level, message, attrs...)
}

// Quoted is a value for a log that a client has chosen. It has at most 500 characters there, and
// can't forge an entry.
type Quoted string

func (q Quoted) String() string { return fmt.Sprintf("%.500q", string(q)) }

// Unquoted returns the value for a log in JSON, which adds its own quotes.
func (q Quoted) Unquoted() string { return fmt.Sprintf("%.500s", string(q)) }

// admit reports whether a denial may be logged, and how many were suppressed before it.
func (l *Log) admit(now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.denials == nil {
		l.denials = rate.NewLimiter(denialsPerSecond, denialsPerSecond)
	}
	if allowed := l.denials.AllowN(now, 1); !allowed {
		l.suppressed++
		return 0, false
	}
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}
