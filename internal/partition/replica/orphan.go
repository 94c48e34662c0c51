package replica

import (
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/record"
)

// abortOrphanLocked aborts a transaction whose end marker was lost in an unclean election, if v
// belongs to a later transaction of the same producer. Otherwise the two would merge, and a commit
// of the later one would expose records that may have been aborted. The controller aborts such
// transactions too, but a waiting producer is often faster.
func (r *Replica) abortOrphanLocked(s *after, now time.Time, v *record.Validated, o AppendOptions) (rolled bool, err error) {
	if len(v.Batches) == 0 || !v.Batches[0].Transactional {
		return false, nil
	}
	ro, log, b := r.role.Load(), r.Log(), &v.Batches[0]
	// The group coordinator must see every marker in its partitions.
	if !ro.leads || log.LastStableOffset(ro.epochStart) == ro.epochStart || r.partition.Topic == kafka.ConsumerOffsetsTopic {
		return false, nil
	}
	p, ok := log.HangingTxn(b, o.Origin, o.TransactionVersion)
	if !ok || p.CurrentTxnFirstOffset >= ro.epochStart || !r.uncleanAfter(log, p.CurrentTxnFirstOffset) {
		return false, nil
	}
	check := log.Config().Validation(r.partition, record.Coordinator, now)
	abort := record.Marker{Type: record.Abort, CoordinatorEpoch: max(p.CoordinatorEpoch, 0)}
	marker, err := record.Validate(record.MarkerBatch(0, kafka.NoLeaderEpoch, now.UnixMilli(), p.ProducerID, p.ProducerEpoch, abort), &check)
	if err != nil {
		return false, err
	}
	defer marker.Release()
	a, err := r.appendLocked(now, marker, AppendOptions{Acks: o.Acks, Origin: record.Coordinator, Since: o.Since})
	if err != nil {
		return false, err
	}
	r.appendedLocked(s, now, a, o.Acks, nil)
	r.set.opts.Note("aborted transaction that lost its end marker", r.partition,
		fmt.Errorf("producer %d began it at offset %d, and is in a later transaction now", p.ProducerID, p.CurrentTxnFirstOffset))
	if !b.Control { // the marker has discarded the batch's verification
		var guard producer.Guard
		guard, err = log.BeginVerification(now, b.ProducerID, b.ProducerEpoch, b.BaseSequence, false)
		log.Verified(b.ProducerID, b.ProducerEpoch, guard)
	}
	return a.Rolled, err
}
