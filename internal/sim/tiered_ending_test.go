package sim

// This file follows docs/operations/tiered-storage/stop.md, and checks T16.

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/tiered"
)

// TestTieredEnding switches tiering off while the replicas begin at different offsets, and while
// leaders, disks and replicas change.
func TestTieredEnding(t *testing.T) {
	sweep(t, 20, tieredEnding((*tiering).endInStorm), "copied records back from remote storage",
		"tiering is off; copying remote records back to this disk; if they aren't wanted, give them up with highwater delete-records")
}

func TestTieredEndingWaits(t *testing.T) {
	for _, script := range []func(*tiering){
		(*tiering).endAfterLosingFullCopy, (*tiering).endWithReplicaDown, (*tiering).endByMovingReplica, (*tiering).endByDeletingRecords,
		(*tiering).endWithLostObject, (*tiering).endWithoutAnyCopy, (*tiering).endUnderKafka, (*tiering).endAfterResumedUploads,
		(*tiering).endWithUnheardReplica, (*tiering).endWithMuteFollower, (*tiering).endOfCompactedTopic,
	} {
		sweep(t, 2, tieredEnding(script))
	}
}

func TestTieredEndingWithUnknowns(t *testing.T) {
	f := func(name string, script func(*tiering)) {
		t.Run(name, func(t *testing.T) { sweep(t, 4, tieredEnding(script)) })
	}
	f("unheard disk", (*tiering).endAfterLosingUnheardCopy)
	f("heard disks", (*tiering).endWithoutWaiting)
	f("findings", (*tiering).endInPlainSight)
	f("records that nobody has", (*tiering).resumeAndSkipLost)
	f("compaction", (*tiering).endBeforeCompaction)
	f("unread catalogue", (*tiering).endAndLoseCatalog)
}

// TestTieredEndingUnderQuota has a quota whose window is smaller than a segment.
func TestTieredEndingUnderQuota(t *testing.T) {
	quota := map[string]string{"remote.log.manager.fetch.max.bytes.per.second": "15"}
	sweep(t, 2, playTieredWith(quota, OperationsConfig{}, func(m *tiering) {
		m.heal()
		_, short := m.stopUploads()
		m.elect(short)
		m.set("remote.storage.enable", false)
		m.sleep(5 * time.Second)
		log := short.tiered().Log()
		require(log.Tier().Ending(), "the copy ignores the quota")
		start, asked := log.LogStartOffset(), m.Now
		m.until("a remote read", func() bool { return m.read(short, start, 0) > start })
		require(m.Now.Sub(asked) < 3*time.Second, "a consumer has waited %v for the copy", m.Now.Sub(asked))
		for log.Tier().Ending() {
			was := log.LocalStartOffset()
			m.sleep(90 * time.Second)
			require(log.LocalStartOffset() < was, "the copy stands still")
		}
		m.requireEnded()
	}))
}

// stopUploads takes steps 1 and 2 of the guide. From then on, no record may be given up.
func (m *tiering) stopUploads() (full, short *raftNode) {
	full, short = m.skipRecords()
	m.set("remote.log.copy.disable", true)
	m.sleep(3 * time.Second)
	require(!full.tiered().Log().Tier().HasRemoteOnly(), "the leader lacks records")
	m.keepsAll = true
	return full, short
}

// skipRecords lets at least one follower skip records that its leader has.
func (m *tiering) skipRecords() (full, short *raftNode) {
	m.deleteRecords(m.leader(), m.leader().tiered().HighWatermark())
	m.set("local.retention.bytes", -1)
	m.sleep(time.Second)
	for range 20 {
		m.produce(m.leader(), m.rand.Int64N(4), m.oneIn(2))
	}
	for id := range int64(plainProducer) {
		m.produce(m.leader(), id, true)
	}
	m.uploadAndKeep()
	if m.oneIn(2) { // the log may start inside of a batch
		m.deleteRecords(m.leader(), m.leader().tiered().Log().LogStartOffset()+1+m.rand.Int64N(10))
	}
	full, short = m.leader(), m.follower()
	for _, n := range m.brokers {
		if n == short || (n != full && m.oneIn(2)) {
			m.refill(n)
		}
	}
	require(short.tiered().Log().Tier().HasRemoteOnly(), "n%d has skipped nothing", short.id)
	return full, short
}

