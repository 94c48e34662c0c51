package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/tiered"
)

// TestTiered runs a tiered partition through faults, unclean elections and changes of its configs.
// Then it heals the cluster, and plays one of tieredEndings.
func TestTiered(t *testing.T) {
	sweep(t, 40, runTiered(tieredEndings...), "remote batches read", "remote records have expired", "skipped records that are in remote storage",
		"truncated log to match leader", "restored leader epochs from remote storage", "skipping an invalid record of the catalogue",
		"replica moved to another log directory", "restored producer snapshot from remote storage", "failed controllers", blackedOut, replayed)
}

const tieredTopic = "tiered"

// tiering has one tiered partition on three brokers. Without unclean elections, the first of them
// stays in the ISR and loses nothing.
type tiering struct {
	*rig
	tier    *remoteTier
	sweeper *raftNode // it leads the catalogue, and is not among the rig's brokers
	id      tiered.Partition

	stormy        bool
	unclean       bool // elections may lose records
	forgotConfigs bool
	// keepsAll is set once the operator has seen that the leader has all records on its disk.
	keepsAll bool
	tierOracle
}

func runTiered(endings ...func(*tiering)) simulation {
	return playTiered(OperationsConfig{}, func(m *tiering) {
		m.storm()
		m.heal()
		endings[m.Seed%uint64(len(endings))](m)
	})
}

// tieredEnding plays an ending without the storm before it.
func tieredEnding(ending func(*tiering)) simulation {
	return playTiered(OperationsConfig{}, func(m *tiering) {
		m.heal()
		ending(m)
	})
}

func playTiered(faults OperationsConfig, script func(*tiering)) simulation {
	return playTieredWith(nil, faults, script)
}

func playTieredWith(properties map[string]string, faults OperationsConfig, script func(*tiering)) simulation {
	return func(w *World) (*RaftCluster, error) {
		data := DataConfig{PartitionBytes: 400, WithoutELR: true, Operations: faults, Files: FilesConfig{Disk: diskRepaired}, Properties: tieredProperties()}
		data.FilesAhead = mostAhead
		maps.Copy(data.Properties, map[string]string{
			"log.index.interval.bytes": "100", "log.segment.delete.delay.ms": "0", "log.retention.ms": "-1", "log.local.retention.ms": "-1",
		})
		maps.Copy(data.Properties, properties)
		g := newRig(director{w, w.Rand("tiered")}, 0, 4, data)
		m := &tiering{rig: g, tier: addRemoteTier(g.c), sweeper: g.brokers[3], unclean: g.oneIn(2), tierOracle: newTierOracle()}
		for i, n := range g.brokers {
			n.rack, n.segmentBytes, n.skipsUploaded = "aabb"[i:i+1], 200+g.rand.Int32N(600), g.oneIn(2)
		}
		g.brokers = g.brokers[:3]
		return g.c, g.play(func() {
			m.setUp()
			script(m)
		})
	}
}

func (m *tiering) setUp() {
	if m.oneIn(2) {
		m.pretendRecovery()
	}
	m.boot(m.c.nodes...)
	m.create(kafka.RemoteLogMetadata, 1, m.sweeper)
	m.update(m.sweeper)
	m.sweeper.stallMetadata(true) // it reads of segments before it knows their topic
	m.id = tiered.Partition{Topic: tieredTopic, TopicID: m.create(tieredTopic, 1, m.brokers...).ID}
	m.tier.changed, m.c.data.afterStep = m.checkCatalog, m.check
	m.c.data.watch = func(*metadata.Image) {
		m.releaseUnwanted()
		m.noteElection()
	}
	m.set("remote.log.delete.on.disable", true)
	m.set("remote.storage.enable", true)
	m.set("local.retention.bytes", 400*m.rand.IntN(4))
	for _, n := range m.brokers {
		m.update(n)
		m.begin(m.forever(200*time.Millisecond, func() { m.use(n) }))
	}
}

// pretendRecovery lets the brokers see further metadata as that of a recovered quorum.
func (m *tiering) pretendRecovery() {
	m.c.data.recoveries = append(m.c.data.recoveries, m.image().Provenance().Offset+1)
}

func (m *tiering) set(key string, value any) { m.configure(tieredTopic, key, value) }

func (m *tiering) state() metadata.Partition { return m.c.stateOf(tieredTopic, 0) }

