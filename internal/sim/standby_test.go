package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// TestStandby takes a pair of clusters through a switch, a promotion and one of otherRounds, in any
// order and under faults. Then it detaches them.
func TestStandby(t *testing.T) {
	sweep(t, 12, onPair((*pairing).rounds), "failed controllers", "undeletes in a pair", blackedOut, replayed)
}

// pairing is the script of a pair, with what it expects.
type pairing struct {
	*pairLink
	quiet   bool // the clients pause
	split   bool // a promotion permits two primaries
	faults  int  // that have not ended
	unclean int  // elections so far

	diskFaults []func(*side, *raftNode)
	copiedAway string // saved records from disks that were replaced

	values       int
	acknowledged []string
	expired      string // the records that were deleted on purpose
	deleted      map[kafka.TopicPartition]kafka.Offset
	producers    map[kafka.ProducerID]bool
	term         int64                       // the highest with a write
	epochs       map[int64]kafka.LeaderEpoch // the highest with a write, by term
}

// onPair runs a script on a new pair.
func onPair(script func(*pairing)) simulation { return onPairWith(OperationsConfig{}, script) }

func onPairWith(faults OperationsConfig, script func(*pairing)) simulation {
	return func(w *World) (*RaftCluster, error) {
		d := director{w, w.Rand("standby")}
		newSide := func(idOffset kafka.BrokerID) *rig {
			g := newRig(d, idOffset, 3, DataConfig{SegmentBytes: 4000, PartitionBytes: 2000 << d.rand.IntN(4), Operations: faults, Properties: map[string]string{
				"log.cleaner.delete.retention.ms":           fmt.Sprint(deleteRetention.Milliseconds()),
				"max.incremental.fetch.session.cache.slots": fmt.Sprint(d.rand.IntN(3) * 500),
			}})
			for i, n := range g.brokers {
				n.rack = "aab"[i : i+1]
			}
			return g
		}
		m := &pairing{
			pairLink: newPairLink(d, newSide(0), newSide(10)),
			deleted:  map[kafka.TopicPartition]kafka.Offset{}, producers: map[kafka.ProducerID]bool{}, epochs: map[int64]kafka.LeaderEpoch{},
		}
		return m.sides[0].c, m.play(func() {
			m.follow()
			script(m)
		})
	}
}

var otherRounds = []func(*pairing){
	(*pairing).restart, (*pairing).electUncleanly, (*pairing).missTombstone, (*pairing).hurryTombstone, (*pairing).showOldMetadata,
	(*pairing).promote, (*pairing).switchOver, (*pairing).takeBack, (*pairing).expireIdle, (*pairing).forgetTopic, (*pairing).restore,
}

func (m *pairing) rounds() {
	m.playRounds(otherRounds...)
	m.detach()
}

// playRounds plays a switch, a promotion and one of the others.
func (m *pairing) playRounds(others ...func(*pairing)) {
	rounds := []func(*pairing){(*pairing).switchOver, (*pairing).promote, others[m.Seed%uint64(len(others))]}
	for _, i := range m.rand.Perm(len(rounds)) {
		rounds[i](m)
	}
}

// roles returns the newest primary, and the other cluster.
func (m *pairing) roles() (primary, other *side) {
	a, b := m.sides[0], m.sides[1]
	if max(a.state.Term, b.state.Term)%2 == 0 {
		return b, a
	}
	return a, b
}

// kill ends processes. If the other brokers have everything, the first may lose power too. In a
// durable seed all do, and the controllers with them if no broker is left.
func (s *side) kill(nodes ...*raftNode) {
	switch {
	case s.durable() && len(nodes) == len(s.brokers):
		s.powerOff(nil)
	case s.durable():
		for _, n := range nodes {
			s.cutPower(n)
		}
	case s.inSync() && s.oneIn(2):
		s.cutPower(nodes[0])
	}
	s.halt(nodes...)
}

// copyNothingUntil stops a broker's fetches from the other cluster.
func (n *raftNode) copyNothingUntil(end time.Time) {
	if n.serves() {
		n.agent().copiesAt = end
	}
}

