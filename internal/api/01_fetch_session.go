package api

// Incremental fetch sessions (KIP-227). A client that reads a thousand partitions lists them only
// once. Subsequent requests contain only changes, and the responses contain only partitions with
// new data.
//
//	ctx := sessions.Begin(...)   process the request, and check that it is valid for the session
//	ctx.Each(...)                read the partitions: once, or several times in a long poll
//	ctx.Filter(...)              remove what the client already knows
//	ctx.Finish(now, response)    set the session ID; as in Kafka, a full request opens its session here
//	ctx.Put()
//
// Kafka checks every partition of the session in every fetch. Here, a partition can be quiet: its
// handler installs a watch on the replica once and sets Quiet. From then on, Each skips the
// partition until the watch reports that something may have changed, or until a request changes the
// partition.
//
// Partitions are visited in order of when they last returned records, oldest first, to prevent a
// busy partition from starving the others. 01_fetch_order.go has an exception for followers.

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
)

// Sessions is the cache of incremental fetch sessions. When the slots are taken, Kafka's eviction
// rule decides whether a new session may replace an old one (see victimLocked).
//
// In Kafka, followers take the slots of consumers. Our followers have sessions for each of their
// log directories, and in a large cluster would take them all. So they have slots of their own.
type Sessions struct {
	// Memory may be replaced before the first fetch.
	Memory *SessionMemory

	slots int
	image func() *metadata.Image
	short atomic.Bool // Memory has refused a session since the last Expire

	// mu guards the fields below. Only opening and closing a session hold it exclusively.
	mu                   sync.RWMutex
	random               *rand.Rand
	byID                 map[int32]*fetchSession
	consumers, followers []*fetchSession
	origin               time.Time // of the sessions' times; constant once there is a session
	evictions            int64
}

// evictionTime is Kafka's INCREMENTAL_FETCH_SESSIONS_EVICTION_MS, which is not configurable. A
// session that has been unused for longer may be replaced by any other. A session that was created
// more recently can't be replaced by a larger one.
const evictionTime = 120 * time.Second

// sessionExpiry is how long a session may be unused. A consumer that is killed leaves its session
// behind, and Kafka keeps that until it needs the slot. This is the default of
// connections.max.idle.ms, and twice that of max.poll.interval.ms.
const sessionExpiry = 10 * time.Minute

// NewSessions returns an empty cache with the given number of slots
// (max.incremental.fetch.session.cache.slots). random is used to generate session IDs.
func NewSessions(slots int, image func() *metadata.Image, random *rand.Rand) *Sessions {
	return &Sessions{Memory: new(SessionMemory), slots: slots, image: image, random: random, byID: map[int32]*fetchSession{}}
}

// SessionStats contains the values of Kafka's fetch session metrics.
type SessionStats struct {
	Sessions, Partitions int
	Evictions            int64
}

// Stats returns the cache's current size and the number of evictions.
func (s *Sessions) Stats() SessionStats {
	s.mu.RLock()
	defer s.mu.RUnlock()
	stats := SessionStats{Sessions: len(s.byID), Evictions: s.evictions}
	for _, f := range slices.Concat(s.consumers, s.followers) {
		stats.Partitions += int(f.size.Load())
	}
	return stats
}

// Special session epochs in a request: 0 opens a session, and -1 closes one or fetches without one.
const (
	initialEpoch int32 = 0
	finalEpoch   int32 = -1
)

func nextEpoch(e int32) int32 {
	switch {
	case e < 0:
		return finalEpoch
	case e == math.MaxInt32:
		return 1
	}
	return e + 1
}

// fetchSession is the server's side of a session.
type fetchSession struct {
	id       int32
	follower bool
	usesIDs  bool
	created  time.Duration // since Sessions.origin
	used     atomic.Int64  // likewise
	size     atomic.Int64  // number of partitions when it was last used; determines eviction
	place    int           // among those of its kind; guarded by Sessions.mu

	mu     sync.Mutex // guards the fields below
	epoch  int32      // the epoch expected in the next request
	byKey  map[partitionKey]*SessionPartition
	all    partitionList // in the order in which they were added
	active partitionList // those that Each visits
	closed bool
	// bytes is the memory of its partitions. charged is what it has taken from memory.
	bytes, charged int64
	memory         *SessionMemory
	round          time.Time // when a fetch last checked every partition
	// again contains the quiet partitions that had Again set. retried is when they were last
	// visited.
	again        []*SessionPartition
	retried      time.Time
	replicaEpoch kafka.BrokerEpoch   // of the follower, in its last request
	takeTurns    bool                // the next response doesn't prefer the partitions in sync
	postponed    []*SessionPartition // only during visitLocked

	fetches replica.Session // has its own lock

	touchMu sync.Mutex // guards the fields below; appends need it, so hold it only briefly
	touched []*SessionPartition
	news    bool // one of them may have more data
	wake    func()
	waiting *FetchContext // the fetch that wake belongs to
}

