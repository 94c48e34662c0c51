package storage

// A start and a truncation read batches, to restore the producers and to find where to truncate. If
// damage there failed the log, it couldn't be repaired. Instead a truncation waits for the scan,
// and appends wait for the repair.

import (
	"errors"
	"math"
	"path"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
	"github.com/highwater/highwater/internal/partition/segment"
)

// repairable reports whether err is about damage that a repair can remove.
func (h Health) repairable(err error) bool {
	c, ok := errors.AsType[*logfile.CorruptError](err)
	return ok && path.Ext(c.File) == logfile.LogSuffix && h.log.isReplica()
}

// checkTruncation returns KAFKA_STORAGE_ERROR if the batches around offset have damage that isn't
// known yet. It leaves all other errors to the truncation.
func (h Health) checkTruncation(offset kafka.Offset) error {
	v := h.log.view.Load()
	s := v.segments[v.floor(offset)]
	if offset < s.Base || offset >= v.active().Next() {
		return nil
	}
	f, err := s.File.Use()
	if err != nil {
		return nil
	}
	defer s.File.Release()
	if err := s.CheckTruncation(f, offset); h.repairable(err) {
		h.suspectFile(err)
		return kerr.KafkaStorageError.With("truncation of %v waits for a check: %v", h.log.partition, err)
	}
	return nil
}

// suspendProducersLocked handles an error from loading the producer state. If damage is the reason,
// the log goes on without that state: it takes no appends, writes no snapshot, and counts no record
// from the damage on as stable.
func (h Health) suspendProducersLocked(err error, now time.Time) error {
	l := h.log
	if !h.repairable(err) {
		return err
	}
	h.suspectFile(err)
	var unstable kafka.Offset
	if ds := l.Damage(); ds != nil {
		if ps, err := l.producersAtLocked(l.view.Load().segments, ds[0].First, now, false, nil); err == nil {
			if unstable = ds[0].First; len(ps.Ongoing()) > 0 {
				unstable = ps.Ongoing()[0].FirstOffset
			}
		}
	}
	l.noProducers, l.producers, h.suspendedAt = err, producer.Unknown(unstable, l.EndOffset()), l.generation.Load()
	l.publishUnstableLocked()
	return nil
}

// resumeProducersLocked loads the producer state if it is missing and the damage has changed. It
// returns KAFKA_STORAGE_ERROR while it is still missing.
func (h Health) resumeProducersLocked(now time.Time) error {
	l := h.log
	if l.noProducers != nil && l.writableLocked() == nil && (h.suspendedAt != l.generation.Load() || len(l.Damage())+len(h.suspects()) == 0) {
		if err := h.suspendProducersLocked(l.loadProducersLocked(l.EndOffset(), now, false, nil), now); err != nil {
			return l.fail(err)
		}
	}
	if l.noProducers != nil {
		return kerr.KafkaStorageError.With("%v waits for a repair: %v", l.partition, l.noProducers)
	}
	return nil
}

// ResumeProducers returns KAFKA_STORAGE_ERROR while the log awaits a repair. Like an append, it
// first tries to load the producers.
func (h Health) ResumeProducers(now time.Time) error {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	return h.resumeProducersLocked(now)
}

// AwaitsRepair reports whether the log takes no appends, because damage hides its producers.
func (h Health) AwaitsRepair() bool {
	l := h.log
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.noProducers != nil
}

// GoOnWithoutRepair loads the producers from the intact batches, if the log awaits a repair. It
// doesn't if a transaction is open at the damage, because that may have its marker. Readers
// no longer wait for damaged markers, unless another replica may still have them.
func (h Health) GoOnWithoutRepair(now time.Time, markersElsewhere bool) {
	h.awaitsMarkers.Store(markersElsewhere)
	h.givenUp.Store(new(h.log.Damage()))
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.passesDamage, h.suspendedAt = true, math.MaxUint64
	_ = h.resumeProducersLocked(now) // appends get the error
	h.passesDamage = false
}

// beyondRepair reports whether the log has damage, and goes on without a repair of it.
func (h Health) beyondRepair() bool {
	ds := h.givenUp.Load()
	return ds != nil && len(*ds) > 0 && slices.Equal(*ds, h.log.Damage())
}

// truncatedLocked updates the list after a truncation has made s the active segment. If its last
// offsets are missing, it closes s, because only the list can remember them.
func (h Health) truncatedLocked(s *segment.Segment, now time.Time) error {
	l := h.log
	l.list.synced = min(l.list.synced, s.Base)
	if d := s.Damages().Last(s.Size()); d == nil || !d.Kind.Gone() {
		return l.list.write()
	}
	s.Expect(logfile.ListedSegment{Size: -1})
	err := l.list.write(s.Expected(s.Next()))
	if err == nil {
		_, err = l.rollLocked(s.Next(), now)
	}
	return err
}
