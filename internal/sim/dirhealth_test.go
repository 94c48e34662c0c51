package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestHangs lets one kind of call hang in one of a broker's two directories. Each verdict must come
// at its threshold, for that directory alone, and must end again (L8). The calls are tasks that use
// the real counters, because a handler can't wait in this thread.
func TestHangs(t *testing.T) {
	reach := []string{"producers get the error", "consumers get the error", "the other directory serves",
		"one hanging read is spared", "refusals return early"}
	for _, v := range dirVerdicts {
		for _, r := range v.reasons {
			reach = append(reach, v.name+": "+r.name)
		}
	}
	sweep(t, 24, guarded((*hangTrial).oneHang), reach...)
}

// TestNoHangNoVerdict keeps all directories in use, and pauses the process for longer than any
// threshold.
func TestNoHangNoVerdict(t *testing.T) {
	sweep(t, 4, guarded((*hangTrial).noHang), "calls to directories", "calls across a pause")
}

var dirHealthMutants = []mutantOf[simulation]{
	{"BadSectorRefusesAll", "one read that hangs keeps no consumer out", []mutant.Edit{
		{"vfs/dirhealth/refusals.go", `c.Waiting+c.Queued > 1`, `c.Waiting+c.Queued > 0`},
	}, guarded((*hangTrial).oneHang)},
	{"RefusalsForget", "a directory that hangs again refuses clients sooner", []mutant.Edit{
		{"vfs/dirhealth/refusals.go", `if r.probation > 0 {`, `if false {`},
	}, guarded((*hangTrial).oneHang)},
	{"CacheHidesHang", "cold reads hang although reads from the page cache end", []mutant.Edit{
		{"vfs/dirhealth/judge.go", `max(j.coldReads.HangsFor(), j.calls.HangsFor())`, `j.calls.HangsFor()`},
	}, guarded((*hangTrial).oneHang)},
	{"HangBlamesBroker", "clients that wait for one directory don't count against the others", []mutant.Edit{
		{"vfs/dirhealth/judge.go", `max(s.Writes.HangsFor, s.Reads.HangsFor) >= hangsAfter`, `false`},
	}, guarded((*hangTrial).oneHang)},
	{"BusyCallsHang", "calls that keep ending don't hang", []mutant.Edit{
		{"vfs/dirhealth/counters.go", ` && c.Ended == p.last.Ended`, ``},
	}, guarded((*hangTrial).noHang)},
	{"ShortCallsStall", "only a write that two looks have found is evidence", []mutant.Edit{
		{"vfs/dirhealth/writes.go", `w.last.Waiting-min(ended, w.last.Waiting)`, `w.last.Waiting`},
	}, guarded((*hangTrial).noHang)},
	{"LoadExcusesForever", "writes that hang under load get the verdict too", []mutant.Edit{
		{"vfs/dirhealth/judge.go", `patience = hangsUnderLoadAfter`, `patience = time.Hour`},
	}, tried((*trial).loadedDiskHangs)},
}

// dirVerdict is something that a broker can say of a directory, with the reasons for it.
type dirVerdict struct {
	name    string
	holds   func(*hangTrial, *broker, *replica.Dir) bool
	lingers time.Duration // after the end of the hang, at most
	reasons []reason
}

// reason says when a verdict is due. Its time is that of the manual, not the code's constant.
type reason struct {
	name    string
	after   time.Duration
	applies func(*hangTrial, hang, *replica.Dir) bool
}

const (
	// A verdict may be early by the calls that were under way when the hang began. It is late by
	// the time until the next call, and until the first look that finds it.
	earlyVerdict, lateVerdict = longestCall, 2200 * time.Millisecond
	// nextLook is the time until a look has seen the end of a hang.
	nextLook = 1100 * time.Millisecond
	// proofTime is the time until probes have proved that a directory is well.
	proofTime = 16 * time.Second
)

var dirVerdicts = []dirVerdict{
	{"impaired", isImpaired, proofTime, []reason{
		{"writes hang", time.Second, writesHangIn},
		{"metadata hangs elsewhere", 5 * time.Second, metadataHangsBeside},
		{"reads hang", 30 * time.Second, readsHangIn},
	}},
	{"refuses large writes", refusesLargeWrites, nextLook, []reason{{"writes hang", 500 * time.Millisecond, writesHangIn}}},
	{"refuses writes", refusesWrites, nextLook, []reason{{"writes hang", 10 * time.Second, writesHangIn}}},
	{"refuses reads", refusesReads, nextLook, []reason{{"several reads hang", 10 * time.Second, severalReadsHangIn}}},
	{"named by doctor", doctorNames, nextLook, []reason{{"a call hangs", 10 * time.Second, anyCallHangsIn}}},
}

