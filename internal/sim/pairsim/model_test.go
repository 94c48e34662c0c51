package pairsim

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

var (
	seeds     = flag.Uint64("seeds", 0, "how many seeds each test runs; 0 means the test's own number")
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	trace     = flag.Bool("trace", false, "print what happens")
)

func TestModel(t *testing.T) { sweep(t, 12, run) }

func sweep(t *testing.T, usual uint64, run func(*testing.T, uint64) error) {
	defer debug.SetGCPercent(debug.SetGCPercent(800))
	workers := uint64(runtime.GOMAXPROCS(0))
	if *trace {
		workers = 1
	}
	var running sync.WaitGroup
	for i := range workers {
		running.Go(func() {
			for seed := *firstSeed + i; seed < *firstSeed+cmp.Or(*seeds, usual); seed += workers {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					if err := run(t, seed); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
				})
			}
		})
	}
	running.Wait()
}

func TestRareSeeds(t *testing.T) {
	for seed, what := range map[uint64]string{
		866:  "a fetch from a former leader times out after the new one has answered",
		1712: "a follower copies a compacted log that is about to be truncated",
		3706: "the receipt lacks a fork, and the new primary has deleted it",

		1798701205: "a controller fails after it has removed the last rewind",
	} {
		if err := run(t, seed); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// model is the script, with what it expects.
type model struct {
	*world
	quiet   bool // the clients pause
	split   bool // a promotion permits two primaries
	faults  int  // that have not ended
	unclean int  // elections so far

	diskFaults []func(*process)
	copiedAway string // saved records from disks that were replaced

	values       int
	acknowledged []string
	expired      string // the records that were deleted on purpose
	deleted      map[kafka.TopicPartition]kafka.Offset
	producers    map[kafka.ProducerID]bool
	term         int64                       // the highest with a write
	epochs       map[int64]kafka.LeaderEpoch // the highest with a write, by term
}

func run(t *testing.T, seed uint64) error { return play(t, seed, (*model).rounds) }

// play runs a script on a new pair.
func play(t *testing.T, seed uint64, script func(*model)) error {
	return playIn(&world{t: t}, seed, script)
}

func playIn(w *world, seed uint64, script func(*model)) (err error) {
	w.encodes, w.rng, w.now = seed%10 == 1, rand.New(rand.NewPCG(seed, 0)), time.Unix(1_800_000_000, 0)
	defer func() {
		if p := recover(); p != nil {
			err = errors.New(explain(p))
		}
		for _, t := range w.tasks {
			t.stop()
		}
	}()
	w.config, err = config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	must(err)
	w.checkCoordinators()
	w.clusters = [2]*cluster{w.newCluster("east", 1), w.newCluster("west", 11)}
	m := &model{world: w, deleted: map[kafka.TopicPartition]kafka.Offset{}, producers: map[kafka.ProducerID]bool{}, epochs: map[int64]kafka.LeaderEpoch{}}
	m.follow()
	script(m)
	return nil
}

func (m *model) rounds() {
	others := []func(){m.restart, m.electUncleanly, m.missTombstone, m.hurryTombstone, m.showOldMetadata, m.promote, m.switchOver, m.takeBack, m.expireIdle, m.forgetTopic, m.restore}
	rounds := []func(){m.switchOver, m.promote, others[m.rng.IntN(len(others))]}
	for _, i := range m.rng.Perm(len(rounds)) {
		rounds[i]()
	}
	m.detach()
}

// roles returns the newest primary, and the other cluster.
func (m *model) roles() (primary, other *cluster) {
	a, b := m.clusters[0], m.clusters[1]
	if max(a.state().Term, b.state().Term)%2 == 0 {
		return b, a
	}
	return a, b
}

// order does once what the tool does, and returns "" if the order was accepted.
func (m *model) order(c *cluster, o standby.Order) string {
	o.Confirmed, o.Role, o.Term = true, c.state().Role, c.state().Term
	a := c.any().answer(standby.Query{Kind: standby.AskOrder, Order: o})
	return unless(a.Plan != nil && a.Plan.Obstacles == nil && (o.Force || a.Plan.Risks == nil), a.Error, fmt.Sprint(a.Plan))
}

func (m *model) insist(c *cluster, o standby.Order) {
	m.logf("%s on %s", o.Verb, c.name)
	m.await(o.Verb, func() string { return m.order(c, o) })
}

// fault strikes one broker, a whole cluster, a controller or the link, for a while.
func (m *model) fault() {
	if !m.rough {
		return
	}
	m.strikeDisks()
	m.faults++
	defer func() { m.faults-- }()
	c, lasts := m.clusters[m.rng.IntN(2)], m.upTo(time.Second<<m.rng.IntN(5))
	switch p := c.any(); m.rng.IntN(9) {
	case 0:
		c.killAll()
		m.sleep(lasts)
		c.startAll()
	case 1:
		c.headless = true
		m.sleep(lasts)
		c.headless = false
	case 2:
		if !m.split {
			m.cut = true
			m.sleep(lasts)
			m.cut = m.cut && m.split
		}
	case 3:
		p.stalled = true
		m.sleep(lasts)
		p.stalled = false
	case 4:
		p.copiesAt = m.now.Add(lasts)
	case 5:
		p.followsAt = m.now.Add(lasts)
	default:
		p.kill()
		m.sleep(lasts)
		c.start(p.id)
	}
}

// storm lets faults strike at random times and at each step, but only for some time.
func (m *model) storm() {
	m.rough = true
	m.strikeDisks()
	m.spawn(nil, func() {
		for range 4 {
			m.sleep(m.upTo(3 * time.Second))
			m.spawn(nil, m.fault)
		}
		m.sleep(20 * time.Second)
		m.rough = false
	})
}

func (m *model) heal() {
	m.rough, m.cut = false, false
	for _, c := range m.clusters {
		c.startAll()
		for _, p := range c.brokers {
			c.headless, p.stalled, p.fullUntil = false, false, time.Time{}
		}
	}
}

// calm waits until no earlier fault can start a broker or mend the link.
func (m *model) calm() {
	for m.faults > 0 {
		m.sleep(time.Second)
	}
}

func (m *model) follow() {
	a, b := m.clusters[0], m.clusters[1]
	require(a.create(stream, 2) && a.create(table, 1), "no topics")
	for _, c := range m.clusters {
		c.changed = func() {
			if m.checkChange(); m.oneIn(3) {
				m.spawn(nil, m.fault)
			}
		}
	}
	for i := range int32(4) {
		m.produce(i % 2)
	}
	m.repeat(nil, time.Second, m.administer)
	m.set(a, "first", []byte("x"))
	slow := m.oneIn(6) // the first copy of the table is interrupted
	for i := 0; slow && i < 3; i++ {
		m.set(a, "large", make([]byte, 3000))
	}
	if m.sleep(time.Second); m.oneIn(2) {
		m.expire(a, 1)
	}
	m.insist(b, standby.Order{Verb: standby.Follow, Source: []string{"host:1", "host:2", "host:3"}})
	if slow {
		for r := b.leader(table, 0); r == nil || r.Log().EndOffset() == 0; r = b.leader(table, 0) {
			m.sleep(time.Millisecond)
		}
		m.cut = true
		m.erase(a, "first")
	} else if m.oneIn(5) {
		m.cut = true
		m.sleep(2 * time.Second)
		require(m.order(b, standby.Order{Verb: standby.Promote}) != "", "promote ignores that the first copy is incomplete")
	}
	m.settle(false)
	b.any().checkRefusal()
	b.checkLaterFollower()
	require(m.order(b, standby.Order{Verb: standby.Promote}) != "", "promote ignores that the source takes writes")
	require(slow || m.saved() == "", "records were saved without a fault")
}

// expire deletes the committed records of a partition of the stream.
func (m *model) expire(c *cluster, n int32) {
	if r := c.leader(stream, n); r != nil {
		m.expired, m.deleted[r.Partition()] = m.expired+c.records(r.Log()), r.HighWatermark()
		_, err := r.Log().AdvanceStartOffset(r.HighWatermark())
		must(err)
	}
}

// transact opens a transaction. Its result checks whether that is still open, and ends it.
func (m *model) transact() (end func(open bool)) {
	a, _ := m.roles()
	id := m.producerID(a.any())
	o := recordtest.Sequenced(id, 0)
	o.Transactional = true
	m.put(a, stream, 0, batchOf(o, m.now, "", nil))
	return func(open bool) {
		a, _ := m.roles()
		l := a.leader(stream, 0).Log()
		require(l.LastStableOffset(l.EndOffset()) < l.EndOffset() == open, "the transaction should be open: %v", open)
		m.put(a, stream, 0, record.MarkerBatch(0, kafka.NoLeaderEpoch, m.now.UnixMilli(), id, o.ProducerEpoch, record.Marker{Type: record.Commit}))
	}
}

func (m *model) switchOver() {
	a, b := m.roles()
	end := m.transact()
	if m.oneIn(6) { // the standby is lost in the middle
		m.calm()
		m.insist(b, standby.Order{Verb: standby.Switch, Force: true})
		for a.state().Role != pair.Frozen && b.state().Switch != 0 {
			m.sleep(time.Millisecond)
		}
		m.cut = true
		m.await("the thaw", func() string { return unless(a.state().Role == pair.Primary && a.serving() == 3) })
		m.heal()
	}
	switch late := m.now.Add(m.upTo(8 * time.Second)); m.rng.IntN(6) {
	case 0:
		b.any().copiesAt = late
	case 1:
		b.any().followsAt = late
	case 2: // a leader misses the freeze, while its producers pause
		m.settle(false)
		m.calm()
		p := a.any()
		m.quiet, p.stalled = true, true
		m.insist(b, standby.Order{Verb: standby.Switch, Force: true})
		m.sleep(m.upTo(8 * time.Second))
		require(a.state().Role != pair.Standby || !slices.ContainsFunc(p.replicas(), takesWrites), "handed over while broker %d takes writes", p.id)
		m.quiet, p.stalled = false, false
	}
	m.storm()
	m.await("the switch", func() string {
		if b.state().Role == pair.Primary {
			return ""
		}
		return "not yet; " + m.order(b, standby.Order{Verb: standby.Switch, Force: true})
	})
	m.sleep(m.upTo(2 * time.Second))
	m.settle(false)
	end(true)
}

// takeBack loses the standby just after the handover, and promotes the old primary. The standby
// returns with its order, and with a copy that is no longer complete.
func (m *model) takeBack() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	m.insist(b, standby.Order{Verb: standby.Switch, Force: true})
	for a.state().Role != pair.Standby && b.state().Switch != 0 {
		m.sleep(time.Millisecond)
	}
	if a.state().Role == pair.Standby && b.state().Role == pair.Standby {
		b.killAll()
		m.insist(a, standby.Order{Verb: standby.Promote, Force: true})
		m.putValue(a, stream, 1)
		b.startAll()
		b.any().copiesAt = m.now.Add(8 * time.Second)
	}
	m.settle(false)
}

// restore starts the primary from older files, which may be from its time as the standby.
func (m *model) restore() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	switches := m.oneIn(3)
	if switches {
		a, b = b, a
	}
	a.killAll()
	image, disks := a.image, []*vfs.Mem{}
	for _, p := range a.brokers {
		disks = append(disks, copyDisk(p.disk))
	}
	if m.settle(false); switches {
		m.switchOver()
		m.calm()
	}
	a.create(fmt.Sprint("recent", m.values), 1)
	m.putValue(a, stream, 1)
	m.settle(false)
	m.quiet = true
	m.sleep(3 * time.Second)
	a.killAll()
	end, settings := a.image.Provenance().Offset, b.settings()
	a.image, a.decoded = image, pair.Of(image)
	for i, p := range a.brokers {
		p.disk = disks[i]
	}
	a.restores++
	a.newController()
	for a.startAll(); a.image.Provenance().Offset <= end; {
		a.write(controller.Record{Message: &schema.NoOpRecord{}})
	}
	m.sleep(5 * time.Second)
	require(a.serving() == 0 && b.settings() == settings, "the pair has gone back to older files")
	m.split = true
	if m.insist(b, standby.Order{Verb: standby.Promote}); !switches {
		m.insist(a, standby.Order{Verb: standby.Rejoin})
	}
	m.settle(false)
}

