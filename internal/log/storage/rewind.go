package storage

// Most truncations remove a few batches after a change of leader, and writes with acks=all wait for
// them. A replay from the last producer snapshot would read the whole active segment. So the code
// here restores only the producers that wrote the removed batches, from the end of the log.

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
)

const (
	// firstRewindWindow is how many bytes at the end of the log a rewind reads first.
	firstRewindWindow = 64 << 10
	// lastRewindWindow limits the tail, and the bytes before it, that a rewind reads.
	lastRewindWindow = 32 << 20
)

// tailWritersLocked returns the producers of the batches from offset on. It returns nil if the tail
// is too long for a rewind, is damaged, or leaves no batch in the active segment.
func (l *Log) tailWritersLocked(offset kafka.Offset) (producer.TailWriters, error) {
	s := l.view.Load().active()
	if offset <= s.Base || l.producers.End != s.Next() || l.suspension.active() || s.Damages() != nil {
		return nil, nil
	}
	f, err := s.File.Use()
	if err != nil {
		return nil, err
	}
	defer s.File.Release()
	first, ok, err := s.Locate(f, offset, s.Size())
	if err != nil || !ok || first.Pos == 0 || s.Size()-first.Pos > lastRewindWindow {
		return nil, logfile.UnlessCorrupt(err)
	}
	scan := segment.ScanHeaders(f, first.Pos, s.Size())
	defer scan.Close()
	scan.CheckLengths(s.Next())
	writers := producer.TailWriters{}
	for {
		b, _, _, ok, err := scan.Next()
		if err != nil {
			return nil, logfile.UnlessCorrupt(err)
		}
		if !ok {
			return writers, nil
		}
		writers.Add(b)
	}
}

// restoreProducersLocked restores the producer state after a truncation to end, and writes a
// snapshot. writers is the result of tailWritersLocked before the truncation.
func (l *Log) restoreProducersLocked(writers producer.TailWriters, end kafka.Offset, now time.Time) error {
	s, window := l.view.Load().active(), int64(firstRewindWindow)
	rewound, err := l.producers.Rewind(writers, end, func() (recent *producer.State, more bool, err error) {
		pos, err := s.PositionFloor(s.Size() - window)
		if err == nil {
			recent = producer.NewState(s.Base)
			_, err = s.Replay(recent, pos, end)
		}
		more = pos > 0 && window < lastRewindWindow
		window *= 8
		return recent, more, err
	})
	if logfile.UnlessCorrupt(err) != nil {
		return err
	}
	if !rewound {
		return l.Health().suspendProducersLocked(l.loadProducersLocked(end, now, true, nil), now)
	}
	if err := l.snapshots.dropLocked(func(o kafka.Offset) bool { return o > end }); err != nil {
		return err
	}

	l.publishUnstableLocked()
	return l.snapshots.takeLocked(l.producers)
}
