package api

// Fetch, versions 0 to 18 (KIP-98 isolation, 227 sessions, 392, 320 and 595 epochs, 516 topic IDs,
// 903, 951, 1166).
//
// A fetch first reads all of its partitions once. It responds immediately if that yields enough
// bytes or an error, or if the client doesn't want to wait. Otherwise it watches the partitions and
// reads them again when the watch reports that there may be enough data, or when the maximum wait
// time has passed.

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/transport/rpc"
)

var errFetch = errors.New("cannot decode Fetch")

// records is a storage.Slice that returns itself to a pool when released. Each partition in a
// response has its own.
type records struct {
	storage.Slice
	from   *replica.Replica
	offset kafka.Offset // that the client has asked for
}

var _ rpc.DiskSource = (*records)(nil)

var recordsPool = sync.Pool{New: func() any { return new(records) }}

// Release implements rpc.Source.
func (s *records) Release() {
	s.Slice.Release()
	s.from = nil
	recordsPool.Put(s)
}

// fetchCall is a pooled Fetch request.
type fetchCall struct {
	broker       *Broker
	req          *wire.FetchRequest
	resp         *wire.FetchResponse
	session      *FetchContext
	reader       replica.Reader
	clientID     string
	causes       causes
	version      int16
	maxSize      int // maximum size of the response in bytes
	minSize      int
	quota        account // consumer_byte_rate
	sparesEpochs bool    // see hints.go
	// near is set if the consumer may be directed to a replica in its rack. It reports whether a
	// broker is in that rack and reachable for the consumer.
	near func(kafka.BrokerID) bool

	// The result of the last pass over the partitions:
	size   int
	urgent bool                // the client must get a response immediately
	seen   []*SessionPartition // in response order
	open   []fetchWait
	absent []absentPartition // last in the response, unknown IDs first, as in Kafka

	throttled throttledReads
	remote    remoteReads
	wakeups   replica.Wakeups

	// These are respondAfterWait and stopWaiting, allocated only once.
	finish  func(r *rpc.Request, expired bool)
	abandon func()
}

// absentPartition is a partition that doesn't exist in the cluster.
type absentPartition struct {
	*SessionPartition
	err error
}

// fetchWait is a partition to watch while the fetch waits.
type fetchWait struct {
	replica *replica.Replica
	offset  kafka.Offset
	epoch   kafka.LeaderEpoch
	max     int
}

var fetchCalls = sync.Pool{New: func() any { return new(fetchCall) }}

func getFetchCall() *fetchCall {
	c := fetchCalls.Get().(*fetchCall)
	if c.finish == nil {
		c.finish, c.abandon = c.respondAfterWait, c.stopWaiting
	}
	return c
}

func (c *fetchCall) put() {
	c.session.Put()
	c.resp.Put()
	c.req.Put()
	clear(c.open)
	clear(c.seen)
	clear(c.absent)
	*c = fetchCall{open: c.open[:0], seen: c.seen[:0], absent: c.absent[:0], wakeups: c.wakeups, finish: c.finish, abandon: c.abandon}
	if max(cap(c.seen), cap(c.absent)) <= wire.KeptPartitions {
		fetchCalls.Put(c)
	}
}