// refill gives a broker an empty log, which skips the uploaded records if it may.
func (m *tiering) refill(n *raftNode) {
	m.stop(n)
	n.emptyLogDirs()
	n.skipsUploaded = true
	m.awaitFullISR()
}

// replaceReplica moves a replica to the broker that has none.
func (m *tiering) replaceReplica(old *raftNode) {
	n := m.sweeper
	m.brokers = slices.Clone(m.brokers)
	m.brokers[slices.Index(m.brokers, old)] = n
	var ids []int32
	for _, b := range m.brokers {
		ids = append(ids, int32(b.id))
	}
	m.decide(assignRequest(tieredTopic, 0, ids...))
	m.begin(m.forever(200*time.Millisecond, func() { m.use(n) }))
}

// checkAllHave is T16, for a batch whose last upload is about to go.
func (m *tiering) checkAllHave(b *linkedBatch) {
	for _, id := range m.state().Replicas {
		has := m.seen[m.c.node(id)]
		if r := m.c.node(id).tiered(); r != nil {
			has.local, has.end = r.Log().LocalStartOffset(), r.Log().EndOffset()
		}
		require(has.local <= b.LastOffset() && b.LastOffset() < has.end, "T16: offset %d goes, although n%d has only %d to %d", b.LastOffset(), id, has.local, has.end)
	}
}

// excuseRepair counts it as a lost file if tiering is off, and the store lacks a record that a log
// had only there.
func (m *tiering) excuseRepair(n *raftNode, was logMarks, log *storage.Log) {
	gone := func(b *linkedBatch) bool { return b.LastOffset() < was.local && m.stored(b) == nil }
	if !log.Tier().On() && len(log.Health().MissingSegments()) > 0 && slices.ContainsFunc(was.last.from(was.start), gone) {
		n.damaged[log.Partition()] = fileLost
	}
}

// requireEnded waits until the objects are gone. Each replica must then lead without a loss.
func (m *tiering) requireEnded() {
	m.awaitFullISR()
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
	m.await("whole replicas", m.damage)
	for _, n := range m.brokers {
		m.until("a log without remote records (T8)", func() bool { return !n.tiered().Log().Tier().HasRemoteOnly() })
	}
	m.await("whole replicas", m.damage)
	for _, n := range m.brokers {
		m.awaitFullISR()
		m.elect(n)
		m.sleep(time.Second)
		m.stop(n)
		m.awaitFullISR()
		log := n.tiered().Log()
		require(log.LocalStartOffset() <= m.expired, "T16: n%d begins at offset %d, and not at %d", n.id, log.LocalStartOffset(), m.expired)
		m.readRange(n, m.expired, m.leader().tiered().HighWatermark())
	}
}

func (m *tiering) endInStorm() {
	m.unclean = false
	full, short := m.stopUploads()
	switch m.rand.IntN(4) {
	case 0:
		m.elect(short)
	case 1:
		m.elect(short)
		m.refill(full)
	case 2:
		m.elect(short)
		m.replaceReplica(full)
	}
	m.tier.failOneIn = 8 << m.rand.IntN(4)
	m.set("remote.storage.enable", false)
	events := []func(*raftNode){m.elect, m.elect, m.lag, m.move, func(n *raftNode) { m.doom(n, 100) }, func(n *raftNode) {
		if n.tiered() != nil && !n.failing && m.spares(n) {
			m.stop(n)
		}
	}}
	m.stormy = true
	for range 20 {
		event, n := events[m.rand.IntN(len(events))], m.anyBroker()
		if m.strikes("event") && !m.reassigning() {
			event(n)
		}
		m.sleep(m.upTo(1500 * time.Millisecond))
		m.revive()
	}
	m.stormy = false
	m.tier.heal()
	for _, n := range m.brokers {
		if n.failing {
			m.cutPower(n)
		}
	}
	m.sleep(longestFault)
	m.awaitFullISR()
	for id := range int64(plainProducer) {
		m.produce(m.writer(), id, true)
	}
	m.requireEnded()
}

