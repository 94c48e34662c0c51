package server

import (
	"cmp"
	"hash/maphash"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/time/rate"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/security/audit"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// refusalLog implements rpc.Refusals. Each client id, topic and error gets one line per causePause,
// so that one stubborn client doesn't hide the others. All together get linesPerSecond.
type refusalLog struct {
	log   *slog.Logger
	seed  maphash.Seed
	lines *rate.Limiter

	mu    sync.Mutex
	kinds map[uint64]causeCount // by hash, because the names may be long
}

type refusalKind struct {
	client, subject string
	key, code       int16
}

// maxRefusalKinds is ten times what can be logged in a causePause. Then all are forgotten.
const maxRefusalKinds = 1000

func newRefusalLog(log *slog.Logger) *refusalLog {
	return &refusalLog{log: log, seed: maphash.MakeSeed(), lines: rate.NewLimiter(linesPerSecond, linesPerSecond), kinds: map[uint64]causeCount{}}
}

func (l *refusalLog) Log(r *rpc.Request, x rpc.Refusal) {
	suppressed, ok := l.admit(time.Now(), refusalKind{r.ClientID, cmp.Or(x.Topic, x.TransactionalID), r.Key, kerr.Code(x.Cause)})
	if !ok {
		return
	}
	attrs := []any{"topic", audit.Quoted(x.Topic)}
	if x.Partition >= 0 {
		attrs = []any{"partition", audit.Quoted(x.Topic + "-" + strconv.Itoa(int(x.Partition)))}
	}
	var message string
	switch {
	case r.Key == produceKey:
		message, attrs = "refused records", append(attrs, "acks", x.Acks)
	case x.TransactionalID != "":
		message, attrs = "refused a transactional producer", []any{"transactionalId", audit.Quoted(x.TransactionalID), "api", kmsg.NameForKey(r.Key)}
	default:
		message, attrs = "refused a change", append(attrs, "api", kmsg.NameForKey(r.Key))
	}
	attrs = append(attrs, "error", audit.Quoted(x.Cause.Error()))
	if x.Detail != "" {
		attrs = append(attrs, "detail", audit.Quoted(x.Detail))
	}
	l.log.Info(message, append(attrs, "principal", audit.Quoted(r.Conn.Principal), "address", audit.Quoted(r.Conn.Remote.Addr().Unmap().String()),
		"client", audit.Quoted(r.ClientID), "suppressed", suppressed)...)
}

func (l *refusalLog) admit(now time.Time, kind refusalKind) (suppressed int, ok bool) {
	key := maphash.Comparable(l.seed, kind)
	l.mu.Lock()
	defer l.mu.Unlock()
	last, known := l.kinds[key]
	admitted := now.Sub(last.logged) >= causePause && l.lines.AllowN(now, 1)
	if !admitted {
		if known {
			l.kinds[key] = causeCount{last.logged, last.suppressed + 1}
		}
		return 0, false
	}
	if len(l.kinds) >= maxRefusalKinds {
		clear(l.kinds)
	}
	l.kinds[key] = causeCount{logged: now}
	return last.suppressed, true
}
