package api

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// from is one partition in a Fetch request.
type from struct {
	topic     int
	name      string
	partition int32
	offset    int64
	maxBytes  int32 // 0 means 1 MB
}

// fetchReq returns a Fetch request that doesn't wait and doesn't open a session.
func fetchReq(version int16, parts ...from) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(version)
	req.MinBytes, req.MaxBytes, req.SessionEpoch, req.ReplicaID = 1, 50<<20, -1, -1
	for _, p := range parts {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.name {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID = p.name, topicID(p.topic)
			req.Topics = append(req.Topics, t)
		}
		t := &req.Topics[len(req.Topics)-1]
		q := kmsg.NewFetchRequestTopicPartition()
		q.Partition, q.FetchOffset, q.PartitionMaxBytes = p.partition, p.offset, p.maxBytes
		if q.PartitionMaxBytes == 0 {
			q.PartitionMaxBytes = 1 << 20
		}
		t.Partitions = append(t.Partitions, q)
	}
	return req
}

func (w *world) fetch(req *kmsg.FetchRequest) *kmsg.FetchResponse {
	w.t.Helper()
	return call(w, w.Fetch, req, kmsg.NewPtrFetchResponse())
}

// summary formats a response as text: each partition's name, values or error, and high watermark,
// in response order.
func summary(t testing.TB, resp *kmsg.FetchResponse) string {
	t.Helper()
	var out []string
	if resp.ErrorCode != 0 {
		out = append(out, kerr.ForCode(resp.ErrorCode).(*kerr.Error).Name)
	}
	for _, topic := range resp.Topics {
		name := topic.Topic
		if name == "" {
			name = fmt.Sprint(int(topic.TopicID[0])<<8 | int(topic.TopicID[1]))
		}
		for _, p := range topic.Partitions {
			what := strings.Join(valuesOf(t, p.RecordBatches), ",")
			if p.ErrorCode != 0 {
				what = kerr.ForCode(p.ErrorCode).(*kerr.Error).Name
			}
			out = append(out, fmt.Sprintf("%s-%d[%s]%d", name, p.Partition, what, p.HighWatermark))
		}
	}
	return strings.Join(out, " ")
}

func (w *world) fill(part to, values ...string) {
	w.t.Helper()
	for _, v := range values {
		part.records = batchOf(w.t, v)
		if p := w.produce(produceOf(9, 1, part)).Topics[0].Partitions[0]; p.ErrorCode != 0 {
			w.t.Fatalf("%+v", p)
		}
	}
}

// TestFetchVersions tests that every version returns the records from the requested offset, along
// with errors for other partitions.
func TestFetchVersions(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 3, 1)
	w.topic(2, "b", 1, 2)
	w.fill(to{1, "a", 0, nil}, "x", "y", "z")
	w.fill(to{1, "a", 1, nil}, "v")
	for v := int16(4); v <= 18; v++ {
		a, b := "a", "b"
		if v >= 13 {
			a, b = "1", "2"
		}
		check := func(want string, parts ...from) {
			t.Helper()
			if got := summary(t, w.fetch(fetchReq(v, parts...))); got != strings.NewReplacer("a-", a+"-", "b-", b+"-").Replace(want) {
				t.Errorf("version %d: %s, want %s", v, got, want)
			}
		}
		check("a-0[y,z]3 a-1[v]1 a-2[]0", from{1, "a", 0, 1, 0}, from{1, "a", 1, 0, 0}, from{1, "a", 2, 0, 0})
		check("a-0[OFFSET_OUT_OF_RANGE]-1 a-1[v]1", from{1, "a", 0, 4, 0}, from{1, "a", 1, 0, 0})
		check("a-0[]3", from{1, "a", 0, 3, 0})
		check("b-0[NOT_LEADER_OR_FOLLOWER]-1", from{2, "b", 0, 0, 0})
		if v < 13 {
			check("a-1[v]1 a-9[UNKNOWN_TOPIC_OR_PARTITION]-1", from{1, "a", 9, 0, 0}, from{1, "a", 1, 0, 0})
			check("none-0[UNKNOWN_TOPIC_OR_PARTITION]-1", from{9, "none", 0, 0, 0})
		} else {
			check("9-0[UNKNOWN_TOPIC_ID]-1", from{9, "none", 0, 0, 0})
		}
		resp := w.fetch(fetchReq(v, from{2, "b", 0, 0, 0}))
		if p := resp.Topics[0].Partitions[0]; v >= 16 != (p.CurrentLeader.LeaderID == 2) || v >= 16 != (len(resp.Brokers) == 1) {
			t.Errorf("version %d: leader %+v, brokers %+v", v, p.CurrentLeader, resp.Brokers)
		}
	}
	r := w.request(fetchReq(11, from{1, "a", 0, 0, 0}))
	r.Body = r.Body[:len(r.Body)-1]
	w.Fetch(r)
	if r.Response.Fail == nil {
		t.Error("a truncated body was answered")
	}
}