func (m *tiering) leader() *raftNode {
	m.awaitLeader(tieredTopic, 0)
	return m.c.node(m.state().Leader)
}

func (m *tiering) follower() *raftNode {
	return m.brokers[(slices.Index(m.brokers, m.leader())+1)%len(m.brokers)]
}

func (m *tiering) segments() []*tiered.Segment { return m.tier.listed.List(m.id).Segments }

// tiered returns a broker's replica of the tiered partition, or nil.
func (n *raftNode) tiered() *replica.Replica {
	if !n.serves() || n.powerless {
		return nil
	}
	return n.replicaOf(tieredTopic, 0)
}

// use does the work of clients and of storageloop.
func (m *tiering) use(n *raftNode) {
	r := n.tiered()
	if r == nil {
		return
	}
	if leads, _ := r.Leads(); leads && m.stormy && m.oneIn(2) {
		m.produce(n, m.rand.Int64N(4), m.oneIn(2))
	}
	if m.oneIn(6) {
		_, _ = r.Log().DeleteOldSegments(m.Now) // an error shows at the next append
		m.check(n)
	}
	r.Move(m.Now, 500, nil)
	m.check(n)
	log := r.Log()
	if m.stormy && m.oneIn(12) {
		offset := log.LogStartOffset() + m.rand.Int64N(max(log.EndOffset()-log.LogStartOffset(), 0)+1)
		n.broker.begin(func() { m.read(n, offset, int8(m.rand.IntN(2))) })
	}
}

const (
	// mostAhead is how far a timestamp may lie in the future.
	mostAhead = 40 * time.Second
	// plainProducer is the first producer without transactions.
	plainProducer = 2
)

// produce appends a batch. With ends, that is the marker of the producer's open transaction.
func (m *tiering) produce(n *raftNode, id kafka.ProducerID, ends bool) {
	r := n.tiered()
	log, o, origin, open := r.Log(), recordtest.Plain(), record.Client, false
	if id < plainProducer {
		o = recordtest.Sequenced(id, 0)
		o.Transactional = true
	}
	for _, p := range log.Producers() {
		if p.ProducerID == id {
			o.BaseSequence, open = p.LastSequence+1, p.CurrentTxnFirstOffset >= 0
		}
	}
	at := m.Now
	if m.oneIn(30) {
		at = at.Add(m.upTo(mostAhead))
	}
	values := [][]byte{fmt.Append(nil, m.rand.Uint64()), {'b'}, {'c'}}[:1+m.rand.IntN(3)]
	b := &linkedBatch{Batch: batchOf(o, at, []byte{}, values...), before: m.last(log)}
	if b.before == nil && log.EndOffset() > log.LogStartOffset() { // its epochs aren't restored yet
		return
	}
	// In the end, a follower may know of a transaction that has begun below the leader's start.
	mayBeOpen := !m.stormy && id < plainProducer
	if ends && (open || mayBeOpen) {
		marker := record.Marker{Type: []record.ControlType{record.Commit, record.Abort}[m.rand.IntN(2)]}
		b.aborts = marker.Type == record.Abort
		b.Batch, origin = record.MarkerBatch(0, kafka.NoLeaderEpoch, at.UnixMilli(), id, 0, marker), record.Coordinator
	}
	sent := slices.Clone(b.Batch)
	_, epoch := r.Leads()
	b.SetBaseOffset(log.EndOffset())
	b.SetPartitionLeaderEpoch(epoch)
	key := kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: epoch}
	m.batches[key] = b // a failed append may reach the disk
	_, _ = m.appendTo(r, sent, origin, nil)
	if log.EndOffset() > b.BaseOffset() {
		m.checkReuse(n, b, epoch)
	} else if m.undeleted && !n.failing && !n.powerless && log.Err() == nil { // a marker may get its offset
		delete(m.batches, key)
	}
	m.check(n)
}

// producePlain appends some batches on the leader, and returns its log.
func (m *tiering) producePlain(count int) *storage.Log {
	n := m.writer()
	for range count {
		m.produce(n, plainProducer, false)
	}
	return n.tiered().Log()
}

// storm runs with most of the usual events, and with more.
func (m *tiering) storm(more ...func(*raftNode)) { m.stormOf(60, more...) }

