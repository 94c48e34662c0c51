package pairsim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/scrub"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/sim/diskfault"
)

// TestTogether adds damage, full disks, empty disks and racks to a switch and a promotion. The
// brokers run the scrub and the repair.
func TestTogether(t *testing.T) {
	const usual = 4
	var reached sync.Map
	sweep(t, usual, func(t *testing.T, seed uint64) error {
		return playIn(&world{t: t, together: true, reached: &reached}, seed, (*model).roundsTogether)
	})
	for _, what := range []string{"rot", "lost segment", "empty disk", "refused append", "racks", "repaired damaged records; check the disk"} {
		if _, ok := reached.Load(what); !ok && cmp.Or(*seeds, usual) >= usual {
			t.Errorf("never happened: %s", what)
		}
	}
}

func (w *world) reach(what string) {
	if w.reached != nil {
		w.reached.Store(what, true)
	}
}

func (m *model) roundsTogether() {
	m.diskFaults = slices.DeleteFunc([]func(*process){m.rot, m.loseSegment, m.replaceDisk, m.fill}, func(func(*process)) bool { return m.oneIn(4) })
	for _, c := range m.clusters {
		if m.oneIn(2) {
			m.reach("racks")
			c.racked = true
			c.requireRacks("2")
		}
	}
	others := []func(){m.missTombstone, m.promote, m.switchOver, m.takeBack}
	rounds := []func(){m.switchOver, m.promote, others[m.rng.IntN(len(others))]}
	for _, i := range m.rng.Perm(len(rounds)) {
		rounds[i]()
	}
}

func (c *cluster) requireRacks(n string) {
	c.write(controller.Record{Message: &schema.ConfigRecord{ResourceType: int8(standby.ClusterDefaults.Type), Name: safeguard.MinRacksKey, Value: &n}})
}

// strikeDisks begins some of the run's faults of disks.
func (m *model) strikeDisks() {
	for _, f := range m.diskFaults {
		if p := m.clusters[m.rng.IntN(2)].any(); !p.dead && m.oneIn(2) {
			f(p)
		}
	}
}

func (m *model) fill(p *process) {
	m.logf("FAULT: the disk of broker %d fills up", p.id)
	diskfault.Fill(p.disk, m.rng.Int64N(diskfault.Reserve*5/4))
	p.fullUntil = m.now.Add(m.upTo(8 * time.Second))
}

// spared reports whether a broker may lose committed records. The first one of each cluster keeps
// a copy, which this call makes durable.
func (p *process) spared() bool {
	if p == p.brokers[0] || !p.inSync() {
		return false
	}
	p.brokers[0].sync()
	return true
}

func (p *process) sync() {
	dir := p.set.Dirs()[0]
	for _, l := range dir.Logs() {
		must(l.Flush(l.EndOffset()))
	}
	must(dir.Checkpoints().WriteRecoveryPoints())
}

func (p *process) segments(l *storage.Log) []diskfault.Segment {
	all, err := diskfault.Segments(p.disk, l.Path())
	must(err)
	return all
}

// victim returns a synced and intact segment with only committed records.
func (p *process) victim() (_ diskfault.Segment, ok bool) {
	var all []diskfault.Segment
	for _, r := range p.replicas() {
		segments := p.segments(r.Log())
		for _, s := range segments[max(len(segments)-2, 0):] { // the other cluster may lack these
			if !s.Damaged && s.Batches != nil && min(s.End, r.Log().EndOffset()) <= r.HighWatermark() {
				all = append(all, s)
			}
		}
	}
	if all == nil || !p.spared() {
		return diskfault.Segment{}, false
	}
	p.sync()
	p.damaged = true
	return all[p.rng.IntN(len(all))], true
}

func (m *model) rot(p *process) {
	if s, ok := p.victim(); ok {
		i := len(s.Batches) - 1 - m.rng.IntN(1+m.rng.IntN(len(s.Batches)))
		m.logf("FAULT: broker %d: offset %d rots in %s", p.id, s.Batches[i].BaseOffset(), s.Name)
		must(s.Rot(m.rng, i))
		m.reach("rot")
	}
}

// halt is like kill, but the power stays on.
func (p *process) halt() {
	p.dead = true
	p.heartbeat(true)
}

func (m *model) loseSegment(p *process) {
	if s, ok := p.victim(); ok {
		p.halt()
		what, err := s.Lose(m.rng)
		must(err)
		m.logf("FAULT: broker %d: %s", p.id, what)
		m.reach("lost segment")
		p.start(p.id)
	}
}

// replaceDisk starts a broker with an empty disk. The operator has copied the saved records.
func (m *model) replaceDisk(p *process) {
	if p.spared() {
		m.logf("FAULT: broker %d gets an empty disk", p.id)
		m.reach("empty disk")
		m.copiedAway = m.saved()
		p.halt()
		p.disk = newDisk()
		p.start(p.id)
	}
}