// TestFetchMaxBytes tests that the partition, request and broker limits are all applied to the size
// of a response. The first batch is always returned whole.
func TestFetchMaxBytes(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 3, 1)
	size := int32(len(batchOf(t, "x")))
	for i := range int32(3) {
		w.fill(to{1, "a", i, nil}, "1", "2", "3")
	}
	f := func(want string, max, limit int32, part ...int32) {
		t.Helper()
		var parts []from
		for i, m := range part {
			parts = append(parts, from{1, "a", int32(i), 0, m})
		}
		req := fetchReq(11, parts...)
		req.MaxBytes = max
		w.Limits.FetchMaxBytes = int(limit)
		if got := summary(t, w.fetch(req)); got != want {
			t.Errorf("%d, %d, %v: %s, want %s", max, limit, part, got, want)
		}
	}
	big := int32(1 << 20)
	f("a-0[1,2,3]3 a-1[1,2,3]3 a-2[1,2,3]3", big, big, big, big, big)
	f("a-0[1]3 a-1[]3 a-2[]3", 1, big, big, big, big)
	f("a-0[1]3 a-1[]3 a-2[]3", big, 1, big, big, big)
	f("a-0[1]3 a-1[]3 a-2[1,2,3]3", big, big, 1, 1, big)
	f("a-0[1,2]3 a-1[1]3 a-2[]3", 3*size, big, 2*size, big, big)
	f("a-0[1,2,3]3 a-1[1,2]3 a-2[]3", 5*size, big, big, big, big)
	f("a-0[1,2,3]3 a-1[]3 a-2[]3", 4*size-1, big, big, big, big)
}

