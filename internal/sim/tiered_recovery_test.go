package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

// TestTieredRecovery runs the plans of highwater tiered after the storm of TestTiered.
func TestTieredRecovery(t *testing.T) {
	sweep(t, 15, runTiered((*tiering).rebuildCatalog, (*tiering).loseAllDisks, (*tiering).loseCluster),
		"entries rebuilt", "partition goes on after its uploaded records", "refusals because of lost objects", "topics adopted")
}

// rebuildCatalog loses the beginning of the catalogue, or all of it (T12).
func (m *tiering) rebuildCatalog() {
	log := m.leader().tiered().Log()
	m.loseFirstRecords(m.rand.IntN(2 * len(m.tier.catalog)))
	for _, s := range m.rebuild() {
		require(s.Last >= log.LogStartOffset(), "T12: the deleted %+v is listed again", s)
	}
	m.sleep(2 * time.Second)
	for _, n := range m.brokers {
		m.readUpTo(n, log.EndOffset())
	}
}

// loseFirstRecords replaces the catalogue with one that lacks its first records.
func (m *tiering) loseFirstRecords(count int) {
	t, old := m.tier, m.tier.catalog
	t.catalog, t.catalogID, t.listed = nil, m.UUID("store"), tiered.Catalog{}
	t.write(old[min(count, len(old)):])
}

func (t *remoteTier) write(values [][]byte) {
	for _, value := range values {
		if r, err := tiered.Decode(value); err == nil {
			t.catalog = append(t.catalog, value)
			t.listed.Apply(r)
		}
	}
}

// rebuild runs the command, and returns the segments that it has listed.
func (m *tiering) rebuild(leftOut ...kafka.UUID) []*tiered.Segment {
	var planner *tieredplan.Planner
	var plan *tieredplan.Rebuild
	m.await("a plan for the catalogue (T12)", func() string {
		var err error
		planner = m.planner(leftOut...)
		plan, err = planner.Rebuild()
		must(err)
		return unless(plan.Failed == nil, plan.Failed)
	})
	m.Log("rebuild: %v, but not %v", plan.Steps, plan.Left)
	require(plan.Conflicts == nil && plan.Unusable == nil, "T12: the plan refuses the uploads of one cluster: %v", plan)
	for _, s := range plan.Entries {
		values, err := planner.Catalog.Relisting(s)
		must(err)
		m.tier.write(values)
		m.c.Stats["entries rebuilt"]++
	}
	return plan.Entries
}

// uploadTransaction returns a log whose records are all remote, and the offset of its last marker.
func (m *tiering) uploadTransaction() (log *storage.Log, marker kafka.Offset) {
	for range 12 {
		m.produce(m.leader(), 0, false)
		m.producePlain(1)
	}
	marker = m.leader().tiered().Log().EndOffset()
	m.produce(m.leader(), 0, true)
	log = m.producePlain(1)
	m.until("the uploads (T8)", func() bool { return log.Size() == 0 })
	return log, marker
}

// loseUploadsFrom deletes the objects of a leader epoch from an offset on.
func (m *tiering) loseUploadsFrom(offset kafka.Offset, epoch kafka.LeaderEpoch) (lost []kafka.UUID) {
	for _, s := range m.segments() {
		if s.Last >= offset && s.LastEpoch() == epoch {
			delete(m.tier.objects, s.ID)
			lost = append(lost, s.ID)
		}
	}
	return lost
}

// loseAllDisks lets the partition go on within a transaction whose marker wasn't uploaded (T13).
func (m *tiering) loseAllDisks() {
	old, marker := m.uploadTransaction()
	start, epoch := old.LogStartOffset(), m.state().LeaderEpoch
	m.halt(m.brokers...)
	lost := m.loseUploadsFrom(marker, epoch)
	newDisks := m.oneIn(2) // otherwise the partition starts empty
	for _, n := range m.brokers {
		n.emptyLogDirs()
		if newDisks {
			must(errors.Join(n.disk.RemoveAll(bothDirs[0]), n.disk.RemoveAll(bothDirs[1])))
		}
	}
	if m.oneIn(2) {
		m.loseFirstRecords(m.rand.IntN(2 * len(m.tier.catalog)))
		m.rebuild()
	}
	m.boot(m.brokers...)
	m.sleep(2 * time.Second)

	listed := func(s *tiered.Segment) bool { return s.State == tiered.CopyFinished && slices.Contains(lost, s.ID) }
	if slices.ContainsFunc(m.segments(), listed) { // somebody may still restore their objects
		plan, err := m.planner().Resume(tieredplan.Choice{Epoch: epoch})
		require(err == nil && plan.Steps == nil, "T13: the plan gives up listed records unasked")
		m.c.countIf(strings.Contains(fmt.Sprint(plan.Obstacles), "lack objects"), "refusals because of lost objects")
	}
	step := m.planResumption(start, tieredplan.Choice{Epoch: epoch}, lost...)
	require(step.At.LastEpoch == epoch, "T13: the uploads of a log in epoch %d give %+v", epoch, step.At)
	m.resume(step)
	if m.oneIn(2) {
		m.awaitFullISR()
		m.cutPower(m.leader())
	}
	m.readResumed(step.At.Start)
}