func isImpaired(_ *hangTrial, _ *broker, d *replica.Dir) bool { return d.Waits().Impaired.Load() }

func refusesWrites(_ *hangTrial, _ *broker, d *replica.Dir) bool {
	return d.Waits().AppendsStalled.Load()
}

func refusesReads(_ *hangTrial, _ *broker, d *replica.Dir) bool { return d.Waits().ReadsStalled.Load() }

func refusesLargeWrites(s *hangTrial, _ *broker, d *replica.Dir) bool { return s.lacksMemory[d] }

func doctorNames(_ *hangTrial, b *broker, d *replica.Dir) bool {
	return slices.ContainsFunc(b.gates.Overloads(), func(o admission.Overload) bool { return o.Dir == d.Path() && o.HangsMs > 0 })
}

func anyCallHangsIn(_ *hangTrial, h hang, d *replica.Dir) bool { return h.dir == d.Name }

func writesHangIn(_ *hangTrial, h hang, d *replica.Dir) bool {
	return h.dir == d.Name && h.kind == writeCalls
}

func readsHangIn(_ *hangTrial, h hang, d *replica.Dir) bool {
	return h.dir == d.Name && h.kind != writeCalls
}

func severalReadsHangIn(s *hangTrial, h hang, d *replica.Dir) bool {
	return readsHangIn(s, h, d) && s.readers > 1
}

func metadataHangsBeside(s *hangTrial, h hang, d *replica.Dir) bool {
	return writesHangIn(s, h, s.a.broker.dir()) && h.dir != d.Name
}

// hangTrial is a trial whose brokers have two directories. Those of a are in use all the time.
type hangTrial struct {
	*trial
	draw        *rand.Rand
	readers     int                   // of each kind, in each directory
	lacksMemory map[*replica.Dir]bool // its last large write was refused
}

func guarded(run func(*hangTrial)) simulation {
	return tried(func(t *trial) {
		t.data.cfg.Guarded, t.data.cfg.Silences = true, defaultSilence
		s := &hangTrial{trial: t, draw: t.w.Rand("hangs"), lacksMemory: map[*replica.Dir]bool{}}
		s.readers = 1 + s.draw.IntN(2)
		s.begin()
		for _, d := range s.a.broker.dirs {
			s.use(s.a.broker, d)
		}
		s.observe(2 * time.Second)
		run(s)
	})
}

// longestCall is the longest time of a call that doesn't hang.
const longestCall = 90 * time.Millisecond

// use starts the tasks that keep calling a directory.
func (s *hangTrial) use(b *broker, d *replica.Dir) {
	repeat := func(tasks int, longestRest time.Duration, call func()) {
		for range tasks {
			b.begin(func() {
				for {
					call()
					s.sleep(upTo(s.draw, longestRest))
				}
			})
		}
	}
	gates := b.gates.Dir(d.Path())
	write := func() {
		d.Waits().Begin()
		s.call(b, d, writeCalls, gates.Writes)
		d.Waits().End()
	}
	repeat(1, time.Millisecond, write)
	repeat(3, 300*time.Millisecond, func() {
		taken := b.memory.Take(d.Path(), largeWrite)
		s.lacksMemory[d] = !taken
		if taken {
			write()
			b.memory.Free(d.Path(), largeWrite)
		}
	})
	repeat(s.readers, time.Millisecond, func() { s.call(b, d, coldReads, gates.Reads) })
	repeat(s.readers, time.Millisecond, func() { s.call(b, d, otherCalls, gates.Calls) })
}

// call holds a turn for as long as a call takes. While it hangs, it also holds up a handler.
func (s *hangTrial) call(b *broker, d *replica.Dir, kind callKind, gate *admission.Gate) {
	turn, ok := gate.TryEnter(admission.Client)
	s.must(ok, "X1", "the gate for %s is full", kind)
	defer turn.Leave()
	s.Stats["calls to directories"]++
	began := s.w.Now
	if delay := b.n.hangDelay(d.Name, kind); delay > 0 {
		b.heldUp++
		s.sleep(delay)
		b.heldUp--
		return
	}
	s.sleep(upTo(s.draw, longestCall))
	if s.w.Now.Sub(began) > longestCall {
		s.Stats["calls across a pause"]++
	}
}

// observe lets time pass, and compares all verdicts on all directories with the hang.
func (s *hangTrial) observe(d time.Duration) {
	for end := s.w.Now.Add(d); s.w.Now.Before(end); s.sleep(100 * time.Millisecond) {
		for _, n := range []*raftNode{s.a, s.b} {
			for _, dir := range n.broker.dirs {
				s.checkVerdicts(n, dir)
			}
		}
		s.must(s.Stats["clients_stuck"] == 0, "L8", "one directory counts against the whole broker")
	}
}

