package sim

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/metadata/undeleteplan"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// TestTieredOperations is like TestTieredLoss, but operators also reset a group, delete records,
// undelete the topic and replace disks. Each run then plays one of operationEndings.
func TestTieredOperations(t *testing.T) {
	sweep(t, 24, tieredOperations, "objects lost", "groups reset", "tiered topics undeleted", "tiered disks replaced",
		"writes held back", "gave up lost remote records")
}

var operationEndings = []func(*tiering){(*tiering).emptyAllLogs, (*tiering).undeleteWithoutLogs, (*tiering).skipLostObject}

var tieredOperations = playTiered(OperationsConfig{}, func(m *tiering) {
	m.unclean = true
	m.create(kafka.ConsumerOffsetsTopic, 1, m.sweeper)
	m.producePlain(12)
	m.stormOf(25, m.loseSome, m.deleteSome, m.resetGroup, m.resetGroup, m.undelete, m.replaceDisk, m.replaceDisk)
	m.heal()
	m.resetGroup(m.leader())
	operationEndings[m.Seed%uint64(len(operationEndings))](m)
})

// reuseOracle knows who has decided that uploaded offsets may be given out again (T14).
type reuseOracle struct {
	decided    []kafka.LeaderEpoch              // each has begun with an unclean election
	elected    map[kafka.LeaderEpoch]time.Time  // since when its leader leads
	finishedIn map[kafka.UUID]kafka.LeaderEpoch // began, at the end of each upload
	leads      kafka.BrokerID
	began      kafka.LeaderEpoch // the first epoch of that leader
	standIns   map[kafka.UUID]bool
	skipping   bool
	givenUp    *tieredmsg.Range // by skip-lost, if a replica may have an empty stand-in for it
	undeleted  bool
}

func newReuseOracle() reuseOracle {
	return reuseOracle{elected: map[kafka.LeaderEpoch]time.Time{}, finishedIn: map[kafka.UUID]kafka.LeaderEpoch{}, standIns: map[kafka.UUID]bool{}}
}

func (m *tiering) noteElection() {
	t := m.image().TopicByID(m.id.TopicID)
	if t == nil {
		m.leads = kafka.NoBroker
		return
	}
	if p, ok := t.Partition(0); ok && p.Leader != m.leads {
		m.leads, m.began, m.elected[p.LeaderEpoch] = p.Leader, p.LeaderEpoch, m.Now
	}
}

func (m *tiering) noteUpload(before, after *tiered.Segment) {
	if before.State == tiered.CopyStarted && after.State == tiered.CopyFinished {
		m.finishedIn[after.ID], m.standIns[after.ID] = m.began, m.skipping
	}
}

// checkReuse checks an append. A leader may miss an upload that finishes after its election.
func (m *tiering) checkReuse(n *raftNode, b *linkedBatch, epoch kafka.LeaderEpoch) {
	if m.leads != n.id || epoch < m.began || !n.tiered().Log().Tier().On() {
		return
	}
	for _, s := range m.finishedFrom(b.BaseOffset()) {
		decided := s.Doomed || s.Fork.State == tiered.ForkReleased || slices.ContainsFunc(m.decided, func(e kafka.LeaderEpoch) bool { return e > s.LastEpoch() })
		wentOn := b.before != nil && b.before.PartitionLeaderEpoch() > s.LastEpoch()
		began, seen := m.finishedIn[s.ID]
		require(decided || wentOn || !seen || began >= m.began || s.LastEpoch() >= epoch,
			"T14: n%d gives out offset %d again, which %v has", n.id, b.BaseOffset(), s.ID)
	}
}

// writer returns the leader once it takes writes. If it is held, an operator releases the uploads.
func (m *tiering) writer() (n *raftNode) {
	for n = m.leader(); n.tiered() != nil && n.tiered().Log().Tier().On(); n = m.leader() {
		h := n.tiered().Hold()
		if h.Refuses() {
			m.releaseDiverged()
		} else if !h.Comparing() {
			break
		}
		m.sleep(500 * time.Millisecond)
		require(m.Now.Sub(m.elected[m.began]) < 10*time.Minute, "T8: n%d takes no writes", n.id)
	}
	return n
}

// releaseDiverged runs highwater tiered diverged --release. Its writes may fail.
func (m *tiering) releaseDiverged() {
	planner := m.planner()
	found, err := planner.Diverged()
	must(err)
	plan, err := planner.Release(found)
	m.Log("release: %d segments, %v, %v", len(plan.Segments), found.Unknown, err)
	if err != nil {
		return
	}
	for _, s := range plan.Segments {
		value, err := tiered.Encode(new(tiered.ReleaseRecord(s)))
		must(err)
		_, _ = catalogClient{m.tier.clients[m.sweeper]}.Append(context.Background(), 0, value)
		m.c.Stats["diverged segments released"]++
	}
}

