package api

// consumer_byte_rate (KIP-13, 219). A response that would exceed the quota is replaced by an empty
// one with a throttle time, and doesn't count.

import (
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// findQuota looks up a consumer's quota, and limits the response to a size that the quota can ever
// admit. Followers have no client quotas.
func (c *fetchCall) findQuota(r *rpc.Request) {
	if c.reader.Follower >= 0 {
		r.TimeQuota = nil
		return
	}
	q := c.broker.Quotas
	c.quota = q.account(quota.Fetch, r)
	if c.quota.limit > 0 {
		c.maxSize = int(min(float64(c.maxSize), max(1, q.opts.Window.Burst(c.quota.limit))))
	}
}

// admit reports whether the records that look has read may be sent, and charges them if so. It sets
// the response's throttle time.
func (c *fetchCall) admit(r *rpc.Request) bool {
	admitted := throttleTime(r) == 0
	if a := c.quota; a.limit > 0 {
		q, size := c.broker.Quotas, float64(c.size)
		now, window := q.Now(), q.opts.Window
		a.shard.mu.Lock()
		rate := a.rateLocked(now)
		// No pause makes room for a batch that is larger than the whole window. It is sent first
		// and paid for afterwards, because the consumer would otherwise be stuck forever.
		onCredit := size > window.Burst(a.limit) && rate.Pause(now, window, a.limit) == 0
		rate.Add(now, window, size)
		pause := rate.Pause(now, window, a.limit)
		admitted = admitted && (pause == 0 || onCredit)
		if !admitted {
			rate.Add(now, window, -size)
		}
		a.shard.mu.Unlock()
		r.Response.Throttle = max(r.Response.Throttle, pause)
	}
	c.resp.ThrottleTimeMs = int32(r.Response.Throttle.Milliseconds())
	return admitted
}

// chargeRest charges the bytes of a finished response that aren't records.
func (c *fetchCall) chargeRest(r *rpc.Request) {
	if c.quota.limit > 0 {
		c.broker.Quotas.add(c.quota, float64(max(0, r.Response.Len()-c.size)))
	}
}

// respondThrottled sends a response without partitions. The session remains as it was, so the next
// fetch reads the same partitions.
func (c *fetchCall) respondThrottled(r *rpc.Request) {
	c.forget()
	c.resp.Topics = c.resp.Topics[:0]
	c.session.Throttled(c.resp)
	c.count(r)
	c.resp.AppendTo(&r.Response, r.Version)
	c.put()
}
