package delivery

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
)

// model tracks each offset as the members see it, next to a Partition and its stored state.
type model struct {
	t     *testing.T
	seed  uint64
	r     *rand.Rand
	now   time.Time
	rules Rules

	p        *Partition
	log      []LogBatch
	logStart kafka.Offset
	offsets  [200]fate

	stored   share.State
	inFlight *share.State
	late     []share.State // failed writes that may still arrive
	// queued and sent are the acknowledgements in the next write and in the one in flight.
	queued, sent []Ack
}

type fate struct {
	visible  bool
	holder   string
	until    time.Time
	count    int16 // the highest delivery count
	accepted bool  // a member has tried to accept it
	rejected bool  // a member has tried to reject it
	final    bool  // one of these attempts has succeeded
	copied   bool  // it is in the dead letter queue
	reported bool  // by TakeDropped
}

// TestModel checks Q1 to Q4 in random histories with crashes and with lost, failed and late writes.
func TestModel(t *testing.T) {
	for seed := range uint64(1500) {
		m := newModel(t, seed)
		for range 250 {
			m.step()
		}
		m.drain()
	}
}

func newModel(t *testing.T, seed uint64) *model {
	r := rand.New(rand.NewPCG(seed, 1))
	m := &model{t: t, seed: seed, r: r, now: time.Unix(1000, 0)}
	m.rules = Rules{30 * time.Second, int16(2 + r.IntN(8)), 10 + r.Int64N(80), true, r.IntN(2) == 0}
	for at, end := int64(0), int64(len(m.offsets)); at < end; {
		b := LogBatch{at, min(at+r.Int64N(8), end-1), r.IntN(10) == 0}
		for m.log = append(m.log, b); at <= b.Last; at++ {
			m.offsets[at].visible = !b.Aborted
		}
	}
	m.p = New(m.stored, m.rules)
	return m
}

func (m *model) check(ok bool, rule string, at kafka.Offset) {
	if !ok {
		m.t.Fatalf("seed %d, offset %d: %s: %+v", m.seed, at, rule, m.offsets[at])
	}
}

func (m *model) step() {
	member := strconv.Itoa(m.r.IntN(3))
	switch n := m.r.IntN(100); {
	case n < 25:
		m.acquire(member)
	case n < 58:
		m.acknowledgeSome(member)
	case n < 82:
		m.finishWrite(m.r.IntN(5) > 0)
	case n < 87:
		m.wait(time.Duration(m.r.IntN(20)) * time.Second)
	case n < 89:
		m.p.ReleaseMember(m.now, m.rules, member)
		m.unlock(member)
	case n < 91:
		m.crash()
	case n < 93 && len(m.late) > 0:
		m.store(m.late[m.r.IntN(len(m.late))])
	case n < 97:
		m.copyDeadLetters()
	case n < 98:
		m.logStart = min(m.logStart+m.r.Int64N(10), 100)
	default: // compaction
		i := m.r.IntN(len(m.log) - 1)
		for at := m.log[i].First; at <= m.log[i].Last; at++ {
			m.offsets[at].visible = false
		}
		m.log = slices.Delete(m.log, i, i+1)
	}
	m.startWrite()
}

func (m *model) acquire(member string) []share.Batch {
	d := Demand{member, 1 + m.r.Int64N(20), m.r.IntN(2) == 0, m.r.Int64N(10)}
	m.p.DropBelow(m.logStart)
	from, length := m.p.Next(m.rules, d.MaxRecords)
	i := slices.IndexFunc(m.log, func(b LogBatch) bool { return b.Last >= from })
	if length == 0 || i < 0 {
		return nil
	}
	acquired := m.p.Acquire(m.now, m.rules, d, from, m.log[i:min(len(m.log), i+1+m.r.IntN(8))])
	for _, b := range acquired {
		for at := b.First; at <= b.Last; at++ {
			f := &m.offsets[at]
			d.MaxRecords--
			m.check(f.holder == "" || !f.until.After(m.now), "Q2: held by another member", at)
			m.check(!f.final, "Q3: delivered again", at)
			m.check(f.visible && at >= m.logStart, "not a record for the group", at)
			m.check(b.Count <= min(f.count+1, m.rules.DeliveryLimit), "wrong delivery count", at)
			m.check(!d.Exact || d.MaxRecords >= 0, "too many records", at)
			f.holder, f.until, f.count = member, m.now.Add(m.rules.LockDuration), max(f.count, b.Count)
		}
	}
	return acquired
}