// Fetch handles API 1 on a broker listener.
func (b *Broker) Fetch(r *rpc.Request) *rpc.Pending {
	if !b.reserveFetch(r) {
		return nil
	}
	req := wire.GetFetchRequest()
	if !req.Decode(r.Body, r.Version, b.Replicas().Intern) {
		req.Put()
		r.Response.Fail = errFetch
		return nil
	}
	follower := req.ReplicaID >= 0
	c := getFetchCall()
	c.causes = causesOf(r)
	c.broker, c.req, c.version, c.resp = b, req, r.Version, wire.GetFetchResponse()
	c.clientID = r.ClientID
	c.reader = replica.Reader{Follower: -1, FollowerEpoch: -1, Committed: req.Isolation == 1, AnyReplica: r.Version >= 11}
	c.reader.Repairing = req.ReplicaID == extension.RepairReplicaID
	c.reader.Uncommitted = c.reader.Repairing && req.RackID == extension.UncommittedRack && b.Authorize.isBroker(r)
	c.reader.Standby = c.reader.Repairing && req.SessionEpoch >= 0 && b.Authorize.isBroker(r) // a repair has no session
	if follower {
		c.reader = replica.Reader{Follower: req.ReplicaID, FollowerEpoch: req.ReplicaEpoch, Wakeups: &c.wakeups}
	}
	c.maxSize = min(int(req.MaxBytes), b.Limits.FetchMaxBytes)
	c.findQuota(r)
	noteRack(r, req.RackID)
	c.minSize = min(int(req.MinBytes), c.maxSize)
	if !follower && r.Version >= 11 {
		c.near = b.nearby(req.RackID, r.Conn.Listener)
	}
	// With ACLs, claiming a replica ID is not enough to take a slot for followers' sessions.
	broker := follower && b.Authorize.isBroker(r)
	if broker {
		r.Conn.Node = true
		b.Observe.sign(r, liveness.Event{Kind: liveness.ReplicaFetch, Node: req.ReplicaID, Epoch: req.ReplicaEpoch, Disks: liveness.DisksInPing(req.RackID)})
	}
	c.session = b.Sessions.Begin(r.Received, r.Version, req, broker)
	if c.session.Err() != nil {
		c.respond(r)
		return nil
	}
	if !broker && !c.reader.Standby && !r.Reserve(rpc.Decoded, (len(req.Topics)+c.session.Due())*perFetched) {
		c.put()
		return nil
	}
	if c.refuseForRefresh(r) {
		return nil
	}
	// There is no notification when a follower becomes the preferred replica.
	quiet := c.near == nil
	n := c.look(r, r.Received, quiet)
	if c.awaitsRemote() {
		return c.waitRemote(r.Received.Add(b.Config().RemoteFetchMaxWait()), quiet)
	}
	if req.MaxWaitMs <= 0 || n == 0 || c.size >= c.minSize || c.urgent || c.session.Overdue(n) {
		return c.end(r)
	}
	c.forget()
	return c.wait(r.Received.Add(c.throttled.shorten(c.maxWait(r))), quiet)
}

// nearby returns the function that finds brokers in a consumer's rack. It returns nil if the
// consumer should read from this broker, either because no replica selector is configured, the
// consumer has no rack, or this broker is in the same rack.
func (b *Broker) nearby(rack, listener string) func(kafka.BrokerID) bool {
	if !b.Limits.RackAware || rack == "" {
		return nil
	}
	image := b.Image()
	in := func(id kafka.BrokerID) bool {
		n := image.Broker(id)
		if n == nil || n.Fenced || n.Rack == nil || *n.Rack != rack {
			return false
		}
		_, ok := n.Endpoint(listener)
		return ok
	}
	if in(b.ID) {
		return nil
	}
	return in
}

// look reads the partitions into the response and returns their number, or 1 for a session in which
// all partitions are quiet.
func (c *fetchCall) look(r *rpc.Request, now time.Time, quiet bool) (n int) {
	c.resp.Reset()
	c.size, c.urgent, c.open, c.seen, c.absent = 0, false, c.open[:0], c.seen[:0], c.absent[:0]
	c.throttled, c.remote = throttledReads{}, remoteReads{}
	c.sparesEpochs = c.req.ReplicaID == kafka.NoBroker && c.broker.sparesEpochs(r) // a round may begin during the wait
	left, minOne := c.maxSize, true
	valid := c.session.Each(func(p *SessionPartition) {
		n++
		rep, err := c.find(r, p, quiet)
		if code := kerr.Code(err); code == kerr.UnknownTopicID.Code || code == kerr.UnknownTopicOrPartition.Code {
			p.More = false
			c.absent = append(c.absent, absentPartition{p, err})
			return
		}
		c.seen = append(c.seen, p)
		q := c.resp.Add(p.Topic, p.TopicID, p.Partition)
		read, more := c.readThrottled(now, rep, err, p, q, left, minOne)
		p.More = more
		if p.Close != nil {
			p.watch.SetRefused(q.ErrorCode != 0)
		}
		if read > 0 {
			minOne = false
			left = max(0, left-read)
			c.size += read
			// Records hold their file until they are sent. Without this, one response for many
			// partitions could take all descriptors of the process.
			if full := c.broker.OutOfFiles; left > 0 && full != nil && full() {
				left, c.urgent = 0, true
			}
		}
	})
	c.wakeups.Deliver()
	c.tellAbsent(kerr.UnknownTopicID.Code)
	c.tellAbsent(kerr.UnknownTopicOrPartition.Code)
	if !valid {
		c.urgent = true
	}
	if c.session.InSession() && n == 0 {
		n = 1 // all partitions are quiet, which is no reason to respond
	}
	return n
}