// TestFetchWaits tests how long a consumer waits if it requests more bytes than are available. It
// waits until there is enough data, until there is an error, or until its maximum wait time has
// passed.
func TestFetchWaits(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	size := int32(len(batchOf(t, "x")))
	version := int16(12)
	wait := func(minBytes int32, parts ...from) (*rpc.Request, *rpc.Pending) {
		t.Helper()
		req := fetchReq(version, parts...)
		req.MaxWaitMillis, req.MinBytes = 500, minBytes
		r, p := w.begin(w.Fetch, req)
		return r, p
	}
	end := func(r *rpc.Request, p *rpc.Pending, byDeadline bool, want string) {
		t.Helper()
		if p == nil {
			t.Fatalf("answered at once; want %s later", want)
		}
		if done, _ := p.Done(); done == byDeadline {
			t.Errorf("done %v before the deadline", done)
		}
		finish(r, p)
		if got := summary(t, answer(t, r, kmsg.NewPtrFetchResponse())); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	both := []from{{1, "a", 0, 0, 0}, {1, "a", 1, 0, 0}}

	r, p := wait(1, both...)
	if p == nil || p.Deadline.Sub(w.now).Milliseconds() != 500 {
		t.Fatalf("pending %+v", p)
	}
	w.fill(to{1, "a", 1, nil}, "x")
	end(r, p, false, "a-0[]0 a-1[x]1")

	r, p = wait(3*size, both...) // two more batches are needed
	w.fill(to{1, "a", 1, nil}, "y")
	p = p.Resume(r, false)
	if p == nil { // the fetch counts the bytes, and not the writer
		t.Fatal("answered with two of three batches")
	}
	if done, _ := p.Done(); done {
		t.Error("done with two of three batches")
	}
	w.fill(to{1, "a", 0, nil}, "z")
	end(r, p, false, "a-0[z]1 a-1[x,y]2")

	r, p = wait(1000, both...)
	end(r, p, true, "a-0[z]1 a-1[x,y]2")
	r, p = wait(1, from{1, "a", 0, 1, 0})
	end(r, p, true, "a-0[]1")

	if r, p = wait(1000, from{1, "a", 0, 7, 0}, both[1]); p != nil {
		t.Error("an error waits")
	} else if got := summary(t, answer(t, r, kmsg.NewPtrFetchResponse())); got != "a-0[OFFSET_OUT_OF_RANGE]-1 a-1[x,y]2" {
		t.Error(got)
	}
	if _, p = wait(1, from{1, "a", 7, 0, 0}); p != nil {
		t.Error("an error waits")
	}
	if _, p = wait(1); p != nil {
		t.Error("a fetch of nothing waits")
	}
	if _, p = wait(0, from{1, "a", 0, 1, 0}); p != nil {
		t.Error("a fetch of min.bytes=0 waits")
	}

	version = 10 // in version 11 and later, a follower could respond too
	r, p = wait(1, from{1, "a", 0, 1, 0})
	w.lead(1, 0, 2)
	end(r, p, false, "a-0[NOT_LEADER_OR_FOLLOWER]-1")
	r, p = wait(1, from{1, "a", 1, 2, 0})
	w.remove(1)
	end(r, p, false, "a-1[UNKNOWN_TOPIC_OR_PARTITION]-1")

	// Closing the connection during the wait should not leak anything.
	w.topic(2, "b", 1, 1)
	_, p = wait(1, from{2, "b", 0, 0, 0})
	p.Abandon()
	w.fill(to{2, "b", 0, nil}, "x")
	if done, _ := p.Done(); done {
		t.Error("woken after it was abandoned")
	}
}

// session sends the fetches of an incremental session.
type session struct {
	w     *world
	id    int32
	epoch int32
	v     int16
}

func (s *session) begin(maxWait int32, parts ...from) (*rpc.Request, *rpc.Pending) {
	req := fetchReq(s.v, parts...)
	req.SessionID, req.SessionEpoch, req.MaxWaitMillis = s.id, s.epoch, maxWait
	return s.w.begin(s.w.Fetch, req)
}

func (s *session) end(r *rpc.Request, p *rpc.Pending) string {
	s.w.t.Helper()
	finish(r, p)
	resp := answer(s.w.t, r, kmsg.NewPtrFetchResponse())
	if resp.ErrorCode == 0 {
		if s.epoch > 0 && resp.SessionID != s.id {
			s.w.t.Errorf("session %d, was %d", resp.SessionID, s.id)
		}
		s.id = resp.SessionID
		s.epoch++
	}
	return summary(s.w.t, resp)
}

// TestFetchSession tests that a session returns everything new: records, errors, and topics that
// are deleted and recreated.
func TestFetchSession(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	w.topic(2, "b", 1, 1)
	for _, v := range []int16{12, 18} {
		w.topic(10, "c", 1, 1)
		s := &session{w: w, v: v}
		name := func(s string) string {
			if v >= 13 {
				return strings.NewReplacer("a-", "1-", "b-", "2-", "c-", "10-").Replace(s)
			}
			return s
		}
		f := func(want string, parts ...from) {
			t.Helper()
			r, p := s.begin(0, parts...)
			if got := s.end(r, p); got != name(want) {
				t.Errorf("version %d: %q, want %q", v, got, name(want))
			}
		}
		endOf := func(topic string, partition int32) int64 {
			rep, err := w.set.Lookup(topic, partition)
			if err != nil {
				t.Fatal(err)
			}
			return rep.Log().EndOffset()
		}
		n := endOf("a", 0)
		f(fmt.Sprintf("a-0[]%d a-1[]%d b-0[]%d c-0[]0", n, n, n), from{1, "a", 0, n, 0}, from{1, "a", 1, n, 0}, from{2, "b", 0, n, 0}, from{10, "c", 0, 0, 0})
		if s.id == 0 {
			t.Fatal("no session")
		}
		f("")
		f("")
		w.fill(to{1, "a", 1, nil}, "x")
		f(fmt.Sprintf("a-1[x]%d", n+1))
		f(fmt.Sprintf("a-1[x]%d", n+1)) // the consumer has not advanced its offset yet
		f("", from{1, "a", 1, n + 1, 0})
		f("")
		w.fill(to{1, "a", 0, nil}, "y")
		w.fill(to{2, "b", 0, nil}, "z")
		f(fmt.Sprintf("b-0[z]%d a-0[y]%d", n+1, n+1), from{2, "b", 0, n, 0}, from{1, "a", 0, n, 0})
		f("", from{1, "a", 0, n + 1, 0}, from{2, "b", 0, n + 1, 0})

		// A long poll should end when records are appended to a quiet partition, or else at its
		// deadline.
		r, p := s.begin(1000)
		if p == nil {
			t.Fatal("an incremental fetch of quiet partitions doesn't wait")
		}
		w.fill(to{1, "a", 1, nil}, "w")
		if done, _ := p.Done(); !done {
			t.Error("an append doesn't wake the session")
		}
		if got := s.end(r, p); got != name(fmt.Sprintf("a-1[w]%d", n+2)) {
			t.Errorf("version %d: %q", v, got)
		}
		f("", from{1, "a", 1, n + 2, 0})
		r, p = s.begin(1000)
		if done, _ := p.Done(); done {
			t.Error("woken by nothing")
		}
		if got := s.end(r, p); got != "" {
			t.Errorf("version %d: %q after a time-out", v, got)
		}
		w.fill(to{1, "a", 0, nil}, "q")
		w.fill(to{2, "b", 0, nil}, "q")
		f(fmt.Sprintf("a-0[q]%d b-0[q]%d", n+2, n+2))
		f("", from{1, "a", 0, n + 2, 0}, from{2, "b", 0, n + 2, 0})

		// The topic is deleted during a long poll of the session and then recreated.
		r, p = s.begin(1000)
		w.remove(10)
		if done, _ := p.Done(); !done {
			t.Error("a deletion doesn't wake the session")
		}
		if got := s.end(r, p); got != name("c-0[UNKNOWN_TOPIC_OR_PARTITION]-1") {
			t.Errorf("version %d: %q", v, got)
		}
		f("c-0[UNKNOWN_TOPIC_OR_PARTITION]-1") // repeated in each response
		if v < 13 {
			w.topic(11, "c", 1, 1)
			f("c-0[]0")
			w.fill(to{11, "c", 0, nil}, "new")
			f("c-0[new]1")
			w.remove(11)
		}

		// Try a wrong epoch and an unknown session.
		right := *s
		s.epoch += 5
		f("INVALID_FETCH_SESSION_EPOCH")
		s.epoch, s.id = 3, 12345
		f("FETCH_SESSION_ID_NOT_FOUND")
		*s = right
		// End the session.
		r, p = s.begin(0, from{1, "a", 0, n + 2, 0})
		if p != nil {
			p.Expire()
		}
		_ = s.end(r, p)
		s.epoch = -1
		f(fmt.Sprintf("a-0[]%d", n+2), from{1, "a", 0, n + 2, 0})
		if got := w.Sessions.Stats(); got.Sessions != 0 {
			t.Errorf("%d sessions are left", got.Sessions)
		}
		for i := range int32(2) { // the next version needs the same end offset in all partitions
			for endOf("a", i) < n+2 {
				w.fill(to{1, "a", i, nil}, "fill")
			}
		}
	}
}

// TestFetchSessionRandom compares random fetches in a session with a simple model. At the end, the
// client should have received all records of all partitions in order.
func TestFetchSessionRandom(t *testing.T) {
	for seed := range uint64(30) {
		w := newWorld(t)
		rng := rand.New(rand.NewPCG(seed, 77))
		const partitions = 6
		w.topic(1, "a", partitions, 1)
		var written, got [partitions][]string
		s := &session{w: w, v: int16(12 + rng.IntN(7))}
		inSession := map[int32]int64{} // the session's offset for each partition
		for step := range 200 {
			for range rng.IntN(4) {
				i := rng.IntN(partitions)
				v := fmt.Sprintf("%d/%d", i, len(written[i]))
				w.fill(to{1, "a", int32(i), nil}, v)
				written[i] = append(written[i], v)
			}
			if s.epoch != 0 && rng.IntN(15) == 0 { // start a new session
				s.epoch, inSession = 0, map[int32]int64{} // keep s.id, to close the old session
			}
			var parts []from
			for i := range int32(partitions) {
				known, in := inSession[i]
				if offset := int64(len(got[i])); (in && known != offset) || (!in && rng.IntN(3) == 0) {
					parts = append(parts, from{1, "a", i, offset, int32(50 + rng.IntN(300))})
					inSession[i] = offset
				}
			}
			if s.epoch == 0 && len(parts) == 0 {
				continue
			}
			req := fetchReq(s.v, parts...)
			req.SessionID, req.SessionEpoch, req.MaxWaitMillis, req.MaxBytes = s.id, s.epoch, int32(rng.IntN(2)*100), int32(70+rng.IntN(400))
			for i := range int32(partitions) {
				if _, in := inSession[i]; in && s.epoch != 0 && rng.IntN(12) == 0 && !slices.ContainsFunc(parts, func(f from) bool { return f.partition == i }) {
					req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: "a", TopicID: topicID(1), Partitions: []int32{i}})
					delete(inSession, i)
				}
			}
			if s.epoch != 0 && len(inSession) == 0 {
				s.epoch = 0
				continue
			}
			r, p := w.begin(w.Fetch, req)
			if p != nil && rng.IntN(2) == 0 {
				i := rng.IntN(partitions)
				v := fmt.Sprintf("%d/%d", i, len(written[i]))
				w.fill(to{1, "a", int32(i), nil}, v)
				written[i] = append(written[i], v)
				if _, in := inSession[int32(i)]; in {
					if done, _ := p.Done(); !done {
						t.Fatalf("seed %d, step %d: partition %d doesn't wake the session", seed, step, i)
					}
				}
			}
			finish(r, p)
			resp := answer(t, r, kmsg.NewPtrFetchResponse())
			if resp.ErrorCode != 0 || resp.SessionID == 0 {
				t.Fatalf("seed %d, step %d: %+v", seed, step, resp)
			}
			s.id = resp.SessionID
			s.epoch++
			news := false
			for _, topic := range resp.Topics {
				for _, q := range topic.Partitions {
					if _, in := inSession[q.Partition]; !in || q.ErrorCode != 0 || q.HighWatermark != int64(len(written[q.Partition])) {
						t.Fatalf("seed %d, step %d: %+v", seed, step, q)
					}
					values := valuesOf(t, q.RecordBatches)
					news = news || len(values) > 0
					got[q.Partition] = append(got[q.Partition], values...)
				}
			}
			for i := range inSession {
				if !news && len(got[i]) < len(written[i]) {
					t.Fatalf("seed %d, step %d: an answer without records, though partition %d has some", seed, step, i)
				}
			}
			for i := range partitions {
				if !slices.Equal(got[i], written[i][:len(got[i])]) {
					t.Fatalf("seed %d, step %d: partition %d: %q of %q", seed, step, i, got[i], written[i])
				}
			}
		}
		if w.Sessions.Stats().Sessions > 10 {
			t.Error("too many sessions")
		}
	}
}

