package api

// A producer can reach a new leader before that broker has applied its own election, because the
// old leader names its successor (KIP-951). A refusal would cost the producer its retry backoff,
// usually 100 ms or more. So a follower first applies the metadata that it has already received.

import (
	"time"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// leadershipWait is the longest delay of a request that reaches a follower. It is half the default
// retry backoff of most clients.
const leadershipWait = 50 * time.Millisecond

// awaitLeadership delays a request for a partition that this broker follows, until the metadata is
// up to date. It returns nil if there is no reason to wait.
func (c *produceCall) awaitLeadership(r *rpc.Request) *rpc.Pending {
	if c.broker.AfterMetadata == nil || !c.followsAny() {
		return nil
	}
	p := &rpc.Pending{
		Deadline: r.Now.Add(leadershipWait),
		Resume: func(r *rpc.Request, _ bool) *rpc.Pending {
			c.findReplicas(r)
			return c.admit(r)
		},
	}
	c.broker.AfterMetadata(p.Complete)
	if done, _ := p.Done(); done {
		c.findReplicas(r) // metadata may have been applied since the first lookup
		return nil
	}
	c.keepRecords(r)
	return p
}

// followsAny reports whether the request names a replica of this broker that doesn't lead.
func (c *produceCall) followsAny() bool {
	for i := range c.parts {
		if rep := c.parts[i].replica; rep != nil {
			if leads, _ := rep.Leads(); !leads {
				return true
			}
		}
	}
	return false
}
