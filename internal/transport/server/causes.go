package server

import (
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// causeLog logs why requests failed. Clients retry for as long as a fault lasts, so each API and
// code gets one line per causePause. One fault then neither fills the disk nor hides another kind.
type causeLog struct {
	mu    sync.Mutex
	kinds map[causeKind]causeCount
}

type causeKind struct{ key, code int16 }

type causeCount struct {
	logged     time.Time
	suppressed int // since then
}

const causePause = 10 * time.Second // a guess

func (l *causeLog) say(log *slog.Logger, client netip.AddrPort, key int16, cause error) {
	if suppressed, ok := l.admit(causeKind{key, kerr.Code(cause)}); ok {
		log.Warn("could not serve a request", "api", kmsg.NameForKey(key), "address", client.String(), "error", cause, "suppressed", suppressed)
	}
}

func (l *causeLog) admit(kind causeKind) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.kinds == nil {
		l.kinds = map[causeKind]causeCount{}
	}
	last := l.kinds[kind]
	if time.Since(last.logged) < causePause {
		l.kinds[kind] = causeCount{last.logged, last.suppressed + 1}
		return 0, false
	}
	l.kinds[kind] = causeCount{logged: time.Now()}
	return last.suppressed, true
}