func (m *model) acknowledgeSome(member string) {
	if m.p.start == m.p.end {
		return
	}
	a := Ack{First: m.p.start + m.r.Int64N(m.p.end-m.p.start)}
	if m.r.IntN(5) > 0 {
		member = cmp.Or(m.offsets[a.First].holder, member)
	}
	a.Last = min(a.First+m.r.Int64N(5), m.p.end-1)
	for range a.Last - a.First + 1 {
		a.Types = append(a.Types, []int8{Accept, Accept, Accept, Release, Reject, Renew}[m.r.IntN(6)])
	}
	m.acknowledge(member, a)
}

func (m *model) acknowledge(member string, a Ack) {
	wait, err := m.p.Acknowledge(m.now, m.rules, member, []Ack{a})
	if err != nil {
		return
	}
	if wait {
		m.queued = append(m.queued, a)
	}
	for i, kind := range a.Types {
		f := &m.offsets[a.First+int64(i)]
		m.check(f.holder == member && f.until.After(m.now), "Q2: acknowledged without the lock", a.First+int64(i))
		f.accepted, f.rejected = f.accepted || kind == Accept, f.rejected || kind == Reject
		if kind == Renew {
			f.until = m.now.Add(m.rules.LockDuration)
		}
	}
}

func (m *model) startWrite() {
	for _, b := range m.p.TakeDropped() {
		for at := b.First; at <= b.Last; at++ {
			m.check(m.offsets[at].count == m.rules.DeliveryLimit && !m.rules.DeadLetters, "Q4: not at the limit", at)
			m.offsets[at].reported = true
		}
	}
	if change, ok := m.p.TakeWrite(); ok {
		m.inFlight, m.sent, m.queued = &change, m.queued, nil
	}
}

func (m *model) store(change share.State) {
	m.stored.StartOffset = max(m.stored.StartOffset, change.StartOffset)
	m.stored.Batches = share.Combine(m.stored.StartOffset, m.stored.Batches, change.Batches)
}

func (m *model) finishWrite(ok bool) {
	if m.inFlight == nil {
		return
	}
	if ok {
		m.store(*m.inFlight)
		for _, a := range m.sent {
			for i, kind := range a.Types {
				f := &m.offsets[a.First+int64(i)]
				if kind != Renew {
					f.holder, f.final = "", kind != Release
				}
			}
		}
	} else {
		m.late = append(m.late, *m.inFlight)
	}
	m.inFlight = nil
	m.p.Written(ok)
	m.wait(0)
}

func (m *model) wait(d time.Duration) {
	m.now = m.now.Add(d)
	if due := m.p.Deadline(); !due.IsZero() && !due.After(m.now) {
		m.p.Tick(m.now, m.rules)
	}
}

func (m *model) unlock(members ...string) {
	for i := range m.offsets {
		if slices.Contains(members, m.offsets[i].holder) {
			m.offsets[i].holder = ""
		}
	}
}

// crash moves the partition to a new leader, whose read fences the late writes.
func (m *model) crash() {
	if m.inFlight != nil && m.r.IntN(2) == 0 {
		m.store(*m.inFlight)
	}
	m.p, m.inFlight, m.late, m.queued = New(m.stored, m.rules), nil, nil, nil
	m.unlock("0", "1", "2")
}

func (m *model) copyDeadLetters() {
	letters := m.p.DeadLetters()
	for _, l := range letters {
		for at := l.First; at <= l.Last; at++ {
			m.offsets[at].copied = true
		}
	}
	m.p.Archive(letters)
}

// drain lets one member accept everything that is left.
func (m *model) drain() {
	for i := 0; m.p.start < int64(len(m.offsets)); i++ {
		m.check(i < 1000, "Q1: the group is stuck", m.p.start)
		m.wait(time.Minute)
		m.copyDeadLetters()
		for _, b := range m.acquire("0") {
			m.acknowledge("0", Ack{b.First, b.Last, slices.Repeat([]int8{Accept}, int(b.Last-b.First+1))})
		}
		m.startWrite()
		m.finishWrite(true)
	}
	for at := m.logStart; at < m.p.start; at++ {
		f := m.offsets[at]
		givenUp := (f.rejected || f.count == m.rules.DeliveryLimit) && f.copied == m.rules.DeadLetters
		m.check(!f.visible || f.accepted || givenUp, "Q1: lost", at)
		m.check(!f.visible || f.accepted || f.rejected || f.copied || f.reported, "Q4: dropped in silence", at)
	}
}
