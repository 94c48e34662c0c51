package console

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
)

// maxPartitionsRead is how many partitions all readings in progress may hold together. Each takes
// about a kilobyte. A larger cluster is read by one page at a time.
const maxPartitionsRead = 50_000

// wholeReadings bounds the memory of the pages that read all topics, and lets them share their
// work.
type wholeReadings struct {
	room    *semaphore.Weighted
	flights singleflight.Group
}

func newWholeReadings() *wholeReadings {
	return &wholeReadings{room: semaphore.NewWeighted(maxPartitionsRead)}
}

// enter waits until a reading of so many partitions fits.
func (w *wholeReadings) enter(ctx context.Context, partitions int) (leave func(), err error) {
	weight := int64(min(partitions, maxPartitionsRead))
	if err := w.room.Acquire(ctx, weight); err != nil {
		return nil, fmt.Errorf("other pages are still reading this large cluster: %w", err)
	}
	return func() { w.room.Release(weight) }, nil
}

// share returns the overview that another page of the session is reading, or calls read. Sessions
// never share, because ACLs and passwords differ. Nor are errors shared: they may only mean that
// the other page was closed.
func (w *wholeReadings) share(ctx context.Context, session string, read func() (*overview, error)) (*overview, error) {
	for {
		own := false
		result, err, _ := w.flights.Do(session, func() (any, error) {
			own = true
			o, err := read()
			if ctx.Err() != nil { // all brokers would seem silent
				return nil, ctx.Err()
			}
			return o, err
		})
		if err == nil {
			return result.(*overview), nil
		} else if own {
			return nil, err
		}
	}
}

// forget keeps pages from joining a reading that began before the session's last change.
func (w *wholeReadings) forget(session string) { w.flights.Forget(session) }

// inStep shortens a pause, so that all pages with that pause read at the same moments.
func inStep(now time.Time, pause time.Duration) time.Duration {
	return now.Truncate(pause).Add(pause).Sub(now)
}

// enterWhole waits until there is room to read all topics.
func (k *connection) enterWhole() (leave func(), err error) {
	return k.whole.enter(k.Admin.Context, k.target.partitions)
}