// resetGroup moves a group to the start or to a time, as kafka-consumer-groups does, and reads.
func (m *tiering) resetGroup(n *raftNode) {
	const earliest = -2
	if n.tiered() == nil || n.failing {
		return
	}
	timestamp, expired := int64(earliest), m.expired
	if m.oneIn(2) {
		timestamp = m.Now.Add(-m.upTo(20 * time.Second)).UnixMilli()
	}
	if m.state().Leader != n.id {
		return
	}
	m.update(m.sweeper)
	n.broker.begin(func() {
		found := m.search(n, timestamp)
		if found.ErrorCode != 0 || found.Offset < 0 {
			return
		}
		require(timestamp != earliest || found.Offset <= max(expired, m.expired), "T3: a reset to the earliest offset gives %d", found.Offset)
		m.begin(func() { m.commitOffset(found.Offset) })
		m.read(n, found.Offset, 1)
	})
}

func (m *tiering) commitOffset(offset kafka.Offset) {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = "readers", -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: tieredTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
	answer, _ := m.requestOnce(m.sweeper.visitor(), atMost{req, 9}, 5*time.Second) // the coordinator may be loading
	resp, _ := answer.(*kmsg.OffsetCommitResponse)
	m.c.countIf(resp != nil && len(resp.Topics) > 0 && resp.Topics[0].Partitions[0].ErrorCode == 0, "groups reset")
}

// replaceDisk gives a broker new log directories.
func (m *tiering) replaceDisk(n *raftNode) {
	if n.serves() && !n.failing {
		m.stop(n)
		n.emptyLogDirs()
		must(errors.Join(n.disk.RemoveAll(bothDirs[0]), n.disk.RemoveAll(bothDirs[1])))
		m.c.Stats["tiered disks replaced"]++
	}
}

func (m *tiering) undelete(*raftNode) { m.undeleteAfter(func() {}) }

// undeleteAfter deletes the topic, and restores it with --force.
func (m *tiering) undeleteAfter(meanwhile func()) {
	m.configure("", safeguard.KeepDeletedKey, 3_600_000)
	if remote.ModeOf(m.image(), tieredTopic) != storage.TierOn { // it is about to be switched on
		return
	}
	m.undeleted = true
	m.delete(m.id.TopicID)
	m.sleep(m.upTo(2 * time.Second))
	meanwhile()
	m.until("the restored topic", func() bool {
		m.boot(m.brokers...)
		if m.image().TopicByID(m.id.TopicID) != nil {
			return true
		}
		var reports []undelete.Report
		for _, n := range m.brokers {
			if !n.serves() || n.powerless {
				return false
			}
			reports = append(reports, n.broker.replicas.Kept(undelete.Query{Name: tieredTopic}))
		}
		survey := undeleteplan.NewSurvey(reports)
		if found, err := survey.Topic(); err == nil && survey.Settled {
			plan, err := undeleteplan.Restore(found, tieredTopic, kafka.TopicID{})
			must(err)
			m.decide(calls.Undelete.Request(plan.Command))
		}
		return false
	})
	m.c.Stats["tiered topics undeleted"]++
}

// learnMarkers adds the markers with which a restored leader has aborted open transactions.
func (m *tiering) learnMarkers(log *storage.Log) {
	if !m.undeleted || m.last(log) != nil || log.Err() != nil {
		return
	}
	for _, b := range m.c.data.batches(log, log.LocalStartOffset(), log.EndOffset()) {
		if at := (kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: b.PartitionLeaderEpoch()}); b.Control() && m.batches[at] == nil {
			epoch, _ := log.EpochAt(at.Offset - 1)
			m.batches[at] = &linkedBatch{Batch: slices.Clone(b), before: m.batches[kafka.OffsetAndEpoch{Offset: at.Offset - 1, Epoch: epoch}], aborts: true}
		}
	}
}

func TestTieredWaits(t *testing.T) {
	for _, ending := range []func(*tiering){(*tiering).awaitCatalog, (*tiering).awaitStore, (*tiering).startAsCopy, (*tiering).loseToContest, (*tiering).awaitHeartbeat} {
		sweep(t, 3, tieredEnding(ending))
	}
}

// holdsWrites checks that the leader takes no write for a while, however often a producer tries.
func (m *tiering) holdsWrites() (n *raftNode) {
	for range 40 {
		m.sleep(time.Second)
		n = m.leader()
		if n.tiered() != nil {
			end := n.tiered().Log().EndOffset()
			m.produce(n, plainProducer, false)
			require(n.tiered().Log().EndOffset() == end, "T14: n%d takes a write without its comparison", n.id)
		}
	}
	return n
}

