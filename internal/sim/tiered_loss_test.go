package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// TestTieredLoss adds a store that loses objects to the faults of TestTiered, and always has
// unclean elections. One run in five then plays one of lossEndings.
func TestTieredLoss(t *testing.T) {
	sweep(t, 40, tieredLoss, "objects lost", "lost records given up", "diverged segments kept",
		"uploaded segment again, because the store has lost its records")
}

var tieredLoss = playTiered(OperationsConfig{}, (*tiering).stormWithLoss)

func TestTieredLossEndings(t *testing.T) {
	for _, ending := range lossEndings {
		checkSeed(t, tieredEnding(ending), 1)
	}
}

func TestUploadWithLaterStart(t *testing.T) {
	checkSeed(t, tieredEnding((*tiering).uploadWithLaterStart), 1)
}

var lossEndings = []func(*tiering){
	(*tiering).loseConfirmed, (*tiering).loseAllButFollower, (*tiering).loseBehindFollower, (*tiering).keepWhileDown,
	(*tiering).refuseOne, (*tiering).keepDiverged, (*tiering).loseEntries, (*tiering).restoreObject, (*tiering).rotConfirmed,
}

func (m *tiering) stormWithLoss() {
	m.unclean = true
	m.set("local.retention.bytes", 600*m.rand.IntN(4))
	m.producePlain(12) // so that a short storm has something to lose
	m.stormOf(20, m.loseSome, m.loseSome, m.loseSome, m.elect)
	m.heal()
	if m.Seed%5 == 0 {
		lossEndings[m.Seed%uint64(len(lossEndings))](m)
	}
}

// loseSome loses a segment, usually one whose records a broker still has.
func (m *tiering) loseSome(n *raftNode) {
	if r := n.tiered(); r != nil {
		from := r.Log().LocalStartOffset()
		if m.oneIn(4) {
			from = 0
		}
		if all := m.finishedFrom(from); len(all) > 0 {
			m.loseObjects(all[m.rand.IntN(len(all))])
		}
	}
}

func (m *tiering) finishedFrom(offset kafka.Offset) []*tiered.Segment {
	return slices.DeleteFunc(slices.Clone(m.segments()), func(s *tiered.Segment) bool { return s.State != tiered.CopyFinished || s.Last < offset })
}

func (m *tiering) loseObjects(s *tiered.Segment) {
	m.Log("the store loses %v, %d to %d", s.ID, s.Start, s.Last)
	delete(m.tier.objects, s.ID)
	m.tier.lost[s.ID] = true
	m.c.Stats["objects lost"]++
}

func (m *tiering) uploadHas(id kafka.UUID, b *linkedBatch) bool {
	return slices.ContainsFunc(m.tier.uploads[id], func(o record.Batch) bool { return bytes.Equal(o, b.Batch) })
}

// stored returns a finished segment with a batch whose objects are intact, or nil.
func (m *tiering) stored(b *linkedBatch) *tiered.Segment {
	for _, s := range m.finishedFrom(b.LastOffset()) {
		deletedBefore := b.LastOffset() < s.Epochs[0].Start // no reader gets it from this upload
		if o := m.tier.objects[s.ID]; o != nil && !o.rotten && m.uploadHas(s.ID, b) && !deletedBefore {
			return s
		}
	}
	return nil
}

// checkDropped checks that a broker has read a batch from the store, before it dropped its copy.
func (m *tiering) checkDropped(n *raftNode, b *linkedBatch) {
	for id := range m.tier.clients[n].found { // any order
		if m.uploadHas(id, b) {
			return
		}
	}
	givenUp := m.givenUp != nil && m.givenUp.Overlaps(tieredmsg.Range{First: b.BaseOffset(), Last: b.LastOffset()})
	require(givenUp || m.isReleased(b), "T9: n%d has dropped offset %d without reading it back", n.id, b.LastOffset())
}

// giveUpLost deletes the log up to the last record that neither the store nor a replica has.
// skipLostObject and resumeAndSkipLost take the other way out.
func (m *tiering) giveUpLost() {
	if len(m.tier.lost) == 0 {
		return
	}
	m.until("a leader", func() bool {
		m.revive()
		return m.state().Leader != kafka.NoBroker
	})
	m.sleep(2 * time.Second)
	log := m.leader().tiered().Log()
	for _, b := range slices.Backward(m.last(log).from(log.LogStartOffset())) {
		if m.stored(b) == nil && !slices.ContainsFunc(m.brokers, func(n *raftNode) bool { return m.hasLocally(n, b) }) {
			m.c.Stats["lost records given up"]++
			m.deleteRecords(m.leader(), b.NextOffset())
			break
		}
	}
	// A new replica may need a segment that only another follower can upload again. That one
	// notices the loss when its copy is due, and an open transaction holds its upload back.
	m.set("local.retention.bytes", 0)
	for id := range int64(plainProducer) {
		m.produce(m.writer(), id, true)
	}
	m.producePlain(12) // a follower must find an upload before it replaces one
}