func (m *tiering) stormOf(count int, more ...func(*raftNode)) {
	either := func(key string, values ...int) func(*raftNode) {
		return func(*raftNode) { m.set(key, values[m.rand.IntN(len(values))]) }
	}
	events := []func(*raftNode){
		m.elect, m.elect, m.elect, m.restart, m.restart, m.lag, m.lag, m.switchOff, m.deleteSome, m.move,
		either("retention.ms", -1, 8_000, 20_000), either("retention.bytes", -1, 2500, 6000), either("local.retention.bytes", -1, 0, 600, 2000),
		func(n *raftNode) { m.doom(n, 300) },
		func(*raftNode) { m.tier.catalog = append(m.tier.catalog, []byte("junk")) },
	}
	events = append(slices.DeleteFunc(events, func(func(*raftNode)) bool { return m.oneIn(3) }), more...)
	if m.durable() { // the first broker stays in the ISR
		events = append(events, func(*raftNode) { m.blackout(m.brokers[0]) })
	}
	m.stormy = true
	m.c.data.beforeTruncation = func(n *raftNode) {
		if m.stormy && m.oneIn(4) && m.strikes("power") {
			m.doom(n, 60)
		}
	}
	m.After(m.upTo(time.Duration(count)*2*time.Second/3), m.failController)
	for range count {
		m.sleep(m.upTo(1200 * time.Millisecond))
		m.revive()
		event, n := events[m.rand.IntN(len(events))], m.anyBroker()
		if m.strikes("event") {
			event(n)
		}
	}
	m.stormy = false
}

// revive starts the brokers that are down, and elects any if the partition has no leader.
func (m *tiering) revive() {
	m.boot(m.brokers...)
	if m.state().Leader == kafka.NoBroker {
		m.elect(m.anyBroker())
	}
}

// spares reports whether a broker may fail.
func (m *tiering) spares(n *raftNode) bool { return m.unclean || n != m.brokers[0] }

func (m *tiering) doom(n *raftNode, changes int) {
	if n.serves() && !n.failing && m.spares(n) {
		n.failPowerAfter(m.rand.IntN(changes))
	}
}

// cutOff lets a broker hear of no metadata and copy nothing, or ends that.
func (m *tiering) cutOff(n *raftNode, cut bool) {
	n.stallMetadata(cut)
	n.holdFetches(tieredTopic, cut)
}

// lag cuts a broker off for some seconds.
func (m *tiering) lag(n *raftNode) {
	m.cutOff(n, true)
	m.After(m.upTo(6*time.Second), func() { m.cutOff(n, false) })
	if m.spares(n) && len(m.state().ISR) > 1 {
		m.expel(n)
	}
}

func (m *tiering) elect(n *raftNode) {
	if p := m.state(); p.InISR(n.id) && p.Leader != kafka.NoBroker {
		m.prefer(tieredTopic, n)
	} else if m.unclean && n.serves() && m.image().Broker(n.id).HasDirectory(p.Directory(n.id)) { // as a controller demands
		m.impose(n)
	}
}

// impose makes a broker the leader and the whole ISR, even while the old leader runs.
func (m *tiering) impose(n *raftNode) {
	m.Log("n%d is imposed as the leader", n.id)
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.Leader, r.ISR = m.id.TopicID, 0, int32(n.id), []int32{int32(n.id)}
	epoch := m.state().LeaderEpoch + 1
	m.decided = append(m.decided, epoch)
	m.write(&schema.ConfigRecord{
		ResourceType: int8(safeguard.Notes.Type), ResourceName: safeguard.Notes.Name,
		Name: safeguard.NoteKey(safeguard.AcceptedLossNote, m.id.TopicID, 0), Value: new(fmt.Sprint(epoch)),
	}, r)
}

// switchOff sometimes turns tiering off for a moment.
func (m *tiering) switchOff(*raftNode) {
	if m.oneIn(3) {
		m.set("remote.storage.enable", false)
		m.begin(func() {
			m.sleep(m.upTo(4 * time.Second))
			m.set("remote.storage.enable", true)
		})
	}
}

func (m *tiering) deleteSome(n *raftNode) {
	if r := n.tiered(); r != nil {
		m.deleteRecords(n, m.rand.Int64N(r.HighWatermark()+1))
	}
}

func (m *tiering) deleteRecords(n *raftNode, before kafka.Offset) {
	if _, err := n.tiered().DeleteRecords(m.Now, before, newAck()); err == nil || n.powerless {
		m.expired = max(m.expired, before)
	}
	m.check(n)
}