// expireIdle applies retention to a partition that gets no records.
func (m *model) expireIdle() {
	a, b := m.roles()
	m.calm()
	m.settle(false)
	m.quiet = true
	m.sleep(3 * time.Second)
	if m.expire(a, 1); m.oneIn(2) {
		m.insist(b, standby.Order{Verb: standby.Switch, Force: true})
	}
	m.settle(false)
	a, _ = m.roles()
	r := a.leader(stream, 1)
	require(r.Log().LogStartOffset() >= m.deleted[r.Partition()], "deleted records are back")
}

// forgetTopic lets the source lose a topic in a recovery of its quorum.
func (m *model) forgetTopic() {
	a, b := m.roles()
	m.calm()
	name := fmt.Sprint("forgotten", m.values)
	a.create(name, 1)
	m.settle(false)
	hold := func(value *string) controller.Record {
		return controller.Record{Message: &schema.ConfigRecord{ResourceType: int8(standby.ClusterDefaults.Type), Name: "highwater.recovery.hold.deletions", Value: value}}
	}
	a.write(hold(new("true")), controller.Record{Message: &schema.RemoveTopicRecord{TopicID: a.image.Topic(name).ID}})
	m.sleep(3 * time.Second)
	require(b.image.Topic(name) != nil, "the standby has deleted the last copy of a topic")
	a.write(hold(nil))
	m.settle(false)
}

