package storage

// A truncation reads batches: to find the cut, and to restore the producers. A damaged leader hands
// over and then truncates, so meeting damage there is usual. If that failed the log, it couldn't be
// repaired before a restart. Instead the truncation waits for the survey, and appends wait for the
// repair.

import (
	"errors"
	"path"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/producer"
)

// repairable reports whether err is about damage that a repair can remove.
func (l *Log) repairable(err error) bool {
	c, ok := errors.AsType[*logfile.CorruptError](err)
	return ok && path.Ext(c.File) == logfile.LogSuffix && l.dir.Log(l.partition) == l
}

// checkCut returns KAFKA_STORAGE_ERROR if the batches around offset have damage that isn't known
// yet. It leaves all other errors to the truncation.
func (l *Log) checkCut(offset kafka.Offset) error {
	v := l.view.Load()
	s := v.segments[v.floor(offset)]
	if offset < s.Base || offset >= v.active().Next() {
		return nil
	}
	f, err := s.File.Use()
	if err != nil {
		return nil
	}
	defer s.File.Release()
	for _, o := range []kafka.Offset{max(offset-1, s.Base), offset} {
		if _, _, err := s.Locate(f, o, s.Size()); l.repairable(err) {
			l.suspectFile(err)
			return kerr.KafkaStorageError.With("truncation of %v waits for a check: %v", l.partition, err)
		}
	}
	return nil
}

// suspendProducersLocked handles an error from loading the producer state. If damage is the reason,
// the log goes on without that state: it takes no appends, writes no snapshot, and counts no record
// as stable.
func (l *Log) suspendProducersLocked(err error) error {
	if !l.repairable(err) {
		return err
	}
	l.suspectFile(err)
	l.noProducers, l.producers = err, producer.Unknown(l.EndOffset())
	l.publishUnstableLocked()
	return nil
}

// resumeProducersLocked loads the producer state if it is missing and the damage is gone. It
// returns KAFKA_STORAGE_ERROR while it is still missing.
func (l *Log) resumeProducersLocked(now time.Time) error {
	if l.noProducers != nil && l.writableLocked() == nil && len(l.Damage())+len(l.suspects()) == 0 {
		if err := l.suspendProducersLocked(l.loadProducersLocked(l.EndOffset(), now, false, nil)); err != nil {
			return l.fail(err)
		}
	}
	if l.noProducers != nil {
		return kerr.KafkaStorageError.With("%v waits for a repair: %v", l.partition, l.noProducers)
	}
	return nil
}