// tellAbsent adds the partitions that don't exist to the response, if their error has this code.
func (c *fetchCall) tellAbsent(code int16) {
	for _, p := range c.absent {
		if kerr.Code(p.err) != code {
			continue
		}
		c.seen = append(c.seen, p.SessionPartition)
		q := c.resp.Add(p.Topic, p.TopicID, p.Partition)
		c.fail(p.SessionPartition, q, p.err)
		q.AbortedTransactions = noAborted
	}
}

// read adds one partition to the response. err is the reason why this broker has no replica of the
// partition. more is set if records were left out because the response was full.
func (c *fetchCall) read(now time.Time, rep *replica.Replica, err error, p *SessionPartition, q *wire.FetchPartitionResponse, left int, minOne bool) (size int, more bool) {
	q.HighWatermark = kafka.NoOffset
	if err != nil {
		c.fail(p, q, err)
		return 0, false
	}
	if c.converts() {
		if err := c.checkConversion(rep); err != nil {
			c.logStuck(rep, err)
			c.fail(p, q, err)
			return 0, false
		}
	}
	epoch := max(p.CurrentLeaderEpoch, kafka.NoLeaderEpoch) // any negative epoch means none
	if c.sparesEpochs {
		epoch = rep.RenewedEpoch(epoch)
	}
	if c.req.ReplicaID == kafka.NoBroker && p.LastFetchedEpoch < 0 { // with an epoch, it compares logs
		p.FetchOffset = rep.ConsumerOffset(p.FetchOffset)
	}
	var out replica.Read
	if c.near != nil {
		var id kafka.BrokerID
		if id, err = rep.ReadReplica(p.FetchOffset, epoch, c.near, &out); err != nil {
			c.fail(p, q, err)
			return 0, false
		}
		if id != kafka.NoBroker {
			q.HighWatermark, q.LastStableOffset, q.LogStartOffset = out.HighWatermark, out.LastStableOffset, out.LogStart
			q.PreferredReadReplica = id
			c.urgent = true
			return 0, false
		}
	}
	if refusesReads(rep, c.reader) {
		// Consumers repeat a failed fetch without a pause, so this error doesn't end the wait.
		urgent := c.urgent
		c.fail(p, q, kerr.KafkaStorageError)
		c.urgent = urgent
		return 0, false
	}
	err = rep.Read(now, c.reader, replica.ReadRequest{
		Offset: p.FetchOffset, MaxBytes: min(int(p.MaxBytes), left), MinOneBatch: minOne, LeaderEpoch: epoch,
		LastFetchedEpoch: p.LastFetchedEpoch, LogStart: p.LogStartOffset, Download: c.download(p),
	}, &out)
	if w, ok := err.(*replica.Wait); ok {
		c.remote.waits, c.remote.bytes = append(c.remote.waits, w), c.remote.bytes+c.download(p)
		out.Records.FirstEntryIncomplete, err = true, nil // the next fetch must come back to it
	} else if out.Records.Remote() {
		c.remote.bytes, c.urgent = c.remote.bytes+out.Records.Len(), true
	}
	if err != nil {
		countFailedRead(rep, err)
		if c.req.ReplicaID == kafka.NoBroker && out.Log != nil {
			out.Log.Arrivals().Refused(c.clientID, p.FetchOffset)
		}
		c.fail(p, q, err)
		if out.DamageEnd > 0 {
			q.LastStableOffset = out.DamageEnd // see docs/contributors/internals/protocol-additions.md
		} else if q.ErrorCode == kerr.OffsetMovedToTieredStorage.Code {
			q.HighWatermark, q.LogStartOffset = out.HighWatermark, out.LogStart
		}
		return 0, false
	}
	q.HighWatermark, q.LastStableOffset, q.LogStartOffset = out.HighWatermark, out.LastStableOffset, out.LogStart
	p.Again = out.NeedsFetch
	q.StartCanWait = out.StartCanWait
	if out.StartAwaited && p.InSession() && p.lacksStart(q) {
		c.urgent = true
	}
	if out.Diverging {
		q.DivergingEpoch, q.DivergingEndOffset = out.DivergingEpoch, out.DivergingEnd
		c.urgent = true
		return 0, false
	}
	aboveHardLimit := c.version < 3 && out.Records.Len() > int(p.MaxBytes) // KIP-74 made it soft
	switch {
	case aboveHardLimit: // no later record can help, so there is nothing to watch
		out.Records.Release()
		c.logStuck(rep, errAboveHardLimit)
		return 0, true
	case c.converts() && c.findsOnlyMarkers(&out):
		out.Records.Release()
		c.open = append(c.open, fetchWait{rep, out.HighWatermark, epoch, int(p.MaxBytes)})
		return 0, false
	case out.Records.FirstEntryIncomplete:
		out.Records.Release()
		more = true
	case out.Records.Len() > 0:
		s := recordsPool.Get().(*records)
		s.Slice, s.from, s.offset = out.Records, rep, p.FetchOffset
		q.Source, q.Border, q.GapEpochs, size = s, out.Border, out.GapEpochs, s.Len()
		more = size >= left
	default:
		out.Records.Release()
		more = left == 0
	}
	if c.reader.Committed {
		if q.AbortedTransactions == nil {
			q.AbortedTransactions = noAborted
		}
		if size > 0 {
			s := q.Source.(*records)
			if q.AbortedTransactions, err = out.Log.AbortedTxns(nil, &s.Slice); err != nil {
				q.Source.Release()
				q.Source = nil
				c.fail(p, q, kerr.KafkaStorageError.With("read aborted transactions: %v", err))
				return 0, false
			}
			if q.AbortedTransactions == nil {
				q.AbortedTransactions = noAborted
			}
		}
	}
	c.open = append(c.open, fetchWait{rep, p.FetchOffset, epoch, int(p.MaxBytes)})
	return size, more
}