// awaitCatalog restarts all replicas while the catalogue can't be read.
func (m *tiering) awaitCatalog() {
	m.producePlain(5)
	m.halt(m.brokers...)
	m.tier.catalogDown = true
	m.boot(m.brokers...)
	require(m.findings(m.holdsWrites()).NoCatalog, "T14: the wait for the catalogue isn't reported")
	m.tier.catalogDown = false
	m.producePlain(1)
}

// awaitStore gives the leader an empty log, while the store is down and the catalogue is empty.
func (m *tiering) awaitStore() {
	m.tier.storeDown = true
	m.halt(m.brokers...)
	m.loseFirstRecords(len(m.tier.catalog))
	m.emptyBrokers()
	m.until("a leader", func() bool { return m.state().Leader != kafka.NoBroker })
	require(m.findings(m.holdsWrites()).Uncompared, "T14: the wait for the store isn't reported")
	m.tier.storeDown = false
	m.writer()
}

// startAsCopy lets the brokers find that their earlier processes have run on in another history.
// They must delete nothing until the takeover, also once the heartbeats are gone (T17).
func (m *tiering) startAsCopy() {
	batches := m.uploadAndKeep()
	all := append(slices.Clone(m.brokers), m.sweeper)
	m.halt(all...)
	for id, h := range m.tier.heartbeats { // any order
		h.Seen = m.image().Provenance().Offset + 1000
		m.tier.heartbeats[id] = h
	}
	m.tier.isCopy, m.tier.wasCopy = true, true
	m.boot(all...)
	m.until("the finding (T17)", func() bool { return m.leader().tiered() != nil && m.findings(m.leader()).Copy })
	m.deleteRecords(m.writer(), batches[15].NextOffset())
	m.until("the contest (T17)", func() bool {
		_, ok := m.tier.heartbeats[tiered.Contest]
		return ok
	})
	m.sleep(5 * time.Second)
	m.halt(all...)
	clear(m.tier.heartbeats)
	m.boot(all...)
	m.sleep(10 * time.Second)
	m.takeBucketOver(batches[15])
}

// loseToContest lets another history find this one's heartbeats. It may be the original, so the
// running brokers must delete nothing until the takeover (T17).
func (m *tiering) loseToContest() {
	batches := m.uploadAndKeep()
	m.tier.heartbeats[tiered.Contest], m.tier.wasCopy = tiered.Heartbeat{}, true
	m.awaitFindings("the contest (T17)", func(f tieredmsg.Findings) bool { return f.Copy })
	m.tier.isCopy = true
	m.deleteRecords(m.writer(), batches[15].NextOffset())
	m.sleep(10 * time.Second)
	m.takeBucketOver(batches[15])
}

// awaitHeartbeat hides whether there is a contest. The brokers must say so, and delete nothing.
func (m *tiering) awaitHeartbeat() {
	batches := m.uploadAndKeep()
	m.tier.garbled = true
	m.awaitFindings("the unread heartbeat (T17)", func(f tieredmsg.Findings) bool { return f.UnreadHeartbeat == errGarbled.Error() })
	m.tier.isCopy = true
	m.deleteRecords(m.writer(), batches[15].NextOffset())
	m.sleep(10 * time.Second)
	m.tier.garbled, m.tier.isCopy = false, false
	m.awaitDeleted(batches[15])
	m.awaitFindings("the end of the finding", func(f tieredmsg.Findings) bool { return f.UnreadHeartbeat == "" })
}

// awaitFindings waits until the findings of each broker pass a check.
func (m *tiering) awaitFindings(what string, ok func(tieredmsg.Findings) bool) {
	for _, n := range m.brokers {
		m.until(what, func() bool { return ok(m.findings(n)) })
	}
}

func (m *tiering) takeBucketOver(expired *linkedBatch) {
	value, err := tiered.Encode(new(tiered.OwnerRecord(m.tier.listed.Ownership().TakenOver())))
	must(err)
	m.tier.isCopy = false
	m.tier.write([][]byte{value})
	m.awaitDeleted(expired)
}

func (m *tiering) awaitDeleted(expired *linkedBatch) {
	m.until("the deletions that had to wait (T8)", func() bool {
		return !slices.ContainsFunc(m.segments(), func(s *tiered.Segment) bool { return s.Last <= expired.LastOffset() })
	})
}

// emptyAllLogs lets the last leader return without its log.
func (m *tiering) emptyAllLogs() { m.resumeAfter(m.emptyBrokers) }

