package replica

// After an unclean election or a power failure, a leader may have a transaction without its marker.
// The producer's next transaction then merges with it, as in Kafka, and decides the outcome of
// both. The leader can't know the real outcome. The controller may, and writes the marker again;
// see package unclean. A waiting producer is often faster than that, so the leader refuses its next
// transaction for a short time.
//
// That time is of no use while the partition refuses the controller's marker too, for example below
// min.insync.replicas. So the wait starts over after each such refusal, of either writer.

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
)

// markerPatience is longer than the controller's pause between two attempts, and shorter than the
// ten seconds after which a transaction of Kafka Streams times out.
const markerPatience = 5 * time.Second

// errAwaitsMarker has a code that all producers and coordinators retry.
var errAwaitsMarker = kerr.NotEnoughReplicas.With("An earlier transaction of this producer has lost its end marker, which the controller may write again.")

// markerWait is the time for which a leader refuses appends. There is one for all producers in each
// leader epoch.
type markerWait struct {
	epoch kafka.LeaderEpoch
	until time.Time
}

// appendAfterMarkerLocked appends v, unless it must wait for the marker of an earlier transaction.
func (r *Replica) appendAfterMarkerLocked(now time.Time, v *record.Validated, o AppendOptions) (a storage.Appended, err error) {
	if !r.mayMergeLocked(v) {
		return r.appendLocked(now, v, o)
	}
	lost, merges, err := r.findLostMarkerLocked(now, &v.Batches[0])
	if merges {
		err = r.awaitMarkerLocked(now)
	}
	if err != nil {
		return a, err
	}
	a, err = r.appendLocked(now, v, o)
	switch {
	case err == nil && merges:
		r.set.opts.Note("a transaction that lost its end marker merges with its producer's next one", r.partition,
			fmt.Errorf("producer %d began it at offset %d, and its outcome is unknown", lost.ProducerID, lost.CurrentTxnFirstOffset))
	case v.Batches[0].Control && refusesWrites(err):
		// Only an attempt shows whether the reserve of a full disk has space for a marker.
		r.markerWait = nil
	}
	return a, err
}

// mayMergeLocked reports whether v is part of a transaction, while one from before this leader
// epoch is open.
func (r *Replica) mayMergeLocked(v *record.Validated) bool {
	if len(v.Batches) == 0 || !v.Batches[0].Transactional {
		return false
	}
	ro := r.role.Load()
	// The group coordinator can't repeat an append.
	return ro.leads && r.Log().LastStableOffset(ro.epochStart) < ro.epochStart && r.partition.Topic != kafka.ConsumerOffsetsTopic
}

// findLostMarkerLocked describes b's producer, and reports whether b would merge with a transaction
// that has lost its marker.
func (r *Replica) findLostMarkerLocked(now time.Time, b *record.Facts) (producer.Description, bool, error) {
	log := r.Log()
	if err := log.Health().ResumeProducers(now); err != nil { // OvertakenTxn would find none
		r.markerWait = nil
		return producer.Description{}, false, r.logErrorLocked(err)
	}
	p, ok := log.OvertakenTxn(b)
	return p, ok && p.CurrentTxnFirstOffset < r.role.Load().epochStart && r.uncleanAfter(log, p.CurrentTxnFirstOffset), nil
}

// awaitMarkerLocked returns an error until the controller has had its time to write a marker.
func (r *Replica) awaitMarkerLocked(now time.Time) error {
	ro, err := r.admitLocked(AppendOptions{Acks: -1, Since: kafka.NoLeaderEpoch}) // as for a marker
	if err != nil {
		r.markerWait = nil
		return err
	}
	if r.markerWait == nil || r.markerWait.epoch != ro.epoch {
		r.markerWait = &markerWait{ro.epoch, now.Add(markerPatience)}
	}
	if now.Before(r.markerWait.until) {
		return errAwaitsMarker
	}
	return nil
}

// refusesWrites reports whether the error of an append is about the partition, not about the batch.
func refusesWrites(err error) bool {
	return errors.Is(err, kerr.NotEnoughReplicas) || errors.Is(err, kerr.KafkaStorageError) || errors.Is(err, kerr.NotLeaderOrFollower)
}