func (m *tiering) reassigning() bool {
	p := m.state()
	return p.Reassigning()
}

// endAfterLosingFullCopy leaves the records only in the store, between the steps 2 and 3.
func (m *tiering) endAfterLosingFullCopy() {
	_, short := m.stopUploads()
	m.leaveOnlyStore(short)
	m.set("remote.storage.enable", false)
	m.requireEnded()
}

// endAfterLosingUnheardCopy loses the only disk with all records right after step 2, before its
// broker can report.
func (m *tiering) endAfterLosingUnheardCopy() {
	full, _ := m.skipRecords()
	for _, n := range m.brokers {
		if n != full {
			m.refill(n)
		}
	}
	m.keepsAll = true
	m.update(full)
	full.stallMetadata(true)
	m.set("remote.log.copy.disable", true)
	m.sleep(m.upTo(2 * time.Second))
	m.cutPower(full)
	full.stallMetadata(false)
	m.until("another leader", func() bool { return m.state().Leader != full.id && m.state().Leader != kafka.NoBroker })
	if m.Seed%2 == 0 {
		full.emptyLogDirs()
		m.awaitFullISR()
		m.set("remote.storage.enable", false)
	} else {
		m.set("remote.storage.enable", false)
		m.replaceReplica(full)
	}
	m.requireEnded()
}

// endWithoutWaiting leaves out step 2. All disks are known, so nothing is copied back.
func (m *tiering) endWithoutWaiting() {
	m.set("local.retention.bytes", 0)
	end := m.producePlain(1).EndOffset()
	m.awaitDropped(end, m.brokers...)
	m.set("remote.log.copy.disable", true)
	if m.Seed%2 == 0 {
		m.sleep(3 * time.Second)
		m.stop(m.follower())
		m.awaitFullISR()
	}
	m.set("remote.storage.enable", false)
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
	require(m.leader().tiered().Log().LogStartOffset() == end, "records that no replica had are copied back")
}

// endInPlainSight requires that the leader shows the wait as soon as it knows of the switch.
func (m *tiering) endInPlainSight() {
	full, _ := m.stopUploads()
	m.set("remote.storage.enable", false)
	m.update(full)
	require(len(m.findings(full).Awaited) > 0, "the leader shows no wait")
	m.requireEnded()
}

// endAndLoseCatalog restarts a leader that can't read the catalogue. It must show a wait only if
// its configs say that tiering was switched off, but hold the cleaner in any case.
func (m *tiering) endAndLoseCatalog() {
	full, _ := m.stopUploads()
	m.set("remote.storage.enable", false)
	m.requireEnded()
	m.tier.catalogDown = true
	m.stop(full)
	m.awaitFullISR()
	m.elect(full)
	m.sleep(time.Second)
	require(len(m.findings(full).Awaited) > 0, "the leader shows no wait")
	m.set("remote.log.delete.on.disable", false) // like a topic that was never tiered
	m.sleep(3 * time.Second)
	require(len(m.findings(full).Awaited) == 0, "the leader shows a wait without a sign of remote records")
	r, err := full.tiered().Log().CleanRange(m.Now)
	require(err != nil || r.CleanableBytes == 0, "the cleaner may run without the catalogue")
	m.tier.catalogDown = false
}

// endBeforeCompaction checks that no tombstone can go while a replica may copy its key back.
func (m *tiering) endBeforeCompaction() {
	full, short := m.stopUploads()
	m.switchOffWithout(short)
	if m.Seed%2 == 0 {
		m.set("remote.log.delete.on.disable", false)
	}
	cleanable := func() bool {
		r, err := full.tiered().Log().CleanRange(m.Now)
		return err == nil && r.CleanableBytes > 0
	}
	m.sleep(3 * time.Second)
	require(!cleanable(), "the cleaner may run while n%d lacks records", short.id)
	m.set("remote.log.delete.on.disable", true)
	m.awaitFullISR()
	m.until("work for the cleaner", cleanable)
	require(!short.tiered().Log().Tier().HasRemoteOnly(), "the cleaner may run while n%d copies", short.id)
}