type partitionKey struct {
	id        kafka.TopicID
	name      string // only set if there is no ID
	partition int32
}

// SessionPartition is one partition of a fetch, with or without a session.
type SessionPartition struct {
	Topic               string // "" if the request uses topic IDs
	TopicID             kafka.TopicID
	wire.FetchPartition // as last requested

	// Quiet indicates that a watch calls Touch or Mark when something may have changed: there is
	// more to read, the high watermark or the log start offset has moved, or reads have started or
	// stopped failing. Quiet is only relevant in a session.
	Quiet bool
	// More indicates that this fetch left out records because the response was full.
	More bool
	// Again makes a quiet partition be visited again soon, even without a change.
	Again bool
	// Close, if set, is called to remove the watch when the partition is removed from its session.
	Close func()
	// Handle is reserved for the handler, which uses it to store the replica.
	Handle any
	// Found indicates that the partition has existed at some point during the session.
	Found bool

	session        *fetchSession
	watch          *replica.Watch // the one that Close removes
	highWatermark  kafka.Offset   // as last sent; -1 means that it must be sent again
	logStartOffset kafka.Offset
	startCanWait   bool
	all, active    links
	again          bool // in session.again
	touched        bool // guarded by session.touchMu
}

// InSession reports whether the partition belongs to a session and therefore outlives this fetch.
func (p *SessionPartition) InSession() bool { return p.session != nil }

// Touch reports that the partition may have changed and wakes the waiting fetch. It is cheap,
// doesn't block, and may be called at any time and from any goroutine, even after the session has
// ended.
func (p *SessionPartition) Touch() {
	s := p.session
	if s == nil {
		return
	}
	s.touchMu.Lock()
	s.noteLocked(p)
	s.news = true
	wake := s.wake
	s.touchMu.Unlock()
	if wake != nil {
		wake()
	}
}

// Mark makes the next fetch check the partition. Unlike Touch, it doesn't wake a waiting fetch.
func (p *SessionPartition) Mark() {
	s := p.session
	if s == nil {
		return
	}
	s.touchMu.Lock()
	s.noteLocked(p)
	s.touchMu.Unlock()
}

func (s *fetchSession) noteLocked(p *SessionPartition) {
	if !p.touched {
		p.touched = true
		s.touched = append(s.touched, p)
	}
}

// links and partitionList implement intrusive lists. A partition can be in two of them.
type links struct {
	prev, next *SessionPartition
	in         bool
}

type partitionList struct {
	first, last *SessionPartition
	n           int
	of          func(*SessionPartition) *links
}

func (l *partitionList) append(p *SessionPartition) {
	k := l.of(p)
	if k.in {
		return
	}
	*k = links{prev: l.last, in: true}
	if l.last == nil {
		l.first = p
	} else {
		l.of(l.last).next = p
	}
	l.last = p
	l.n++
}

func (l *partitionList) remove(p *SessionPartition) {
	k := l.of(p)
	if !k.in {
		return
	}
	if k.prev == nil {
		l.first = k.next
	} else {
		l.of(k.prev).next = k.next
	}
	if k.next == nil {
		l.last = k.prev
	} else {
		l.of(k.next).prev = k.prev
	}
	*k = links{}
	l.n--
}

func newSession(follower, usesIDs bool) *fetchSession {
	s := &fetchSession{follower: follower, usesIDs: usesIDs, epoch: nextEpoch(initialEpoch), byKey: map[partitionKey]*SessionPartition{}}
	s.all.of = func(p *SessionPartition) *links { return &p.all }
	s.active.of = func(p *SessionPartition) *links { return &p.active }
	return s
}