func (m *model) promote() {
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
		a.killAll()
	}
	late := b.brokers[0] // it may still call itself a standby
	if late.stalled = m.oneIn(4); late.stalled {
		late.heartbeat(true)
	} else if m.oneIn(2) {
		m.storm()
	}
	m.insist(b, standby.Order{Verb: standby.Promote, Force: true})
	m.await("the promotion", func() string { return unless(b.state().Role == pair.Primary, b.state()) })
	m.sleep(m.upTo(2 * time.Second))
	m.rough = false
	m.calm()
	m.fence(a, b)
	m.heal()
	b.brokers[0].heartbeat(false)
	m.rejoin(a, b, full)
	m.heal()
	b.grow(a.image.Topic(stream).Len()) // as the status advises
	m.settle(true)
	end(false)
	resume(b)
}

// diverge changes a primary that is cut off.
func (m *model) diverge(a *cluster, ownTopic bool) {
	m.putValue(a, stream, 1)
	if n := a.image.Topic(stream).Len(); m.oneIn(6) {
		a.grow(n + 1)
		m.putValue(a, stream, int32(n))
	}
	if name := fmt.Sprint("late", m.values); (ownTopic || m.oneIn(3)) && a.create(name, 1) {
		m.putValue(a, name, 0)
	}
	if m.oneIn(3) {
		m.set(a, "displaced", []byte("new"))
		m.sleep(time.Second)
		a.clean()
	}
	if m.oneIn(4) { // far more elections than the standby has seen
		for range 2 * standby.EpochMargin {
			r := schema.NewPartitionChangeRecord()
			p, _ := a.image.Topic(stream).Partition(1)
			r.TopicID, r.PartitionID, r.Leader = a.image.Topic(stream).ID, 1, int32(p.Leader)
			a.write(controller.Record{Message: r})
		}
		m.putValue(a, stream, 1)
	}
}