// tend does the work of package storageloop.
func (p *process) tend() {
	dir := p.set.Dirs()[0]
	o := &scrub.Options{
		ID: p.id, Replicas: p.set, Log: findings{p}, Stats: new(scrub.Stats), Interval: 15 * time.Second, BytesPerSecond: 1 << 30,
		Now:   func() time.Time { return p.now },
		Sleep: func(d time.Duration) error { p.sleep(d); return nil },
		Ask:   func(to kafka.BrokerID, req kmsg.Request) (kmsg.Response, error) { return p.Broker(to, req, 0) },
	}
	checker := scrub.NewChecker(o, dir.Dir)
	p.repeat(p, time.Millisecond, func() { p.sleep(checker.Step()) })
	p.repeat(p, 2*scrub.Tick, scrub.NewRepairer(o).Step)
	p.repeat(p, time.Second, func() {
		if p.now.After(p.fullUntil) {
			p.disk.SetCapacity(0)
		}
		if usage := dir.Space().Check(); !usage.Full {
			p.set.SpaceFreed(p.now)
		} else if usage.Refused > 0 {
			p.reach("refused append")
		}
	})
}

// tick lets the controller make its periodic decisions. It must compare the copies of a partition
// whose ISR has only incomplete replicas.
func (c *cluster) tick() {
	active := c.active
	for res := active.Tick(c.now); ; res = res.Then() {
		if c.write(res.Records...); res.Query == nil {
			return
		}
		for res.Query.Start(c.now, unclean.Timeout); !res.Query.Done(); c.sleep(20 * time.Millisecond) {
			for _, q := range res.Query.Step(c.now) {
				resp, err := c.broker(q.To).Broker(q.To, q.Request, 0)
				q.Answer(c.now, resp, err)
			}
		}
		if c.active != active {
			return
		}
	}
}

// findings is the logger of the scrub. Only damage may make it warn.
type findings struct{ *process }

func (findings) Debug(string, ...any) {}

func (f findings) Info(msg string, args ...any) { f.logf("broker %d: %s %v", f.id, msg, args) }

func (f findings) Error(msg string, args ...any) { f.Warn(msg, args...) }

func (f findings) Warn(msg string, args ...any) {
	f.Info(msg, args...)
	f.reach(msg)
	require(f.damaged, "broker %d has no damage, but logs: %s %v", f.id, msg, args)
}

func (p *process) assign(tp kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
	p.decide(&kmsg.AssignReplicasToDirsRequest{BrokerID: int32(p.id), BrokerEpoch: int64(p.epoch),
		Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{ID: dir, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID: tp.TopicID, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{Partition: tp.Partition}},
		}}}}})
	if accepted != nil {
		p.spawn(p, accepted)
	}
}

// allowCopies follows the manual if the only replica in a rack must copy its partition again.
func (m *model) allowCopies() {
	waits := func(f repair.Finding) bool { return strings.Contains(f.Why, repair.CopyAgain) }
	for _, p := range slices.Concat(m.clusters[0].brokers, m.clusters[1].brokers) {
		if p.damaged && slices.ContainsFunc(p.replicas(), func(r *replica.Replica) bool { return slices.ContainsFunc(r.Findings(), waits) }) {
			p.requireRacks("1")
		}
	}
}

// restoreRacks undoes allowCopies.
func (m *model) restoreRacks() {
	for _, c := range m.clusters {
		if c.racked {
			c.requireRacks("2")
		}
	}
}

// damage returns "" if all replicas are whole.
func (m *model) damage() string {
	for _, p := range slices.Concat(m.clusters[0].brokers, m.clusters[1].brokers) {
		if !p.damaged {
			continue
		}
		for _, r := range p.replicas() {
			if l := r.Log(); l.Damage() != nil || l.Incomplete() || slices.ContainsFunc(p.segments(l), func(s diskfault.Segment) bool { return s.Damaged }) {
				return fmt.Sprintf("%v is damaged on broker %d: %+v", r.Partition(), p.id, p.set.Findings(r.Partition()))
			}
		}
	}
	return ""
}

// records returns the batches of a log of the stream. If it may be damaged, it takes those with its
// offsets and epochs from all disks of the cluster.
func (c *cluster) records(l *storage.Log) string {
	if !c.together {
		return content(l, 0)
	}
	var all []byte
	for _, p := range c.brokers {
		segments, _ := diskfault.Segments(p.disk, l.Path()) // a new disk lacks the directory
		for _, s := range segments {
			for _, b := range s.Batches {
				if epoch, _ := l.EpochAt(b.LastOffset()); epoch == b.PartitionLeaderEpoch() && b.LastOffset() >= l.LogStartOffset() && b.LastOffset() < l.EndOffset() {
					all = append(all, b...)
				}
			}
		}
	}
	return string(all)
}

// damageScripts are like scripts, for brokers that run the repair.
var damageScripts = map[string]func(*model){
	"damaged-tail":   (*model).rejoinWithDamagedTail,
	"lost-tail":      (*model).rejoinWithLostRecord,
	"late-abort":     promoteDamaged(false),
	"abort-first":    promoteDamaged(true),
	"given-up-start": (*model).giveUpOldest,
}