func (m *tiering) readResumed(start kafka.Offset) {
	m.awaitFullISR()
	end := m.producePlain(1).EndOffset()
	for _, n := range m.brokers {
		m.readRange(n, start, end)
	}
}

// lostForks returns the segments that were kept after an election, and that the store has lost.
func (m *tiering) lostForks() (ids []kafka.UUID) {
	for _, s := range m.segments() {
		if _, stored := m.tier.objects[s.ID]; s.Fork.State != tiered.NotForked && !stored {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// planResumption is an operator who knows where the log began. The bucket may have earlier records.
func (m *tiering) planResumption(start kafka.Offset, choice tieredplan.Choice, leftOut ...kafka.UUID) (step tieredplan.Step) {
	m.await("a plan to resume (T13)", func() string {
		plan, err := m.planner(leftOut...).Resume(choice)
		must(err)
		if strings.Contains(fmt.Sprint(plan.Obstacles), "run highwater tiered rebuild first") {
			m.rebuild(leftOut...)
		}
		if strings.Contains(fmt.Sprint(plan.Obstacles), "lack objects") {
			leftOut = slices.Concat(leftOut, m.lostForks())
		}
		if plan.Steps == nil {
			return fmt.Sprint("no step: ", plan.Obstacles)
		}
		step = plan.Steps[0]
		if step.At.Start < start {
			choice.Range, choice.First, choice.Last = true, start, step.At.Last
		}
		return unless(step.At.Start >= start, step.At)
	})
	m.Log("resume: %v", step.Notes)
	// A leader that never saw tiering switched off still serves the segments of that sweep.
	require(step.At.Start <= max(start, m.expired), "T13: the uploads of a log from %d give %+v", start, step.At)
	moves := step.Groups.Moves
	require(len(moves) == 1 && moves[0].To == step.At.Last+1, "T13: a group would skip new records: %v", step.Groups.Notes)
	return step
}

// loseCluster leaves only the bucket, which ends within a transaction. The topic is adopted (T13).
func (m *tiering) loseCluster() {
	old, marker := m.uploadTransaction()
	start, epoch := old.LogStartOffset(), m.state().LeaderEpoch
	m.halt(m.brokers...)
	m.stop(m.sweeper)
	m.loseUploadsFrom(marker, epoch)
	m.loseFirstRecords(len(m.tier.catalog))
	m.forgotConfigs = true // so the oracle allows no deletion
	m.write(&schema.RemoveTopicRecord{TopicID: m.id.TopicID})
	for _, n := range m.brokers {
		n.emptyLogDirs()
	}
	m.boot(m.brokers...)

	planner, request := m.planner(), safeguard.Adoption{Name: tieredTopic, Partitions: -1, ReplicationFactor: int16(len(m.brokers))}
	plan, err := planner.Adopt(request, map[int32]kafka.LeaderEpoch{0: epoch})
	require(err == nil && plan.Obstacles == nil, "T13: the adoption is refused: %v, %+v", err, plan)
	log := plan.Logs[0]
	require(log.Tip.LastEpoch() == epoch, "T13: the adoption takes %+v, not the log of epoch %d", log.Tip, epoch)
	last := m.seal(planner.Facts.(tieredFacts), log, plan.SealEpoch)
	require(schema.ErrorCode(m.decide(calls.AdoptTiered.Request(plan.Adoption))) == 0, "T13: the controller refuses %+v", plan.Adoption)
	m.boot(m.sweeper)
	m.brokers = nil // the controller may have given the sweeper a replica
	for _, id := range m.state().Replicas {
		m.brokers = append(m.brokers, m.c.node(id))
	}
	m.leader()
	m.rebuild(planner.LeftOut...)
	if last > log.Tip.Last {
		epoch = plan.SealEpoch
	}
	step := m.planResumption(0, tieredplan.AllOf(map[int32]kafka.LeaderEpoch{0: epoch}), planner.LeftOut...)
	require(step.At.Start <= max(start, m.expired) && step.At.Last == last, "T13: the uploads of the offsets %d-%d give %+v", start, last, step.At)
	m.resume(step)
	m.readResumed(max(start, step.At.Start))
	m.c.Stats["topics adopted"]++
}

func TestTieredAdoptionOfTwoHistories(t *testing.T) {
	sweep(t, 3, tieredEnding((*tiering).loseClusterAfterFork))
}

// loseClusterAfterFork leaves two histories in the bucket. The operator may choose the older epoch.
func (m *tiering) loseClusterAfterFork() {
	old, next := m.leader(), m.follower()
	m.cutOff(next, true)
	m.impose(old)
	m.sleep(time.Second)
	epoch := m.state().LeaderEpoch
	m.awaitDropped(m.producePlain(8).EndOffset(), old)
	m.impose(next)
	m.cutOff(next, false)
	m.awaitFullISR()
	m.awaitDropped(m.producePlain(8).EndOffset(), next)
	adopt := func(epochs map[int32]kafka.LeaderEpoch) *tieredplan.Adoption {
		planner := m.planner()
		planner.Catalog, planner.Topics = tiered.Catalog{}, nil
		plan, err := planner.Adopt(safeguard.Adoption{Name: tieredTopic, Partitions: -1}, epochs)
		must(err)
		return plan
	}
	refused, chosen := adopt(nil), adopt(map[int32]kafka.LeaderEpoch{0: epoch})
	require(strings.Contains(fmt.Sprint(refused.Obstacles), fmt.Sprint("--leader-epoch 0:", epoch)), "T13: two histories give %+v", refused)
	require(chosen.Obstacles == nil && chosen.Logs[0].Tip.LastEpoch() == epoch, "T13: the choice of epoch %d gives %+v", epoch, chosen)
}

// seal uploads the segment that ends the producers of an adopted log. It returns the last offset.
func (m *tiering) seal(f tieredFacts, log *tiered.UploadedLog, epoch kafka.LeaderEpoch) kafka.Offset {
	s, err := f.reader.Seal(context.Background(), log, epoch, m.UUID("segments"))
	must(err)
	if s == nil {
		return log.Tip.Last
	}
	s.EventTime = m.Now.UnixMilli()
	_, err = f.store.Copy(context.Background(), &s.Segment, s.Objects)
	must(err)
	m.learn(kafka.OffsetAndEpoch{Offset: log.Tip.Last, Epoch: log.Tip.LastEpoch()}, m.tier.uploads[s.ID])
	return s.Last
}

// learn tells the oracle of batches after a record. Their markers abort.
func (m *tiering) learn(after kafka.OffsetAndEpoch, batches []record.Batch) {
	before := m.batches[after]
	for _, b := range batches {
		before = &linkedBatch{Batch: slices.Clone(b), before: before, aborts: b.Control()}
		m.batches[kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: b.PartitionLeaderEpoch()}] = before
	}
}

// resume carries a step out.
func (m *tiering) resume(step tieredplan.Step) {
	n, at := m.c.node(kafka.BrokerID(step.Broker)), step.At
	m.until("a leader with the uploaded records (T13)", func() bool {
		p := m.state()
		if p.Leader != kafka.NoBroker {
			n = m.c.node(p.Leader)
		}
		a := n.broker.replicas.Resume(m.Now, tieredmsg.Resume{TopicID: m.id.TopicID, LeaderEpoch: p.LeaderEpoch, After: &at})
		require(a.Error == "", "T13: n%d refuses: %s", n.id, a.Error)
		if !a.Done {
			return false
		}
		log := n.tiered().Log()
		m.learn(kafka.OffsetAndEpoch{Offset: at.Last, Epoch: at.LastEpoch}, m.c.data.batches(log, log.LocalStartOffset(), log.EndOffset()))
		if online := slices.Contains(n.broker.registration.LogDirs, [16]byte(p.Directory(n.id))); online && p.Leader == kafka.NoBroker {
			m.decide(&kmsg.ElectLeadersRequest{ElectionType: 1})
		}
		return p.Leader == n.id
	})
}

func tieredRecoveryMutants(caughtBy mutantAdder) {
	f := caughtBy(runTiered((*tiering).rebuildCatalog))
	f("partly-local", "a segment is listed again if the leader lacks its first record", "tiered/rebuild.go", "covered >= log.LocalStart", "end >= log.LocalStart")
	f = caughtBy(runTiered((*tiering).loseAllDisks))
	f("resume-aborts", "a resumed log ends its open transactions", "partition/replica/resume.go", "p.CurrentTxnFirstOffset < 0", "true")
	f("resume-stored", "a log doesn't resume after a segment without objects", "tiered/rebuild.go", " || s.Missing", "")
	f("plan-edges", "a log isn't shortened while objects may be restored", "tiered/tieredplan/resume.go", "last >= end && !r.Range", "false")
	f = caughtBy(tieredEnding((*tiering).loseClusterAfterFork))
	f("plan-two", "an adoption doesn't guess among histories", "tiered/tieredplan/resume.go", "(epoch < 0 && len(logs) == 1)", "epoch < 0")
	f = caughtBy(runTiered((*tiering).loseCluster))
	f("plan-epoch", "an adopted topic begins above the epochs of its uploads", "tiered/tieredplan/adopt.go", "s.LastEpoch()+1", "s.LastEpoch()-1")
	f("plan-chosen", "an adoption takes the chosen history", "tiered/tieredplan/resume.go", "l.Tip.LastEpoch() == epoch ||", "l.Tip.LastEpoch() < epoch ||")
}