// fence lets the clusters meet. The old primary must stop even without its controller, and it must
// not serve at all after a start.
func (m *model) fence(a, b *cluster) {
	stopped := a.serving() == 0
	if stopped && b.brokers[0].stalled { // only that broker answers
		b.brokers[1].kill()
		b.brokers[2].kill()
	}
	a.startAll()
	a.headless, m.cut = true, false
	for range 50 {
		m.sleep(50 * time.Millisecond)
		require(!stopped || a.serving() == 0, "the old primary serves after its start")
	}
	m.await("the old primary to stop", func() string { return unless(a.serving() == 0) })
	a.headless = false
	m.await("the fence", func() string { return unless(a.state().Role == pair.Fenced) })
	c := a.configOf(a.image, table).Log
	require(c.RetentionTime < 0 && c.MinCompactionLag == storage.Never, "a fenced cluster deletes records")
}

func (m *model) rejoin(a, b *cluster, full bool) {
	if m.oneIn(3) { // the new primary no longer has the fork
		m.sleep(5 * time.Second)
		m.expire(b, 1)
	}
	noticed := full && m.oneIn(2) // before a write fails
	for _, p := range a.brokers {
		p.set.Dirs()[0].Space().SetFull(noticed)
		p.disk.SetFault(func(op vfs.Op) error {
			if full && op.Kind == vfs.OpCreate && strings.Contains(op.Name, storage.DivergedSuffix) {
				return vfs.ErrNoSpace
			}
			return nil
		})
	}
	if !full {
		m.storm()
	}
	m.insist(a, standby.Order{Verb: standby.Rejoin})
	m.sleep(m.upTo(6 * time.Second))
	full = false
	for _, p := range a.brokers {
		p.set.Dirs()[0].Space().SetFull(false)
	}
}