func (m *tiering) undeleteWithoutLogs() { m.resumeAfter(func() { m.undeleteAfter(m.emptyBrokers) }) }

func (m *tiering) emptyBrokers() {
	m.halt(m.brokers...)
	for _, n := range m.brokers {
		n.emptyLogDirs()
	}
	m.boot(m.brokers...)
}

// resumeAfter lets a producer try to write while the partition lacks its uploads.
func (m *tiering) resumeAfter(loss func()) {
	old := m.producePlain(5)
	m.until("the uploads (T8)", func() bool { return old.Size() == 0 })
	at := tieredmsg.ResumePoint{Start: old.LogStartOffset(), Last: old.EndOffset() - 1, LastEpoch: m.last(old).PartitionLeaderEpoch()}
	loss()
	for range 100 {
		m.sleep(m.upTo(400 * time.Millisecond))
		if n := m.c.node(m.state().Leader); n != nil && n.tiered() != nil {
			m.produce(n, plainProducer, false)
			m.c.countIf(n.tiered().Hold().Refuses(), "writes held back")
		}
	}
	step := m.planResumption(at.Start, tieredplan.Choice{Epoch: at.LastEpoch})
	require(step.At.Last == at.Last, "T13: the uploads up to offset %d give %+v", at.Last, step.At)
	m.resume(step)
	m.readResumed(step.At.Start)
}

// skipLostObject loses the last copy of an upload. That must cost only its records (T15).
func (m *tiering) skipLostObject() {
	n, first := m.writer(), m.leader().tiered().Log().EndOffset()
	end := m.producePlain(20).EndOffset()
	m.awaitDropped(end, m.brokers...)
	candidates := m.finishedFrom(first)
	gone := candidates[m.rand.IntN(len(candidates))]
	if m.oneIn(2) {
		gone = m.stored(m.last(n.tiered().Log()))
	}
	m.loseObjects(gone)
	q := tieredmsg.Skip{Topic: tieredTopic, First: max(gone.Start, first), Last: gone.Last}
	lost := m.askLoss(n, q).Lost
	if lost == nil { // another upload has its records
		return
	}
	q.First, q.Last, q.Drop, m.skipping = lost[0].First, lost[0].Last, true, true
	m.askLoss(n, q)
	m.skipping = false
	m.replaceDisk(m.follower())
	m.awaitFullISR()
	for _, n := range m.brokers {
		m.readRange(n, n.tiered().Log().LogStartOffset(), q.First)
		m.until("the end of the lost offsets (T15)", func() bool {
			b, _, _ := record.Next(m.consume(n, tieredTopic, 0, q.First, 1).RecordBatches)
			return b != nil && b.NextOffset() == q.Last+1
		})
		m.readRange(n, q.Last+1, end)
	}
}

func (m *tiering) askLoss(n *raftNode, q tieredmsg.Skip) (loss tieredmsg.Loss) {
	m.until("an answer about lost records (T15)", func() bool {
		loss = n.broker.replicas.Remote().SkipLost(n.tiered(), q)
		return !loss.Pending
	})
	require(loss.Error == "", "T15: n%d refuses %+v: %s", n.id, q, loss.Error)
	return loss
}

func tieredOperationMutants(caughtBy mutantAdder) {
	f := caughtBy(tieredEnding((*tiering).undeleteWithoutLogs))
	f("hold", "a leader that lacks uploads takes no writes", "tiered/remote/hold.go", "case c.end > 0:", "case false:")
	f("hold-first", "a new leader waits for its comparison", "partition/replica/hold.go", "if !r.knownComplete(p) || r.isBehindUploads(p.LeaderEpoch) {", "if false {")
	f = caughtBy(tieredEnding((*tiering).awaitCatalog))
	f("hold-catalog", "a catalogue that can't be read isn't taken for empty", "tiered/remote/round.go", "if !m.hasCatalog() {", "if true {")
	f = caughtBy(tieredEnding((*tiering).awaitStore))
	f("hold-store", "an empty log waits for the store", "tiered/remote/hold.go", "(c.storeAnswered || !empty)", "true")
	f = caughtBy(tieredEnding((*tiering).startAsCopy))
	f("copy", "a copy deletes nothing", "tiered/remote/owner.go", "case o.isCopy:", "case false:")
	f("copy-lasts", "a copy stays one without the heartbeats", "tiered/remote/owner.go", "if verdict != recorded {", "if false {")
	f = caughtBy(tieredEnding((*tiering).skipLostObject))
	f("stand-in", "lost records that were given up can be passed", "tiered/remote/skip.go", "err = m.uploadStandIn(ctx, k, s)", "_ = s")
}
