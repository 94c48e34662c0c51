package storage

import (
	"errors"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

const (
	// firstRewindWindow is how many bytes at the end of the log a rewind reads first.
	firstRewindWindow = 64 << 10
	// lastRewindWindow limits the tail, and the bytes before it, that a rewind reads.
	lastRewindWindow = 32 << 20
)

// tailWritersLocked returns the producers of the batches from offset on. It returns nil if the tail
// is too long for a rewind, is damaged, or leaves no batch in the active segment.
func (l *Log) tailWritersLocked(offset kafka.Offset) (tailWriters, error) {
	s := l.view.Load().active()
	if offset <= s.base || l.producers.end != s.next() || l.noProducers != nil || s.damages() != nil {
		return nil, nil
	}
	f, err := s.log.use()
	if err != nil {
		return nil, err
	}
	defer s.log.release()
	first, ok, err := s.locate(f, offset, s.size())
	if err != nil || !ok || first.pos == 0 || s.size()-first.pos > lastRewindWindow {
		return nil, unlessCorrupt(err)
	}
	scan := scanHeaders(f, first.pos, s.size())
	defer scan.close()
	writers := tailWriters{}
	for {
		b, _, _, ok, err := scan.next()
		if err != nil {
			return nil, unlessCorrupt(err)
		}
		if !ok {
			return writers, nil
		}
		writers.add(b)
	}
}

// unlessCorrupt returns nil for a *CorruptError, and any other error unchanged.
func unlessCorrupt(err error) error {
	if _, corrupt := errors.AsType[*CorruptError](err); corrupt {
		return nil
	}
	return err
}

// restoreProducersLocked restores the producer state after a truncation to end, and writes a
// snapshot. writers is the result of tailWritersLocked before the truncation.
func (l *Log) restoreProducersLocked(writers tailWriters, end kafka.Offset, now time.Time) error {
	s, window := l.view.Load().active(), int64(firstRewindWindow)
	rewound, err := l.producers.rewind(writers, end, func() (recent *producers, more bool, err error) {
		pos, err := s.positionFloor(s.size() - window)
		if err == nil {
			recent = newProducers(s.base)
			_, err = s.replay(recent, pos, end)
		}
		more = pos > 0 && window < lastRewindWindow
		window *= 8
		return recent, more, err
	})
	if unlessCorrupt(err) != nil {
		return err
	}
	if !rewound {
		return l.suspendProducersLocked(l.loadProducersLocked(end, now, false, nil))
	}
	if err := l.snapshots.dropLocked(func(o kafka.Offset) bool { return o > end }); err != nil {
		return err
	}

	l.publishUnstableLocked()
	return l.snapshots.takeLocked()
}
