package archive

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
)

// walk follows the links of logs in format 1, from the newest index back. It reads each once.
type walk struct {
	s   *Store
	ctx context.Context
	// found gets each entry that a log needs.
	found func(link backup.Link, x *index, e entry, log *backup.Log)
	// lost gets each log that needs a missing or damaged index.
	lost func(Hole)

	unread []string // the names of the store's indexes, sorted
	wanted map[string]map[int]want
}

// want is a log that needs an entry, which must end at an offset.
type want struct {
	log *backup.Log
	end kafka.Offset
}

// begin lists the indexes. It must follow the listing of the states that the walk starts from.
func (w *walk) begin() error {
	sizes, err := w.s.list(w.ctx, indexes)
	w.unread, w.wanted = slices.Sorted(maps.Keys(sizes)), map[string]map[int]want{}
	return err
}

func (w *walk) add(log *backup.Log) { w.want(log.Last, want{log, log.End}) }

// want keeps the log with the lowest start, if several points need an entry.
func (w *walk) want(link backup.Link, by want) {
	if by.end <= by.log.Start {
		return
	}
	if w.wanted[link.Index] == nil {
		w.wanted[link.Index] = map[int]want{}
	}
	if other, has := w.wanted[link.Index][link.Entry]; !has || by.log.Start < other.log.Start {
		w.wanted[link.Index][link.Entry] = by
	}
}

// descend reads the wanted indexes whose base is at least a serial. It reads ahead, although only
// an index says whether the one before it is needed.
func (w *walk) descend(to serial) error {
	first, _ := slices.BinarySearch(w.unread, to.String())
	for n := len(w.unread); n > first; n = len(w.unread) {
		if w.wanted[w.unread[n-1]] == nil {
			w.unread = w.unread[:n-1]
			continue
		}
		from, q := max(first, n-smallInFlight), backup.NewQueue(w.s.o.Runtime, smallInFlight)
		for _, name := range slices.Backward(w.unread[from:]) {
			var x *index
			var err error
			q.Add(func() { x, err = w.s.index(w.ctx, name) }, func() error { return w.take(name, x, err) })
		}
		w.unread = w.unread[:from]
		if err := q.Wait(); err != nil {
			return err
		}
	}
	return nil
}

func (w *walk) take(name string, x *index, err error) error {
	wanted := w.wanted[name]
	if wanted != nil && err != nil && !IsLoss(err) {
		return err
	}
	delete(w.wanted, name)
	for _, i := range slices.Sorted(maps.Keys(wanted)) {
		by := wanted[i]
		switch {
		case err != nil:
			w.lost(Hole{by.log, by.log.Start, by.end, err})
		case i < 0 || i >= len(x.Entries) || x.Entries[i].end() != by.end:
			w.lost(Hole{by.log, by.log.Start, by.end, w.s.about(indexes, name, fmt.Errorf("%w: it lacks offset %d of %v", ErrDamaged, by.end-1, by.log.Name()))})
		default:
			e := x.Entries[i]
			w.found(backup.Link{Index: name, Entry: i}, x, e, by.log)
			w.want(e.Previous, want{by.log, e.From})
		}
	}
	return nil
}

// finish reads the remaining indexes, and reports those that don't exist.
func (w *walk) finish() error {
	if err := w.descend(0); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(w.wanted)) {
		_ = w.take(name, nil, w.s.about(indexes, name, objstore.ErrMissing)) // a loss is no error
	}
	return nil
}
