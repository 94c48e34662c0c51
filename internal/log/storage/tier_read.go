package storage

import (
	"sync/atomic"
	"weak"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
)

// Downloaded are checked batches from remote storage. The last one may be cut off.
type Downloaded struct {
	Bytes   DownloadedBytes
	Aborted []AbortedTxn
}

// DownloadedBytes may move from memory to a disk while a client is slow to take them.
type DownloadedBytes interface {
	// View calls f with n bytes from a position on. f must not block, nor keep them.
	View(position, n int, f func([]byte)) error
	Release()
}

// Slice returns n bytes from a position on, as if they were in a local file.
func (d *Downloaded) Slice(position, n int) Slice {
	return Slice{remote: d, pos: int64(position), n: n}
}

// Remote reports whether the slice came from remote storage.
func (s *Slice) Remote() bool { return s.remote != nil }

// EachAborted passes the aborted transactions whose markers lie at or after an offset to f, until
// that returns false. The error is ErrRemote if the offset isn't local.
func (t Tier) EachAborted(from kafka.Offset, f func(logfile.AbortedEntry) bool) error {
	v := t.log.view.Load()
	if from < v.segments[0].Base {
		return ErrRemote
	}
	if err := t.checkOutcomes(v.segments[v.floor(from)].Base, from); err != nil {
		return err
	}
	for _, s := range v.segments[v.floor(from):] {
		if d := s.MissingEnd(); d != nil { // its index may be gone too
			return d.Err()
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

// checkOutcomes makes sure that the transaction indexes, from the segment at base on, list every
// aborted transaction that has begun below end.
func (t Tier) checkOutcomes(base, end kafka.Offset) error {
	if lacks, err := t.LacksProducers(); err != nil {
		return err
	} else if lacks { // until RestoreProducers
		return ErrChanged
	}
	if err := t.checkCarried(base); err != nil {
		return err
	}
	// A follower that lags may not know that records are stable, although they were uploaded once.
	inherited := t.log.checkedTxns.inherited
	stable := max(t.log.LastStableOffset(inherited), min(end, inherited))
	return t.log.checkAbortedBelow(disk.Upkeep, base, end, stable)
}

// carriedCheck remembers the last call of checkCarried that has passed. It holds only for that
// view, because a repair shows readers new segments whose indexes may lack the carried
// transactions.
type carriedCheck struct{ last atomic.Pointer[checkedBase] }

type checkedBase struct {
	view weak.Pointer[view] // so that deleted segments can be freed
	base kafka.Offset
}

func (c *carriedCheck) pass(v *view, base kafka.Offset) {
	c.last.Store(&checkedBase{weak.Make(v), base})
}

func (c *carriedCheck) hasPassed(v *view, base kafka.Offset) bool {
	last := c.last.Load()
	return last != nil && *last == checkedBase{weak.Make(v), base}
}

// checkCarried is like checkAborted, for the transactions that are open where a segment begins.
// Their batches may be only remote, so the producer snapshot names them.
func (t Tier) checkCarried(base kafka.Offset) error {
	if t.log.carried.hasPassed(t.log.view.Load(), base) {
		return nil
	}
	l, wrong := t.log, map[*segment.Segment]bool{}
	v, open, err := t.openAt(base)
	switch err = l.Health().awaitMarker(err, nil); {
	case err == nil: // behind a lost header only the index is left
		err = logfile.UnlessCorrupt(l.Health().awaitMarker(t.compareCarried(v, base, open, wrong), nil))
	case logfile.UnlessCorrupt(err) == nil && base > v.segments[0].Base:
		// A lost batch hides which transactions are open, so all earlier ones are checked.
		err = t.checkOutcomes(v.segments[0].Base, base)
	}
	if logfile.IsNotExist(err) && l.view.Load() != v {
		return ErrChanged
	}
	if err == nil && len(wrong) > 0 {
		err = l.repairAborted(wrong)
	}
	if err == nil {
		l.carried.pass(v, base)
	}
	return err
}

// openAt returns the first offset of each transaction that is open where a segment begins.
func (t Tier) openAt(base kafka.Offset) (*view, map[kafka.ProducerID]kafka.Offset, error) {
	l := t.log
	l.flushing.Lock()
	defer l.flushing.Unlock()
	v, open := l.view.Load(), map[kafka.ProducerID]kafka.Offset{}
	if v.segments[v.floor(base)].Base != base || l.isClosed() {
		return v, nil, ErrChanged
	}
	entries, err := l.snapshots.producersAt(v, v.floor(base))
	for _, e := range entries {
		if e.TxnFirstOffset >= 0 {
			open[e.ProducerID] = e.TxnFirstOffset
		}
	}
	return v, open, err
}

// compareCarried reads up to the markers of the open transactions, and adds the segments whose
// index contradicts them to wrong.
func (t Tier) compareCarried(v *view, base kafka.Offset, open map[kafka.ProducerID]kafka.Offset, wrong map[*segment.Segment]bool) error {
	r := t.log.batchesIn(v, base)
	defer r.Close()
	for len(open) > 0 {
		b, err := r.nextChecked(true)
		if b == nil || err != nil {
			return err
		}
		id := b.ProducerID()
		first, known := open[id]
		if !known || !b.Control() {
			continue
		}
		ends, right, err := r.compareMarker(first)
		if err != nil {
			return err
		}
		if ends {
			delete(open, id)
		}
		if !right {
			v.addWrongIndexes(wrong, base, r.seg)
		}
	}
	return nil
}