func (s *fetchSession) key(t *wire.FetchTopic, partition int32) partitionKey {
	if s.usesIDs {
		return partitionKey{id: t.ID, partition: partition}
	}
	return partitionKey{name: t.Name, partition: partition}
}

// update applies a request's changes to the session's partitions and returns the Close functions of
// the removed partitions, which must be called without the lock.
func (s *fetchSession) update(req *wire.FetchRequest) (left []func()) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			q := &t.Partitions[j]
			p := s.byKey[s.key(t, q.Partition)]
			if p == nil {
				p = &SessionPartition{Topic: t.Name, TopicID: t.ID, session: s, highWatermark: -1, logStartOffset: -1}
				s.enter(p, q.Partition)
			}
			if req.ReplicaID >= 0 && p.CurrentLeaderEpoch != q.CurrentLeaderEpoch {
				p.highWatermark = -1 // a follower drops the response that it gets while its epoch changes
			}
			p.FetchPartition = *q
			s.active.append(p)
		}
	}
	for i := range req.Forgotten {
		t := &req.Forgotten[i]
		named := wire.FetchTopic{Name: t.Name, ID: t.ID}
		for _, n := range t.Partitions {
			k := s.key(&named, n)
			if p := s.byKey[k]; p != nil {
				delete(s.byKey, k)
				s.bytes -= sessionBytes(p.Topic)
				s.all.remove(p)
				s.active.remove(p)
				if p.Close != nil {
					left = append(left, p.Close)
				}
			}
		}
	}
	return left
}

func (s *fetchSession) enter(p *SessionPartition, partition int32) {
	s.byKey[s.key(&wire.FetchTopic{Name: p.Topic, ID: p.TopicID}, partition)] = p
	s.bytes += sessionBytes(p.Topic)
	s.all.append(p)
	s.active.append(p)
}

// takeTouched adds the touched partitions to those that Each visits.
func (s *fetchSession) takeTouched() {
	s.touchMu.Lock()
	for i, p := range s.touched {
		p.touched = false
		if p.all.in { // it may have been removed in the meantime
			s.active.append(p)
		}
		s.touched[i] = nil
	}
	s.touched, s.news = s.touched[:0], false
	s.touchMu.Unlock()
}

// followerRound is how often a follower's fetch visits the partitions with Again. That lets it
// rejoin the ISR of a partition without new records. Kafka checks every partition in every fetch,
// and an idle follower fetches at this interval (replica.fetch.wait.max.ms).
const followerRound = 500 * time.Millisecond

// In case a watch misses a change, a fetch now and then visits all partitions: after followerRound
// or consumerRound, but no more often than once in roundShare for each partition. That keeps the
// cost of a session constant. The values are guesses.
const (
	consumerRound = 30 * time.Second
	roundShare    = 20 * time.Millisecond
)

// refresh makes this fetch visit the quiet partitions that are due.
func (s *fetchSession) refresh(now time.Time, replicaEpoch kafka.BrokerEpoch) {
	if now.Sub(s.retried) >= followerRound {
		for _, p := range s.again {
			p.again = false
			if p.Again && p.all.in {
				s.active.append(p)
			}
		}
		clear(s.again)
		s.again, s.retried = s.again[:0], now
	}
	every := consumerRound
	if s.follower {
		every = followerRound
	}
	// Each leader must learn a new broker epoch, because its changes of the ISR name it.
	if now.Sub(s.round) < max(every, time.Duration(s.all.n)*roundShare) && replicaEpoch == s.replicaEpoch {
		return
	}
	s.round, s.replicaEpoch = now, replicaEpoch
	for p := s.all.first; p != nil; p = p.all.next {
		s.active.append(p)
	}
}

// interrupt returns the function that ends the session's waiting fetch, or nil if there is none.
// The new request replaces that fetch. A follower does this when it has new partitions to fetch.
func (s *fetchSession) interrupt() func() {
	s.touchMu.Lock()
	defer s.touchMu.Unlock()
	return s.wake
}

// close ends the session.
func (s *fetchSession) close() {
	s.mu.Lock()
	s.closed = true
	s.memory.used(s.follower).Add(-s.charged)
	s.charged = 0
	left := s.leavingLocked()
	s.mu.Unlock()
	for _, f := range left {
		f()
	}
}