// fetchNothingUntil stops a broker's fetches from its own leaders.
func (n *raftNode) fetchNothingUntil(end time.Time) {
	for _, topic := range []string{stream, table} {
		n.holdFetches(topic, true)
		n.c.w.At(end, func() { n.holdFetches(topic, false) })
	}
}

// strike hits one broker, a whole cluster, a controller or the link, for a while.
func (m *pairing) strike() {
	if !m.rough || !m.strikes("pair") {
		return
	}
	m.faults++
	defer func() { m.faults-- }()
	m.strikeDisks()
	s, lasts := m.sides[m.rand.IntN(2)], m.upTo(time.Second<<m.rand.IntN(5))
	switch p := s.anyBroker(); m.rand.IntN(11) {
	case 0:
		s.kill(s.brokers...)
		m.sleep(lasts)
		s.boot(s.brokers...)
	case 1:
		s.headless = true
		m.sleep(lasts)
		s.headless = false
	case 2:
		if !m.split {
			m.cut = true
			m.sleep(lasts)
			m.cut = m.cut && m.split
		}
	case 3:
		p.stallMetadata(true)
		m.sleep(lasts)
		p.stallMetadata(false)
	case 4:
		p.copyNothingUntil(m.Now.Add(lasts))
	case 5:
		p.fetchNothingUntil(m.Now.Add(lasts))
	case 6, 7:
		s.failController()
		m.sleep(longestFault)
	default:
		s.kill(p)
		m.sleep(lasts)
		s.boot(p)
	}
}

// storm lets faults strike at random times and at each step, but only for some time.
func (m *pairing) storm() {
	m.rough = true
	m.strikeDisks()
	m.begin(func() {
		for range 4 {
			m.sleep(m.upTo(3 * time.Second))
			m.begin(m.strike)
		}
		m.sleep(20 * time.Second)
		m.rough = false
	})
}

func (m *pairing) heal() {
	m.rough, m.cut = false, false
	for _, s := range m.sides {
		s.boot(s.brokers...)
		for _, p := range s.brokers {
			p.stallMetadata(false)
		}
		s.headless = false
	}
}

// calm waits until no earlier fault can start a broker or mend the link.
func (m *pairing) calm() {
	for m.faults > 0 {
		m.sleep(time.Second)
	}
}

func (m *pairing) follow() {
	a, b := m.sides[0], m.sides[1]
	a.boot(a.c.nodes...)
	b.boot(b.c.nodes...)
	require(a.createTopic(stream, 2) && a.createTopic(table, 1), "no topics")
	a.configure(table, policyKey, "compact")
	for _, s := range m.sides {
		s.changed = func() {
			m.checkChange()
			if m.oneIn(3) {
				m.begin(m.strike)
			}
		}
	}
	for i := range int32(4) {
		m.produce(i % 2)
	}
	m.begin(m.forever(time.Second, m.administer))
	if d := (director{m.World, m.Rand("undeletes")}); d.oneIn(2) {
		for _, s := range m.sides {
			s.configure("", safeguard.KeepDeletedKey, "86400000")
		}
		m.begin(d.forever(time.Second, func() { m.undeleteExtra(d) }))
	}
	m.set(a, "first", []byte("x"))
	slow := m.oneIn(6) // the first copy of the table is interrupted
	for i := 0; slow && i < 3; i++ {
		m.set(a, "large", make([]byte, 3000))
	}
	m.sleep(time.Second)
	if m.oneIn(2) {
		m.expire(a, 1)
	}
	b.follow(a)
	if slow {
		for r := b.leaderOf(table, 0); r == nil || r.Log().EndOffset() == 0; r = b.leaderOf(table, 0) {
			m.sleep(time.Millisecond)
		}
		m.cut = true
		m.erase(a, "first")
	} else if m.oneIn(5) {
		m.cut = true
		m.sleep(2 * time.Second)
		require(b.order(standby.Order{Verb: standby.Promote}) != "", "promote ignores that the first copy is incomplete")
	}
	m.settle(false)
	b.checkRefusal()
	b.checkLaterFollower()
	require(b.order(standby.Order{Verb: standby.Promote}) != "", "promote ignores that the source takes writes")
	require(slow || m.saved() == "", "records were saved without a fault")
}

