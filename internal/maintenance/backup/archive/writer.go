package archive

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/record"
)

// Writer adds the objects of one run to a store. Call Resume first, and again after any error.
type Writer struct {
	// PackBytes and IndexSlices are the sizes at which a pack and an index are full.
	PackBytes, IndexSlices int

	s       *Store
	ctx     context.Context
	run     string
	base    serial
	origin  serial // see State.Origin
	issued  serial // of its last state, which may have failed
	objects int64  // counts its packs and indexes
	err     error

	lanes   map[Lane]*lane
	uploads *backup.Queue
	spare   [][]byte // buffers of finished uploads

	index  index
	chains []*Chain // those of its entries
	slices int
}

// Lane separates batches that expire at different times. A pack stays until all of its have.
type Lane int

// lane is a pack that is being filled.
type lane struct {
	bytes []byte
	parts map[*Chain]*part
}

// part has the batches of one chain in a lane.
type part struct {
	chain  *Chain
	number int
	spans  [][2]int
	from   kafka.Offset
	end    kafka.Offset
}

// Chain is the stored copy of one log.
type Chain struct {
	Topic string
	// Last leads to all of its batches, after a Flush.
	Last backup.Link

	lane  *lane // that has its last batches, or nil
	entry int   // in the open index, plus one
}

var (
	errOvertaken = errors.New("the point that this run went on from has expired, so it goes on from the newest one")
	errReplaced  = errors.New("another run has made a full copy, so this one goes on from that")
)

// NewWriter returns the Writer of a run. No other run may have its name, which is hexadecimal.
func (s *Store) NewWriter(ctx context.Context, run string) *Writer {
	return &Writer{PackBytes: 8 << 20, IndexSlices: 20_000, s: s, ctx: ctx, run: run, uploads: backup.NewQueue(s.o.Runtime, inFlight)}
}

// Resume forgets all that wasn't committed. It returns the newest intact state, or an empty one.
func (w *Writer) Resume(log backup.Logger) (*State, error) {
	w.Close()
	w.uploads, w.lanes, w.err = backup.NewQueue(w.s.o.Runtime, inFlight), map[Lane]*lane{}, nil
	w.index, w.chains, w.slices = index{}, nil, 0
	all, horizon, err := w.s.unexpired(w.ctx, points, progress)
	if err != nil {
		return nil, err
	}
	_, origin, err := w.s.limits(w.ctx)
	if err != nil {
		return nil, err
	}
	w.origin = max(w.origin, origin) // its own full copy may be unfinished
	for _, l := range slices.Backward(all) {
		w.base, w.issued = l.serial, max(w.issued, l.serial)
		state, err := getJSON[State](w.ctx, w.s, states, l.ID)
		if err == nil && len(state.Cursors) != len(state.Logs) {
			err = w.s.about(states, l.ID, ErrDamaged)
		}
		switch {
		case IsLoss(err):
			log.Warn("could not read the last point; going on from an earlier one", "error", err)
		case err != nil:
			return nil, err
		case state.Origin >= w.origin:
			w.origin = state.Origin
			state.Renewals = slices.DeleteFunc(state.Renewals, func(r Renewal) bool { return r.Stopped == droppedRenewal })
			return state, nil
		}
	}
	w.base = horizon
	return new(State), nil
}

// BeginFull follows Resume if the run drops that state. After its first point, all other runs drop
// theirs too. Their points would otherwise keep needing the damaged or unwanted objects.
func (w *Writer) BeginFull() { w.origin = max(w.origin, w.issued) + 1 }

// Close waits for the uploads.
func (w *Writer) Close() { _ = w.uploads.Wait() } // no state names them

// Err returns the error after which nothing more is stored.
func (w *Writer) Err() error { return cmp.Or(w.err, w.uploads.Err()) }

// Append copies a batch to the end of a chain. from is where the chain has ended so far.
func (w *Writer) Append(c *Chain, to Lane, from kafka.Offset, b record.Batch) {
	if w.lanes[to] == nil {
		w.lanes[to] = &lane{parts: map[*Chain]*part{}}
	}
	l := cmp.Or(c.lane, w.lanes[to]) // in another lane, the batch could overtake its predecessors
	if len(l.bytes)+len(b) > w.PackBytes {
		w.upload(l)
	}
	p := l.parts[c]
	if p == nil {
		p = &part{chain: c, number: len(l.parts), from: from}
		l.parts[c], c.lane = p, l
	}
	if n := len(p.spans); n == 0 || p.spans[n-1][1] != len(l.bytes) {
		p.spans = append(p.spans, [2]int{len(l.bytes)})
	}
	l.bytes = append(l.bytes, b...)
	p.spans[len(p.spans)-1][1], p.end = len(l.bytes), b.NextOffset()
}