// hasLocally is false for the empty segment that stands in for records until they are copied back.
func (m *tiering) hasLocally(n *raftNode, b *linkedBatch) bool {
	r := n.tiered()
	if r == nil {
		return false
	}
	standsIn := func(d segment.Damage) bool {
		return d.From == d.To && d.First <= b.BaseOffset() && b.BaseOffset() < d.End
	}
	return slices.Contains(m.last(r.Log()).from(r.Log().LocalStartOffset()), b) && !slices.ContainsFunc(r.Log().Damage(), standsIn)
}

func (m *tiering) findings(n *raftNode) tieredmsg.Findings {
	return n.broker.replicas.Remote().Findings(n.tiered())
}

// uploadAndKeep appends some segments, which all replicas keep although they have found them in the
// store. It returns the batches.
func (m *tiering) uploadAndKeep() []*linkedBatch {
	m.set("local.retention.bytes", -1)
	m.sleep(time.Second)
	first := m.leader().tiered().Log().EndOffset()
	batches := m.last(m.producePlain(30)).from(first)
	m.until("the uploads (T8)", func() bool { return m.stored(batches[15]) != nil })
	m.sleep(3 * time.Second)
	return batches
}

func (m *tiering) awaitDropped(end kafka.Offset, brokers ...*raftNode) {
	m.until("local retention (T8)", func() bool {
		return !slices.ContainsFunc(brokers, func(n *raftNode) bool { return n.tiered().Log().LocalStartOffset() < end })
	})
}

// requireRemote waits until all replicas have dropped some batches, and reads them from each.
func (m *tiering) requireRemote(batches []*linkedBatch) {
	end := batches[len(batches)-1].NextOffset()
	m.awaitDropped(end, m.brokers...)
	for _, b := range batches {
		require(m.stored(b) != nil, "T9: the last copy of offset %d is gone", b.LastOffset())
	}
	for _, n := range m.brokers {
		m.readRange(n, batches[0].BaseOffset(), end)
	}
}

// loseConfirmed loses a segment that all replicas have found in the store, and still have.
func (m *tiering) loseConfirmed() {
	batches := m.uploadAndKeep()
	m.loseObjects(m.stored(batches[m.rand.IntN(15)]))
	m.set("local.retention.bytes", 0)
	m.requireRemote(batches)
	n := m.follower()
	m.restartWithout(n, 0) // it forgets which of the two uploads is missing
	m.requireRemote(batches)
}

// loseAllButFollower loses a segment that only one follower still has. The leader doesn't know of
// the loss, and must not take the follower's slow upload for an abandoned one.
func (m *tiering) loseAllButFollower() {
	batches, n := m.uploadAndKeep(), m.follower()
	n.stallMetadata(true)
	m.set("local.retention.bytes", 0)
	m.awaitDropped(batches[15].NextOffset(), slices.DeleteFunc(slices.Clone(m.brokers), func(o *raftNode) bool { return o == n })...)
	m.loseObjects(m.stored(batches[0]))
	m.tier.uploadTime = 2 * time.Second
	n.stallMetadata(false)
	m.until("the follower's finding", func() bool { return len(m.findings(n).OnlyLocal) > 0 })
	m.requireRemote(batches)
}

// loseBehindFollower loses a segment that only a follower has which is about to skip ahead.
func (m *tiering) loseBehindFollower() {
	batches, n := m.uploadAndKeep(), m.follower()
	m.cutOff(n, true)
	m.impose(m.leader())
	m.sleep(time.Second)
	m.set("local.retention.bytes", 0)
	m.awaitDropped(m.producePlain(12).EndOffset(), slices.DeleteFunc(slices.Clone(m.brokers), func(o *raftNode) bool { return o == n })...)
	m.loseObjects(m.stored(batches[0]))
	m.cutOff(n, false)
	m.awaitFullISR()
	m.requireRemote(batches)
}

// keepWhileDown lets local retention wait for the store, however long that takes.
func (m *tiering) keepWhileDown() {
	batches := m.uploadAndKeep()
	m.tier.storeDown = true
	m.set("local.retention.bytes", 0)
	m.sleep(40 * time.Second)
	for _, n := range m.brokers {
		require(m.hasLocally(n, batches[0]) && len(m.findings(n).Unverified) > 0, "T9: n%d doesn't wait for the store, or doesn't report it", n.id)
	}
	if m.oneIn(2) { // the way out for a disk that fills
		m.deleteRecords(m.leader(), batches[15].NextOffset())
		m.awaitDropped(batches[0].NextOffset(), m.brokers...)
		batches = batches[16:]
	}
	m.tier.storeDown = false
	m.requireRemote(batches)
}

