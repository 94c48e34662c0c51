package client

// A share group counts each acquisition as a delivery, and drops a record at its delivery limit. So
// a tool that acquires records and ends without them destroys them after a few runs. franz-go's
// share consumer fetches ahead, always asks for the same number, and discards what arrives while it
// closes. This one keeps three rules instead:
//
//  1. A fetch only starts while Poll waits.
//  2. All fetches together ask for no more than the Allowance.
//  3. Poll reports a timeout, a signal or an error only when no fetch is in flight, and it has
//     returned all records.

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/duration"
)

// The values are guesses.
const (
	// sharePatience is how long a response may take, on top of a fetch's wait.
	sharePatience = 10 * time.Second
	// longestShareWait limits fetch.max.wait.ms, because a signal waits for the fetch.
	longestShareWait = 5 * time.Second
	// scarceShareWait replaces it if the allowance is too small for all brokers, which take turns.
	scarceShareWait = 100 * time.Millisecond
)

// shareBackoff has the defaults of retry.backoff.ms and retry.backoff.max.ms.
var shareBackoff = backoff.Backoff{First: 100 * time.Millisecond, Max: time.Second}

// ShareConsumer reads one topic as a member of a share group. Only one goroutine may use it.
type ShareConsumer struct {
	Config *clientconf.Config

	client    *kgo.Client
	hook      *connectionHook
	member    *shareMember
	allowance *Allowance

	// life ends all requests. Each has a goroutine, which sends the handling of its response to
	// answers. So only the caller's goroutine changes the fields below.
	life           context.Context
	abort          context.CancelFunc
	stopHeartbeats func() // also waits for them
	requests       sync.WaitGroup
	answers        chan func()

	assigned  []kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition
	leaders   map[sharePartition]int32
	lookup    leaderLookup
	byBroker  map[int32]*shareSession
	sessions  []*shareSession // the one that has waited longest for a fetch is first
	batchSize int64           // of the largest batch in the latest response
	ready     []*kgo.Record
	postponed []postponedFetch // no fetch starts until these are decoded
	refusals  map[int32]error  // by partition, since the last Flush
	failed    error
}

// leaderLookup is the state of the requests for the topic's metadata.
type leaderLookup struct {
	needed, busy bool
	notBefore    time.Time
}

// NewShareConsumer is like NewConsumer, for a member of a share group.
func NewShareConsumer(ctx context.Context, log io.Writer, props []Property, topic string, allowance *Allowance, more ...kgo.Opt) (*ShareConsumer, error) {
	const failure = "Failed to construct Kafka share consumer"
	conf, err := NewConsumerConfig(props)
	if err != nil {
		return nil, err
	}
	opts, err := conf.ConsumerOptions()
	if err != nil {
		return nil, constructionError(failure, ConfigException(err))
	}
	if conf.Get("group.id") == "" {
		return nil, constructionError(failure, Exception("InvalidGroupIdException", "You must provide a valid group.id in the consumer configuration."))
	}
	c := &ShareConsumer{
		Config: conf, hook: newHook(conf, NewLog(log)), allowance: allowance,
		answers: make(chan func()), lookup: leaderLookup{needed: true}, byBroker: map[int32]*shareSession{}, refusals: map[int32]error{},
	}
	opts = append(opts, sharedOptions(c.hook)...)
	c.failed = c.hook.firstLook(ctx, opts, []string{topic})
	if c.client, err = kgo.NewClient(append(opts, more...)...); err != nil {
		return nil, constructionError(failure, err)
	}
	c.member = &shareMember{client: c.client, group: conf.Get("group.id"), id: RandomUUID().String(), topic: topic, news: make(chan membership, 1)}
	if rack := conf.Get("client.rack"); rack != "" {
		c.member.rack = &rack
	}
	c.life, c.abort = context.WithCancel(context.Background())
	beating, stop := context.WithCancel(c.life)
	var heartbeats sync.WaitGroup
	heartbeats.Go(func() { c.member.run(beating) })
	c.stopHeartbeats = func() {
		stop()
		heartbeats.Wait()
	}
	return c, nil
}