// expire deletes the committed records of a partition of the stream.
func (m *pairing) expire(s *side, n int32) {
	if r := s.leaderOf(stream, n); r != nil {
		m.expired, m.deleted[r.Partition()] = m.expired+s.records(r.Log()), r.HighWatermark()
		_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
		must(err)
	}
}

// transact opens a transaction. Its result checks whether that is still open, and ends it.
func (m *pairing) transact() (end func(open bool)) {
	a, _ := m.roles()
	id := m.producerID(a)
	o := recordtest.Sequenced(id, 0)
	o.Transactional = true
	m.put(a, stream, 0, batchOf(o, m.Now, []byte{}, nil))
	return func(open bool) {
		a, _ := m.roles()
		l := a.awaitLeader(stream, 0).Log()
		require(l.LastStableOffset(l.EndOffset()) < l.EndOffset() == open, "the transaction should be open: %v", open)
		m.put(a, stream, 0, record.MarkerBatch(0, kafka.NoLeaderEpoch, m.Now.UnixMilli(), id, o.ProducerEpoch, record.Marker{Type: record.Commit}))
	}
}

func (m *pairing) switchOver() {
	_, b := m.roles()
	end := m.transact()
	if m.oneIn(6) {
		m.loseStandbyInSwitch()
	}
	switch late := m.Now.Add(m.upTo(8 * time.Second)); m.rand.IntN(6) {
	case 0:
		b.anyBroker().copyNothingUntil(late)
	case 1:
		b.anyBroker().fetchNothingUntil(late)
	case 2:
		m.missFreeze()
	}
	m.storm()
	b.takeOver()
	m.sleep(m.upTo(2 * time.Second))
	m.settle(false)
	end(true)
}

func (m *pairing) loseStandbyInSwitch() {
	a, b := m.roles()
	m.calm()
	b.insist(standby.Order{Verb: standby.Switch, Force: true})
	for a.state.Role == pair.Primary && b.state.SwitchAttempt != 0 {
		m.sleep(time.Millisecond)
	}
	m.cut = true
	m.until("the thaw", func() bool { return a.state.Role == pair.Primary && a.serving() == 3 })
	m.heal()
}

// missFreeze begins a switch that a leader doesn't hear of, while its producers pause.
func (m *pairing) missFreeze() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	n := a.c.node(a.c.stateOf(stream, 0).Leader)
	m.quiet = true
	n.stallMetadata(true)
	b.insist(standby.Order{Verb: standby.Switch, Force: true})
	m.sleep(m.upTo(8 * time.Second))
	require(a.state.Role != pair.Standby || !slices.ContainsFunc(n.broker.all(), takesWrites), "handed over while broker %d takes writes", n.id)
	m.quiet = false
	n.stallMetadata(false)
}

// takeBack loses the standby just after the handover, and promotes the old primary. The standby
// returns with its order, and with a copy that is no longer complete.
func (m *pairing) takeBack() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	b.insist(standby.Order{Verb: standby.Switch, Force: true})
	for a.state.Role != pair.Standby && b.state.SwitchAttempt != 0 {
		m.sleep(time.Millisecond)
	}
	if a.state.Role == pair.Standby && b.state.Role == pair.Standby {
		b.kill(b.brokers...)
		a.insist(standby.Order{Verb: standby.Promote, Force: true})
		m.putValue(a, stream, 1)
		b.boot(b.brokers...)
		b.anyBroker().copyNothingUntil(m.Now.Add(8 * time.Second))
	}
	m.settle(false)
}

