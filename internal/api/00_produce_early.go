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
func (b *Broker) awaitLeadership(r *rpc.Request, c *produceCall) *rpc.Pending {
	if b.AfterMetadata == nil || !b.followsAny(r, c) {
		return nil
	}
	p := &rpc.Pending{
		Deadline: r.Now.Add(leadershipWait),
		Resume:   func(r *rpc.Request, _ bool) *rpc.Pending { return b.admit(r, c) },
	}
	b.AfterMetadata(p.Complete)
	if done, _ := p.Done(); done {
		return nil
	}
	if !c.keepBody(r) {
		return nil
	}
	return p
}

// followsAny reports whether the request names a replica of this broker that doesn't lead.
func (b *Broker) followsAny(r *rpc.Request, c *produceCall) bool {
	for i := range c.Topics {
		t := &c.Topics[i]
		for j := range t.Partitions {
			if rep, err := b.findReplica(r, t, &t.Partitions[j]); err == nil {
				if leads, _ := rep.Leads(); !leads {
					return true
				}
			}
		}
	}
	return false
}
