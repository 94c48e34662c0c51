package remote

// This file ends the tiering of a partition; tiered/ending.go has the rules.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
)

// ending is the state of a task whose tiering ends. Manager.mu guards it.
type ending struct {
	reporting, copying bool
	announced          bool             // the beginning of the copy was logged
	awaited            []kafka.BrokerID // as last logged
	failure            string           // why copying back has last failed, until a copy succeeds
	// uploadEpoch is the last partition epoch in which uploads were seen to be on, if sawUploads.
	uploadEpoch kafka.PartitionEpoch
	sawUploads  bool
	reported    bool // a report was written since then
}

// noteUploadEpochs follows the metadata, so that a replica knows in which epoch its uploads stop.
func (m *Manager) noteUploadEpochs() {
	image := m.o.Replicas().Image()
	m.noted = image
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tasks { // any order
		p, exists := stateOf(image, t.id)
		if exists && ModeOf(image, t.id.Topic) == storage.TierOn && !isSet(image, t.id.Topic, copyDisable) {
			t.ending.uploadEpoch, t.ending.sawUploads, t.ending.reported = p.PartitionEpoch, true, false
		}
	}
}

const copyDisable = "remote.log.copy.disable"

// tendEnding does a round's work for a replica whose uploads have stopped, or have begun again.
func (m *Manager) tendEnding(ctx context.Context, t *task) error {
	log := t.replica.Log()
	log.Tier().UnmarkIfEnded()
	if r, due := m.dueReport(t); due {
		m.beginReport(t, r)
	}
	image := m.o.Replicas().Image()
	p, exists := stateOf(image, t.id)
	m.noteAwaited(t)
	if !exists || !log.Tier().Ending() {
		m.locked(func() { t.ending.failure, t.ending.announced = "", false })
		return nil
	}
	k, err := m.lookWhole(ctx, log)
	if err != nil || !log.Tier().Ending() {
		return err
	}
	epoch, leads := t.leading()
	switch step, start := k.NextEndStep(k.Marks, m.reports(t.id), reporters(image, p), p.PartitionEpoch); {
	case step == tiered.MoveStart && leads:
		if t.replica.AdvanceStart(epoch, start) == nil {
			m.o.Info("tiering is off; gave up the remote records that no replica had", "partition", t.id.String(), "from", k.Start, "logStartOffset", start)
		}
		m.Wake()
	case step == tiered.CopyBack:
		m.announceCopy(t, k)
		m.beginEndStep(t, func(ctx context.Context) error { return m.copyBack(ctx, k) })
	case step == tiered.AwaitObjects:
		failure := fmt.Sprintf("the store lacks the offsets %v, and no replica has all records", k.Unavailable(k.Marks))
		m.locked(func() { t.ending.failure = failure })
	case step == tiered.AskReplicas && !t.replica.Lags(): // or its leader may have a later log start
		m.beginEndStep(t, func(ctx context.Context) error { return m.askReplicas(ctx, k) })
	}
	return nil
}

// announceCopy warns once, because the copy may be as large as all that the store has.
func (m *Manager) announceCopy(t *task, k *outlook) {
	announced := false
	m.locked(func() { announced, t.ending.announced = t.ending.announced, true })
	if announced {
		return
	}
	var bytes int64 // of whole segments, so it may be a little too high
	for _, p := range k.After(k.Start) {
		if p.From < k.LocalStart {
			bytes += int64(p.Size)
		}
	}
	m.o.Warn("tiering is off; copying remote records back to this disk; if they aren't wanted, give them up with highwater delete-records",
		"partition", t.id.String(), "bytes", bytes, "logStartOffset", k.Start, "localLogStartOffset", k.LocalStart)
}

func stateOf(image *metadata.Image, id tiered.Partition) (metadata.Partition, bool) {
	if t := image.TopicByID(id.TopicID); t != nil {
		return t.Partition(id.Index)
	}
	return metadata.Partition{}, false
}

func reporters(image *metadata.Image, p metadata.Partition) []kafka.BrokerID {
	members := make([]tiered.Member, len(p.Replicas))
	for i, id := range p.Replicas {
		members[i].ID = id
		if b := image.Broker(id); b != nil {
			members[i].Mute = safeguard.EndingLevelOf(b) < safeguard.EndsWithReports
			members[i].Rejoining = !b.Fenced && !p.InISR(id)
		}
	}
	return tiered.Reporters(members)
}

func (m *Manager) reports(id tiered.Partition) (rs tiered.Reports) {
	s := m.shardOf(id)
	s.locked(func() { rs = s.catalog.Reports(id) })
	return rs
}

