package replica

// After an unclean election or a power failure, a leader may have a transaction without its marker.
// The producer's next transaction then merges with it, as in Kafka, and decides the outcome of
// both. The leader can't know the real outcome. The controller may, and writes the marker again;
// see package unclean. A waiting producer is often faster than that, so the leader refuses its next
// transaction for a short time.

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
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

// awaitLostMarkerLocked returns an error while v must not merge with an earlier transaction.
func (r *Replica) awaitLostMarkerLocked(now time.Time, v *record.Validated) error {
	if len(v.Batches) == 0 || !v.Batches[0].Transactional {
		return nil
	}
	ro, log := r.role.Load(), r.Log()
	// The group coordinator can't repeat an append.
	if !ro.leads || log.LastStableOffset(ro.epochStart) == ro.epochStart || r.partition.Topic == kafka.ConsumerOffsetsTopic {
		return nil
	}
	p, ok := log.OvertakenTxn(&v.Batches[0])
	if !ok || p.CurrentTxnFirstOffset >= ro.epochStart || !r.uncleanAfter(log, p.CurrentTxnFirstOffset) {
		return nil
	}
	if r.markerWait == nil || r.markerWait.epoch != ro.epoch {
		r.markerWait = &markerWait{ro.epoch, now.Add(markerPatience)}
	}
	if now.Before(r.markerWait.until) {
		return errAwaitsMarker
	}
	r.set.opts.Note("a transaction that lost its end marker merges with its producer's next one", r.partition,
		fmt.Errorf("producer %d began it at offset %d, and its outcome is unknown", p.ProducerID, p.CurrentTxnFirstOffset))
	return nil
}