// TestFetchConcurrent runs consumers with long polls and producers concurrently, with and without
// sessions. Every consumer should receive all records in order and should wake up for new ones. Run
// it with the race detector as well.
func TestFetchConcurrent(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	const each = 150
	var wg sync.WaitGroup
	for i := range int32(2) {
		wg.Go(func() {
			for n := range each {
				w.fill(to{1, "a", i, nil}, fmt.Sprint(n))
			}
		})
	}
	for c := range 4 {
		wg.Go(func() {
			next := [2]int64{}
			s := &session{w: w, v: 12}
			for next[0] < each || next[1] < each {
				req := fetchReq(12, from{1, "a", 0, next[0], 0}, from{1, "a", 1, next[1], 0})
				req.MaxWaitMillis, req.MinBytes = 60000, int32(1+c/2*100)
				if c%2 == 0 {
					req.SessionID, req.SessionEpoch = s.id, s.epoch
				}
				r, p := w.begin(w.Fetch, req)
				for p != nil {
					done := make(chan struct{}, 2)
					wake := func() { done <- struct{}{} }
					p.OnDone(&wake)
					if req.MinBytes == 1 || next[0]+next[1] < 2*each-4 {
						<-done // if the wake-up is lost, the test hangs
					} else {
						p.Expire() // fewer bytes may remain than the request asks for
					}
					r.Response = rpc.Response{}
					_, expired := p.Done()
					if p.Resume != nil {
						p = p.Resume(r, expired)
					} else {
						p.Finish(r, false)
						p = nil
					}
				}
				resp := answer(t, r, kmsg.NewPtrFetchResponse())
				if resp.ErrorCode != 0 {
					t.Errorf("%+v", resp)
					return
				}
				s.id = resp.SessionID
				s.epoch++
				for _, topic := range resp.Topics {
					for _, q := range topic.Partitions {
						for _, v := range valuesOf(t, q.RecordBatches) {
							if v != fmt.Sprint(next[q.Partition]) {
								t.Errorf("consumer %d: %s at %d", c, v, next[q.Partition])
								return
							}
							next[q.Partition]++
						}
					}
				}
			}
		})
	}
	wg.Wait()
}

