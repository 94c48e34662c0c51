package console

import (
	"sync"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// All searches of a node together keep to these limits, which are guesses.
const (
	searchTimePerByte = 20 * time.Nanosecond // 50 MB of unpacked records a second
	searchSlowdown    = 4                    // they work for a quarter of the time
	// longestSearchStep keeps a broker that hangs from holding up the searches of other topics.
	longestSearchStep = 500 * time.Millisecond
)

// searchPace spaces out the fetches of searches. A busy machine or disk makes a fetch take longer,
// and so the pause after it.
type searchPace struct {
	mu   sync.Mutex
	free time.Time // when the work so far is paid for
}

// charge notes a step, and returns how long its search must pause.
func (p *searchPace) charge(began, now time.Time, bytes int64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.free.Before(began) {
		p.free = began
	}
	p.free = p.free.Add(max(searchSlowdown*min(now.Sub(began), longestSearchStep), duration.Of(bytes, searchTimePerByte)))
	return p.free.Sub(now)
}