// upload turns a lane into a pack. It sorts by topic, so that one request can read a topic's part.
func (w *Writer) upload(l *lane) {
	if len(l.parts) == 0 {
		return
	}
	byTopic := func(a, b *part) int { return cmp.Or(cmp.Compare(a.chain.Topic, b.chain.Topic), a.number-b.number) }
	var pieces [][]byte
	var size int64
	for _, p := range slices.SortedFunc(maps.Values(l.parts), byTopic) {
		position := size
		for _, span := range p.spans {
			pieces = append(pieces, l.bytes[span[0]:span[1]])
			size += int64(span[1] - span[0])
		}
		w.note(p, slice{Pack: len(w.index.Packs), Position: position, Size: size - position, End: p.end})
	}
	name := w.nextName()
	w.index.Packs = append(w.index.Packs, pack{name, size})
	sealed := w.s.envelope(packs, name).seal(takeBuffer(&w.spare), pieces...)
	l.bytes = l.bytes[:0]
	clear(l.parts)

	var err error
	w.uploads.Add(func() { err = w.s.put(w.ctx, packs, name, sealed) }, func() error {
		w.spare = append(w.spare, sealed)
		w.s.works.Store(err == nil)
		return err
	})
	if w.slices >= w.IndexSlices {
		w.uploadIndex()
	}
}

func takeBuffer(spare *[][]byte) (b []byte) {
	if n := len(*spare); n > 0 {
		b, *spare = (*spare)[n-1], (*spare)[:n-1]
	}
	return b
}

func (w *Writer) nextName() string {
	w.objects++
	return newName(w.base, w.run, w.objects)
}

// note adds a part to the open index.
func (w *Writer) note(p *part, s slice) {
	c := p.chain
	if c.entry == 0 {
		w.index.Entries, w.chains = append(w.index.Entries, entry{Previous: c.Last, From: p.from}), append(w.chains, c)
		c.entry = len(w.chains)
	}
	e := &w.index.Entries[c.entry-1]
	e.Slices, c.lane = append(e.Slices, s), nil
	w.slices++
}

func (w *Writer) uploadIndex() {
	if w.slices == 0 {
		return
	}
	name, full := w.nextName(), w.index
	for i, c := range w.chains {
		c.Last, c.entry = backup.Link{Index: name, Entry: i}, 0
	}
	w.index, w.chains, w.slices = index{}, nil, 0
	var err error
	w.uploads.Add(func() { err = w.s.putJSON(w.ctx, indexes, name, full) }, func() error { return err })
}

// Flush begins to store all batches, and sets the last link of each chain.
func (w *Writer) Flush() {
	for _, id := range slices.Sorted(maps.Keys(w.lanes)) {
		w.upload(w.lanes[id])
	}
	w.uploadIndex()
}

// CommitPoint stores a state as a point, and sets its ID. It must follow a Flush.
func (w *Writer) CommitPoint(s *State) error {
	w.err = w.commit(points, s)
	return w.err
}

// CommitProgress does the same for a state that can't be restored, and only saves work.
func (w *Writer) CommitProgress(s *State) error {
	w.err = w.commit(progress, s)
	return w.err
}

// commit has the run's half of the rules in expire.go.
func (w *Writer) commit(as kind, s *State) error {
	if err := cmp.Or(w.err, w.uploads.Wait()); err != nil {
		return err
	}
	s.Time = s.Time.UTC().Truncate(time.Millisecond)
	w.issued = max(serial(s.Time.UnixMilli()), w.issued+1, w.base+1)
	s.ID, s.Cluster, s.Origin = newID(s.Time, w.issued, w.run), cmp.Or(s.Cluster, w.s.cluster), w.origin
	for _, log := range s.Dropped {
		s.Renewals = slices.Insert(s.Renewals, 0, Renewal{log, Cursor{Stopped: droppedRenewal}})
	}
	if err := w.s.putJSON(w.ctx, states, s.ID, s); err != nil {
		return err
	}
	horizon, origin, err := w.s.limits(w.ctx)
	if err != nil {
		return err
	}
	if origin > w.origin {
		return errReplaced
	}
	if horizon > w.base {
		return errOvertaken
	}
	w.base, w.spare = w.issued, nil
	if err := w.s.putJSON(w.ctx, as, s.ID, s.Summary); err != nil {
		return err
	}
	if as == points && w.origin > origin {
		return w.s.put(w.ctx, origins, w.origin.String(), nil)
	}
	return nil
}