// leavingLocked returns the Close functions of all partitions if the session is closed. They must
// be called without the lock.
func (s *fetchSession) leavingLocked() (left []func()) {
	if !s.closed {
		return nil
	}
	for p := s.all.first; p != nil; p = p.all.next {
		if p.Close != nil {
			left = append(left, p.Close)
			p.Close = nil
		}
	}
	return left
}

// fetchKind describes how a fetch uses sessions.
type fetchKind int

const (
	sessionless fetchKind = iota
	full                  // opens a session if there is room
	incremental
	refused
)

// FetchContext is a pooled object that represents a fetch in progress.
type FetchContext struct {
	sessions *Sessions
	kind     fetchKind
	err      error
	follower bool
	usesIDs  bool
	session  *fetchSession // only for an incremental fetch
	epoch    int32         // the session's epoch while this is its newest fetch
	replaces bool          // it has ended a waiting fetch of its session
	due      int           // see Due
	flat     []SessionPartition
}

var fetchContexts = sync.Pool{New: func() any { return new(FetchContext) }}

// Begin starts a fetch. follower is set if the request comes from a replica, whose session takes no
// consumer's slot.
func (s *Sessions) Begin(now time.Time, version int16, req *wire.FetchRequest, follower bool) *FetchContext {
	c := fetchContexts.Get().(*FetchContext)
	c.sessions, c.follower, c.usesIDs = s, follower, version >= 13
	c.kind, c.err, c.session = sessionless, nil, nil
	if req.SessionEpoch == initialEpoch || req.SessionEpoch == finalEpoch {
		if req.SessionID != 0 {
			s.remove(req.SessionID)
		}
		if req.SessionEpoch == initialEpoch {
			c.kind = full
		}
		c.takeAll(req)
		return c
	}
	session := s.find(req.SessionID)
	if session == nil {
		return c.refuse(kerr.FetchSessionIDNotFound)
	}
	session.mu.Lock()
	var left []func()
	var overtaken func()
	var outgrown bool
	switch {
	case session.closed: // since it was found
		c.refuse(kerr.FetchSessionIDNotFound)
	case session.epoch != req.SessionEpoch:
		c.refuse(kerr.InvalidFetchSessionEpoch)
	case session.usesIDs != c.usesIDs:
		c.refuse(kerr.FetchSessionTopicIDError)
	default:
		overtaken = session.interrupt()
		session.refresh(now, req.ReplicaEpoch)
		left = session.update(req)
		if session.all.n == 0 { // the session has no partitions left
			session.closed = true
			c.takeAll(req)
			break
		}
		outgrown = !s.charge(session)
		if outgrown {
			session.closed = true
			c.refuse(kerr.FetchSessionIDNotFound)
			break
		}
		c.due = session.active.n
		session.epoch = nextEpoch(session.epoch)
		c.kind, c.session, c.epoch = incremental, session, session.epoch
		s.touch(session, now)
	}
	session.mu.Unlock()
	if c.kind == sessionless || outgrown {
		s.remove(session.id)
	}
	if overtaken != nil {
		c.replaces = true
		overtaken()
	}
	for _, f := range left {
		f()
	}
	if follower && c.kind == incremental { // only now, so that it doesn't count for those that left
		session.fetches.Note(req.ReplicaID, now)
	}
	return c
}

// Due returns about how many partitions Each will visit.
func (c *FetchContext) Due() int { return c.due + len(c.flat) }

// maxRevisits is the number of partitions from which Overdue is true. The value is a guess.
const maxRevisits = 32

// Overdue reports whether a fetch that has visited so many partitions must respond without waiting.
// Partitions become quiet only with a response. A follower that gets new partitions one by one
// replaces each waiting fetch with the next, which would visit all earlier partitions again.
func (c *FetchContext) Overdue(visited int) bool {
	return c.follower && c.replaces && visited >= maxRevisits
}

func (c *FetchContext) refuse(err error) *FetchContext {
	c.kind, c.err = refused, err
	return c
}

