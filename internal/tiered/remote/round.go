package remote

import (
	"context"
	"errors"
	"maps"
	"math"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/tiered"
)

// quietFailures is how many rounds may fail to read the catalogue without a warning. Its topic has
// no leaders while a cluster starts.
const quietFailures = 10

// round reads a shard, and looks after its replicas. It leaves uploads and deletions to the pools,
// so that retention goes on while the store hangs.
func (m *Manager) round(ctx context.Context, s *shard, tasks []*task) {
	configs, holds := make([]storage.TierConfig, len(tasks)), make([]*replica.Hold, len(tasks))
	for i, t := range tasks {
		configs[i], holds[i] = t.replica.Log().Config().Tier, t.replica.Hold()
	}
	if err := s.sync(ctx, 0); err != nil {
		s.failures++
		if s.failures > quietFailures {
			m.warn("could not read the catalogue; uploads, retention and the writes of restarted leaders wait for it, and so does the compaction of topics with remote.storage.enable=false", s.id(), err)
			m.noteOwnerShard(s, err)
		}
		for i, t := range tasks {
			if !m.hasCatalog() { // it lists nothing, and may never be created
				holds[i].SetElectionCounts(true)
				m.updateComparison(t, holds[i], func(c *comparison) { c.catalogRead = true })
			}
			m.noteFailedRead(t, holds[i])
			log := t.replica.Log()
			m.noteBacklog(t, log.Tier().Backlog(log.Tier().Uploaded(), m.o.Now()))
			m.locked(func() { t.findings.NoCatalog = s.failures > quietFailures })
		}
		m.Wake()
		return
	}
	s.failures = 0
	m.noteOwnerShard(s, nil)
	if s.hasOwnership() {
		m.beginOwnerCheck(s)
	}
	s.keepViews(tasks)
	goesOn := make([]bool, len(tasks))
	for i, t := range tasks { // producers may be waiting, and upkeep may wait for the store
		goesOn[i] = m.compareWithCatalog(t, holds[i])
	}
	for i, t := range tasks {
		if log := t.replica.Log(); log.Config().Tier != configs[i] {
			m.Wake() // a sweep may have been announced in between
		} else if log.Err() == nil {
			m.warn("could not end the tiering of a partition; retrying", t.id, m.tendEnding(ctx, t))
			if log.Tier().On() {
				m.warn("could not apply retention to a tiered partition", t.id, m.upkeep(ctx, t, goesOn[i]))
				m.noteFindings(t)
			}
		}
	}
	s.beginSweep()
}

// keepViews drops the views of replicas that are gone, and notes which ones lead.
func (s *shard) keepViews(tasks []*task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	views := make(map[kafka.TopicIDPartition]*tiered.View, len(tasks))
	for _, t := range tasks {
		views[t.id.Key()] = s.views[t.id.Key()]
		if !t.replica.Stopped() {
			s.led[t.id.Key()], _ = t.replica.Leads()
		}
	}
	s.views = views
	maps.DeleteFunc(s.led, func(p kafka.TopicIDPartition, led bool) bool {
		return !led || len(s.catalog.List(tiered.Partition{TopicID: p.TopicID, Index: p.Partition}).Segments) == 0
	})
}

// leading returns the leader epoch, and whether this broker leads a partition that is tiered.
func (t *task) leading() (kafka.LeaderEpoch, bool) {
	leads, epoch := t.replica.Leads()
	return epoch, leads && t.replica.Log().Tier().On()
}

var errForgotten = errors.New("the recovery of the quorum may have lost configs; check its retention and set remote.storage.enable=true, or delete them with remote.log.delete.on.disable=true")

// upkeep applies both kinds of retention, and begins a leader's uploads and deletions. Unless
// the leader goesOn without the uploads that it lacks, it must not mark them as lost.
func (m *Manager) upkeep(ctx context.Context, t *task, goesOn bool) error {
	epoch, leads := t.leading()
	k, err := m.lookWhole(ctx, t.replica.Log())
	if err != nil {
		return err
	}
	now, uploaded := m.o.Now(), k.uploaded()
	k.log.Tier().SetUploaded(uploaded)
	backlog := k.log.Tier().Backlog(uploaded, now)
	m.noteBacklog(t, backlog)
	nextIsDue := leads && backlog.Due && backlog.Stable
	if m.mustReplace(t, k, leads) || nextIsDue {
		m.beginUpload(t)
	}
	// Retention passes deleted segments. Once tiering is off, other replicas may still have those.
	awaitsRepair := k.log.Tier().Ending() && k.Covered(k.Start) < k.LocalStart
	if leads && goesOn && !awaitsRepair && m.forksRecorded(t, k, epoch) {
		m.expire(t, k, epoch, backlog.Bytes)
	}
	if leads && k.log.Config().Tier.Mode == storage.TierUnknown && k.log.Tier().HasRemoteOnly() {
		m.warn("keeping the remote records of a topic that isn't tiered; nothing is uploaded", t.id, errForgotten)
	}
	if err := m.restoreMissedEpochs(k); err != nil {
		return err
	}
	confirmed := m.confirm(t, k, leads)
	if m.reports(t.id).Any() { // they promise that the records stay
		return nil
	}
	deleted, err := k.log.Tier().DeleteUploaded(confirmed, k.revision, now)
	for _, s := range deleted {
		m.o.Info("deleted local copy of segment", "partition", t.id.String(), "baseOffset", s.BaseOffset, "size", s.Size, "reason", s.Reason)
	}
	return err
}