// Poll sends the acknowledgements, and returns the next records. The caller must hand on all of
// them, and go on polling until it gets an error or has used up the allowance. The error is
// ErrTimeout if no record arrives within timeout (0 means no limit), that of ctx, or the one that
// the Java client's poll throws.
func (c *ShareConsumer) Poll(ctx context.Context, timeout time.Duration) ([]*kgo.Record, error) {
	began := time.Now()
	ticker := time.NewTicker(shareBackoff.First) // for retries, and for the timeout
	defer ticker.Stop()
	for len(c.ready) == 0 {
		if len(c.postponed) > 0 {
			c.sendAcks()
			c.decodePostponed()
			continue
		}
		c.failed = cmp.Or(c.failed, c.hook.refusal())
		end, wait := cmp.Or(c.failed, ctx.Err()), longestShareWait
		if timeout > 0 {
			wait = min(wait, timeout-time.Since(began))
		}
		if end == nil && wait <= 0 {
			end = ErrTimeout
		}
		if end == nil {
			c.findLeaders()
			c.startFetches(wait)
		}
		if busy := c.sendAcks(); !busy && end != nil {
			return nil, end
		}
		var signal <-chan struct{}
		if end == nil {
			signal = ctx.Done()
		}
		var turn <-chan int64
		if end == nil && c.nextToFetch() >= 0 {
			turn = c.allowance.free
		}
		select {
		case free := <-turn:
			c.fetch(free, wait)
		case handle := <-c.answers:
			handle()
		case m := <-c.member.news:
			c.assigned, c.failed = m.assigned, cmp.Or(c.failed, m.err)
			c.distribute()
		case <-ticker.C:
		case <-signal:
		}
	}
	records := c.ready
	c.ready = nil
	return records, nil
}

// Ack acknowledges a record that Poll has returned. The next Poll, Flush or Close sends that.
func (c *ShareConsumer) Ack(r *kgo.Record, kind kgo.AckStatus) {
	a := r.Context.(*acquisition)
	a.session.acks.add(a.from, r.Offset, r.Offset, kind)
}

// Flush sends the acknowledgements, and returns the errors since the last Flush by partition.
func (c *ShareConsumer) Flush() (refusals map[int32]error) {
	waiting := slices.DeleteFunc(slices.Clone(c.sessions), func(s *shareSession) bool { return len(s.acks) == 0 })
	for c.sendAcks(); slices.ContainsFunc(waiting, func(s *shareSession) bool { return s.busy }); c.sendAcks() {
		(<-c.answers)()
	}
	refusals, c.refusals = c.refusals, map[int32]error{}
	return refusals
}

// Close sends the acknowledgements, releases the other records, and leaves the group.
func (c *ShareConsumer) Close() {
	defer time.AfterFunc(longestShareWait+sharePatience, c.abort).Stop()
	c.stopHeartbeats()
	for slices.ContainsFunc(c.sessions, func(s *shareSession) bool { return s.busy }) {
		(<-c.answers)()
	}
	var closing sync.WaitGroup
	for _, s := range c.sessions {
		if s.epoch > 0 {
			req := acknowledgeRequest(c.member, closeEpoch, s.takeAcks())
			closing.Go(func() { _, _ = req.RequestWith(c.life, s.broker) }) // if it fails, the records are delivered again
		}
	}
	closing.Wait()
	c.member.leave(c.life)
	c.abort()
	if c.lookup.busy {
		<-c.answers
	}
	c.requests.Wait()
	c.client.Close()
}

// start runs a request in a goroutine. Its result handles the response.
func (c *ShareConsumer) start(wait time.Duration, request func(context.Context) (handle func())) {
	c.requests.Go(func() {
		ctx, cancel := context.WithTimeout(c.life, wait+sharePatience)
		defer cancel()
		c.answers <- request(ctx)
	})
}