func (m *tiering) move(n *raftNode) {
	if r := n.tiered(); r != nil {
		_ = n.broker.replicas.AlterDir(m.Now, r.Partition(), n.broker.dirs[m.rand.IntN(2)].Name) // it may be offline
	}
}

// restart stops a broker, which may lose files meanwhile.
func (m *tiering) restart(n *raftNode) {
	if n.tiered() == nil || n.failing || !m.spares(n) {
		return
	}
	log, clean := n.tiered().Log(), m.oneIn(2)
	// Only then does the log alone show the producers at its end.
	settled := clean && !m.unclean && log.LastStableOffset(log.HighWatermark()) > log.LocalStartOffset()
	if clean {
		m.stop(n)
	} else {
		m.cutPower(n)
	}
	switch loss := m.rand.IntN(6); {
	case loss == 0 && !m.unclean:
		removeFiles(n, log, logfile.EpochsFile, 0)
	case loss == 1:
		removeFiles(n, log, logfile.SnapshotSuffix, log.LocalStartOffset()+1)
	case loss == 2:
		n.emptyLogDirs()
	case loss == 3:
		removeFiles(n, log, logfile.TxnIndexSuffix, 0)
	case loss == 4 && settled:
		removeFiles(n, log, logfile.SnapshotSuffix, 0)
		removeFiles(n, log, "index", 0)
	}
}

// removeFiles removes a log's files with a suffix, except those of segments below an offset.
func removeFiles(n *raftNode, log *storage.Log, suffix string, from kafka.Offset) {
	n.c.w.Log("n%d loses *%s from offset %d", n.id, suffix, from)
	entries, _ := n.disk.List(log.Path()) // a power failure may have taken the directory
	for _, e := range entries {
		if base, _, _ := logfile.ParseSegmentName(e.Name()); strings.HasSuffix(e.Name(), suffix) && max(base, 0) >= from {
			must(n.disk.Remove(log.Path() + "/" + e.Name()))
		}
	}
}

func (m *tiering) awaitFullISR() {
	m.await("all replicas in sync (T8)", func() string {
		m.revive()
		return unless(len(m.state().ISR) == len(m.brokers), m.state())
	})
}

// heal ends the faults. All work must then finish, and each replica must serve all records.
func (m *tiering) heal() {
	m.Log("healed")
	m.tier.heal()
	m.sweeper.stallMetadata(false)
	for _, n := range m.brokers {
		if n.failing {
			m.cutPower(n)
		}
	}
	m.set("retention.ms", -1)
	m.set("retention.bytes", -1)
	m.sleep(longestFault)
	m.giveUpLost()
	m.awaitFullISR()
	m.await("whole replicas", m.damage) // before local retention removes the evidence
	m.set("local.retention.bytes", 0)
	m.sleep(2 * time.Second)
	for id := range int64(plainProducer) {
		m.produce(m.writer(), id, true)
	}
	end := m.producePlain(1).EndOffset()
	m.until("all records to be only remote (T8)", func() bool {
		return !slices.ContainsFunc(m.brokers, func(n *raftNode) bool { return n.tiered() == nil || n.tiered().Log().LocalStartOffset() < end })
	})
	m.until("the end of all deletions (T8)", func() bool {
		start := m.leader().tiered().Log().LogStartOffset()
		return !slices.ContainsFunc(m.segments(), func(s *tiered.Segment) bool {
			abandoned := s.State == tiered.CopyStarted && !m.unclean
			return abandoned || s.State == tiered.DeleteStarted || (s.Last < start && !s.Kept())
		})
	})
	m.sleep(time.Second)
	for _, n := range m.brokers {
		m.readUpTo(n, end)
	}
	m.checkTimes(m.leader())
}

// readUpTo reads a replica from its start.
func (m *tiering) readUpTo(n *raftNode, end kafka.Offset) {
	m.readRange(n, n.tiered().Log().LogStartOffset(), end)
}

func (m *tiering) readRange(n *raftNode, offset, end kafka.Offset) {
	for offset < end {
		from := offset
		m.until("the next records (T8)", func() bool {
			offset = m.read(n, from, 1)
			return offset > from
		})
	}
}

