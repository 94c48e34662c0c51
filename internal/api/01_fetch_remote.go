package api

// A fetch below the local start begins a download. If it has nothing else to send, it waits for
// remote.fetch.max.wait.ms. A download that takes longer is kept for the next fetch.

import (
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// maxRemoteBytes limits the remote records of one response, apart from its first batch. They stay
// in memory or in a scratch file until the client has read them.
const maxRemoteBytes = 8 << 20

// remoteReads sums up the remote partitions in one pass over a fetch.
type remoteReads struct {
	waits []*replica.Wait
	bytes int // in the response, or on their way
}

// RemoteTimeouts counts the requests that remote storage didn't answer in time.
type RemoteTimeouts struct{ Fetches, ListOffsets atomic.Int64 }

// download returns replica.ReadRequest.Download for a partition.
func (c *fetchCall) download(p *SessionPartition) int {
	if c.remote.bytes > 0 && c.remote.bytes >= min(c.maxSize, maxRemoteBytes) {
		return replica.NoDownload
	}
	return max(1, min(int(p.MaxBytes), c.maxSize, maxRemoteBytes/2))
}

// awaitsRemote reports whether the response needs the downloads that are under way.
func (c *fetchCall) awaitsRemote() bool {
	return len(c.remote.waits) > 0 && !c.urgent && c.size < max(c.minSize, 1)
}

func (c *fetchCall) waitRemote(deadline time.Time, quiet bool) *rpc.Pending {
	c.forget()
	return afterRemote(c.remote.waits, deadline, func(r *rpc.Request, expired bool) *rpc.Pending {
		c.reader.ProgressRecorded = true
		c.look(r, r.Now, quiet)
		if expired {
			c.broker.RemoteTimeouts.Fetches.Add(1)
		} else if c.awaitsRemote() {
			return c.waitRemote(deadline, quiet)
		}
		return c.end(r)
	})
}

// afterRemote resumes a request when all its waits are over, or at the deadline.
func afterRemote(waits []*replica.Wait, deadline time.Time, resume func(r *rpc.Request, expired bool) *rpc.Pending) *rpc.Pending {
	p := &rpc.Pending{Deadline: deadline, Resume: func(r *rpc.Request, expired bool) *rpc.Pending {
		return resume(r, expired || !r.Now.Before(deadline))
	}}
	var left atomic.Int64
	left.Store(int64(len(waits)))
	over := func() {
		if left.Add(-1) == 0 {
			p.Complete()
		}
	}
	for _, w := range waits {
		w.Then(over)
	}
	return p
}