// TestFetchFollower tests that a follower's fetch advances the high watermark and that an append
// ends the follower's wait. The response contains the high watermark from before the fetch.
func TestFetchFollower(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	w.fill(to{1, "a", 0, nil}, "x")
	req := func(offset int64) *kmsg.FetchRequest {
		r := fetchReq(18, from{1, "a", 0, offset, 0})
		r.ReplicaState.ID, r.ReplicaState.Epoch, r.MaxWaitMillis = 2, 102, 500
		r.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
		return r
	}
	if got := summary(t, w.fetch(req(0))); got != "1-0[x]0" {
		t.Errorf("first fetch: %s", got)
	}
	r, p := w.begin(w.Fetch, req(1))
	if p == nil {
		t.Fatal("the second fetch doesn't wait")
	}
	w.fill(to{1, "a", 0, nil}, "y")
	if done, _ := p.Done(); !done {
		t.Error("an append that is not committed doesn't wake a follower")
	}
	finish(r, p)
	if got := summary(t, answer(t, r, kmsg.NewPtrFetchResponse())); got != "1-0[y]1" {
		t.Errorf("second fetch: %s", got)
	}
	stranger := req(0)
	stranger.ReplicaState.ID = 3
	if got := summary(t, w.fetch(stranger)); got != "1-0[UNKNOWN_LEADER_EPOCH]-1" {
		t.Errorf("a stranger's fetch: %s", got)
	}
}