var tieredEndings = []func(*tiering){
	(*tiering).deleteTopic, (*tiering).forgetTopic, (*tiering).switchOffAndOn, (*tiering).loseCatalog,
	(*tiering).loseStore, (*tiering).splitStore, (*tiering).reuseOffsets, (*tiering).forgetConfigs,
	(*tiering).missDeletion, (*tiering).divergeRemotely, (*tiering).abortAcrossTiers,
}

// deleteTopic deletes the topic while its replicas are down. At first it is kept.
func (m *tiering) deleteTopic() {
	for _, n := range m.brokers {
		m.stop(n)
	}
	m.configure("", safeguard.KeepDeletedKey, 60_000)
	m.delete(m.id.TopicID)
	m.boot(m.brokers...)
	m.sleep(2 * time.Second)
	copies := m.brokers[0].broker.replicas.Kept(undelete.Query{}).Topics[0].Copies
	require(len(copies) > 0 && copies[0].Start <= m.expired, "T3: the kept log is %+v", copies)
	m.tier.held = true
	m.sleep(time.Minute)
	m.until("the end of the kept topic", func() bool { return !undelete.Has(m.image(), m.id.TopicID) })
	m.sleep(2 * time.Second)
	m.tier.held = false
	m.until("the end of all segments (T8)", func() bool { return len(m.segments()) == 0 })
	for id, o := range m.tier.objects {
		require(o.late, "T8: the objects of %v stay", id)
	}
}

// loseCatalog replaces the catalogue with an empty one. That must not move a log start.
func (m *tiering) loseCatalog() {
	m.tier.catalog, m.tier.catalogID, m.tier.listed = nil, m.UUID("store"), tiered.Catalog{}
	m.elect(m.anyBroker())
	m.sleep(2 * time.Second)
	m.read(m.leader(), m.expired, 0)
}

// forgetTopic recovers the quorum from a copy that lacks the topic.
func (m *tiering) forgetTopic() {
	m.halt(m.brokers...)
	if m.oneIn(2) {
		m.stop(m.sweeper)
	}
	before := m.tier.listed.List(m.id)
	m.pretendRecovery()
	m.write(&schema.RemoveTopicRecord{TopicID: m.id.TopicID})
	m.boot(m.c.nodes...)
	m.sleep(3 * time.Second)
	require(m.tier.listed.List(m.id) == before, "T4: the segments of a forgotten topic are deleted")
}

// forgetConfigs recovers the quorum from a copy in which the topic isn't tiered yet.
func (m *tiering) forgetConfigs() {
	start, n := m.leader().tiered().Log().LogStartOffset(), m.follower()
	m.forgotConfigs = true
	m.pretendRecovery()
	m.set("remote.log.delete.on.disable", false)
	m.set("remote.storage.enable", false)
	m.sleep(time.Second)
	m.producePlain(1)
	m.stop(n)
	n.emptyLogDirs()
	m.awaitFullISR()
	m.elect(n)
	m.sleep(2 * time.Second)
	require(n.tiered().Log().LogStartOffset() == start, "T3: a forgotten config has moved the log start")
	m.readUpTo(n, start+1)
	m.expireAll(n.tiered().Log())
}

func (m *tiering) expireAll(log *storage.Log) {
	m.set("retention.ms", 1000)
	m.until("all records to expire (T8)", func() bool { return log.LogStartOffset() == log.EndOffset() && log.Size() == 0 })
}

// switchOffAndOn lets a sweep's deletions arrive after tiering is on again.
func (m *tiering) switchOffAndOn() {
	m.set("local.retention.bytes", -1)
	m.sleep(time.Second)
	m.deleteRecords(m.leader(), m.leader().tiered().HighWatermark())
	log := m.producePlain(12)
	m.sleep(6 * time.Second)
	m.tier.slowDeletions = true
	m.set("remote.storage.enable", false)
	m.until("a deletion on its way", func() bool { return len(m.tier.late) > 0 })
	m.set("remote.storage.enable", true)
	m.set("local.retention.bytes", 0)
	m.until("all records to be only remote (T8)", func() bool { return log.Size() == 0 })
	m.tier.heal()
}

// loseStore checks that retention goes on without uploads.
func (m *tiering) loseStore() {
	m.tier.storeDown = true
	m.expireAll(m.producePlain(1))
}