func TestDamageScripts(t *testing.T) {
	for name, script := range damageScripts {
		t.Run(name, func(t *testing.T) {
			if err := playIn(&world{t: t, together: true}, 2, script); err != nil {
				t.Error(err)
			}
		})
	}
}

func (p *process) logOf(n int32) *storage.Log {
	r, err := p.set.Lookup(stream, n)
	must(err)
	return r.Log()
}

// rotValue damages a value in a partition of the stream.
func (p *process) rotValue(n int32, value string) {
	p.sync()
	p.damaged = true
	for _, s := range p.segments(p.logOf(n)) {
		for i, b := range s.Batches {
			if at := strings.Index(string(b), value); at >= 0 {
				start := len(slices.Concat(s.Batches[:i]...))
				must(cmp.Or(p.disk.FlipBit(s.Name, 8*int64(start+at)), p.disk.FlipBit(s.Name, 8*int64(start+strings.LastIndex(string(b), value)))))
			}
		}
	}
}

// forkStream leaves a value that only the old primary has.
func (m *model) forkStream() (a *cluster, value string) {
	a, _ = m.fork(func(a *cluster) {
		m.putValue(a, stream, 1)
		m.putValue(a, stream, 1)
	})
	return a, m.acknowledged[len(m.acknowledged)-2]
}

// rejoinWithDamagedTail rewinds while the only good copies of a record are on stopped followers.
// They won't save it, because their logs end below the new primary's start.
func (m *model) rejoinWithDamagedTail() {
	a, value := m.forkStream()
	leader, _ := a.leader(stream, 1).LeaderAndEpoch()
	for _, p := range a.brokers {
		if p.id != leader {
			p.halt()
		}
	}
	a.broker(leader).rotValue(1, value)
	for range 5 {
		m.putValue(m.clusters[1], stream, 1)
	}
	m.expire(m.clusters[1], 1)
	m.insist(a, standby.Order{Verb: standby.Rejoin})
	m.sleep(10 * time.Second)
	m.settle(true)
}

// rejoinWithLostRecord must not wait for a repair that no replica can help with.
func (m *model) rejoinWithLostRecord() {
	a, value := m.forkStream()
	for _, p := range a.brokers {
		p.rotValue(1, value)
	}
	m.acknowledged = slices.DeleteFunc(m.acknowledged, func(v string) bool { return v == value })
	m.insist(a, standby.Order{Verb: standby.Rejoin})
	m.settle(true)
}

// promoteDamaged promotes a leader from which damage hides an open transaction. With writes, a
// record follows the repair at once.
func promoteDamaged(writes bool) func(*model) {
	return func(m *model) {
		a, b := m.roles()
		m.quiet = true
		m.sleep(3 * time.Second)
		end := m.transact()
		m.putValue(a, stream, 0)
		value := m.acknowledged[len(m.acknowledged)-1]
		m.putValue(a, stream, 0)
		m.await("equal clusters", m.difference)
		m.cut, m.split = true, true
		last := b.brokers[2]
		last.rotValue(0, value)
		for _, p := range b.brokers {
			p.halt()
		}
		b.start(last.id)
		m.insist(b, standby.Order{Verb: standby.Promote, Force: true})
		m.await("the promotion", func() string { return unless(b.serving() == 1) })
		leader, r := b.brokers[2], b.leader(stream, 0)
		require(r.Log().Health().AwaitsRepair(), "the damage hides nothing")
		b.start(b.brokers[0].id)
		for i := 0; r.Log().Health().AwaitsRepair(); i++ {
			require(i < 60_000, "broker %d is never repaired", leader.id)
			m.sleep(time.Millisecond)
		}
		if writes {
			next := r.Log().EndOffset()
			m.putValue(b, stream, 0)
			require(batches(r.Log(), next)[0].Control(), "a write has overtaken the abort of an inherited transaction")
		}
		m.sleep(time.Second)
		end(false)
	}
}

// giveUpOldest removes the first segment from all replicas of the primary. The standby then has
// the only copy.
func (m *model) giveUpOldest() {
	a, b := m.roles()
	m.quiet = true
	m.putValue(a, stream, 0)
	m.sleep(3 * time.Second)
	for _, p := range a.brokers {
		_, err := p.logOf(0).Seal(m.now)
		must(err)
	}
	m.putValue(a, stream, 0)
	m.await("equal clusters", m.difference)
	before := content(b.leader(stream, 0).Log(), 0)
	for _, p := range a.brokers {
		p.sync()
		p.damaged = true
		oldest := p.segments(p.logOf(0))[0]
		p.halt()
		must(p.disk.Remove(oldest.Name))
	}
	a.startAll()
	m.await("the primary to give up", m.damage)
	m.putValue(a, stream, 0)
	m.sleep(5 * time.Second)
	after := content(b.leader(stream, 0).Log(), 0)
	require(len(after) > len(before) && strings.HasPrefix(after, before), "the standby has deleted records that its source has lost, or has stopped")
}