// TestFollowerSession tests that a follower's session reads idle partitions twice a second and that
// a new request interrupts the one in progress.
func TestFollowerSession(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	fence := func(to int8) {
		c := schema.NewBrokerRegistrationChangeRecord()
		c.BrokerID, c.BrokerEpoch, c.Fenced = 2, 102, to
		w.apply(c)
	}
	fence(1)
	isr := schema.NewPartitionChangeRecord()
	isr.TopicID, isr.PartitionID, isr.ISR = topicID(1), 0, []int32{1}
	w.apply(isr)
	id, epoch := int32(0), int32(0)
	begin := func(parts ...from) (*rpc.Request, *rpc.Pending) {
		q := fetchReq(18, parts...)
		q.ReplicaState.ID, q.ReplicaState.Epoch, q.MaxWaitMillis = 2, 102, 500
		q.SessionID, q.SessionEpoch = id, epoch
		epoch++
		return w.begin(w.Fetch, q)
	}
	r, p := begin(from{1, "a", 0, 0, 0})
	finish(r, p)
	id = answer(t, r, kmsg.NewPtrFetchResponse()).SessionID
	fence(-1)
	for range 4 {
		w.now = w.now.Add(200 * time.Millisecond)
		r, p = begin()
		finish(r, p)
	}
	if len(w.alters) != 1 || len(w.alters[0].ISR) != 2 {
		t.Errorf("an idle follower that was unfenced isn't proposed for the ISR: %v", w.alters)
	}

	first, p1 := begin()
	if p1 == nil {
		t.Fatal("an idle fetch doesn't wait")
	}
	second, p2 := begin()
	if done, _ := p1.Done(); !done {
		t.Fatal("the fetch before waits on")
	}
	finish(first, p1)
	if got := answer(t, first, kmsg.NewPtrFetchResponse()); got.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("the overtaken fetch: %+v", got)
	}
	w.fill(to{1, "a", 0, nil}, "x")
	if done, _ := p2.Done(); !done {
		t.Error("an append doesn't end the second fetch")
	}
	finish(second, p2)
	if got := summary(t, answer(t, second, kmsg.NewPtrFetchResponse())); got != "1-0[x]0" {
		t.Errorf("the second fetch: %s", got)
	}
}

// TestFetchSessionLeaderEpoch tests that each fetch in a session validates the leader epoch that
// the consumer sent once. The response contains the error until the consumer sends the new epoch.
func TestFetchSessionLeaderEpoch(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 3, 1)
	s := &session{w: w, v: 12}
	f := func(want string, epoch int32, parts ...from) {
		t.Helper()
		req := fetchReq(s.v, parts...)
		req.SessionID, req.SessionEpoch = s.id, s.epoch
		for i := range req.Topics {
			for j := range req.Topics[i].Partitions {
				req.Topics[i].Partitions[j].CurrentLeaderEpoch = epoch
			}
		}
		r, p := w.begin(w.Fetch, req)
		if got := s.end(r, p); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("a-0[]0 a-1[]0 a-2[]0", 0, from{1, "a", 0, 0, 0}, from{1, "a", 1, 0, 0}, from{1, "a", 2, 0, 0})
	f("", 0)
	r, p := s.begin(1000)
	w.lead(1, 1, 1) // re-elected in epoch 1
	if got := s.end(r, p); got != "a-1[FENCED_LEADER_EPOCH]-1" {
		t.Errorf("the waiting fetch got %q", got)
	}
	f("a-1[FENCED_LEADER_EPOCH]-1", 0)
	f("a-1[FENCED_LEADER_EPOCH]-1", 0)
	f("a-1[]0", 1, from{1, "a", 1, 0, 0})
	f("", 0)
	f("a-2[UNKNOWN_LEADER_EPOCH]-1", 5, from{1, "a", 2, 0, 0})
}