// takeAll copies the partitions from a request without a session. A partition listed twice counts
// once, with its last values.
func (c *FetchContext) takeAll(req *wire.FetchRequest) {
	n := 0
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := wire.Extend(&c.flat)
			*p = SessionPartition{Topic: t.Name, TopicID: t.ID, FetchPartition: t.Partitions[j], highWatermark: -1, logStartOffset: -1}
			n++
		}
	}
	if n < 2 {
		return
	}
	// Clients normally list a partition once. Allocate a map only if the cheap check can't prove
	// that.
	if ascending(c.flat) {
		return
	}
	seen := make(map[partitionKey]int, n)
	kept := c.flat[:0]
	for _, p := range c.flat {
		k := partitionKey{p.TopicID, p.Topic, p.Partition}
		if at, ok := seen[k]; ok {
			kept[at].FetchPartition = p.FetchPartition
			continue
		}
		seen[k] = len(kept)
		kept = append(kept, p)
	}
	c.flat = kept
}

// ascending reports whether the partitions are sorted by topic and number without duplicates.
func ascending(ps []SessionPartition) bool {
	for i := 1; i < len(ps); i++ {
		a, b := &ps[i-1], &ps[i]
		order := a.TopicID.Compare(b.TopicID)
		if order == 0 {
			switch {
			case a.Topic < b.Topic:
				order = -1
			case a.Topic > b.Topic:
				order = 1
			}
		}
		if order > 0 || (order == 0 && a.Partition >= b.Partition) {
			return false
		}
	}
	return true
}

// Err returns the reason why the session rejects the fetch, or nil. If it is not nil, the response
// is empty except for this error and session ID 0.
func (c *FetchContext) Err() error { return c.err }

// Each visits the partitions to read, in order. In a session it may skip quiet ones. It returns
// false if another request with the session's next epoch has arrived. This fetch must then end, and
// Finish responds with INVALID_FETCH_SESSION_EPOCH.
func (c *FetchContext) Each(visit func(*SessionPartition)) bool {
	if c.session == nil {
		for i := range c.flat {
			visit(&c.flat[i])
		}
		return true
	}
	s := c.session
	s.mu.Lock()
	valid := s.epoch == c.epoch
	if valid {
		s.takeTouched()
		s.visitLocked(visit)
	}
	left := s.leavingLocked() // visit may have set a Close although the session is closed
	s.mu.Unlock()
	for _, f := range left {
		f()
	}
	return valid
}

// Wake sets the function that Touch calls while this fetch is waiting. If Touch was called since
// Each, Wake calls the function immediately. Nil removes the function, unless a later fetch has set
// its own.
func (c *FetchContext) Wake(wake func()) {
	s := c.session
	if s == nil {
		return
	}
	s.touchMu.Lock()
	if wake != nil || s.waiting == c {
		s.wake, s.waiting = wake, c
	}
	late := wake != nil && s.news // something changed between the read and the wait
	s.touchMu.Unlock()
	if late {
		wake()
	}
}

// Keep reports whether q must be in the response, and records what the client will know after
// receiving it. Without a session, the response contains everything. In a session, the caller must
// hold the session's lock, as Each and Filter do.
func (c *FetchContext) Keep(p *SessionPartition, q *wire.FetchPartitionResponse) bool {
	bytes := q.Bytes()
	ignored := q.ErrorCode != 0 || q.DivergingEpoch != -1 || q.DivergingEndOffset != -1
	keep := bytes > 0 || ignored || q.PreferredReadReplica != -1
	if p.highWatermark != q.HighWatermark {
		p.highWatermark, keep = q.HighWatermark, true
	}
	keep = keep || p.lacksStart(q)
	p.logStartOffset, p.startCanWait = q.LogStartOffset, q.StartCanWait
	if ignored {
		p.highWatermark = -1 // the client takes no offsets from this response, so send them again
	}
	if c.session == nil {
		return true
	}
	// A partition that returned records moves to the end of the queue. One without changes leaves
	// the queue if it is watched.
	s := c.session
	switch {
	case bytes > 0:
		s.active.remove(p)
		s.active.append(p)
	case p.Quiet && !p.More && !ignored:
		s.active.remove(p)
		if p.Again && !p.again {
			p.again, s.again = true, append(s.again, p)
		}
	}
	return keep
}

// lacksStart reports whether the client has yet to hear what q says about the log start offset.
func (p *SessionPartition) lacksStart(q *wire.FetchPartitionResponse) bool {
	return p.logStartOffset != q.LogStartOffset || (p.startCanWait && !q.StartCanWait)
}