// rotConfirmed damages an object that all replicas have found in the store, and still have.
func (m *tiering) rotConfirmed() {
	batches := m.uploadAndKeep()
	s := m.stored(batches[m.rand.IntN(15)])
	o := m.tier.objects[s.ID]
	o.log[len(o.log)-1] ^= 1
	o.rotten = true
	m.set("local.retention.bytes", 0)
	m.requireRemote(batches)
}

// refuseOne lets a working store fail for one segment, as S3 does for a missing object if the
// broker may not list the bucket. Or it refuses all of them.
func (m *tiering) refuseOne() {
	batches := m.uploadAndKeep()
	m.tier.refused, m.tier.bucketGone = m.stored(batches[0]), m.oneIn(2)
	m.set("local.retention.bytes", 0)
	m.sleep(20 * time.Second)
	for _, n := range m.brokers {
		require(m.hasLocally(n, batches[0]) && len(m.findings(n).Unverified) > 0, "T9: n%d gives up a copy whose object is refused", n.id)
	}
	m.tier.refused, m.tier.bucketGone = nil, false
	m.requireRemote(batches)
}

// restoreObject loses the last copy of a segment, and brings it back from a backup.
func (m *tiering) restoreObject() {
	n, b := m.leader(), m.last(m.producePlain(1))
	m.awaitDropped(b.NextOffset(), m.brokers...)
	s := m.stored(b)
	backup := m.tier.objects[s.ID]
	m.loseObjects(s)
	m.read(n, b.BaseOffset(), 0)
	m.until("the finding", func() bool { return len(m.findings(n).Missing) > 0 })
	m.tier.objects[s.ID] = backup
	m.until("the end of the finding (T8)", func() bool { return len(m.findings(n).Missing) == 0 })
	m.requireRemote([]*linkedBatch{b})
}

// keepDiverged elects a replica that lacks uploaded records. They must outlast retention and a
// change of leader, until they are released.
func (m *tiering) keepDiverged() {
	old, next := m.leader(), m.follower()
	m.cutOff(next, true)
	m.impose(old)
	m.sleep(time.Second)
	first := next.tiered().Log().EndOffset()
	log := m.producePlain(8)
	lost := m.last(log).from(first)
	m.awaitDropped(log.EndOffset(), old)
	const receipt = "truncating committed records that are only in remote storage"
	receipts := m.c.Stats[receipt]
	m.impose(next)
	m.cutOff(next, false)
	m.awaitFullISR()
	require(m.c.Stats[receipt] > receipts, "T10: no replica reports the loss")
	m.expireAll(m.producePlain(25))
	m.elect(old)
	m.sleep(3 * time.Second)
	reported := m.findings(m.leader()).Diverged
	for _, b := range lost {
		named := slices.ContainsFunc(reported, func(r tieredmsg.Range) bool { return r.First <= b.BaseOffset() && b.LastOffset() <= r.Last })
		require(m.stored(b) != nil && named, "T10: offset %d is gone, or not among %v", b.LastOffset(), reported)
	}
	m.c.Stats["diverged segments kept"]++
	m.releaseDiverged()
	m.until("the end of the released segments (T8)", func() bool { return m.stored(lost[0]) == nil })
}

// uploadWithLaterStart lets a leader upload after a DeleteRecords that its successor never learns
// of. The epochs of that upload begin too late for a follower that lags, which must catch up.
func (m *tiering) uploadWithLaterStart() {
	m.uploadAndKeep()
	old, behind := m.leader(), m.follower()
	next := m.brokers[slices.IndexFunc(m.brokers, func(n *raftNode) bool { return n != old && n != behind })]
	m.cutOff(behind, true)
	m.expel(behind)
	m.set("local.retention.bytes", 0)
	m.awaitDropped(m.producePlain(12).EndOffset(), old, next)
	m.tier.storeDown, m.tier.slowDeletions = true, true
	first := old.tiered().Log().EndOffset()
	end := m.producePlain(12).EndOffset()
	m.until("the commit", func() bool { return next.tiered().HighWatermark() == end })
	m.cutOff(next, true)
	m.sleep(time.Second) // for its last fetch
	m.deleteRecords(old, first)
	m.tier.storeDown = false
	m.awaitDropped(end, old)
	m.impose(next)
	m.cutOff(next, false)
	m.awaitDropped(end, next)
	m.set("local.retention.bytes", -1) // or it would drop its first records, and need no epochs
	m.cutOff(behind, false)
	m.awaitFullISR()
}

