package api

// ShareFetch, versions 1 and 2 (KIP-932, 1206, 1222). A member of a share group acknowledges
// records and acquires new ones.
//
// The acknowledgements come first, because they make room within the lock limit. The request then
// tries its session's partitions, and again after each change, until it has records or an error, or
// its time is up. Records go from the file to the socket, as in Fetch.

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/share/sharing"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// shareFetch is a ShareFetch request in progress.
type shareFetch struct {
	*shareCall
	want     sharing.Fetch
	minBytes int
	deadline time.Time
	quota    account // consumer_byte_rate
	entries  []sharing.Entry
	open     []*sharePart // the partitions to acquire from, in order
}

// recordLimitMode is the acquire mode in which MaxRecords is strict.
const recordLimitMode = 1

// ShareFetch handles API 78.
func (s *Shares) ShareFetch(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrShareFetchRequest()
	if !decodeKept(r, req) {
		return nil
	}
	call, err := s.begin(r, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if err != nil {
		return failShare(r, err)
	}
	if req.IsRenewAck && req.MaxBytes|req.MinBytes|req.MaxRecords|req.MaxWaitMillis != 0 {
		return failShare(r, kerr.InvalidRequest)
	}
	c := &shareFetch{shareCall: call, deadline: r.Received.Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)}
	if err := c.enterSession(r, req); errors.Is(err, kerr.ShareSessionLimitReached) {
		if err != error(kerr.ShareSessionLimitReached) {
			c.causes.logAny(err) // only the log can say that the memory is the limit
		}
		// The wait keeps the client from retrying in a tight loop.
		return &rpc.Pending{Deadline: c.deadline, Finish: func(r *rpc.Request, _ bool) { failShare(r, err) }}
	} else if err != nil {
		return failShare(r, err)
	}
	if !r.Reserve(rpc.Decoded, len(c.entries)*sharing.PerEntry) {
		return nil
	}
	c.want = sharing.Fetch{Settings: c.settings, MaxBytes: min(int(req.MaxBytes), s.Broker.Limits.FetchMaxBytes), MinOneBatch: true}
	c.want.Demand = delivery.Demand{
		Member: c.member.ID, MaxRecords: int64(req.MaxRecords), BatchSize: int64(req.BatchSize), Exact: req.ShareAcquireMode == recordLimitMode,
	}
	q := s.Broker.Quotas
	c.quota = q.account(quota.Fetch, r)
	if c.quota.limit > 0 {
		c.want.MaxBytes = int(min(float64(c.want.MaxBytes), max(1, q.opts.Window.Burst(c.quota.limit))))
	}
	c.minBytes = min(int(req.MinBytes), c.want.MaxBytes)
	return c.acknowledge(r, req.IsRenewAck, c.fetch)
}