// refusesReads reports whether the reader is a client, and would hang in a stalled directory.
// Followers have few connections, and must go on copying from the page cache.
func refusesReads(rep *replica.Replica, reader replica.Reader) bool {
	if reader.Follower >= 0 || reader.Repairing {
		return false
	}
	log := rep.Log()
	return log != nil && log.Dir().Waits().ReadsStalled.Load()
}

var noAborted = []storage.AbortedTxn{}

// find returns the partition's replica. In a session, the replica is looked up once and then
// watched.
func (c *fetchCall) find(r *rpc.Request, p *SessionPartition, quiet bool) (*replica.Replica, error) {
	if err := c.authorize(r, p); err != nil {
		p.Quiet = false
		return nil, err
	}
	if rep, ok := p.Handle.(*replica.Replica); ok && !rep.Stopped() {
		p.Quiet = quiet
		p.watch.Renew()
		return rep, nil
	}
	if p.Close != nil {
		p.Close()
		p.Close = nil
	}
	p.Handle, p.Quiet = nil, false
	var rep *replica.Replica
	var err error
	if c.version >= 13 {
		rep, err = c.broker.Replicas().LookupID(p.TopicID, p.Partition)
		if p.Found && errors.Is(err, kerr.UnknownTopicID) {
			err = kerr.UnknownTopicOrPartition // Kafka knows the name from the session
		}
	} else {
		rep, err = c.broker.Replicas().Lookup(p.Topic, p.Partition)
	}
	if err != nil {
		return nil, err
	}
	p.Found = true
	if p.InSession() {
		w := &replica.Watch{Notify: p.Touch, Moved: p.Mark, Log: c.reader.Follower >= 0}
		if w.Log {
			w.Session = &p.session.fetches
		} else {
			w.Once = true // it marks the partition, so the next fetch comes here and renews it
		}
		rep.Watch(w)
		p.Handle, p.Quiet, p.Close, p.watch = rep, quiet, w.Unwatch, w
	}
	return rep, nil
}

