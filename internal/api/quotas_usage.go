package api

import (
	"strings"
	"time"

	"github.com/highwater/highwater/internal/quota"
)

// QuotaUsage describes a group of clients that has a quota.
type QuotaUsage struct {
	quota.Group
	PerSecond float64       // over the quota window, in the quota's unit
	Throttle  time.Duration // the pause that the next request would get
	Tokens    float64       // only for mutations
}

// namedRate is the rate of a group. The group is zero if its names are too long to keep.
type namedRate struct {
	quota.Rate
	group quota.Group
	limit float64
}

// namedBucket limits the mutations of a group. Its rate is only for metrics.
type namedBucket struct {
	quota.Bucket
	rate namedRate
}

const longestQuotaNames = 256

// rateLocked returns the account's rate. The caller holds the shard's lock.
func (a account) rateLocked(now time.Time) *quota.Rate {
	r := a.shard.rates.Use(now, a.key, groupsPerShard)
	r.name(a)
	return &r.Rate
}

// name notes the group and the limit of an account.
func (r *namedRate) name(a account) {
	if g := a.group; r.limit == 0 && len(g.User)+len(g.ClientID) <= longestQuotaNames {
		r.group = quota.Group{Kind: g.Kind, User: strings.Clone(g.User), ClientID: strings.Clone(g.ClientID)}
	}
	r.limit = a.limit
}

// Usage returns the groups that have used their quota within the last hour.
func (q *Quotas) Usage() (all []QuotaUsage) {
	now, window := q.Now(), q.opts.Window
	for i := range q.shards {
		s := &q.shards[i]
		s.mu.Lock()
		for r := range s.rates.Values(now) {
			if r.group.User != "" || r.group.ClientID != "" {
				all = append(all, QuotaUsage{r.group, r.PerSecond(now, window), r.Pause(now, window, r.limit), 0})
			}
		}
		for b := range s.buckets.Values(now) {
			if g := b.rate.group; g.User != "" || g.ClientID != "" {
				bucket := b.Bucket // a copy, so that a scrape changes nothing
				debt := bucket.Take(now, q.opts.MutationWindow, b.rate.limit, 0)
				all = append(all, QuotaUsage{g, b.rate.PerSecond(now, q.opts.MutationWindow), debt, bucket.Tokens()})
			}
		}
		s.mu.Unlock()
	}
	return all
}