// enterSession collects the acknowledgements, and opens or continues the member's session.
func (c *shareFetch) enterSession(r *rpc.Request, req *kmsg.ShareFetchRequest) (err error) {
	var add, forget []kafka.TopicIDPartition
	for _, t := range req.Topics {
		for _, asked := range t.Partitions {
			add = append(add, kafka.TopicIDPartition{TopicID: t.TopicID, Partition: asked.Partition})
			for _, b := range asked.AcknowledgementBatches {
				p := c.part(t.TopicID, asked.Partition)
				p.acks = append(p.acks, delivery.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, partition := range t.Partitions {
			forget = append(forget, kafka.TopicIDPartition{TopicID: t.TopicID, Partition: partition})
		}
	}
	if c.epoch != sharing.OpenEpoch {
		c.entries, err = c.Set.Continue(c.member, c.epoch, add, forget)
		return err
	}
	if len(c.parts) > 0 {
		return kerr.InvalidRequest // a new session has nothing to acknowledge
	}
	set, conn := c.Set, r.Conn.ID
	if err := set.Open(c.member, conn); err != nil {
		return err
	}
	r.Conn.OnClose = func() { set.Disconnected(conn) }
	c.entries, err = set.Continue(c.member, c.epoch, add, nil)
	unknown := func(e sharing.Entry) bool { return c.Broker.Image().TopicByID(e.TopicID) == nil }
	if c.Broker.Authorize != nil && slices.ContainsFunc(c.entries, unknown) {
		// As in Kafka, which can't authorize a topic without its name.
		return kerr.UnknownServerError.With("the share session has a topic id that doesn't exist")
	}
	return err
}

// fetch finds the session's partitions, and makes the first attempt.
func (c *shareFetch) fetch(r *rpc.Request) *rpc.Pending {
	if c.want.MaxRecords <= 0 || c.want.MaxBytes <= 0 {
		return c.respond(r)
	}
	for _, e := range c.entries {
		p := c.part(e.TopicID, e.Partition)
		p.fetchErr.code = c.readable(r, p)
		if e.Seen && p.fetchErr.code == kerr.UnknownTopicID.Code {
			p.fetchErr.code = kerr.UnknownTopicOrPartition.Code // Kafka knows the name from the session
		}
		if p.fetchErr.code == 0 {
			var err error
			if p.from, err = c.Set.Load(c.member.Group, p.TopicIDPartition); err == nil {
				c.open = append(c.open, p)
			}
			p.fetchErr = c.withText(p, err)
		}
		p.listed = p.listed || e.New || p.fetchErr.code != 0
	}
	return c.attempt(r, len(c.open) == 0)
}

// attempt responds if there is something to report or if this is the last attempt.
func (c *shareFetch) attempt(r *rpc.Request, last bool) *rpc.Pending {
	// A client that is already above its quota acquires nothing. Otherwise each new connection
	// would get another burst, and the pauses would grow until they outlast the locks.
	if c.Broker.Quotas.add(c.quota, 0) > 0 {
		return c.respond(r)
	}
	last = last || !r.Now.Before(c.deadline)
	c.dropStalled()
	pending := &rpc.Pending{Deadline: c.deadline}
	for _, p := range c.open {
		p.from.Wait(pending)
	}
	forget := func() {
		for _, p := range c.open {
			p.from.Forget(pending)
		}
	}
	if found := (last || c.hasMinBytes()) && c.acquire(); found || last {
		forget()
		return c.respond(r)
	}
	pending.Abandon = forget
	pending.Resume = func(r *rpc.Request, expired bool) *rpc.Pending {
		forget()
		return c.attempt(r, c.dropForbidden(r) || expired)
	}
	return pending
}

// dropForbidden fails the partitions that the client may no longer read, and reports whether there
// were any.
func (c *shareFetch) dropForbidden(r *rpc.Request) bool {
	before := len(c.open)
	c.open = slices.DeleteFunc(c.open, func(p *sharePart) bool {
		err := c.Broker.Authorize.topic(r, kmsg.ACLOperationRead, p.from.Replica().Partition().Topic)
		if err != nil {
			p.listed, p.fetchErr.code = true, kerr.Code(err)
		}
		return err != nil
	})
	return len(c.open) < before
}

// dropStalled fails the partitions whose read would hang. As in Fetch, this error doesn't end the
// wait, or the consumer would spin.
func (c *shareFetch) dropStalled() {
	c.open = slices.DeleteFunc(c.open, func(p *sharePart) bool {
		leads, _ := p.from.Replica().LeadsSince() // otherwise the client must learn the new leader
		refused := leads && refusesReads(p.from.Replica(), replica.Reader{Follower: kafka.NoBroker})
		if refused {
			p.listed, p.fetchErr.code = true, kerr.KafkaStorageError.Code
		}
		return refused
	})
}

func (c *shareFetch) hasMinBytes() bool {
	total := 0
	return c.minBytes <= 1 || slices.ContainsFunc(c.open, func(p *sharePart) bool {
		n, enough := p.from.Available(&c.want)
		total += n
		return enough || total >= c.minBytes
	})
}

// acquire reports whether any partition had records or an error.
func (c *shareFetch) acquire() (found bool) {
	for _, p := range c.open {
		if c.want.MaxRecords <= 0 || c.want.MaxBytes <= 0 {
			break
		}
		if full := c.Broker.OutOfFiles; found && full != nil && full() {
			break // records hold their file until they are sent
		}
		acquired, slice, err := p.from.Acquire(&c.want)
		if err == nil && len(acquired) == 0 {
			continue
		}
		found, p.listed, p.acquired, p.fetchErr = true, true, acquired, c.withText(p, err)
		if err != nil {
			continue
		}
		source := recordsPool.Get().(*records)
		source.Slice, p.records = slice, source
		c.want.MaxBytes, c.want.MinOneBatch = c.want.MaxBytes-slice.Len(), false
		for _, b := range acquired {
			c.want.MaxRecords -= b.Last - b.First + 1
		}
	}
	return found
}