// leaveOnlyStore lets all replicas begin where one that has skipped records does.
func (m *tiering) leaveOnlyStore(short *raftNode) {
	m.elect(short)
	for _, n := range m.brokers {
		if n != short {
			m.refill(n)
		}
	}
}

// switchOffWithout switches tiering off while a replica is down. The leader must name it.
func (m *tiering) switchOffWithout(n *raftNode) {
	m.stop(n)
	before := len(m.segments())
	m.set("remote.storage.enable", false)
	m.sleep(5 * time.Second)
	require(len(m.segments()) == before, "T16: objects go while n%d is down", n.id)
	awaited := m.findings(m.leader()).Awaited
	require(slices.Equal(awaited, []kafka.BrokerID{n.id}), "the leader says that it waits for %v", awaited)
}

func (m *tiering) endWithReplicaDown() {
	full, _ := m.stopUploads()
	m.switchOffWithout(full)
	m.requireEnded()
}

// endWithUnheardReplica goes straight to step 3, while the only disk with all records is down.
func (m *tiering) endWithUnheardReplica() {
	full, _ := m.skipRecords()
	for _, n := range m.brokers {
		if n != full {
			m.refill(n)
		}
	}
	m.keepsAll = true
	m.switchOffWithout(full)
	m.requireEnded()
}

func (m *tiering) endByMovingReplica() {
	full, _ := m.stopUploads()
	m.switchOffWithout(full)
	m.replaceReplica(full)
	m.requireEnded()
}

// endByDeletingRecords is the way out for any wait.
func (m *tiering) endByDeletingRecords() {
	_, short := m.stopUploads()
	m.switchOffWithout(short)
	m.deleteRecords(m.leader(), m.findings(m.leader()).UploadedEnd)
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
	m.requireEnded()
}

// endOfCompactedTopic has the same way out. It deletes no record beyond the uploads.
func (m *tiering) endOfCompactedTopic() {
	_, short := m.stopUploads()
	m.switchOffWithout(short)
	m.set("min.compaction.lag.ms", time.Hour.Milliseconds())
	m.set("cleanup.policy", "compact")
	m.sleep(time.Second)
	end := m.findings(m.leader()).UploadedEnd
	_, err := m.leader().tiered().DeleteRecords(m.Now, end+1, newAck())
	require(errors.Is(err, kerr.PolicyViolation), "deleting more than the uploads gives %v", err)
	m.deleteRecords(m.leader(), end)
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
}

// endWithMuteFollower gives an empty disk to a follower that neither reports nor skips records,
// while its leader lacks some.
func (m *tiering) endWithMuteFollower() {
	full, short := m.stopUploads()
	m.elect(short)
	m.switchOffWithout(full)
	full.lacksStore = true
	m.refill(full)
	require(len(m.segments()) > 0, "T16: the objects go without the report of n%d", full.id)
	full.lacksStore = false
	m.stop(full)
	m.requireEnded()
}

// endWithLostObject lets the replicas take from each other what the store has lost.
func (m *tiering) endWithLostObject() {
	_, short := m.stopUploads()
	m.loseObjects(m.stored(m.last(m.leader().tiered().Log()).from(short.tiered().Log().LocalStartOffset() - 1)[0]))
	m.set("remote.storage.enable", false)
	m.requireEnded()
}