func (s *hangTrial) checkVerdicts(n *raftNode, d *replica.Dir) {
	h, now := n.slow.hang, s.w.Now
	hung := min(now.Sub(h.since), h.until.Sub(h.since))
	for _, v := range dirVerdicts {
		holds, explained := v.holds(s, n.broker, d), false
		for _, r := range v.reasons {
			if !r.applies(s, h, d) || hung < r.after-earlyVerdict {
				continue
			}
			explained = now.Before(h.until.Add(v.lingers))
			if due := hung > r.after+lateVerdict && now.Before(h.until); due {
				s.must(holds, "L8", "%s for %v, but %s lacks the verdict %q", r.name, hung, d.Name, v.name)
				s.Stats[v.name+": "+r.name]++
			}
		}
		s.must(explained || !holds, "L8", "%s of node %d has the verdict %q without a reason", d.Name, n.id, v.name)
	}
}

// oneHang lets the calls of one kind hang in a directory, for a time between two thresholds.
func (s *hangTrial) oneHang() {
	dir := s.a.broker.dirs[s.draw.IntN(2)]
	kind := []callKind{writeCalls, coldReads, otherCalls}[s.draw.IntN(3)]
	length := []time.Duration{300 * time.Millisecond, 4 * time.Second, 14 * time.Second, 35 * time.Second}[s.draw.IntN(4)]
	s.hang(dir, kind, length)
	if length < 10*time.Second {
		s.observe(length + proofTime + time.Second)
		return
	}
	s.observe(length - time.Second)
	s.askForRefusals()
	if kind != writeCalls && s.readers == 1 {
		s.Stats["one hanging read is spared"]++
	}
	s.observe(s.a.slow.hang.until.Sub(s.w.Now) + 2*nextLook)
	if s.draw.IntN(2) == 0 {
		s.hangAgain(dir, kind)
		return
	}
	s.observe(proofTime)
}

func (s *hangTrial) hang(d *replica.Dir, kind callKind, length time.Duration) {
	s.w.Log("the %s in %s of n%d hang for %v", kind, d.Name, s.a.id, length)
	s.a.slow.hang, s.a.slow.hadFault = hang{d.Name, kind, s.w.Now, s.w.Now.Add(length)}, true
}

// askForRefusals sends real requests for the partitions that a can't hand over.
func (s *hangTrial) askForRefusals() {
	h := s.a.slow.hang
	for _, topic := range []string{twoCopies, strict} {
		r, err := s.a.broker.replicas.Lookup(topic, 0)
		must(err)
		d := s.a.broker.dirs[slices.IndexFunc(s.a.broker.dirs, func(d *replica.Dir) bool { return d.Dir == r.Log().Dir() })]
		s.wantAnswer("producers", s.writeTo(s.a, topic, 1), writesHangIn(s, h, d))
		s.wantAnswer("consumers", s.readFrom(s.a, topic), severalReadsHangIn(s, h, d))
		if d.Name != h.dir {
			s.Stats["the other directory serves"]++
		}
	}
}

func (s *hangTrial) wantAnswer(clients string, code int16, refused bool) {
	want := int16(0)
	if refused {
		want = kerr.KafkaStorageError.Code
		s.Stats[clients+" get the error"]++
	}
	s.must(code == want, "L8", "%s get error %d, not %d", clients, code, want)
}

// readFrom returns the error code of a consumer's fetch.
func (s *hangTrial) readFrom(n *raftNode, topic string) int16 {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, ok := s.ask(n, brokerListener, atMost{req, 12}).(*kmsg.FetchResponse)
	s.must(ok, "X1", "a fetch got no response")
	return resp.Topics[0].Partitions[0].ErrorCode
}

// hangAgain follows a long hang. Its refusals must return long before their usual threshold.
func (s *hangTrial) hangAgain(d *replica.Dir, kind callKind) {
	if kind != writeCalls && s.readers == 1 {
		return
	}
	s.hang(d, kind, time.Minute)
	s.inTime("L8", time.Second+lateVerdict, "the refusals to return", func() bool {
		return d.Waits().AppendsStalled.Load() || d.Waits().ReadsStalled.Load()
	})
	s.Stats["refusals return early"]++
}

func (s *hangTrial) noHang() {
	s.observe(35 * time.Second)
	s.a.pause(35 * time.Second)
	s.observe(45 * time.Second)
	s.must(s.Stats["probes"] == 0, "L8", "a healthy cluster probes its disks")
}
