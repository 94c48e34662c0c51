package storage

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
)

// Downloaded are checked batches from remote storage. The last one may be cut off.
type Downloaded struct {
	Bytes   []byte
	Aborted []AbortedTxn
	Release func()
}

// Slice returns the batches as if they were in a local file.
func (d *Downloaded) Slice() Slice { return Slice{remote: d, n: len(d.Bytes)} }

// Remote reports whether the slice is in memory, because it came from remote storage.
func (s *Slice) Remote() bool { return s.remote != nil }

// EachAborted passes the aborted transactions whose markers lie at or after an offset to f, until
// that returns false. The error is ErrRemote if the offset isn't local.
func (t *Tier) EachAborted(from kafka.Offset, f func(logfile.AbortedEntry) bool) error {
	v := t.log.view.Load()
	if from < v.segments[0].Base {
		return ErrRemote
	}
	for _, s := range v.segments[v.floor(from):] {
		if ds := s.Damages(); ds != nil && s.Size() == 0 { // its index may be gone too
			return ds[0].Err()
		}
		entries, err := s.AbortedFrom(from)
		if t.log.view.Load().segments[0].Base > s.Base {
			return ErrRemote
		} else if err != nil {
			return err
		}
		for _, e := range entries {
			if !f(e) {
				return nil
			}
		}
	}
	return nil
}