// splitStore gives a follower another store. It must keep its records.
func (m *tiering) splitStore() {
	n := m.follower()
	m.tier.otherStore = n
	earlier := slices.Clone(m.segments()) // after an unclean election, one may have the same offsets
	log := m.producePlain(1)
	m.until("the leader to drop the record (T8)", func() bool { return log.Size() == 0 })
	m.sleep(3 * time.Second)
	m.sleep(2 * time.Second) // it would have uploaded the record by now
	uploadedByIt := func(s *tiered.Segment) bool {
		isNew := !slices.ContainsFunc(earlier, func(e *tiered.Segment) bool { return e.ID == s.ID })
		return isNew && s.Broker == n.id && s.Last == log.EndOffset()-1
	}
	require(!slices.ContainsFunc(m.segments(), uploadedByIt), "T9: n%d uploads to a store of its own", n.id)
	require(n.tiered().Log().Size() > 0, "T2: n%d has dropped a record that its store lacks", n.id)
}

// reuseOffsets lets an unclean leader upload offsets that its predecessor, which still runs, has
// deleted.
func (m *tiering) reuseOffsets() {
	old, next := m.leader(), m.follower()
	m.cutOff(next, true)
	m.impose(old)
	m.producePlain(5)
	m.sleep(2 * time.Second)
	m.deleteRecords(old, old.tiered().HighWatermark())
	m.cutOff(old, true)
	m.impose(next)
	next.stallMetadata(false)
	m.producePlain(1)
	m.sleep(5 * time.Second)
}

// missDeletion elects a follower that doesn't know that its remote records were deleted.
func (m *tiering) missDeletion() {
	old, next := m.leader(), m.follower()
	next.holdFetches(tieredTopic, true)
	m.sleep(time.Second)
	end := old.tiered().HighWatermark()
	m.deleteRecords(old, end)
	m.until("the end of the segments (T8)", func() bool {
		return !slices.ContainsFunc(m.segments(), func(s *tiered.Segment) bool { return s.Last < end && !s.Kept() })
	})
	m.elect(next)
	m.until("the new leader's log start (T8)", func() bool { return next.tiered().Log().LogStartOffset() == end })
}

// divergeRemotely makes a former leader truncate records that it has only in remote storage.
func (m *tiering) divergeRemotely() {
	old, next := m.leader(), m.follower()
	m.produce(old, 0, false)
	m.sleep(time.Second)
	m.cutOff(next, true)
	m.impose(old)
	m.produce(m.leader(), 0, true)
	log := m.producePlain(5)
	m.until("all records to be only remote (T8)", func() bool { return log.Size() == 0 })
	m.impose(next)
	m.cutOff(next, false)
	m.awaitFullISR()
	m.until("the comparison with the uploads (T8)", func() bool { return !next.tiered().Hold().Comparing() })
	m.produce(next, 0, true)
	m.readUpTo(old, m.producePlain(1).EndOffset())
}

// abortAcrossTiers ends with a transaction whose records are remote, and whose marker is local.
// Replicas lose the files that say so, before and after the upload.
func (m *tiering) abortAcrossTiers() {
	m.set("local.retention.bytes", -1)
	m.tier.storeDown = true
	m.sleep(time.Second)
	first := m.leader().tiered().Log().EndOffset()
	for range 12 {
		m.produce(m.leader(), 0, false)
		m.producePlain(1)
	}
	m.produce(m.leader(), 0, true)
	end := m.producePlain(1).EndOffset()
	m.sleep(time.Second)

	uploader := m.follower()
	m.restartWithout(uploader, first+1, logfile.SnapshotSuffix)
	m.elect(uploader)
	m.tier.storeDown = false
	m.set("local.retention.bytes", 300)
	m.until("the upload (T8)", func() bool { return uploader.tiered().Log().LocalStartOffset() > first })
	m.sleep(5 * time.Second)

	m.elect(m.anyBroker()) // its segments may begin inside of the uploaded ones
	n := m.follower()
	m.restartWithout(n, 0, logfile.TxnIndexSuffix)
	m.readRange(n, first, end)
	m.restartWithout(n, 0, logfile.SnapshotSuffix, "index")
	m.readRange(n, first, end)
	m.stop(n)
	n.emptyLogDirs()
	m.awaitFullISR()
	m.readRange(n, first, end)
}

func (m *tiering) restartWithout(n *raftNode, from kafka.Offset, suffixes ...string) {
	log := n.tiered().Log()
	m.stop(n)
	for _, suffix := range suffixes {
		removeFiles(n, log, suffix, from)
	}
	m.awaitFullISR()
}