// Finish sets the response's session ID. A full fetch opens a session with its partitions if there
// is room. If the session rejects the fetch or has advanced without it, Finish empties the
// response.
func (c *FetchContext) Finish(now time.Time, resp *wire.FetchResponse) {
	c.Throttled(resp)
	if c.kind == full && resp.ErrorCode == 0 {
		resp.SessionID = c.sessions.create(now, c)
	}
}

// Throttled is Finish for a response that is empty because of a quota. It doesn't open a session.
func (c *FetchContext) Throttled(resp *wire.FetchResponse) {
	resp.SessionID = 0
	switch c.kind {
	case refused:
		resp.Fail(kerr.Code(c.err))
	case incremental:
		s := c.session
		resp.SessionID = s.id
		s.mu.Lock()
		valid := s.epoch == c.epoch
		s.mu.Unlock()
		if !valid {
			resp.Fail(kerr.InvalidFetchSessionEpoch.Code)
		}
	}
}

// Put returns the context to the pool.
func (c *FetchContext) Put() {
	c.Wake(nil)
	clear(c.flat)
	if cap(c.flat) > wire.KeptPartitions {
		c.flat = nil
	}
	*c = FetchContext{flat: c.flat[:0]}
	fetchContexts.Put(c)
}

// create opens a session and returns its ID, or 0 if there is no room.
func (s *Sessions) create(now time.Time, c *FetchContext) int32 {
	if !s.hasRoom(now, c.follower, len(c.flat)) {
		return 0
	}
	var bytes int64
	for i := range c.flat {
		bytes += sessionBytes(c.flat[i].Topic)
	}
	if !s.take(c.follower, bytes) {
		return 0
	}
	session := newSession(c.follower, c.usesIDs)
	session.memory, session.charged = s.Memory, bytes
	slab := make([]SessionPartition, len(c.flat))
	for i := range slab {
		slab[i] = c.flat[i]
		slab[i].session, slab[i].Quiet, slab[i].Close = session, false, nil
		session.enter(&slab[i], slab[i].Partition)
	}
	if evicted := s.add(now, session); evicted != nil {
		evicted.close()
	}
	if session.id == 0 {
		session.close()
	}
	return session.id
}

// hasRoom needs no exclusive lock, because a client that got no session asks in every fetch.
func (s *Sessions) hasRoom(now time.Time, follower bool, size int) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.hasFreeSlotLocked(follower) || s.victimLocked(now, follower, size) != nil
}

// kindLocked returns the sessions of followers, or those of consumers.
func (s *Sessions) kindLocked(follower bool) *[]*fetchSession {
	if follower {
		return &s.followers
	}
	return &s.consumers
}

func (s *Sessions) hasFreeSlotLocked(follower bool) bool {
	taken := len(*s.kindLocked(follower))
	if taken < s.slots {
		return true
	}
	return follower && s.slots > 0 && taken < s.slots+s.slotsForDirectories()
}

// slotsForDirectories returns what followers get beyond the configured slots: one for each lane of
// each directory in the cluster. Without ACLs anybody can claim to be a follower, so there must be
// a limit.
func (s *Sessions) slotsForDirectories() (n int) {
	const lanes = 2
	for b := range s.image().Brokers() {
		n += lanes * max(len(b.LogDirs), 1)
	}
	return n
}

// add gives a new session a slot and an ID, unless another one has taken the room meanwhile.
func (s *Sessions) add(now time.Time, f *fetchSession) (evicted *fetchSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasFreeSlotLocked(f.follower) {
		evicted = s.victimLocked(now, f.follower, f.all.n)
		if evicted == nil {
			return nil
		}
		s.dropLocked(evicted)
		s.evictions++
	}
	if s.origin.IsZero() {
		s.origin = now
	}
	for f.id == 0 || s.byID[f.id] != nil {
		f.id = s.random.Int32N(math.MaxInt32-1) + 1
	}
	kind := s.kindLocked(f.follower)
	f.created, f.place = now.Sub(s.origin), len(*kind)
	s.touch(f, now)
	s.byID[f.id], *kind = f, append(*kind, f)
	return evicted
}

// find returns the session with this ID, or nil.
func (s *Sessions) find(id int32) *fetchSession {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byID[id]
}

