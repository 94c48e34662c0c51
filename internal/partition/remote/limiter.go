package remote

import (
	"math"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/transport/meter"
)

// limiter is one of the two quotas of KIP-956. Work begins while the rate is below the limit, and
// is then charged whole.
type limiter struct {
	limit  func(*config.Broker) (bytesPerSecond int64, samples, seconds int)
	pauses meter.Window // in milliseconds

	mu   sync.Mutex
	rate quota.Rate
}

func copyLimit(c *config.Broker) (int64, int, int) {
	return c.RemoteLogManagerCopyMaxBytesPerSecond(), c.RemoteLogManagerCopyQuotaWindowNum(), c.RemoteLogManagerCopyQuotaWindowSizeSeconds()
}

func fetchLimit(c *config.Broker) (int64, int, int) {
	return c.RemoteLogManagerFetchMaxBytesPerSecond(), c.RemoteLogManagerFetchQuotaWindowNum(), c.RemoteLogManagerFetchQuotaWindowSizeSeconds()
}

// take charges n bytes, or returns how long they must wait.
func (l *limiter) take(o *Options, n int64) time.Duration {
	limit, samples, seconds := l.limit(o.Config())
	if limit == math.MaxInt64 {
		return 0
	}
	now, w := o.Now(), quota.Window{Samples: samples, Sample: time.Duration(seconds) * time.Second}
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
