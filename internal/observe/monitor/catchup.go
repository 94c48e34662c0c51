package monitor

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// catchUpParameter makes /readyz wait for the broker's replicas, for at most so many seconds.
const catchUpParameter = "catch-up-seconds"

// catchUp delays the readiness of a broker that has returned, until it is in its ISRs again. A
// disruption budget only counts ready pods, so a drain would otherwise take the next broker while
// this one can't replace it.
//
// A broker that falls behind later stays ready, because it would otherwise flap under load.
type catchUp struct {
	mu    sync.Mutex
	since time.Time // the first probe that found the broker serving; zero while it doesn't serve
	done  bool      // it has been in all of its ISRs since then
}

// ready answers /readyz.
func (m *Monitor) ready(ctx context.Context, query url.Values) (any, bool, error) {
	var limit time.Duration
	if query.Has(catchUpParameter) {
		seconds, err := strconv.ParseInt(query.Get(catchUpParameter), 10, 64)
		if err != nil || seconds < 0 {
			return nil, false, fmt.Errorf("%s must be a number of seconds, such as 1800", catchUpParameter)
		}
		limit = duration.Of(seconds, time.Second)
	}
	return check(func() string {
		if problem := m.readiness(); problem != "" {
			m.catchUp.reset()
			return problem
		}
		if limit == 0 || !m.static.IsBroker {
			return ""
		}
		return m.catchUp.problem(time.Now(), limit, m.node.Image(), m.id)
	})(ctx, query)
}

func (c *catchUp) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.since, c.done = time.Time{}, false
}

// problem returns why a serving broker isn't ready yet, or "".
func (c *catchUp) problem(now time.Time, limit time.Duration, image *metadata.Image, id kafka.BrokerID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		c.since = now
	}
	left := limit - now.Sub(c.since)
	if c.done || left <= 0 {
		return ""
	}
	behind, leaderless := replicasOutOfSync(image)
	c.done = behind[id]+leaderless[id] == 0
	// After a cold start, every broker can be behind somewhere. Clients must still find one.
	if behind[id] == 0 || !anyBrokerInSync(image, behind) {
		return ""
	}
	return fmt.Sprintf("replicas that are catching up: %d; the broker counts as ready in %v at the latest", behind[id], left.Round(time.Second))
}

// replicasOutOfSync counts each broker's replicas that are not in sync, except those that a
// reassignment adds. Those without a leader are counted apart, because they can't catch up yet.
func replicasOutOfSync(image *metadata.Image) (behind, leaderless map[kafka.BrokerID]int) {
	behind, leaderless = map[kafka.BrokerID]int{}, map[kafka.BrokerID]int{}
	for t := range image.Topics() {
		for _, p := range t.Partitions() {
			if len(p.ISR) == len(p.Replicas) {
				continue
			}
			count := behind
			if p.Leader == kafka.NoBroker {
				count = leaderless
			}
			for _, id := range p.Replicas {
				if !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id) {
					count[id]++
				}
			}
		}
	}
	return behind, leaderless
}

// anyBrokerInSync reports whether some broker serves clients and has nothing to catch up with.
func anyBrokerInSync(image *metadata.Image, behind map[kafka.BrokerID]int) bool {
	for b := range image.Brokers() {
		if !b.Fenced && !b.ShuttingDown && behind[b.ID] == 0 {
			return true
		}
	}
	return false
}
