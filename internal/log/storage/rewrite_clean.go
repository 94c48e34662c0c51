package storage

import (
	"errors"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
)

// This file has what a cleaner needs of a Rewrite, beyond new segments.

// BeginClean is like BeginRewrite, but also returns ErrChanged if dirty is outdated, or the log is
// damaged or moving.
func (l *Log) BeginClean(dirty CleanRange) (*Rewrite, error) {
	// CleanRange has read the generation before this call of Moving, so a move that starts in
	// between aborts this clean. Otherwise the copy would contain records that should be gone
	// according to the log's cleaned offset.
	if l.Moving() || l.generation.Load() != dirty.generation || len(l.Damage()) > 0 || !l.rewriting.CompareAndSwap(false, true) {
		return nil, ErrChanged
	}
	return &Rewrite{log: l, generation: dirty.generation, view: l.view.Load()}, nil
}

// LogChanged reports whether a change of the log since the beginning explains err.
func (r *Rewrite) LogChanged(err error) bool {
	l := r.log
	lostToRetention := logfile.IsNotExist(err) && l.view.Load().segments[0].Base > r.view.segments[0].Base
	return l.generation.Load() != r.generation || errors.Is(err, ErrClosed) || l.isClosed() || lostToRetention
}

// Suspect has a segment checked if err says that it is corrupt.
func (r *Rewrite) Suspect(err error) { r.log.Health().SuspectFile(err) }

// Aborted returns the aborted transactions overlapping [from, to).  Unlike Kafka, it includes those
// below the log start offset, because their records return if the checkpoint of that offset is
// lost.
func (r *Rewrite) Aborted(from, to kafka.Offset) ([]logfile.AbortedEntry, error) {
	l := r.log
	if err := l.checkAborted(disk.Upkeep, from, to); err != nil {
		return nil, l.readFailed(err)
	}
	var out []logfile.AbortedEntry
	for _, s := range r.view.segments[r.view.floor(from):] {
		aborted, err := s.AbortedFrom(0)
		if err != nil {
			return nil, l.readFailed(err)
		}
		for _, e := range aborted {
			if e.FirstOffset < to {
				out = append(out, e)
			}
			if e.LastStableOffset >= to {
				return out, nil
			}
		}
	}
	return out, nil
}

// LastOfProducers returns the last entry of each active producer.
func (r *Rewrite) LastOfProducers() producer.Lasts {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.Lasts()
}

// SetCleanedTo advances the boundary between the clean and the dirty section to offset, unless the
// log has been truncated since.
func (r *Rewrite) SetCleanedTo(offset kafka.Offset) error {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed != nil || l.generation.Load() != r.generation {
		return ErrChanged
	}
	l.cleaned.Store(offset)
	return nil
}