// restore starts the primary from older files, which may be from its time as the standby.
func (m *pairing) restore() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	switches := m.oneIn(3)
	if switches {
		a, b = b, a
	}
	a.kill(a.brokers...)
	var copies []volumes
	for _, n := range a.c.nodes {
		copies = append(copies, n.copyVolumes())
	}
	m.settle(false)
	if switches {
		m.switchOver()
		m.calm()
	}
	a.createTopic(fmt.Sprint("recent", m.values), 1)
	m.putValue(a, stream, 1)
	m.settle(false)
	m.quiet = true
	if m.oneIn(2) { // the standby's fetches are the first to meet the older files
		for _, n := range b.brokers {
			n.agent().watchesAt = m.Now.Add(12 * time.Second)
		}
	}
	m.sleep(3 * time.Second)
	a.kill(a.brokers...)
	end, settings := a.image().Provenance().Offset, b.settings()
	a.restoreFrom(copies)
	a.write(slices.Repeat([]schema.Record{&schema.NoOpRecord{}}, int(end))...)
	m.sleep(10 * time.Second)
	require(a.serving() == 0 && b.settings() == settings, "the pair has gone back to older files")
	m.split = true
	b.insist(standby.Order{Verb: standby.Promote})
	if !switches {
		a.insist(standby.Order{Verb: standby.Rejoin})
	}
	m.settle(false)
}

// restoreFrom replaces all nodes with ones that have older files.
func (s *side) restoreFrom(copies []volumes) {
	old, changed := s.c, s.changed
	s.c = old.restoredFrom(copies)
	s.c.name, s.c.Stats = old.name, old.Stats
	s.brokers = s.c.nodes[s.c.cfg.Voters:]
	for i, n := range s.c.nodes {
		n.rack = old.nodes[i].rack
	}
	s.state, s.changed = pair.State{}, func() {} // the history of its roles is replayed
	s.equip()
	s.boot(s.c.nodes...)
	s.changed = changed
}

// expireIdle applies retention to a partition that gets no records.
func (m *pairing) expireIdle() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	m.quiet = true
	m.sleep(3 * time.Second)
	m.expire(a, 1)
	if m.oneIn(2) {
		b.insist(standby.Order{Verb: standby.Switch, Force: true})
	}
	m.settle(false)
	a, _ = m.roles()
	r := a.leaderOf(stream, 1)
	require(r.Log().LogStartOffset() >= m.deleted[r.Partition()], "deleted records are back")
}

// forgetTopic lets the source lose a topic in a recovery of its quorum.
func (m *pairing) forgetTopic() {
	a, b := m.roles()
	m.calm()
	name := fmt.Sprint("forgotten", m.values)
	a.createTopic(name, 1)
	m.settle(false)
	a.configure("", holdKey, true)
	a.write(&schema.RemoveTopicRecord{TopicID: a.image().Topic(name).ID})
	m.sleep(3 * time.Second)
	require(b.image().Topic(name) != nil, "the standby has deleted the last copy of a topic")
	a.configure("", holdKey, nil)
	m.settle(false)
}

func (m *pairing) promote() {
	a, b := m.roles()
	end := m.transact()
	m.set(a, "displaced", []byte("old"))
	m.set(a, "behind it", []byte("x")) // or the truncated log would end before the old value
	resume := m.pipeline(a)
	m.settle(false)
	m.calm()
	m.sleep(m.upTo(time.Second))
	m.cut, m.split = true, true
	full := m.oneIn(3) // the disks, at the return
	m.diverge(a, full)
	m.strikeDisks()
	if m.oneIn(2) {
		a.kill(a.brokers...)
	}
	late := b.brokers[0] // it may still call itself a standby
	if m.oneIn(4) {
		b.leaveBehind(late)
	} else if m.oneIn(2) {
		m.storm()
	}
	b.insist(standby.Order{Verb: standby.Promote, Force: true})
	m.await("the promotion", func() string { return unless(b.state.Role == pair.Primary, b.state) })
	m.sleep(m.upTo(2 * time.Second))
	m.rough = false
	m.calm()
	m.fence(a, b)
	m.heal()
	late.broker.wantsFence = false
	m.rejoin(a, b, full)
	m.heal()
	b.grow(a.image().Topic(stream).Len()) // as the status advises
	m.settle(true)
	end(false)
	resume(b)
}

