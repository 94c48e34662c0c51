package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

const (
	// consumerGroup is the group that all consumers join.
	consumerGroup = "c"
	// consumerSession is group.consumer.session.timeout.ms in properties.
	consumerSession = 3 * time.Second
)

// consumer is a consumer with the protocol of KIP-848. The check is:
//
//	G4: a consumer gets a partition only when the owner before it has given it up, or its session
//	    is over
//	G6: when faults end, each partition gets an owner, and members of the other group commit offsets
type consumer struct {
	app

	member string
	epoch  int32
	owned  []int32 // in ascending order
	// heard is the send time of the last heartbeat that the coordinator has responded to.
	heard time.Time
	// graceEnd is the time at which the check applies again. A heartbeat without a response may
	// still arrive late, in which case it reports partitions that the consumer no longer owns.
	graceEnd time.Time
}

func (d *partitions) startConsumers() {
	d.owners = map[int32]*consumer{}
	if d.cfg.Members == 0 && d.cfg.TxnProducers == 0 {
		d.c.w.After(2*time.Second, func() { d.createInternal(kafka.ConsumerOffsetsTopic) })
	}
	for i := range d.cfg.Consumers {
		c := &consumer{app: d.newApp(outside + 50 + kafka.BrokerID(i))}
		c.begin()
		d.c.w.After(3*time.Second, c.step)
	}
}

// begin assigns the consumer a new member id, as after a restart of its process.
func (c *consumer) begin() {
	c.member = c.d.c.w.UUID("consumers").String()
	c.give()
}

// give releases all partitions, after which the consumer must join again.
func (c *consumer) give() {
	c.take(new(kmsg.ConsumerGroupHeartbeatResponseAssignment))
	c.epoch = 0
}

// step sends a heartbeat and schedules the next one.
func (c *consumer) step() {
	w := c.d.c.w
	r := w.Rand("consumers")
	if w.Now.After(c.d.until) {
		return
	}
	t := c.d.newest.Topic(topicName)
	n := c.d.leaderOf(kafka.ConsumerOffsetsTopic, kafka.CoordinatorPartition(consumerGroup, coordinatorPartitions))
	if n == nil || t == nil {
		w.After(200*time.Millisecond, c.step)
		return
	}
	next := func() { w.After(time.Duration(20+r.IntN(300))*time.Millisecond, c.step) }
	if r.IntN(60) == 0 && !c.d.c.calm {
		c.begin() // its process ends without leaving the group, and another one begins
	}
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = consumerGroup, c.member, c.epoch
	if c.epoch > 0 && r.IntN(60) == 0 && !c.d.c.calm {
		c.give()
		req.MemberEpoch = -1
	}
	req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 300_000, []string{topicName}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if len(c.owned) > 0 {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.ID, Partitions: slices.Clone(c.owned)})
	}
	sent, member := w.Now, c.member
	c.to(n.id).request(req, 1, 2*time.Second, func(m kmsg.Response, err error) {
		next()
		resp, _ := m.(*kmsg.ConsumerGroupHeartbeatResponse)
		if err == nil {
			w.Log("consumer %s of epoch %d owns %v, n%d answers: error %d, epoch %d", member, req.MemberEpoch, c.owned, n.id, resp.ErrorCode, resp.MemberEpoch)
		}
		switch {
		case err != nil:
			c.graceEnd = w.Now.Add(10 * time.Second)
		case resp.ErrorCode == kerr.FencedMemberEpoch.Code, resp.ErrorCode == kerr.UnknownMemberID.Code, resp.ErrorCode == kerr.GroupIDNotFound.Code:
			c.give()
		case resp.ErrorCode != 0:
			c.d.c.Stats["consumer heartbeat errors"]++
		case member == c.member && req.MemberEpoch >= 0:
			if c.d.leadsNewest(n, kafka.ConsumerOffsetsTopic, kafka.CoordinatorPartition(consumerGroup, coordinatorPartitions)) {
				c.heard = sent
			} else if req.MemberEpoch == 0 {
				// Like Kafka's, a replaced coordinator lets a member that it still knows join
				// again, because that needs no write. Its successor may have removed the member.
				c.heard = time.Time{}
			}
			c.epoch = resp.MemberEpoch
			if resp.Assignment != nil {
				c.take(resp.Assignment)
			}
		}
	})
}

// take adopts the partitions assigned by the coordinator and releases all others.
func (c *consumer) take(a *kmsg.ConsumerGroupHeartbeatResponseAssignment) {
	var now []int32
	for _, t := range a.Topics {
		now = append(now, t.Partitions...)
	}
	slices.Sort(now)
	for _, p := range c.owned {
		if !slices.Contains(now, p) && c.d.owners[p] == c {
			delete(c.d.owners, p)
		}
	}
	w := c.d.c.w
	for _, p := range now {
		if o := c.d.owners[p]; o != nil && o != c && w.Now.Before(o.heard.Add(consumerSession)) && w.Now.After(o.graceEnd) {
			w.Fail("G4", "consumer %s gets partition %d, which consumer %s still owns", c.member, p, o.member)
		}
		if c.d.owners[p] != c {
			c.d.c.Stats["partitions of consumers"]++
		}
		c.d.owners[p] = c
	}
	c.owned = now
}

// unserved returns nil if groups and transactions have made progress after healing.
func (d *partitions) unserved() *Violation {
	for id := range int32(d.cfg.Partitions) {
		if d.cfg.Consumers > 0 && d.owners[id] == nil {
			return &Violation{"G6", fmt.Sprintf("no consumer has partition %d after healing", id)}
		}
	}
	if d.cfg.MoveEvery > 0 || !d.c.operated.IsZero() {
		return nil // coordinators moved, or a partition had no leader, until the clients stopped
	}
	if d.cfg.Members > 0 && d.groups.calm == 0 {
		return &Violation{"G6", "no member has committed an offset after healing"}
	}
	if d.cfg.TxnProducers > 0 && d.txns.calm == 0 && !d.repairedLate {
		return &Violation{"T7", fmt.Sprintf("no transaction was committed after healing; the coordinators are %+v and %+v",
			d.c.stateOf(kafka.TransactionStateTopic, 0), d.c.stateOf(kafka.TransactionStateTopic, 1))}
	}
	return nil
}