// loseEntries takes one segment out of the catalogue.
func (m *tiering) loseEntries() {
	batches := m.uploadAndKeep()
	m.set("local.retention.bytes", 0)
	m.requireRemote(batches)
	gone, values := m.stored(batches[12]), m.tier.catalog
	m.tier.catalog, m.tier.catalogID, m.tier.listed = nil, m.UUID("store"), tiered.Catalog{}
	for _, value := range values {
		if r, err := tiered.Decode(value); err == nil && r.ID != gone.ID {
			m.tier.catalog = append(m.tier.catalog, value)
			m.tier.listed.Apply(r)
		}
	}
	n := m.leader()
	m.until("the finding", func() bool {
		return slices.Equal(m.findings(n).Unlisted, tieredmsg.Ranges{{First: gone.Start, Last: gone.Last}})
	})
	for _, timestamp := range []int64{replica.MaxTimestamp, m.Now.Add(time.Hour).UnixMilli()} {
		got := m.search(n, timestamp)
		require(got.ErrorCode == kerr.KafkaStorageError.Code, "T11: a search across a gap gives %+v", got)
	}
	log := n.tiered().Log()
	m.set("retention.ms", 1000)
	m.until("retention (T8)", func() bool { return log.LogStartOffset() >= gone.Start })
	m.sleep(2 * time.Second)
	require(log.LogStartOffset() == gone.Start, "T11: records of unknown age have expired")
	m.deleteRecords(n, gone.Last+1)
	m.until("the end of the finding (T8)", func() bool { return len(m.findings(n).Unlisted) == 0 })
}

func tieredLossMutants(caughtBy mutantAdder) {
	const (
		confirm   = "tiered/remote/confirm.go"
		missing   = "tiered/remote/missing.go"
		retention = "tiered/retention.go"
	)
	f := caughtBy(tieredEnding((*tiering).loseConfirmed))
	f("final", "an upload is verified again before the local copy goes", confirm, "a.final && p.From", "!a.at.IsZero() && p.From")
	f("again", "a missing segment is uploaded again", "tiered/remote/upload.go", "len(lost) > 0 &&", "false &&")
	f("other-upload", "a reader turns to the other upload", missing, "m.setMissing(seg, true)\n\t\treturn", "return")

	f = caughtBy(tieredEnding((*tiering).loseAllButFollower))
	f("follower-uploads", "a follower replaces a missing segment", missing, "return leads ||", "return leads || false &&")
	f("replacement", "a replacement isn't taken for abandoned", "tiered/remote/delete.go", "m.withoutReplacements(ctx, k, obsolete)", "obsolete")

	f = caughtBy(tieredEnding((*tiering).loseBehindFollower))
	f("skip", "a follower verifies its records before it skips ahead", "tiered/remote/prefix.go", "q.Start), q.At.Offset); err", "q.Start), 0); err")

	f = caughtBy(tieredEnding((*tiering).splitStore))
	f("own-store", "a follower with another store uploads nothing", missing, "missing.Broker == m.o.ID", "true")

	f = caughtBy(tieredEnding((*tiering).keepWhileDown))
	f("down", "a store that fails confirms nothing", confirm, "if err != nil {\n\t\t\t\tdelete(", "if isAnswer(err) && err != nil {\n\t\t\t\tdelete(")

	f = caughtBy(tieredEnding((*tiering).rotConfirmed))
	f("read-back", "an object is read whole before the local copy goes", confirm, "check = m.readBack", "check = m.verify")
	f("rotten", "a damaged object is uploaded again", confirm, "m.noteDamage(seg, seg.Start, err)", "")

	f = caughtBy(tieredEnding((*tiering).restoreObject))
	f("restored", "a restored object is noticed", missing, "m.setMissing(seg, err != nil)", "m.setMissing(seg, err != nil || seg.Missing)")

	f = caughtBy(tieredEnding((*tiering).keepDiverged))
	f("fork", "records that an election has lost outlast retention", retention, " && !s.Kept()", "")
	f("receipt", "a replica reports the loss of its remote records", "partition/replica/diverged.go", "if uploaded {", "if false {")

	f = caughtBy(tieredEnding((*tiering).uploadWithLaterStart))
	f("later-start", "a follower skips past a former leader's upload", "tiered/remote/prefix.go", "h.Epochs[0].Start > start", "false")

	f = caughtBy(tieredEnding((*tiering).loseEntries))
	f("search", "a search doesn't cross a gap", "tiered/remote/search.go", "len(gaps) > 0", "false")
	f("unknown-age", "records without an entry don't expire by age", retention, "p.From > start", "false")
}