// leaveBehind keeps a broker fenced, and without new metadata.
func (s *side) leaveBehind(n *raftNode) {
	n.stallMetadata(true)
	n.broker.wantsFence = true
	s.expel(n)
}

// diverge changes a primary that is cut off.
func (m *pairing) diverge(a *side, ownTopic bool) {
	m.putValue(a, stream, 1)
	n := a.image().Topic(stream).Len()
	if m.oneIn(6) {
		a.grow(n + 1)
		m.putValue(a, stream, int32(n))
	}
	if name := fmt.Sprint("late", m.values); (ownTopic || m.oneIn(3)) && a.createTopic(name, 1) {
		m.putValue(a, name, 0)
	}
	if m.oneIn(3) {
		m.set(a, "displaced", []byte("new"))
		m.sleep(time.Second)
		a.clean()
	}
	if m.oneIn(4) { // far more elections than the standby has seen, and than a cut adds
		r := schema.NewPartitionChangeRecord()
		p, _ := a.image().Topic(stream).Partition(1)
		r.TopicID, r.PartitionID, r.Leader = a.image().Topic(stream).ID, 1, int32(p.Leader)
		a.write(slices.Repeat([]schema.Record{r}, 2*standby.EpochMargin+2*pair.FreeEpochs)...)
		m.putValue(a, stream, 1)
	}
}

// fence lets the clusters meet. The old primary must stop even without its controller, and it must
// not serve at all after a start.
func (m *pairing) fence(a, b *side) {
	stopped := a.serving() == 0
	if stopped && b.brokers[0].broker.stalled { // only that broker answers
		b.kill(b.brokers[1])
		b.kill(b.brokers[2])
	}
	a.boot(a.brokers...)
	a.headless, m.cut = true, false
	for range 50 {
		m.sleep(50 * time.Millisecond)
		require(!stopped || a.serving() == 0, "the old primary serves after its start")
	}
	m.until("the old primary to stop", func() bool { return a.serving() == 0 })
	a.headless = false
	m.until("the fence", func() bool { return a.state.Role == pair.Fenced })
	c := a.c.data.topicConfig(a.image(), table).Log
	require(c.RetentionTime < 0 && c.MinCompactionLag == storage.Never, "a fenced cluster deletes records")
}

func (m *pairing) rejoin(a, b *side, full bool) {
	if m.oneIn(3) { // the new primary no longer has the fork
		m.sleep(5 * time.Second)
		m.expire(b, 1)
	}
	if full {
		defer a.refuseTails(m.oneIn(2))()
	} else {
		m.storm()
	}
	a.insist(standby.Order{Verb: standby.Rejoin})
	m.sleep(m.upTo(6 * time.Second))
}

// refuseTails leaves no space to save records, until its result is called. With noticed, the
// brokers know that before a write fails.
func (s *side) refuseTails(noticed bool) (free func()) {
	for _, n := range s.brokers {
		n.broker.dir().Space().SetFull(noticed)
		n.refuseTails()
	}
	return func() {
		for _, n := range s.brokers {
			if n.serves() {
				n.disk.SetFault(nil)
				n.broker.dir().Space().SetFull(false)
				n.broker.replicas.SpaceFreed(n.clock())
			}
		}
	}
}

func (n *raftNode) refuseTails() {
	n.disk.SetFault(func(op memfs.Op) error {
		if op.Kind == memfs.OpCreate && strings.Contains(op.Name, storage.DivergedSuffix) {
			return vfs.ErrNoSpace
		}
		return nil
	})
}

