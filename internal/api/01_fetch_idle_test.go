package api

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// largeSession is a session with so many partitions of topic 1 that no test sees a round of all.
type largeSession struct {
	session
	edit func(*kmsg.FetchRequest)
}

const manyPartitions = 4000

func openLargeSession(w *world, edit func(*kmsg.FetchRequest)) *largeSession {
	s := &largeSession{session{w: w, v: 18}, edit}
	var all []from
	for i := range int32(manyPartitions) {
		all = append(all, from{1, "a", i, 0, 0})
	}
	s.end(s.begin(all...))
	s.end(s.begin()) // installs the watches
	return s
}

func (s *largeSession) begin(parts ...from) (*rpc.Request, *rpc.Pending) {
	q := fetchReq(s.v, parts...)
	q.SessionID, q.SessionEpoch, q.MaxWaitMillis = s.id, s.epoch, 500
	s.edit(q)
	return s.w.begin(s.w.Fetch, q)
}

// idle sends fetches for a while, and returns the most partitions that one has visited.
func (s *largeSession) idle(d time.Duration) (visited int) {
	for end := s.w.now.Add(d); s.w.now.Before(end); {
		s.w.now = s.w.now.Add(followerRound)
		r, p := s.begin()
		visited = max(visited, s.w.Sessions.byID[s.id].active.n)
		s.end(r, p)
	}
	return visited
}

// A follower's fetch visits no idle partition. Still the follower counts as caught up, joins the
// ISR again, and is dropped when it stops.
func TestIdleFollower(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", manyPartitions, 1, 2)
	s := openLargeSession(w, asFollower)
	if n := s.idle(time.Minute); n > 0 {
		t.Errorf("an idle fetch visits %d partitions", n)
	}
	lags := func(partition int32) bool {
		w.alters = nil
		w.fill(to{1, "a", partition, nil}, "x")
		rep, _ := w.set.Lookup("a", partition)
		rep.Tick(w.now)
		return len(w.alters) > 0
	}
	if lags(0) {
		t.Error("the first record after a minute makes the follower lag")
	}
	s.end(s.begin(from{1, "a", 0, 1, 0}))
	forget := fetchReq(s.v)
	forget.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: topicID(1), Partitions: []int32{2}}}
	forget.SessionID, forget.SessionEpoch = s.id, s.epoch
	s.edit(forget)
	s.end(w.begin(w.Fetch, forget))
	if lags(2) {
		t.Error("a partition that has just left the session lags")
	}
	s.end(s.begin(from{1, "a", 2, 1, 0}))

	fence := func(to int8) {
		c := schema.NewBrokerRegistrationChangeRecord()
		c.BrokerID, c.BrokerEpoch, c.Fenced = 2, 102, to
		w.apply(c)
	}
	fence(1)
	isr := schema.NewPartitionChangeRecord()
	isr.TopicID, isr.PartitionID, isr.ISR = topicID(1), 5, []int32{1}
	w.apply(isr)
	s.idle(2 * time.Second)
	fence(-1)
	if n := s.idle(time.Second); n != 1 || len(w.alters) != 1 {
		t.Errorf("after the unfencing, a fetch visits %d partitions, and the ISR changes are %v", n, w.alters)
	}

	w.now = w.now.Add(time.Minute)
	if !lags(1) {
		t.Error("a follower without a fetch for a minute is caught up")
	}
}

// A consumer that wants more than any byte also visits only the partitions that have changed.
func TestIdleConsumer(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", manyPartitions, 1)
	size := int32(len(batchOf(t, "x")))
	s := openLargeSession(w, func(q *kmsg.FetchRequest) { q.IsolationLevel, q.MinBytes = 1, 2*size })
	if n := s.idle(time.Minute); n > 0 {
		t.Errorf("an idle fetch visits %d partitions", n)
	}
	r, p := s.begin()
	w.fill(to{1, "a", 3, nil}, "x")
	p = p.Resume(r, false)
	if p == nil {
		t.Fatal("half of the minimum ends the wait")
	}
	if done, _ := p.Done(); done {
		t.Error("the fetch spins")
	}
	w.fill(to{1, "a", 9, nil}, "y")
	if done, _ := p.Done(); !done || p.Resume(r, false) != nil {
		t.Fatal("the minimum doesn't end the wait")
	}
	if got := s.end(r, nil); got != "1-3[x]1 1-9[y]1" {
		t.Errorf("got %s", got)
	}
	r, p = s.begin(from{1, "a", 3, 1, 0}, from{1, "a", 9, 1, 0})
	w.fill(to{1, "a", 3, nil}, "z")
	r.Now = r.Now.Add(time.Second)
	if p.Resume(r, false) != nil {
		t.Error("a change makes the fetch wait beyond its deadline")
	}
}
