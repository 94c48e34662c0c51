package meter

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
)

// Usages counts requests by their version and by the client's software.
type Usages struct {
	mu     sync.Mutex
	counts map[Usage]int64
	// unusedSince has, for each version without its software, the first Expire after its last use.
	unusedSince map[Usage]time.Time
}

// Usage is a version of an API. The software is empty if it is unknown.
type Usage struct {
	API                       string
	Version                   int16
	Software, SoftwareVersion string
}

// UsageCount is the number of requests of a Usage.
type UsageCount struct {
	Usage
	Count int64
}

// maxUsages is the number of counters beyond which new software counts as unknown, because clients
// choose these names. The value is a guess.
const maxUsages = 256

// Add counts one request. A version far from all real ones counts as -1.
func (s *Usages) Add(u Usage) {
	if u.Version < 0 || u.Version >= versions {
		u.Version = -1
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts, s.unusedSince = map[Usage]int64{}, map[Usage]time.Time{}
	}
	if len(s.counts) >= maxUsages && s.counts[u] == 0 {
		u.Software, u.SoftwareVersion = "", ""
	}
	s.counts[u]++
	delete(s.unusedSince, Usage{API: u.API, Version: u.Version})
}

// Expire drops the versions that no client uses any more. All counters of a version go together,
// because their sum is a counter too, and must not fall.
func (s *Usages) Expire(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	expired := func(_ Usage, since time.Time) bool { return now.Sub(since) >= activity.Retention }
	for _, u := range slices.SortedFunc(maps.Keys(s.counts), compareUsages) {
		version := Usage{API: u.API, Version: u.Version}
		if since, ok := s.unusedSince[version]; !ok {
			s.unusedSince[version] = now
		} else if expired(version, since) {
			delete(s.counts, u)
		}
	}
	maps.DeleteFunc(s.unusedSince, expired)
}

// Counts returns the counters, sorted.
func (s *Usages) Counts() (all []UsageCount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, u := range slices.SortedFunc(maps.Keys(s.counts), compareUsages) {
		all = append(all, UsageCount{u, s.counts[u]})
	}
	return all
}

func compareUsages(a, b Usage) int {
	return cmp.Or(cmp.Compare(a.API, b.API), cmp.Compare(a.Version, b.Version),
		cmp.Compare(a.Software, b.Software), cmp.Compare(a.SoftwareVersion, b.SoftwareVersion))
}