// restart checks that only a start of the whole primary waits for the standby.
func (m *model) restart() {
	a, _ := m.roles()
	m.calm()
	m.cut = true
	allServe := func() string { return unless(a.serving() == 3) }
	for i, p := range a.brokers {
		p.dead = i == 0 // it isn't fenced, so its registration changes the partitions
		p.kill()
		a.start(p.id)
		m.await("a broker without the standby", allServe)
	}
	a.killAll()
	a.startAll()
	m.sleep(2 * time.Second)
	require(a.serving() == 0, "the primary serves without its peer")
	epoch := m.epochs[m.term]
	m.insist(a, standby.Order{Verb: standby.Promote})
	require(a.state().Epoch > epoch, "a primary with older files could repeat an epoch")
	m.await("the released primary", allServe)
	m.settle(false)
}

// electUncleanly makes the source lose records that the standby has.
func (m *model) electUncleanly() {
	m.settle(false)
	a, _ := m.roles()
	m.calm()
	p := a.any()
	p.halt()
	m.sleep(2 * time.Second)
	a.killAll()
	a.start(p.id)
	m.unclean++
	a.decide(&kmsg.ElectLeadersRequest{ElectionType: 1})
	m.sleep(time.Second)
	m.storm()
	m.sleep(m.upTo(5 * time.Second))
	m.settle(true)
}

// showOldMetadata leaves the source with one broker, which has missed a new topic.
func (m *model) showOldMetadata() {
	a, b := m.roles()
	m.calm()
	name := fmt.Sprint("new", m.values)
	a.brokers[2].stalled = true
	m.sleep(time.Second)
	a.create(name, 1)
	m.await("the topic", func() string { return unless(b.image.Topic(name) != nil) })
	a.brokers[0].kill()
	a.brokers[1].kill()
	m.sleep(3 * time.Second)
	require(b.image.Topic(name) != nil, "the standby has deleted a topic that its source has")
	m.settle(false)
}

// erase removes a key of the table, and then its tombstone.
func (m *model) erase(c *cluster, key string) {
	m.set(c, key, nil)
	for range 2 {
		m.set(c, "other", []byte("x"))
		m.sleep(deleteRetention + time.Second)
		c.clean()
	}
}

// missTombstone lets the source remove a tombstone that the standby has never seen.
func (m *model) missTombstone() {
	a, _ := m.roles()
	m.set(a, "doomed", []byte("x"))
	m.settle(false)
	m.calm()
	m.cut = true
	m.erase(a, "doomed")
	m.cut = false
	if _, b := m.roles(); m.oneIn(2) {
		b.any().followsAt = m.now.Add(10 * time.Second)
	}
	m.storm()
	m.sleep(m.upTo(15 * time.Second))
	m.settle(false)
}

// hurryTombstone lowers delete.retention.ms during a cut, and may take that back.
func (m *model) hurryTombstone() {
	a, _ := m.roles()
	keep := func(ms string) {
		a.decide(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: table,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "delete.retention.ms", Value: &ms}},
		}}})
	}
	m.calm()
	m.set(a, "doomed", []byte("x"))
	keep("3600000")
	m.settle(false)
	m.cut = true
	keep(fmt.Sprint(deleteRetention.Milliseconds()))
	if m.erase(a, "doomed"); !m.oneIn(4) {
		keep("3600000")
	}
	m.settle(false)
}

func (m *model) detach() {
	a, b := m.roles()
	m.quiet, m.split = true, true
	m.insist(b, standby.Order{Verb: standby.Detach})
	m.await("two ordinary clusters", func() string {
		return unless(a.state().Role == pair.None && a.serving()+b.serving() == 6, a.state(), b.state())
	})
	require(m.producerID(b.any()) > m.producerID(a.any()) && b.state().Epoch > m.epochs[m.term], "detach has not raised the counters")
}
