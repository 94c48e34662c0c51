package raftloop

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
)

// HasUndelivered reports whether Deliver has something to do.
func (r *Replica) HasUndelivered() bool {
	if !r.registered || r.loading {
		return false
	}
	return r.delivered < r.highWatermark || (r.role != nil && r.mayTellRole())
}

// Deliver passes the next piece of the committed log to the callbacks and then any change of
// leader.
func (r *Replica) Deliver(now time.Time) error {
	if !r.registered || r.loading {
		return nil
	}
	if r.delivered < r.highWatermark {
		if err := r.deliver(); err != nil || r.loading {
			return err
		}
	}
	if r.role != nil && r.mayTellRole() {
		change := LeaderChange{Leader: r.role.Leader, Epoch: r.role.Epoch, Local: r.role.Role == raft.Leader}
		r.role = nil
		r.announce(change)
	}
	return nil
}

func (r *Replica) announce(change LeaderChange) {
	r.announced = change
	if r.cb.Leader != nil {
		r.cb.Leader(change)
	}
}

// endLeadership ends this node's leadership before anything from a later epoch is delivered.
// Otherwise its controller would take the successor's records for those that it had proposed at the
// same offsets, and acknowledge changes that are lost.
func (r *Replica) endLeadership(epoch kafka.LeaderEpoch) {
	if r.announced.Local && epoch > r.announced.Epoch {
		r.announce(LeaderChange{Leader: kafka.NoBroker, Epoch: epoch})
	}
}

// mayTellRole reports whether Callbacks.Leader may be called now. A new leader's controller must
// first have received everything up to and including the epoch's LeaderChange. Otherwise it would
// base its decisions on a stale image.
func (r *Replica) mayTellRole() bool {
	return r.role.Role != raft.Leader || r.delivered > r.role.EpochStart
}

func (r *Replica) deliver() error {
	if id, ok := r.snapshotFor(); ok {
		return r.deliverSnapshot(id)
	}
	buf, err := r.log.Read(r.delivered, deliverBytes)
	if err != nil {
		return err
	}
	if b, _, err := record.Next(buf); b == nil && err == nil {
		return fmt.Errorf("read metadata log: the batch at offset %d is incomplete", r.delivered)
	}
	for r.delivered < r.highWatermark {
		b, rest, err := record.Next(buf)
		if err != nil {
			return fmt.Errorf("read metadata log at offset %d: %w", r.delivered, err)
		}
		if b == nil {
			break
		}
		buf = rest
		if err := b.Check(); err != nil {
			return fmt.Errorf("read metadata log at offset %d: %w", r.delivered, err)
		}
		if b.BaseOffset() != r.delivered {
			return fmt.Errorf("read metadata log: found a batch at offset %d instead of %d", b.BaseOffset(), r.delivered)
		}
		if b.LastOffset() >= r.highWatermark {
			// The high watermark is inside this batch, so deliver the batch once the high watermark
			// has passed it.
			return nil
		}
		if err := r.deliverBatch(b); err != nil {
			return err
		}
	}
	return nil
}

func (r *Replica) deliverBatch(b record.Batch) error {
	p, err := payload(b)
	if err != nil {
		return err
	}
	r.endLeadership(p.Epoch)
	p.More = p.LastOffset+1 < r.highWatermark
	if r.cb.Commit != nil {
		r.cb.Commit(p)
	}
	r.delivered = p.LastOffset + 1
	if p.Control {
		return nil
	}
	r.bytesSince += int64(p.Size)
	if r.firstSince.IsZero() || p.Timestamp.Before(r.firstSince) { // the leader's clock may step back
		r.firstSince = p.Timestamp
	}
	if r.cb.SnapshotDue == nil {
		return nil
	}
	reason := ""
	switch every := r.opt.MetadataLogMaxSnapshotInterval; {
	case r.bytesSince >= r.opt.MetadataLogMaxRecordBytesBetweenSnapshots:
		reason = "max bytes were exceeded"
	case every > 0 && p.Timestamp.Sub(r.firstSince) >= every:
		reason = "max time was exceeded"
	case r.repairNeedsSnapshot():
		reason = "older metadata is damaged"
	}
	if reason != "" {
		r.bytesSince, r.firstSince = 0, time.Time{}
		r.cb.SnapshotDue(kafka.OffsetAndEpoch{Offset: r.delivered, Epoch: p.Epoch}, p.Timestamp, reason)
	}
	return nil
}

// snapshotFor reports whether a snapshot must be loaded before the log can continue, and which one.
// This is the case at startup, and when the log now begins above the last delivered record. The
// bootstrap checkpoint is never loaded: the first controller writes its records to the log.
func (r *Replica) snapshotFor() (kafka.OffsetAndEpoch, bool) {
	id, ok := r.LatestSnapshot()
	if !ok || id == (kafka.OffsetAndEpoch{}) || id.Offset > r.highWatermark {
		return id, false
	}
	return id, (r.delivered == 0 && id.Offset > 0) || r.delivered < r.log.StartOffset()
}

// deliverSnapshot passes a snapshot to the callback, in the background. Until the callback returns,
// nothing else is delivered.
func (r *Replica) deliverSnapshot(id kafka.OffsetAndEpoch) error {
	s, err := OpenSnapshot(r.opt.FS, r.dir, id)
	if err != nil {
		return err
	}
	r.endLeadership(id.Epoch)
	s.More = id.Offset < r.highWatermark
	r.loading = true
	return r.opt.Background(func() error {
		var err error
		if r.cb.Snapshot != nil {
			err = r.cb.Snapshot(s)
		}
		return errors.Join(err, s.Close())
	}, func(err error) error {
		if err != nil {
			return fmt.Errorf("load snapshot %v: %w", id, err)
		}
		r.loading = false
		r.delivered = id.Offset
		r.bytesSince, r.firstSince = 0, time.Time{}
		return nil
	})
}
