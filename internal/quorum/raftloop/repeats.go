package raftloop

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/quorum/raft"
)

// repeatAfter is the minimum interval at which the same warning from raft is repeated. A
// misconfigured node can cause the same error with each request, up to 150 times a second.
const repeatAfter = time.Minute

// repeats remembers when each warning was logged.
type repeats map[string]time.Time

// first reports whether to log a warning because it has not been logged within repeatAfter.
func (r *repeats) first(now time.Time, n raft.Note) bool {
	key := n.Text + fmt.Sprint(n.Args...)
	if at, known := (*r)[key]; known && now.Sub(at) < repeatAfter {
		return false
	}
	// forget all because warnings containing offsets are never repeated
	if *r == nil || len(*r) >= 100 {
		*r = make(repeats)
	}
	(*r)[key] = now
	return true
}