// endWithoutAnyCopy loses one object, and each disk that had its records. The others must stay.
func (m *tiering) endWithoutAnyCopy() {
	_, short := m.stopUploads()
	m.leaveOnlyStore(short)
	log := short.tiered().Log()
	all := m.last(log).from(log.LogStartOffset())
	lost := all[len(all)/2]
	var end kafka.Offset
	for s := m.stored(lost); s != nil; s = m.stored(lost) {
		m.loseObjects(s)
		end = max(end, s.Last+1)
	}
	m.set("remote.storage.enable", false)
	m.until("the reason for the wait", func() bool { return strings.Contains(m.findings(short).CannotCopyBack, "the store lacks") })
	m.sleep(5 * time.Second)
	require(log.Damage() == nil && m.stored(all[0]) != nil, "T16: records that the store has are given up")
	m.deleteRecords(short, end)
	m.requireEnded()
}

// resumeAndSkipLost switches tiering on again while an empty segment stands in for the records that
// a follower lacks. The store then loses the last copy of one, and skip-lost must be the way out.
func (m *tiering) resumeAndSkipLost() {
	full, short := m.stopUploads()
	log := full.tiered().Log()
	all := m.last(log).from(log.LogStartOffset())
	lost := all[len(all)/2]
	loseObjects := func() {
		for s := m.stored(lost); s != nil; s = m.stored(lost) {
			m.loseObjects(s)
		}
	}
	loseObjects()
	m.set("remote.storage.enable", false)
	for waited := time.Duration(0); short.tiered().Log().Damage() == nil; waited += time.Millisecond {
		require(waited < time.Minute, "n%d has no stand-in", short.id)
		m.sleep(time.Millisecond) // the repair must not end first
	}
	m.stop(short)
	m.keepsAll = false
	m.set("remote.storage.enable", true)
	m.set("remote.log.copy.disable", false)
	m.set("local.retention.bytes", 0)
	others := slices.DeleteFunc(slices.Clone(m.brokers), func(n *raftNode) bool { return n == short })
	m.awaitDropped(all[len(all)-1].BaseOffset(), others...)
	loseObjects()
	m.revive()
	m.sleep(10 * time.Second)

	q := tieredmsg.Skip{Topic: tieredTopic, First: lost.BaseOffset(), Last: lost.LastOffset()}
	for _, n := range m.brokers {
		for _, r := range m.askLoss(n, q).Readable {
			require(r.First > q.First || r.Last < q.First, "T15: n%d claims to have offset %d, which is lost", n.id, q.First)
		}
	}
	gone := m.askLoss(m.leader(), q).Lost
	require(len(gone) == 1, "T15: the leader reports %v as lost", gone)
	q.First, q.Last, q.Drop, m.skipping = gone[0].First, gone[0].Last, true, true
	m.givenUp = &gone[0]
	m.askLoss(m.leader(), q)
	m.skipping = false
	m.awaitFullISR()
	m.await("whole replicas", m.damage)
	m.awaitDropped(all[len(all)-1].BaseOffset(), short)
	require(log.LogStartOffset() < all[0].NextOffset(), "T15: the records before the lost ones are gone too")
}

// endUnderKafka deletes the objects at once, as a leader that runs Kafka does.
func (m *tiering) endUnderKafka() {
	_, short := m.stopUploads()
	m.set("remote.storage.enable", false)
	for _, s := range m.segments() {
		for _, state := range []tiered.State{tiered.DeleteStarted, tiered.DeleteFinished} {
			r := tiered.Record{Segment: tiered.Segment{Partition: s.Partition, ID: s.ID, State: state}}
			value, err := tiered.Encode(&r.Segment)
			must(err)
			m.tier.catalog = append(m.tier.catalog, value)
			m.tier.listed.Apply(r)
		}
		delete(m.tier.objects, s.ID)
	}
	if m.Seed%2 == 0 {
		m.elect(short)
	}
	m.requireEnded()
}

// endAfterResumedUploads checks that nothing is copied back because of an earlier stop.
func (m *tiering) endAfterResumedUploads() {
	m.stopUploads()
	m.keepsAll = false
	m.set("remote.log.copy.disable", false)
	m.set("local.retention.bytes", 0)
	end := m.producePlain(1).EndOffset()
	m.awaitDropped(end, m.brokers...)
	m.set("remote.storage.enable", false)
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
	require(m.leader().tiered().Log().LogStartOffset() == end, "records that no replica had are copied back")
}