// restoreMissedEpochs must come before local retention. After a power failure, recovery takes the
// epochs from the batches, so it misses one that begins in a damaged range. Once that range is
// deleted no repair would notice, and a diverged follower would truncate too little.
func (m *Manager) restoreMissedEpochs(k *outlook) error {
	var missed []tiered.Epoch
	for _, d := range k.log.Damage() {
		missed = append(missed, k.MissedEpochs(d.First, d.End)...)
	}
	if missed == nil {
		return nil
	}
	if err := k.log.Tier().AddEpochs(toFile(missed), k.revision); err != nil {
		return err
	}
	m.o.Info("restored leader epochs from remote storage", "partition", k.id.String(), "from", missed[0].Start)
	return nil
}

// expire moves the log start offset, and begins to delete the segments below it.
func (m *Manager) expire(t *task, k *outlook, epoch kafka.LeaderEpoch, pending int64) {
	c, now, limits := k.log.Config(), m.o.Now(), tiered.Retention{Millis: -1, Bytes: -1}
	if c.Delete {
		limits.Bytes = c.RetentionBytes
		if c.RetentionTime >= 0 {
			limits.Millis = c.RetentionTime.Milliseconds()
		}
	}
	start := k.NewStart(k.Marks, limits, pending, now.UnixMilli())
	if t.replica.AdvanceStart(epoch, start) != nil {
		return
	}
	if start > k.Start {
		m.o.Info("remote records have expired", "partition", t.id.String(), "from", k.Start, "logStartOffset", start)
	}
	obsolete := k.Obsolete(start, k.LocalStart, epoch)
	m.noteSizes(t, k, obsolete, pending, m.o.Now().Sub(now))
	if len(obsolete) > 0 && !m.o.HoldsDeletions(m.o.Replicas().Image()) && m.mayDelete(t.id) {
		m.beginDeletion(t, k, obsolete)
	}
}

// lookWhole is like look, but first restores the lost files that describe remote records.
func (m *Manager) lookWhole(ctx context.Context, log *storage.Log) (*outlook, error) {
	k, err := m.lookWithEpochs(ctx, log)
	if err != nil {
		return k, err
	}
	if lacks, err := log.Tier().LacksProducers(); !lacks {
		return k, err
	}
	below := tiered.NewView(k.Listing, tiered.History{Epochs: k.epochs.Epochs, End: k.LocalStart})
	var producers []logfile.SnapshotEntry
	if _, ok := below.Find(k.LocalStart - 1); ok { // or no reader gets an outcome across the hole
		producers, err = m.source.producers(ctx, below)
	}
	if err == nil {
		err = log.Tier().RestoreProducers(k.LocalStart, producers, k.revision, m.o.Now())
	}
	if err != nil {
		return nil, err
	}
	m.o.Info("restored producer snapshot from remote storage", "partition", k.id.String(), "offset", k.LocalStart)
	return m.look(log)
}

// lookWithEpochs is like look. If the log has lost its leader-epoch-checkpoint, it first restores
// the older epochs from the copy that each upload has.
func (m *Manager) lookWithEpochs(ctx context.Context, log *storage.Log) (*outlook, error) {
	k, err := m.look(log)
	if err != nil {
		return nil, err
	}
	first := tiered.Epoch{Epoch: math.MaxInt32, Start: k.LocalStart}
	if len(k.epochs.Epochs) > 0 {
		first = k.epochs.Epochs[0]
	}
	if first.Start <= k.Start {
		return k, nil
	}
	// A segment with a local record is certain. Otherwise two may fit after an unclean election.
	own, _ := k.Find(first.Start)
	before, _ := k.Holding(kafka.OffsetAndEpoch{Offset: first.Start - 1, Epoch: first.Epoch})
	for _, s := range []*tiered.Segment{own.Segment, before} {
		if s == nil || before == nil {
			continue
		}
		h, err := m.source.history(ctx, s, first.Start)
		if err != nil {
			return nil, err
		}
		if older := h.Between(k.Start, first.Start); len(older) > 0 {
			if err := log.Tier().RestoreEpochs(toFile(older), k.revision); err != nil {
				return nil, err
			}
			m.o.Info("restored leader epochs from remote storage", "partition", k.id.String(), "from", older[0].Start)
			return m.look(log)
		}
	}
	return k, nil
}