// TestFetchSessionAfterRetention tests that a consumer receives the new log start offset of a
// partition without new records.
func TestFetchSessionAfterRetention(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	w.fill(to{1, "a", 0, nil}, "x", "y", "z")
	s := &session{w: w, v: 12}
	f := func(want string, parts ...from) {
		t.Helper()
		r, p := s.begin(0, parts...)
		if got := s.end(r, p); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	f("a-0[]3 a-1[]0", from{1, "a", 0, 3, 0}, from{1, "a", 1, 0, 0})
	f("")
	rep, err := w.set.Lookup("a", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := rep.Log().AdvanceStartOffset(3); err != nil {
		t.Fatal(err)
	}
	w.now = w.now.Add(consumerRound)
	f("a-0[]3")
	f("")
}

// TestFetchFullAnswer tests which limit applies if a consumer waits for more bytes than it accepts.
func TestFetchFullAnswer(t *testing.T) {
	w := newWorld(t)
	const partitions = 200
	w.topic(1, "a", partitions, 1)
	batch := batchOf(t, strings.Repeat("x", 1000))
	for i := range int32(partitions) {
		if p := w.produce(produceOf(9, 1, to{1, "a", i, batch})).Topics[0].Partitions[0]; p.ErrorCode != 0 {
			t.Fatalf("%+v", p)
		}
	}
	var all []from
	for i := range int32(partitions) {
		all = append(all, from{1, "a", i, 0, 1 << 20})
	}
	f := func(what string, limit int, req *kmsg.FetchRequest, waits bool, most, least int) {
		t.Helper()
		w.Limits.FetchMaxBytes = limit
		req.MaxWaitMillis = 10_000
		r, p := w.begin(w.Fetch, req)
		done := p == nil
		if !done {
			done, _ = p.Done()
		}
		if done == waits {
			t.Errorf("%s: answered at once: %v", what, done)
		}
		finish(r, p)
		size := 0
		for _, p := range answer(t, r, kmsg.NewPtrFetchResponse()).Topics[0].Partitions {
			size += len(p.RecordBatches)
		}
		if size > most || size < least {
			t.Errorf("%s: %d bytes, want %d to %d", what, size, least, most)
		}
	}
	// The broker's limit bounds the response, and also how many bytes a consumer waits for.
	req := fetchReq(12, all...)
	req.MaxBytes, req.MinBytes = 1<<30, 1<<30
	f("limit of the broker", 40_000, req, false, 40_000, 39_000)
	req = fetchReq(12, all...)
	req.MaxBytes, req.MinBytes = 30_000, 1<<20
	f("limit of the request", 1<<30, req, false, 30_000, 29_000)

	// The partition's limit doesn't end the wait, so the consumer waits until the deadline and then
	// gets whatever is available.
	req = fetchReq(12, from{1, "a", 0, 0, 500})
	req.MaxBytes, req.MinBytes = 1<<30, 1<<20
	f("limit of the partition", 1<<30, req, true, len(batch), len(batch))
}

// A response holds the files of its records. When none are left, it ends like a full one, and
// doesn't wait for more.
func TestFetchWithoutFiles(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 2, 1)
	w.fill(to{1, "a", 0, nil}, "1")
	w.fill(to{1, "a", 1, nil}, "2")
	w.OutOfFiles = func() bool { return true }
	req := fetchReq(11, from{1, "a", 0, 0, 0}, from{1, "a", 1, 0, 0})
	req.MinBytes, req.MaxWaitMillis = 1<<20, 60_000
	r, p := w.begin(w.Fetch, req)
	if p != nil {
		t.Fatal("the fetch waits")
	}
	if got, want := summary(t, answer(t, r, kmsg.NewPtrFetchResponse())), "a-0[1]1 a-1[]1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRepairLearnsWhereDamageEnds(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1)
	for range 3 {
		w.produce(produceOf(9, 1, to{1, "a", 0, batchOf(t, "x", "y")}))
	}
	rep, err := w.set.Lookup("a", 0)
	if err == nil {
		err = w.fsys.FlipBit("/d/a-0/00000000000000000000.log", 8*40)
	}
	if err == nil {
		_, err = rep.Log().Health().CheckSegment(0, w.now, func(int) error { return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	rep.SetFindings([]repair.Finding{{Last: 1}}, false)
	for id, want := range map[int32]int64{-1: -1, extension.RepairReplicaID: 2} {
		req := fetchReq(12, from{topic: 1, name: "a"})
		req.ReplicaID = id
		if p := w.fetch(req).Topics[0].Partitions[0]; p.ErrorCode != kerr.CorruptMessage.Code || p.LastStableOffset != want {
			t.Errorf("replica id %d gets error %d and offset %d", id, p.ErrorCode, p.LastStableOffset)
		}
	}
}

func TestOnlyRepairsReadUncommitted(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	w.produce(produceOf(9, 1, to{1, "a", 0, batchOf(t, "x")}))
	f := func(id int32, rack string, want bool) {
		t.Helper()
		req := fetchReq(12, from{topic: 1, name: "a"})
		req.ReplicaID, req.Rack, req.MaxWaitMillis = id, rack, 0
		if p := w.fetch(req).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.HighWatermark != 0 || len(p.RecordBatches) > 0 != want {
			t.Errorf("replica id %d with rack %q gets %+v", id, rack, p)
		}
	}
	f(extension.RepairReplicaID, extension.UncommittedRack, true)
	f(extension.RepairReplicaID, "", false)
	f(-1, extension.UncommittedRack, false)
	w.Authorize = func(_ *rpc.Conn, a auth.Action) bool { return a.Name == "a" }
	f(extension.RepairReplicaID, extension.UncommittedRack, false)
}

func TestOnlyBrokersListAborts(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 1, 1, 2)
	asked := []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}
	extension.ListedAborts.SetJSON(&asked[0].UnknownTags, repair.Span{End: 1})
	req := &kmsg.ListOffsetsRequest{Version: 9, ReplicaID: extension.RepairReplicaID, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "a", Partitions: asked}}}
	for isBroker, want := range map[bool]int16{true: 0, false: kerr.ClusterAuthorizationFailed.Code} {
		w.Authorize = func(_ *rpc.Conn, a auth.Action) bool { return isBroker || a.Name == "a" }
		if got := call(w, w.ListOffsets, req, kmsg.NewPtrListOffsetsResponse()).Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("with ClusterAction=%t, the error code is %d, want %d", isBroker, got, want)
		}
	}
}

