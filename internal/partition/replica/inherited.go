package replica

// A leader can inherit open transactions that no coordinator will end: from the kept log of a
// restored topic, or from the source of a promoted standby.
//
// The rules:
//  1. The leader writes their markers before its leader epoch begins.
//  2. Damage may prevent that for a while. The replica leads all the same, so that it serves reads
//     and is repaired like any leader. A restored log also waits for free space, because it is the
//     only copy in sync. Any other error takes the replica offline.
//  3. Until the markers are written it takes no appends, because a producer could continue a
//     transaction that has ended. Each tick tries again. So does an append, unless rule 4 applies.
//  4. A restored log reports that it has recovered only when the markers are synced, because the
//     controller then erases the outcomes.
//
// An unclean election can leave such a transaction too. The leader doesn't end that one; see
// lost_marker.go.

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/record"
)

// inheritance says which transactions a leader has yet to end. It is immutable.
type inheritance struct {
	restored *restoredLog // or nil
	promoted *role        // the leader's role in a promoted cluster, or nil
}

// restoredLog describes the kept log that a restored partition began with.
type restoredLog struct {
	from   undelete.Restoration
	source undelete.Source // zero if an unclean election has taken a copy that lacks its records
	cut    *cut.Kept       // of a promotion since the deletion, or nil
}

var errMissedMarkers = kerr.KafkaStorageError.With("The restored partition must first end the transactions that were open when its topic was deleted.")

// inheritFromKept applies rule 1 to a restored log. Call it before Lead, with Set.changing.
func (r *Replica) inheritFromKept(now time.Time, from undelete.Restoration, p *metadata.Partition) {
	if ro := r.role.Load(); ro.leads || ro.offline != nil {
		return
	}
	r.inherited.Store(nil)
	if !from.Restoring || p.Recovery != metadata.Recovering {
		return
	}
	if s := r.set.pairing.Load(); s.Role == pair.Standby || s.CutPending() { // the source ends them, or the promotion
		return
	}
	source, planned := from.Awaits(r.set.opts.ID, r.partition.Partition, p)
	if !planned {
		source = from.SourceWithin(r.partition.Partition, r.Log().EndOffset(), r.Log().EpochAt)
	}
	in := &inheritance{restored: &restoredLog{from, source, keptCut(r.set.Image(), from.Topic)}}
	if latest, _ := r.Log().LatestEpoch(); latest < p.LeaderEpoch {
		r.markedIn.Store(int32(p.LeaderEpoch))
	}
	r.cutKept(now, in.restored, p.LeaderEpoch)
	if r.role.Load().offline != nil {
		return
	}
	if err := r.writeMarkers(now, in, p.LeaderEpoch); err != nil && r.role.Load().offline == nil {
		r.inherited.Store(in)
		r.set.opts.Note("restored partition takes no writes until it can end its open transactions", r.partition, err)
	}
}

// inheritFromSourceLocked applies rule 1 to a promotion. promoted is nil if there was none. Each
// new leader looks, since a promotion doesn't wait for partitions that are offline.
func (r *Replica) inheritFromSourceLocked(now time.Time, promoted *role) error {
	in := &inheritance{restored: r.restoring(), promoted: promoted}
	hidden := promoted != nil && r.Log().Health().AwaitsRepair()
	if hidden || in.restored != nil {
		r.inherited.Store(in)
		return nil
	}
	r.inherited.Store(nil)
	if promoted == nil {
		return nil
	}
	return r.appendMarkersLocked(now, in, promoted.epoch)
}

// restoring returns the restored log whose markers are yet to be written, or nil.
func (r *Replica) restoring() *restoredLog {
	if in := r.inherited.Load(); in != nil {
		return in.restored
	}
	return nil
}

// CheckRestored returns KAFKA_STORAGE_ERROR while a leader has yet to write the markers that its
// kept log has missed. It needs no lock.
func (r *Replica) CheckRestored() error {
	if r.restoring() != nil {
		return errMissedMarkers
	}
	return nil
}

// endInheritedLocked tries again to write the markers that need no sync.
func (r *Replica) endInheritedLocked(a *after, now time.Time) error {
	in := r.inherited.Load()
	if in == nil || in.restored != nil || r.leader == nil {
		return nil
	}
	err := r.appendMarkersLocked(now, in, in.promoted.epoch)
	r.grownLocked(a, now)
	if err != nil {
		return r.logErrorLocked(err)
	}
	r.inherited.Store(nil)
	return nil
}