// restart checks that only a start of the whole primary waits for the standby.
func (m *pairing) restart() {
	a, _ := m.roles()
	m.calm()
	m.cut = true
	allServe := func() string { return unless(a.serving() == 3) }
	for i, p := range a.brokers {
		if i == 0 {
			a.replaceUnfenced(p)
		} else {
			a.kill(p)
		}
		a.boot(p)
		m.await("a broker without the standby", allServe)
	}
	a.kill(a.brokers...)
	a.boot(a.brokers...)
	m.sleep(2 * time.Second)
	require(a.serving() == 0, "the primary serves without its peer")
	epoch := m.epochs[m.term]
	a.insist(standby.Order{Verb: standby.Promote})
	require(a.state.FirstLeaderEpoch > epoch, "a primary with older files could repeat an epoch")
	m.await("the released primary", allServe)
	m.settle(false)
}

// replaceUnfenced starts a broker's next process at once, so that its registration changes the
// partitions. A new controller accepts that.
func (s *side) replaceUnfenced(n *raftNode) {
	n.crashWith(true, true)
	s.write(&schema.NoOpRecord{})
	n.start()
	s.until("the registration", n.serves)
}

// electUncleanly makes the source lose records that the standby has.
func (m *pairing) electUncleanly() {
	m.settle(false)
	a, _ := m.roles()
	m.calm()
	p := a.anyBroker()
	a.halt(p)
	m.sleep(2 * time.Second)
	a.kill(a.brokers...)
	a.boot(p)
	m.unclean++
	a.decide(&kmsg.ElectLeadersRequest{ElectionType: 1})
	m.sleep(time.Second)
	m.storm()
	m.sleep(m.upTo(5 * time.Second))
	m.settle(true)
}

// showOldMetadata leaves the source with one broker, which has missed a new topic.
func (m *pairing) showOldMetadata() {
	a, b := m.roles()
	m.calm()
	name := fmt.Sprint("new", m.values)
	a.brokers[2].stallMetadata(true)
	m.sleep(time.Second)
	a.createTopic(name, 1)
	m.until("the topic", func() bool { return b.image().Topic(name) != nil })
	a.kill(a.brokers[0])
	a.kill(a.brokers[1])
	m.sleep(3 * time.Second)
	require(b.image().Topic(name) != nil, "the standby has deleted a topic that its source has")
	m.settle(false)
}

// erase removes a key of the table, and then its tombstone.
func (m *pairing) erase(s *side, key string) {
	m.set(s, key, nil)
	for range 2 {
		m.set(s, "other", []byte("x"))
		m.sleep(deleteRetention + time.Second)
		s.clean()
	}
}

// missTombstone lets the source remove a tombstone that the standby has never seen.
func (m *pairing) missTombstone() {
	a, _ := m.roles()
	m.set(a, "doomed", []byte("x"))
	m.settle(false)
	m.calm()
	m.cut = true
	m.erase(a, "doomed")
	m.cut = false
	_, b := m.roles()
	if m.oneIn(2) {
		b.anyBroker().fetchNothingUntil(m.Now.Add(10 * time.Second))
	}
	m.storm()
	m.sleep(m.upTo(15 * time.Second))
	m.settle(false)
}

// hurryTombstone lowers delete.retention.ms during a cut, and may take that back.
func (m *pairing) hurryTombstone() {
	a, _ := m.roles()
	keep := func(ms string) { a.decide(topicConfigRequest(table, "delete.retention.ms", ms)) }
	m.calm()
	m.set(a, "doomed", []byte("x"))
	keep("3600000")
	m.settle(false)
	m.cut = true
	keep(fmt.Sprint(deleteRetention.Milliseconds()))
	m.erase(a, "doomed")
	if !m.oneIn(4) {
		keep("3600000")
	}
	m.settle(false)
}

func (m *pairing) detach() {
	a, b := m.roles()
	m.quiet, m.split = true, true
	b.insist(standby.Order{Verb: standby.Detach})
	m.await("two ordinary clusters", func() string {
		return unless(a.state.Role == pair.None && a.serving()+b.serving() == 6, a.state, b.state)
	})
	require(m.producerID(b) > m.producerID(a) && b.state.FirstLeaderEpoch > m.epochs[m.term], "detach has not raised the counters")
}