// authorize checks that the client may read a partition.
func (c *fetchCall) authorize(r *rpc.Request, p *SessionPartition) error {
	if c.reader.Repairing && c.broker.Authorize.isBroker(r) {
		return nil
	}
	if c.reader.Follower < 0 {
		rep, _ := p.Handle.(*replica.Replica)
		return c.broker.authorizeRecords(r, kmsg.ACLOperationRead, rep, p.Topic, p.TopicID)
	}
	if c.broker.Authorize.cluster(r, kmsg.ACLOperationClusterAction) != nil {
		return kerr.TopicAuthorizationFailed
	}
	return nil
}

func (c *fetchCall) fail(p *SessionPartition, q *wire.FetchPartitionResponse, err error) {
	c.urgent = true
	topic := p.Topic // empty if the request names topics by id
	if t := c.broker.Image().TopicByID(p.TopicID); topic == "" && t != nil {
		topic = t.Name
	}
	c.causes.logPartition(topic, p.Partition, err)
	q.ErrorCode = kerr.Code(err)
	if c.version <= 5 && q.ErrorCode == kerr.KafkaStorageError.Code {
		q.ErrorCode = kerr.NotLeaderOrFollower.Code // old clients treat the other error as fatal
	}
	q.HighWatermark, q.LastStableOffset, q.LogStartOffset = kafka.NoOffset, kafka.NoOffset, kafka.NoOffset
	if c.version >= 16 && (q.ErrorCode == kerr.NotLeaderOrFollower.Code || q.ErrorCode == kerr.FencedLeaderEpoch.Code) {
		q.LeaderID, q.LeaderEpoch = c.broker.currentLeader(p.Topic, p.TopicID, p.Partition)
	}
}

// forget releases the records that look has opened.
func (c *fetchCall) forget() {
	for i := range c.resp.Topics {
		for j := range c.resp.Topics[i].Partitions {
			if q := &c.resp.Topics[i].Partitions[j]; q.Source != nil {
				q.Source.Release()
				q.Source = nil
			}
		}
	}
}

// end responds with the result of the last call of look, unless that must be converted first.
func (c *fetchCall) end(r *rpc.Request) *rpc.Pending {
	if c.converts() && c.size > 0 {
		return c.awaitConversion()
	}
	c.respond(r)
	return nil
}

// respond builds the response from the last call of look.
func (c *fetchCall) respond(r *rpc.Request) {
	if !c.admit(r) {
		c.respondThrottled(r)
		return
	}
	if c.converts() && c.size > 0 {
		c.convert(r)
	}
	withAliases := c.hintPartitions(r)
	c.session.Filter(c.seen, c.resp, c.maxSize)
	if c.version >= 16 && c.reader.Follower < 0 { // followers know the brokers' addresses
		for i := range c.resp.Topics {
			for j := range c.resp.Topics[i].Partitions {
				if q := &c.resp.Topics[i].Partitions[j]; q.LeaderID != kafka.NoBroker {
					c.resp.NodeEndpoints = c.broker.addEndpoint(c.resp.NodeEndpoints, r.Conn.Listener, q.LeaderID)
				}
			}
		}
	}
	c.resp.NodeEndpoints = c.broker.withoutSilent(r, c.resp.NodeEndpoints)
	if withAliases {
		c.resp.NodeEndpoints = c.broker.addAliases(r, c.resp.NodeEndpoints)
	}
	c.session.Finish(r.Received, c.resp)
	c.count(r)
	c.trace(r)
	c.throttled.charge(r.Now, c.resp)
	c.resp.AppendTo(&r.Response, r.Version)
	c.chargeRest(r)
	c.put()
}

// fetchWaiter watches partitions on behalf of a waiting fetch. It is not pooled because a watch may
// still call check after the fetch has ended.
type fetchWaiter struct {
	pending atomic.Pointer[rpc.Pending] // nil before and after the wait
	reader  replica.Reader
	minSize int
	open    []fetchWait
	watches []replica.Watch
}