// victimLocked returns the session that a new one of the given kind and size may replace, or nil.
// This is the least recently used session if it has been unused for longer than evictionTime.
// Otherwise it is the smallest of the replaceable sessions, provided that it is smaller than the
// new one. Only sessions of the same kind count.
func (s *Sessions) victimLocked(now time.Time, follower bool, size int) *fetchSession {
	var stalest, least *fetchSession
	staleBefore := now.Sub(s.origin) - evictionTime
	for _, o := range *s.kindLocked(follower) {
		used := time.Duration(o.used.Load())
		if used < staleBefore {
			stalest, staleBefore = o, used
		}
		replaceable := used-o.created > evictionTime
		if replaceable && (least == nil || o.less(int(least.size.Load()), least.id)) {
			least = o
		}
	}
	if stalest != nil {
		return stalest
	}
	if least == nil || !least.less(size, 0) {
		return nil
	}
	return least
}

// less reports whether s is worth less than a session with these properties.
func (s *fetchSession) less(size int, id int32) bool {
	if own := int(s.size.Load()); own != size {
		return own < size
	}
	return s.id < id
}

// touch records that a session was used. The caller holds the session's lock, unless it is new.
func (s *Sessions) touch(f *fetchSession, now time.Time) {
	f.used.Store(int64(now.Sub(s.origin)))
	f.size.Store(int64(f.all.n))
}

// remove closes the session with this ID, if there is one.
func (s *Sessions) remove(id int32) {
	s.mu.Lock()
	f := s.byID[id]
	if f != nil {
		s.dropLocked(f)
	}
	s.mu.Unlock()
	if f != nil {
		f.close()
	}
}

// Expire closes the sessions that nobody uses: sooner if they keep the memory from others, or keep
// a deleted topic. A client that returns gets FETCH_SESSION_ID_NOT_FOUND, as after an eviction, and
// opens a new one.
func (s *Sessions) Expire(now time.Time) {
	expiry := sessionExpiry
	if s.short.Swap(false) {
		expiry = evictionTime
	}
	s.mu.RLock()
	all, origin := slices.Concat(s.consumers, s.followers), s.origin
	s.mu.RUnlock()
	for _, f := range all {
		idle := now.Sub(origin) - time.Duration(f.used.Load())
		if idle > orphanExpiry && !f.hasWaitingFetch() && (idle > expiry || f.hasLostPartition(s.image())) {
			s.remove(f.id)
		}
	}
}

// hasWaitingFetch reports whether a long poll depends on the session's watches.
func (s *fetchSession) hasWaitingFetch() bool { return s.interrupt() != nil }

func (s *Sessions) dropLocked(f *fetchSession) {
	delete(s.byID, f.id)
	kind := s.kindLocked(f.follower)
	all, last := *kind, len(*kind)-1
	all[f.place] = all[last]
	all[f.place].place = f.place
	all[last], *kind = nil, all[:last]
}

// InSession reports whether the fetch continues a session, as opposed to opening one.
func (c *FetchContext) InSession() bool { return c.session != nil }

// Filter removes from the response what the client of a session already knows. seen contains the
// response's partitions in the same order, as last visited by Each. maxBytes is its limit.
func (c *FetchContext) Filter(seen []*SessionPartition, resp *wire.FetchResponse, maxBytes int) {
	if c.session == nil {
		n := 0
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				c.Keep(seen[n], &resp.Topics[i].Partitions[j]) // record what was sent
				n++
			}
		}
		return
	}
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.epoch {
		return // Finish empties the response
	}
	s.takeTurns = s.follower && !s.takeTurns && crowdedOut(seen, resp, maxBytes)
	n := 0
	topics := 0
	for i := range resp.Topics {
		t := &resp.Topics[i]
		kept := 0
		for j := range t.Partitions {
			if c.Keep(seen[n], &t.Partitions[j]) {
				t.Partitions[kept], t.Partitions[j] = t.Partitions[j], t.Partitions[kept]
				kept++
			}
			n++
		}
		t.Partitions = t.Partitions[:kept]
		if kept > 0 {
			resp.Topics[topics], resp.Topics[i] = resp.Topics[i], resp.Topics[topics]
			topics++
		}
	}
	resp.Topics = resp.Topics[:topics]
}