// BenchmarkCatchUp lets a follower copy one batch of each partition again, 100 in each response.
// The disk calls for a partition must not depend on the number of partitions.
func BenchmarkCatchUp(b *testing.B) {
	for _, n := range []int{500, 5000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w, all := newWorld(b), make([]from, n)
			w.topic(1, "a", n, 1, 2)
			for i := range int32(n) {
				all[i] = from{1, "a", i, 0, 0}
				w.fill(to{1, "a", i, nil}, "x")
				w.replicate("a", i, 2, 1)
			}
			maxBytes, calls := int32(100*len(batchOf(b, "x"))), 0
			w.fsys.SetFault(func(memfs.Op) error { calls++; return nil })
			var session int32
			b.ReportAllocs()
			for b.Loop() {
				changed := all
				for epoch := range int32(n / 100) {
					req := fetchReq(12, changed...)
					req.ReplicaID, req.MaxBytes, req.SessionID, req.SessionEpoch = 2, maxBytes, session, epoch
					resp := w.fetch(req)
					session, changed = resp.SessionID, nil
					for _, p := range resp.Topics[0].Partitions {
						if len(p.RecordBatches) > 0 {
							changed = append(changed, from{1, "a", p.Partition, 1, 0})
						}
					}
					if len(changed) != 100 {
						b.Fatalf("response %d has records of %d partitions", epoch, len(changed))
					}
				}
			}
			b.ReportMetric(float64(calls)/float64(b.N*n), "diskcalls/partition")
		})
	}
}

// growSession adds n idle partitions to a follower's session, one with each request. It doesn't
// wait for responses. It returns how many partitions they have reported.
func (w *world) growSession(n int32) (reported int) {
	req := fetchReq(12, from{1, "a", 0, 0, 0})
	req.ReplicaID, req.SessionEpoch = 2, 0
	session := w.fetch(req).SessionID
	defer w.Sessions.remove(session)
	endPrevious := func() {}
	for i := int32(1); i <= n; i++ {
		req = fetchReq(12, from{1, "a", i, 0, 0})
		req.ReplicaID, req.SessionID, req.SessionEpoch, req.MaxWaitMillis = 2, session, i, 500
		r, p := w.begin(w.Fetch, req)
		endPrevious()
		endPrevious = func() { finish(r, p) }
		if p == nil {
			reported += len(answer(w.t, r, kmsg.NewPtrFetchResponse()).Topics[0].Partitions)
		}
	}
	endPrevious()
	return reported
}

// A follower that keeps replacing its waiting fetch gets a response now and then.
func TestReplacedFetches(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "a", 201, 1, 2)
	if got := w.growSession(10); got != 0 {
		t.Errorf("%d of 10 partitions were reported", got)
	}
	if got := w.growSession(200); got < 150 || got > 200 {
		t.Errorf("%d of 200 partitions were reported", got)
	}
}

func BenchmarkGrowSession(b *testing.B) {
	for _, n := range []int{200, 2000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			w := newWorld(b)
			w.topic(1, "a", n+1, 1, 2)
			b.ReportAllocs()
			for b.Loop() {
				w.growSession(int32(n))
			}
		})
	}
}

// A replica ID alone gives a client none of the followers' slots.
func TestOnlyBrokersTakeFollowersSessions(t *testing.T) {
	f := func(isBroker bool, want int) {
		t.Helper()
		w := newWorld(t)
		w.topic(1, "a", 1, 1, 2)
		w.Authorize = func(_ *rpc.Conn, a auth.Action) bool { return isBroker || a.Name == "a" }
		req := fetchReq(12, from{1, "a", 0, 0, 0})
		req.ReplicaID, req.SessionEpoch = 2, 0
		w.fetch(req)
		if got := len(w.Sessions.followers); got != want {
			t.Errorf("followers have %d sessions, want %d", got, want)
		}
	}
	f(true, 1)
	f(false, 0)
}
