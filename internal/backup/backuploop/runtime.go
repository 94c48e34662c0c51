package backuploop

import (
	"context"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/backup"
)

type runtime struct{ ctx context.Context }

// NewRuntime returns the real clock and real goroutines. The end of ctx ends every Sleep.
func NewRuntime(ctx context.Context) backup.Runtime { return runtime{ctx} }

func (runtime) Now() time.Time { return time.Now() }

func (r runtime) Sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

func (runtime) Go(f func()) (wait func()) {
	var running sync.WaitGroup
	running.Go(f)
	return running.Wait
}