// findLeaders asks for the topic's metadata, if that is needed.
func (c *ShareConsumer) findLeaders() {
	if !c.lookup.needed || c.lookup.busy || time.Now().Before(c.lookup.notBefore) {
		return
	}
	c.lookup = leaderLookup{busy: true, notBefore: time.Now().Add(shareBackoff.Pause(1))}
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &c.member.topic}}, AllowAutoTopicCreation: c.Config.Bool("allow.auto.create.topics")}
	c.start(0, func(ctx context.Context) func() {
		resp, err := req.RequestWith(ctx, c.client)
		return func() {
			c.lookup.busy = false
			if err != nil {
				c.noteError(-1, err)
				return
			}
			c.leaders = map[sharePartition]int32{}
			for _, t := range resp.Topics {
				c.noteError(-1, fkerr.ErrorForCode(t.ErrorCode))
				for _, p := range t.Partitions {
					c.leaders[sharePartition{t.TopicID, p.Partition}] = p.Leader
				}
			}
			c.distribute()
		}
	})
}

// noteError ends the consumer, or looks for the leaders again. err may be nil.
func (c *ShareConsumer) noteError(partition int32, err error) {
	if err != nil {
		c.lookup.needed = true
		c.failed = cmp.Or(c.failed, pollError(kgo.FetchError{Topic: c.member.topic, Partition: partition, Err: err}))
	}
}

// distribute gives each assigned partition to the session with its leader.
func (c *ShareConsumer) distribute() {
	for _, s := range c.sessions {
		s.wanted = nil
	}
	for _, t := range c.assigned {
		for _, number := range t.Partitions {
			p := sharePartition{t.TopicID, number}
			leader, known := c.leaders[p]
			if !known || leader < 0 {
				c.lookup.needed = true
				continue
			}
			if c.byBroker[leader] == nil {
				c.byBroker[leader] = &shareSession{broker: c.client.Broker(int(leader)), acks: shareAcks{}}
				c.sessions = append(c.sessions, c.byBroker[leader])
			}
			c.byBroker[leader].wanted = append(c.byBroker[leader].wanted, p)
		}
	}
}

// nextToFetch returns an index in c.sessions, or -1.
func (c *ShareConsumer) nextToFetch() int {
	return slices.IndexFunc(c.sessions, func(s *shareSession) bool {
		return !s.busy && len(s.wanted) > 0 && s.acksFitFetch() && !time.Now().Before(s.retryAt)
	})
}

// startFetches starts all fetches that needn't wait for the allowance.
func (c *ShareConsumer) startFetches(wait time.Duration) {
	for c.nextToFetch() >= 0 {
		select {
		case free := <-c.allowance.free:
			c.fetch(free, wait)
		default:
			return
		}
	}
}

// fetchRequest asks for at most free records, if the allowance is limited.
func (c *ShareConsumer) fetchRequest(free int64, wait time.Duration) *kmsg.ShareFetchRequest {
	conf, req := c.Config, kmsg.NewPtrShareFetchRequest()
	most, exact := int64(conf.Int("max.poll.records")), strings.EqualFold(conf.Get("share.acquire.mode"), "record_limit")
	if c.allowance.limited && !exact && c.batchSize > 0 {
		// Ask for whole batches. A broker sends a batch again for each part of it.
		most = (most + c.batchSize - 1) / c.batchSize * c.batchSize
	}
	if free <= most {
		most, wait = free, min(wait, scarceShareWait)
	}
	if exact || c.allowance.limited {
		req.ShareAcquireMode = 1 // KIP-1206
	}
	req.GroupID, req.MemberID = &c.member.group, &c.member.id
	req.MaxRecords = int32(min(most, 1<<30))
	req.BatchSize = req.MaxRecords
	req.MinBytes, req.MaxBytes = int32(max(conf.Int("fetch.min.bytes"), 1)), int32(min(max(conf.Int("fetch.max.bytes"), 1), 1<<30))
	req.MaxWaitMillis = duration.WireMillis(max(min(conf.Duration("fetch.max.wait.ms"), wait), 10*time.Millisecond))
	return req
}

