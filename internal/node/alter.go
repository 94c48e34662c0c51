package node

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/uplink"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
)

// alters sends ISR changes to the controller.
type alters struct {
	uplink *uplink.Uplink
	queue  replica.Alters
}

const alterTimeout = 30 * time.Second

func newAlters(u *uplink.Uplink) *alters { return &alters{uplink: u} }

func (a *alters) close() { a.queue.Close() }

// add queues an ISR change that a leader proposes.
func (a *alters) add(r *replica.Replica, c *replication.ISRChange) {
	a.queue.Add(r, c)
	a.send()
}

func (a *alters) send() {
	q := a.queue.Next()
	if q == nil {
		return
	}
	a.uplink.AlterPartition(q.Topics, time.Now().Add(alterTimeout), func(resp *kmsg.AlterPartitionResponse, err error) {
		next := func() {
			a.queue.Resume()
			a.send()
		}
		if pause := q.Answered(time.Now(), resp, err); pause > 0 {
			time.AfterFunc(pause, next)
			return
		}
		next()
	})
}