// wait delays the response until there may be enough data or the deadline expires.
func (c *fetchCall) wait(deadline time.Time, quiet bool) *rpc.Pending {
	if quiet && c.session.InSession() {
		return c.waitInSession(deadline)
	}
	w := &fetchWaiter{reader: c.reader, minSize: c.minSize}
	w.open = slices.Clone(c.open)
	w.watches = make([]replica.Watch, len(w.open))
	for i := range w.watches {
		w.watches[i] = replica.Watch{Notify: w.check, Log: c.reader.Follower >= 0}
		w.open[i].replica.Watch(&w.watches[i])
	}
	p, ready := c.await(w, deadline, quiet)
	if ready { // something has changed between the read and the watch
		p.Complete()
	}
	return p
}

// await returns a Pending that the next records complete, and whether there is enough data already.
// Counting bytes may need the disk, so the fetch's own goroutine does that.
func (c *fetchCall) await(w *fetchWaiter, deadline time.Time, quiet bool) (_ *rpc.Pending, ready bool) {
	p := &rpc.Pending{Deadline: deadline, Abandon: w.end}
	if w.minSize <= 1 && !c.converts() {
		p.Finish = func(r *rpc.Request, _ bool) {
			c.lookAfter(w, r, quiet)
			c.respond(r)
		}
	} else {
		p.Resume = func(r *rpc.Request, expired bool) *rpc.Pending {
			if !expired && r.Now.Before(deadline) { // constant changes can forestall the timer
				if next, ready := c.await(w, deadline, quiet); !ready {
					return next
				}
			}
			c.lookAfter(w, r, quiet)
			return c.end(r)
		}
	}
	w.pending.Store(p)
	return p, enough(w.reader, w.open, w.minSize)
}

// lookAfter ends a wait, and reads the partitions again.
func (c *fetchCall) lookAfter(w *fetchWaiter, r *rpc.Request, quiet bool) {
	w.end()
	c.reader.ProgressRecorded = true
	c.look(r, r.Now, quiet)
}

// waitInSession is wait for a session, which already watches its partitions.
func (c *fetchCall) waitInSession(deadline time.Time) *rpc.Pending {
	p := &rpc.Pending{Deadline: deadline, Abandon: c.abandon}
	if c.minSize <= 1 && !c.reader.Committed {
		p.Finish = c.finish
	} else { // a change may not be enough
		p.Resume = func(r *rpc.Request, expired bool) *rpc.Pending {
			expired = expired || !r.Now.Before(deadline) // constant changes can forestall the timer
			c.lookInSession(r)
			if expired || c.urgent || c.size >= c.minSize || enough(c.reader, c.open, c.minSize) {
				c.respond(r)
				return nil
			}
			c.forget()
			return c.waitInSession(deadline)
		}
	}
	c.session.Wake(p.Complete)
	if p.Resume != nil && enough(c.reader, c.open, c.minSize) {
		p.Complete()
	}
	return p
}

func (c *fetchCall) stopWaiting() { c.session.Wake(nil) }

// lookInSession is lookAfter for a session.
func (c *fetchCall) lookInSession(r *rpc.Request) {
	c.stopWaiting()
	c.reader.ProgressRecorded = true
	c.look(r, r.Now, true)
}

func (c *fetchCall) respondAfterWait(r *rpc.Request, _ bool) {
	c.lookInSession(r)
	c.respond(r)
}

func (w *fetchWaiter) end() {
	w.pending.Store(nil)
	for i := range w.watches {
		w.watches[i].Unwatch()
	}
}

// check wakes the fetch if a partition has something for it. It runs on the goroutine that changed
// the partition, so it must not read the log.
func (w *fetchWaiter) check() {
	hasNews := func(o fetchWait) bool { return o.replica.HasNews(w.reader, o.offset, o.epoch) }
	if p := w.pending.Load(); p != nil && slices.ContainsFunc(w.open, hasNews) {
		p.Complete()
	}
}

// enough reports whether a fetch of the partitions in open need not wait any longer.
func enough(reader replica.Reader, open []fetchWait, minSize int) bool {
	n := 0
	for _, o := range open {
		more, enough := o.replica.Available(reader, o.offset, o.epoch, o.max)
		n += more
		if enough || n >= minSize {
			return true
		}
	}
	return false
}