// fetch starts the fetch of nextToFetch. free is what the caller has taken from the allowance.
func (c *ShareConsumer) fetch(free int64, wait time.Duration) {
	i := c.nextToFetch()
	s, req := c.sessions[i], c.fetchRequest(free, wait)
	c.sessions = append(slices.Delete(c.sessions, i, i+1), s)
	c.allowance.Give(free - int64(req.MaxRecords))
	acks := s.fill(req)
	s.busy = true
	o := kgo.ProcessFetchPartitionOpts{Topic: c.member.topic, DisableCRCValidation: !c.Config.Bool("check.crcs")}
	c.start(longestShareWait, func(ctx context.Context) func() {
		var parts []fetchedPartition
		var budget responseBudget
		resp, err := req.RequestWith(ctx, s.broker)
		if err == nil {
			err = fkerr.ErrorForCode(resp.ErrorCode)
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					o.Partition = p.Partition
					f := encodedPartition{sharePartition{t.TopicID, p.Partition}, o, p}.decode(s, &budget)
					f.ackErr = fkerr.ErrorForCode(p.AcknowledgeErrorCode)
					parts = append(parts, f)
				}
			}
		}
		return func() {
			c.answered(s, acks, err)
			c.fetched(s, int64(req.MaxRecords), parts, err)
		}
	})
}

// decodePostponed decodes one more round of the oldest postponed response.
func (c *ShareConsumer) decodePostponed() {
	next := c.postponed[0]
	c.postponed = slices.Delete(c.postponed, 0, 1)
	var parts []fetchedPartition
	var budget responseBudget
	for _, e := range next.parts {
		parts = append(parts, e.decode(next.session, &budget))
	}
	c.fetched(next.session, next.asked, parts, nil)
}

// fetched takes the records of a fetch that has asked for some number of them.
func (c *ShareConsumer) fetched(s *shareSession, asked int64, parts []fetchedPartition, err error) {
	unused, largest := asked, 0
	var later []*encodedPartition
	for _, f := range parts {
		if f.later != nil {
			later = append(later, f.later)
		}
		c.noteError(f.partition, f.err)
		c.noteRefusal(f.partition, f.ackErr)
		err, largest = cmp.Or(err, f.err), max(largest, f.largest)
		for _, gap := range f.gaps {
			s.acks.add(f.sharePartition, gap.FirstOffset, gap.LastOffset, ackGap)
		}
		n := int64(len(f.records))
		if c.allowance.limited && n > unused { // Kafka 4.1 always completes a batch
			for _, r := range f.records[unused:] {
				c.Ack(r, kgo.AckRelease)
			}
			n = unused
		}
		c.ready, unused = append(c.ready, f.records[:n]...), unused-n
	}
	if later != nil {
		c.postponed = append(c.postponed, postponedFetch{s, unused, later})
	} else {
		c.allowance.Give(unused)
	}
	if largest > 0 {
		c.batchSize = int64(largest)
	}
	if err == nil || unused < asked {
		s.failures = 0
		return
	}
	s.retryAt = time.Now().Add(shareBackoff.Pause(s.failures))
	s.failures++
}

// sendAcks sends the acknowledgements that no fetch has taken along. It reports whether any session
// has a request in flight.
func (c *ShareConsumer) sendAcks() (busy bool) {
	for _, s := range c.sessions {
		switch {
		case s.busy || len(s.acks) == 0:
		case s.epoch == 0:
			for p := range s.takeAcks() {
				c.noteRefusal(p.partition, fkerr.ShareSessionNotFound)
			}
		default:
			c.acknowledge(s)
		}
		busy = busy || s.busy
	}
	return busy
}

func (c *ShareConsumer) acknowledge(s *shareSession) {
	acks := s.takeAcks()
	req := acknowledgeRequest(c.member, s.epoch, acks)
	s.busy = true
	c.start(0, func(ctx context.Context) func() {
		resp, err := req.RequestWith(ctx, s.broker)
		return func() {
			if err != nil {
				c.answered(s, acks, err)
				return
			}
			c.answered(s, acks, fkerr.ErrorForCode(resp.ErrorCode))
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					c.noteRefusal(p.Partition, fkerr.ErrorForCode(p.ErrorCode))
				}
			}
		}
	})
}

// answered ends a session's request. err is the error of the whole request.
func (c *ShareConsumer) answered(s *shareSession, acks shareAcks, err error) {
	s.answered(err)
	c.noteError(-1, err)
	for p := range acks {
		c.noteRefusal(p.partition, err)
	}
}

func (c *ShareConsumer) noteRefusal(partition int32, err error) {
	if err != nil {
		c.refusals[partition] = err
	}
}
