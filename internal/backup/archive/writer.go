package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// Writer adds the objects of one run to a store. Call Resume first, and again after any error.
type Writer struct {
	// PackBytes and IndexSlices are the sizes at which a pack and an index are full.
	PackBytes, IndexSlices int

	s       *Store
	ctx     context.Context
	run     string
	fenced  bool   // the store has the objects of Upgrade
	parent  string // the ID of the state that it goes on from, or "" if it uses none of its objects
	base    serial
	origin  serial // see State.Origin
	issued  serial // of its last state, which may have failed
	objects int64  // counts its packs and indexes
	err     error

	lanes   map[Lane]*lane
	uploads *backup.Queue
	spare   [][]byte // buffers of finished uploads

	slices int // in the open index
	open   layer
	layers []backup.Layer
	copies int64
}

// Lane separates batches that expire at different times. A pack stays until all of its have.
type Lane int

// lane is a pack that is being filled.
type lane struct {
	id    Lane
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
	// Copy and Earlier are as in backup.Log. The first Append sets Copy.
	Copy    int64
	Earlier []backup.Stretch

	id kafka.TopicIDPartition

	lane *lane // that has its last batches, or nil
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
// It fails with a FirstFormatError for a store that has not been upgraded.
func (w *Writer) Resume(log backup.Logger) (*State, error) {
	w.Close()
	*w = Writer{
		PackBytes: w.PackBytes, IndexSlices: w.IndexSlices, s: w.s, ctx: w.ctx, run: w.run,
		origin: w.origin, issued: w.issued, objects: w.objects,
		uploads: backup.NewQueue(w.s.o.Runtime, w.s.parallelism()), lanes: map[Lane]*lane{},
	}
	names, err := w.s.listAll(w.ctx, w.s.path(points, ""), w.s.path(progress, ""), w.s.path(horizons, ""))
	if err != nil {
		return nil, err
	}
	is, err := w.s.limits(w.ctx)
	if err != nil {
		return nil, err
	}
	horizon, hasFence := highest(names[2]), slices.Contains(names[0], fenceID)
	all := listed(slices.Concat(names[0], names[1]), horizon, nil)
	w.origin, w.fenced = max(w.origin, is.origin), is.fenced && hasFence // its own full copy may be unfinished
	w.base = horizon
	return w.adoptNewest(all, is.fenced || hasFence, log)
}

func (w *Writer) adoptNewest(all []Listed, upgraded bool, log backup.Logger) (*State, error) {
	var former *State
	for _, l := range slices.Backward(all) {
		w.issued = max(w.issued, l.serial)
		state, err := w.s.State(w.ctx, l.ID)
		switch {
		case IsLoss(err):
			log.Warn("could not read the last point; going on from an earlier one", "error", err)
		case err != nil:
			return nil, err
		case state.Format != NewestFormat && !upgraded:
			return nil, w.s.refuseFirstFormat(w.ctx)
		case state.Format != NewestFormat:
			log.Info("copying everything again, because the store has been upgraded")
			w.base = l.serial
			return &State{Former: state}, nil
		case state.Origin >= w.origin:
			w.origin, w.base, w.parent = state.Origin, l.serial, l.ID
			w.layers, w.copies = slices.Clone(state.Layers), state.Copies
			return state, nil
		default:
			former = cmp.Or(former, state)
		}
	}
	return &State{Former: former}, nil
}

// BeginFull follows Resume if the run drops that state. After its first point, all other runs drop
// theirs too. Their points would otherwise keep needing the damaged or unwanted objects.
func (w *Writer) BeginFull() { w.origin, w.parent, w.layers = max(w.origin, w.issued)+1, "", nil }

// Parent returns the ID of the state that the run has last stored or gone on from, or "".
func (w *Writer) Parent() string { return w.parent }

// Close waits for the uploads.
func (w *Writer) Close() { _ = w.uploads.Wait() } // no state names them

// Err returns the error after which nothing more is stored.
func (w *Writer) Err() error { return cmp.Or(w.err, w.uploads.Err()) }

// Append copies a batch to the end of a chain. from is where the chain has ended so far.
func (w *Writer) Append(c *Chain, id kafka.TopicIDPartition, to Lane, from kafka.Offset, b record.Batch) {
	c.id = id
	if c.Copy == 0 {
		w.copies++
		c.Copy = w.copies
	}
	if w.lanes[to] == nil {
		w.lanes[to] = &lane{id: to, parts: map[*Chain]*part{}}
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
	inOrder := func(a, b *part) int { return cmp.Or(byPartition(a.chain.id, b.chain.id), a.number-b.number) }
	parts := slices.SortedFunc(maps.Values(l.parts), inOrder)
	var pieces [][]byte
	var rows []row
	var size int64
	for _, p := range parts {
		position, c := size, p.chain
		for _, span := range p.spans {
			pieces = append(pieces, l.bytes[span[0]:span[1]])
			size += int64(span[1] - span[0])
		}
		rows, c.lane = append(rows, row{c.id.TopicID, c.id.Partition, extent{c.Copy, p.from, p.end, position, size - position}}), nil
	}
	name := w.nextName()
	entry, table := describePack(name, l.id, rows)
	w.open.Packs, pieces = append(w.open.Packs, entry), append(pieces, table)
	w.slices += len(rows)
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

func byPartition(a, b kafka.TopicIDPartition) int {
	return cmp.Or(bytes.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Partition, b.Partition))
}

func (w *Writer) uploadIndex() {
	if w.slices == 0 {
		return
	}
	name := w.nextName()
	var err error
	full := w.open
	w.open, w.layers = layer{}, append(w.layers, backup.Layer{Name: name, Extents: w.slices})
	w.uploads.Add(func() { err = w.s.putLayer(w.ctx, name, full) }, func() error { return err })
	w.slices = 0
}

// Flush begins to store all batches.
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

// Locate waits for the uploads, and lets a point find its batches. It must follow a Flush.
func (w *Writer) Locate(p *backup.Point) error {
	p.Format, p.Parent, p.Layers = NewestFormat, w.parent, slices.Clone(w.layers)
	return cmp.Or(w.err, w.uploads.Wait())
}

// commit has the run's half of the rules in expire.go.
func (w *Writer) commit(as kind, s *State) error {
	if err := w.Locate(&s.Point); err != nil {
		return err
	}
	if !w.fenced {
		if err := w.s.Upgrade(w.ctx); err != nil {
			return err
		}
	}
	s.Time = s.Time.UTC().Truncate(time.Millisecond)
	w.issued = max(serial(s.Time.UnixMilli()), w.issued+1, w.base+1)
	s.ID, s.Cluster, s.Origin, s.Copies = newID(s.Time, w.issued, w.run), cmp.Or(s.Cluster, w.s.cluster), w.origin, w.copies
	if err := w.s.putJSON(w.ctx, states, s.ID, s); err != nil {
		return err
	}
	is, err := w.s.limits(w.ctx)
	switch {
	case err != nil:
		return err
	case is.origin > w.origin:
		return errReplaced
	case is.horizon > w.base:
		return errOvertaken
	}
	w.base, w.parent, w.fenced, w.spare = w.issued, s.ID, is.fenced, nil
	if err := w.s.putJSON(w.ctx, as, s.ID, s.Summary); err != nil {
		return err
	}
	if as == points && w.origin > is.origin {
		return w.s.put(w.ctx, origins, w.origin.String(), nil)
	}
	return nil
}