// dueReport returns what a replica has to report now, if the catalogue lacks that.
func (m *Manager) dueReport(t *task) (r tiered.Report, due bool) {
	// The metadata comes first. A log that is emptied after it gets another partition epoch.
	image := m.o.Replicas().Image()
	p, exists := stateOf(image, t.id)
	log := t.replica.Log()
	listing, err := m.shardOf(t.id).list(t.id)
	if err != nil || !exists || t.replica.Stopped() || log.Err() != nil {
		return r, false
	}
	c := log.Config().Tier
	if c.Copies() {
		return r, m.reports(t.id).Lacks(m.o.ID, r)
	}
	// A replica outside of the ISR may have the first records, but not the later ones.
	if len(listing.Segments) == 0 || !p.InISR(m.o.ID) || c.Mode == storage.TierUnknown {
		return r, false
	}
	r = tiered.Report{State: tiered.Whole, PartitionEpoch: p.PartitionEpoch, Start: log.LogStartOffset(), LocalStart: log.LocalStartOffset()}
	r.CopyDisabled = isSet(image, t.id.Topic, copyDisable)
	m.locked(func() {
		uploadsStopped := r.CopyDisabled || ModeOf(image, t.id.Topic) != storage.TierOn
		if uploadsStopped && t.ending.sawUploads && t.ending.uploadEpoch == p.PartitionEpoch {
			r.Replicas = int16(len(p.Replicas))
		}
	})
	switch {
	case c.Mode == storage.TierOn:
		r.State = tiered.Paused
	case r.LocalStart > r.Start, lacksUploaded(log, listing.UploadedEnd()):
		r.State = tiered.Lacking
	}
	return r, m.reports(t.id).Lacks(m.o.ID, r)
}

// lacksUploaded reports whether a log is known to have lost records below the end of the uploads.
func lacksUploaded(log *storage.Log, end kafka.Offset) bool {
	lostEnd := log.Health().MissingEnd() > 0 && log.EndOffset() < end
	return lostEnd || slices.ContainsFunc(log.Damage(), func(d segment.Damage) bool {
		return d.Kind != segment.Gap && d.First < end && d.End > log.LogStartOffset()
	})
}

// beginReport waits for current metadata. With older configs, a broker would withdraw the reports
// of the others. The first report of a pause goes out at once: an outdated one only keeps records.
func (m *Manager) beginReport(t *task, due tiered.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.ending.reporting {
		return
	}
	t.ending.reporting = true
	atOnce := due.State == tiered.Paused && !t.ending.reported
	m.deleters.add(func(ctx context.Context) {
		defer m.locked(func() { t.ending.reporting = false })
		m.warn("could not report to the catalogue which records this replica has; retrying", t.id, m.report(ctx, t, atOnce))
	})
}

func (m *Manager) report(ctx context.Context, t *task, atOnce bool) error {
	if !atOnce {
		if err := m.o.AwaitMetadata(ctx); err != nil {
			return err
		}
	}
	defer m.Wake()
	r, due := m.dueReport(t)
	if !due || (atOnce && r.State != tiered.Paused) {
		return nil
	}
	record := tiered.ReportRecord(t.id, r)
	_, err := m.shardOf(t.id).write(ctx, record, record.State)
	m.locked(func() { t.ending.reported = true })
	return err
}

// awaited returns the replicas for which the objects of a partition stay, and where its uploads
// end. Until the catalogue is read, that isn't known: these are all replicas, and the end is 0.
func (m *Manager) awaited(r *replica.Replica) (ids []kafka.BrokerID, uploadedEnd kafka.Offset, known bool) {
	if log := r.Log(); !log.Config().Tier.WasOn && !log.Tier().Ending() {
		return nil, 0, true
	}
	image, id := m.o.Replicas().Image(), partitionOf(r.Partition(), r.TopicID())
	p, _ := stateOf(image, id)
	listing, err := m.shardOf(id).list(id)
	if err != nil {
		return slices.Clone(p.Replicas), 0, false
	}
	rs := m.reports(id)
	ids = rs.Awaited(listing, p.Replicas, p.PartitionEpoch)
	if len(ids) == 0 || len(listing.Segments) == 0 {
		return nil, 0, true
	}
	if silent := rs.Silent(reporters(image, p)); len(silent) > 0 { // the others wait for these
		ids = silent
	}
	return ids, listing.UploadedEnd(), true
}

// noteAwaited holds the cleaner for as long as the objects stay, and lets a leader log why they do.
func (m *Manager) noteAwaited(t *task) {
	log := t.replica.Log()
	wasOn := log.Config().Tier.WasOn
	awaited, _, _ := m.awaited(t.replica)
	log.Tier().SetAllWhole(wasOn && len(awaited) == 0)
	if leads, _ := t.replica.Leads(); !leads {
		awaited = nil
	}
	changed := false
	m.locked(func() {
		changed = !slices.Equal(t.ending.awaited, awaited)
		t.ending.awaited = awaited
	})
	if changed && len(awaited) > 0 {
		m.o.Info("tiering is off; keeping the remote records until these replicas have them", "partition", t.id.String(), "brokers", fmt.Sprint(awaited))
	}
}

