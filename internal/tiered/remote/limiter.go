package remote

import (
	"math"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/quota"
)

// limiter is one of the two quotas of KIP-956. Work begins while the rate is below the limit, and
// is then charged whole.
type limiter struct {
	limit  func(*config.Broker) (bytesPerSecond int64, w quota.Window)
	pauses meter.Window // in milliseconds

	mu   sync.Mutex
	rate quota.Rate
}

func copyLimit(c *config.Broker) (int64, quota.Window) {
	return c.RemoteLogManagerCopyMaxBytesPerSecond(), quota.Window{Samples: c.RemoteLogManagerCopyQuotaWindowNum(), Sample: c.RemoteLogManagerCopyQuotaWindowSize()}
}

func fetchLimit(c *config.Broker) (int64, quota.Window) {
	return c.RemoteLogManagerFetchMaxBytesPerSecond(), quota.Window{Samples: c.RemoteLogManagerFetchQuotaWindowNum(), Sample: c.RemoteLogManagerFetchQuotaWindowSize()}
}

// take charges n bytes, or returns how long they must wait.
func (l *limiter) take(o *Options, n int64) time.Duration {
	limit, w := l.limit(o.Config())
	if limit == math.MaxInt64 {
		return 0
	}
	now := o.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	pause := l.rate.Pause(now, w, float64(limit))
	if pause == 0 {
		l.rate.Add(now, w, float64(n))
	} else {
		l.pauses.Add(now, float64(pause.Milliseconds()))
	}
	return pause
}

func (l *limiter) isSet(o *Options) bool {
	limit, _ := l.limit(o.Config())
	return limit != math.MaxInt64
}

// spareShare is the part of a quota up to which background work may use it. The rest is a guess at
// what lets a consumer begin a read at any time.
const spareShare = 0.9

// takeSpare charges as many of n bytes as consumers can spare. It returns the others, and how long
// they must wait.
func (l *limiter) takeSpare(o *Options, n int64) (rest int64, pause time.Duration) {
	limit, w := l.limit(o.Config())
	if limit == math.MaxInt64 {
		return 0, 0
	}
	now, step := o.Now(), max(limit/20, 1) // even in a window of a second, a step stays below the limit
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; n > 0; n -= min(n, step) {
		if pause := l.rate.Pause(now, w, spareShare*float64(limit)); pause > 0 {
			return n, pause
		}
		l.rate.Add(now, w, float64(min(n, step)))
	}
	return 0, 0
}
