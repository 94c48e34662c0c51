package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/tiered"
)

// TestTieredRecovery plays highwater tiered after the storm of TestTiered.
func TestTieredRecovery(t *testing.T) {
	sweep(t, 12, runTiered((*tiering).rebuildCatalog, (*tiering).loseAllDisks), "entries rebuilt", "partition goes on after its uploaded records")
}

// rebuildCatalog loses the beginning of the catalogue, or all of it (T12).
func (m *tiering) rebuildCatalog() {
	log := m.leader().tiered().Log()
	h, err := tiered.AskHistory(m.state().LeaderEpoch, func(asked kafka.LeaderEpoch) (a kafka.OffsetAndEpoch, _ error) {
		a.Epoch, a.Offset = log.EndOffsetForEpoch(asked)
		return a, nil
	})
	must(err)
	m.loseAndRebuild(&tiered.LeaderLog{Start: log.LogStartOffset(), LocalStart: log.LocalStartOffset(), History: h})
	m.sleep(2 * time.Second)
	for _, n := range m.brokers {
		m.readUpTo(n, log.EndOffset())
	}
}

func (m *tiering) loseAndRebuild(leader *tiered.LeaderLog) {
	t, old := m.tier, m.tier.catalog
	t.catalog, t.catalogID, t.listed = nil, m.UUID("store"), tiered.Catalog{}
	write := func(values [][]byte) {
		for _, value := range values {
			if r, err := tiered.Decode(value); err == nil {
				t.catalog = append(t.catalog, value)
				t.listed.Apply(r)
			}
		}
	}
	write(old[min(m.rand.IntN(2*len(old)), len(old)):])

	var found []*tiered.Segment
	seen := map[kafka.UUID]bool{}
	for _, value := range old {
		r, err := tiered.Decode(value)
		entry := t.listed.Segment(m.id, r.ID)
		unfinished := entry == nil || entry.State == tiered.CopyStarted
		if err == nil && r.State == tiered.CopyStarted && t.objects[r.ID] != nil && !seen[r.ID] && unfinished {
			r.State, seen[r.ID] = tiered.CopyFinished, true
			found = slices.Insert(found, 0, &r.Segment)
		}
	}
	for i, verdict := range t.listed.List(m.id).Judge(found, leader) {
		if verdict == tiered.Relist {
			require(leader == nil || found[i].Last >= leader.Start, "T12: the deleted %+v is listed again", found[i])
			values, err := t.listed.Relisting(found[i])
			must(err)
			write(values)
			m.c.Stats["entries rebuilt"]++
		}
	}
}

// loseAllDisks lets the partition go on within a transaction whose marker wasn't uploaded (T13).
func (m *tiering) loseAllDisks() {
	for range 12 {
		m.produce(m.leader(), 0, false)
		m.producePlain(1)
	}
	marker := m.leader().tiered().Log().EndOffset()
	m.produce(m.leader(), 0, true)
	old := m.producePlain(1)
	m.until("the uploads (T8)", func() bool { return old.Size() == 0 })
	start, epoch := old.LogStartOffset(), m.state().LeaderEpoch
	m.halt(m.brokers...)
	for _, s := range m.segments() {
		if s.Last >= marker && s.LastEpoch() == epoch {
			delete(m.tier.objects, s.ID)
		}
	}
	newDisks := m.oneIn(2) // otherwise the partition starts empty
	for _, n := range m.brokers {
		n.emptyLogDirs()
		if newDisks {
			must(errors.Join(n.disk.RemoveAll(bothDirs[0]), n.disk.RemoveAll(bothDirs[1])))
		}
	}
	if m.oneIn(2) {
		m.loseAndRebuild(nil)
	}
	m.boot(m.brokers...)
	m.sleep(2 * time.Second)

	uploaded := m.uploadedLogs()[0]
	// A leader that never saw tiering switched off still serves the segments of that sweep.
	require(uploaded.Start <= max(start, m.expired) && uploaded.Tip.LastEpoch() == epoch, "T13: the uploads of a log from %d in epoch %d give %+v", start, epoch, uploaded)
	at := tieredmsg.ResumePoint{Start: max(start, uploaded.Start), Last: uploaded.Tip.Last, LastEpoch: epoch}
	m.resume(at)
	if m.oneIn(2) {
		m.awaitFullISR()
		m.cutPower(m.leader())
	}
	m.awaitFullISR()
	end := m.producePlain(1).EndOffset()
	for _, n := range m.brokers {
		m.readRange(n, at.Start, end)
	}
}

func (m *tiering) uploadedLogs() []tiered.UploadedLog {
	for _, s := range m.segments() {
		m.tier.listed.SetMissing(m.id, s.ID, m.tier.objects[s.ID] == nil)
	}
	logs, err := m.tier.listed.List(m.id).UploadedLogs(func(s *tiered.Segment) (tiered.History, error) {
		h := tiered.History{End: s.Last + 1}
		epochs, err := logfile.DecodeEpochs(m.tier.objects[s.ID].parts[tiered.EpochHistory])
		for _, e := range epochs {
			h.Epochs = append(h.Epochs, tiered.Epoch(e))
		}
		return h, err
	})
	must(err)
	return logs
}

// resume takes the steps of the command.
func (m *tiering) resume(at tieredmsg.ResumePoint) {
	n := m.anyBroker()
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
		log, before := n.tiered().Log(), m.batches[kafka.OffsetAndEpoch{Offset: at.Last, Epoch: at.LastEpoch}]
		for _, b := range m.c.data.batches(log, log.LocalStartOffset(), log.EndOffset()) {
			before = &linkedBatch{Batch: slices.Clone(b), before: before, aborts: true}
			m.batches[kafka.OffsetAndEpoch{Offset: b.LastOffset(), Epoch: b.PartitionLeaderEpoch()}] = before
		}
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
}