func (m *Manager) beginEndStep(t *task, step func(context.Context) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.ending.copying {
		return
	}
	t.ending.copying = true
	m.copiers.add(func(ctx context.Context) {
		defer m.locked(func() { t.ending.copying = false })
		switch err := step(ctx); {
		case err == nil:
			m.locked(func() { t.ending.failure = "" })
			m.Wake()
		case errors.Is(err, errQuotaInUse):
			m.Wake()
		case !superseded(err):
			m.locked(func() { t.ending.failure = err.Error() })
			m.warn("could not copy records back from remote storage; retrying", t.id, err)
		}
	})
}

// askReplicas first asks the store again, because a bad download also makes a segment count as
// missing.
func (m *Manager) askReplicas(ctx context.Context, k *outlook) error {
	const attempts = 3 // a guess
	if unreadable := k.Unreadable(k.Start, k.LocalStart); len(unreadable) > 0 {
		for range attempts {
			if err := m.verify(ctx, unreadable[0].Segment); err == nil || !isAnswer(err) {
				return err
			}
		}
	}
	if err := k.unchanged(); err != nil {
		return err
	}
	return m.o.Replicas().RepairRemoteOnly(m.o.Now(), k.log)
}

var errQuotaInUse = errors.New("another copy uses remote.log.manager.fetch.max.bytes.per.second")

// copyBack puts the last remote segment below the local start into a log.
func (m *Manager) copyBack(ctx context.Context, k *outlook) error {
	span, _ := k.Find(k.LocalStart - 1)
	if m.fetchQuota.isSet(&m.o) { // more copies would be no faster, and keep the copiers from uploads
		if m.copiesBack.Swap(true) {
			return errQuotaInUse
		}
		defer m.copiesBack.Store(false)
	}
	from := max(span.From, k.Start)
	var producers []logfile.SnapshotEntry
	var err error
	if from > k.Start {
		producers, err = m.source.producers(ctx, tiered.NewView(k.Listing, tiered.History{Epochs: k.epochs.Epochs, End: from}))
	}
	if err != nil {
		return err
	}
	p, err := k.log.Tier().BeginPrepend(from, producers, int64(span.Size), k.revision)
	if err != nil {
		return err
	}
	defer p.Close()
	m.meters.count(k.id, FetchRequests, 1)
	var addErr error
	var bytes int64
	next := from
	err = m.source.scan(ctx, span.Segment, from, func(b record.Batch, _ int64) bool {
		if b.BaseOffset() >= k.LocalStart {
			return false
		}
		addErr, next, bytes = p.Add(b), b.NextOffset(), bytes+int64(len(b))
		if addErr == nil {
			addErr = m.payForCopy(ctx, k, int64(len(b)))
		}
		return addErr == nil && next < k.LocalStart
	})
	m.meters.count(k.id, FetchBytes, bytes)
	if err != nil {
		m.meters.count(k.id, FetchErrors, 1)
		m.noteDamage(span.Segment, next, err)
	}
	if err = cmp.Or(err, addErr); err == nil {
		err = p.Commit(span.EventTime)
	}
	if err == nil {
		m.o.Info("copied records back from remote storage", "partition", k.id.String(), "baseOffset", from, "lastOffset", k.LocalStart-1)
	}
	return err
}

// payForCopy waits until the quota for remote reads has had n bytes to spare.
func (m *Manager) payForCopy(ctx context.Context, k *outlook, n int64) error {
	for {
		rest, pause := m.fetchQuota.takeSpare(&m.o, n)
		if rest == 0 {
			return nil
		}
		n = rest
		if err := cmp.Or(m.o.Sleep(ctx, min(pause, time.Second)), k.log.Err(), k.unchanged()); err != nil {
			return err
		}
		if !k.log.Tier().Ending() || k.log.Moving() {
			return storage.ErrChanged
		}
	}
}

// addEnding adds what the end of tiering waits for to the findings of a replica. It waits for no
// round, because a partition must not look healthy right after the switch. But topics that
// were never tiered may have remote.storage.enable=false too, so that alone shows no wait.
func (m *Manager) addEnding(r *replica.Replica, f *tieredmsg.Findings) {
	log := r.Log()
	if leads, _ := r.Leads(); leads {
		switchedOff := log.Config().Tier.Mode == storage.TierDeleted || log.Tier().Ending()
		if ids, end, known := m.awaited(r); known || switchedOff {
			f.Awaited, f.UploadedEnd = ids, end
		}
	}
	if log.Tier().Ending() {
		f.NotCopiedBack = tieredmsg.Ranges{{First: log.LogStartOffset(), Last: log.LocalStartOffset() - 1}}
		m.locked(func() {
			if t := m.tasks[r]; t != nil {
				f.CannotCopyBack = t.ending.failure
			}
		})
	}
}