// finishRestore tries again to write the markers of a restored log. It takes Set.changing.
func (r *Replica) finishRestore(now time.Time) {
	if r.restoring() == nil || !r.set.changing.TryLock() { // other replicas' ticks must not wait
		return
	}
	defer r.set.changing.Unlock()
	in, ro := r.inherited.Load(), r.role.Load()
	if in == nil || in.restored == nil || !ro.leads || ro.mode == closed {
		return
	}
	// A standby gets its markers from the other cluster.
	if ro.mode != copying && r.writeMarkers(now, in, ro.epoch) != nil {
		return
	}
	_ = r.step(func(a *after) error {
		done := r.inherited.CompareAndSwap(in, nil)
		if done && r.leader != nil {
			r.leader.FinishRecovery()
			a.markFollowers = true
		}
		return nil
	})
}

// writeMarkers appends the markers of a restored log, and syncs them.
func (r *Replica) writeMarkers(now time.Time, in *inheritance, epoch kafka.LeaderEpoch) error {
	log := r.Log()
	err := r.step(func(a *after) error {
		err := r.appendMarkersLocked(now, in, epoch)
		if r.leader != nil {
			r.grownLocked(a, now)
		}
		return err
	})
	if err == nil && log.EndOffset() > in.restored.source.End {
		err = log.Flush(log.EndOffset())
	}
	if err != nil && !r.mayPass(err) {
		r.Fail(fmt.Errorf("end inherited transactions: %w", err))
	}
	return err
}

// mayPass reports whether a repair or free space would end an error.
func (r *Replica) mayPass(err error) bool {
	return errors.Is(err, kerr.KafkaStorageError) && r.Log().Err() == nil
}

func (r *Replica) appendMarkersLocked(now time.Time, in *inheritance, epoch kafka.LeaderEpoch) error {
	log := r.Log()
	if err := log.Health().ResumeProducers(now); err != nil { // Producers would return none
		return err
	}
	if end := log.EndOffset(); in.restored == nil && log.LastStableOffset(end) == end {
		return nil // every leader of a promoted cluster comes here
	}
	for _, p := range log.Producers() {
		o, since := r.outcome(in, p)
		if since == "" {
			continue
		}
		// Remote storage may have more than this copy, and the real markers.
		if err := r.checkHold(); err != nil && in.restored != nil && !in.restored.source.Complete {
			return err
		}
		m, did := record.Marker{Type: record.Abort, CoordinatorEpoch: o.CoordinatorEpoch}, "aborted"
		if o.Committed {
			m.Type, did = record.Commit, "committed"
		}
		stamp := now.UnixMilli()
		if decided := r.set.pairing.Load().cut.Completes(r.partition, p.ProducerID, p.CurrentTxnFirstOffset); decided != nil {
			stamp, o.Epoch = decided.Time, max(o.Epoch, kafka.ProducerEpoch(decided.Epoch))
		}
		if err := r.appendOwnLocked(now, epoch, record.MarkerBatch(0, kafka.NoLeaderEpoch, stamp, o.Producer, o.Epoch, m)); err != nil {
			return err
		}
		r.set.opts.Note(did+" a transaction that was open when "+since, r.partition, nil)
	}
	return nil
}

// outcome returns how a producer's transaction ends, and the event that has left it open. That is
// empty if there is none, or if its coordinator ends it.
func (r *Replica) outcome(in *inheritance, p producer.Description) (o undelete.Outcome, since string) {
	first := p.CurrentTxnFirstOffset
	if first < 0 {
		return o, ""
	}
	abort := undelete.Outcome{Producer: p.ProducerID, Epoch: p.ProducerEpoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
	if in.restored != nil {
		from, source := in.restored.from, in.restored.source
		began, _ := r.Log().EpochAt(first) // a copy may turn up after the plan
		afterRestore := first >= source.End && began >= from.Epoch
		if o, ended := from.Marker(r.set.Image(), source, abort); ended && !afterRestore {
			o.Committed = o.Committed && in.restored.keeps(o, r.partition.Partition)
			return o, "its topic was deleted"
		}
	}
	if ro := in.promoted; ro != nil {
		ownProducer := ro.mode == open && p.ProducerID >= ro.inherited
		if first < ro.fork && !ownProducer {
			o = abort
			o.Committed = r.set.pairing.Load().cut.Completes(r.partition, p.ProducerID, first) != nil
			return o, "the cluster was promoted"
		}
	}
	return o, ""
}
