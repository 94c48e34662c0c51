package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/record"
)

// Chunk has the next batches of a log, as they are after the cut.
type Chunk struct {
	Log     *backup.Log
	Batches []byte
}

// Read calls each with the chunks of one pack after another, and last with the markers that end
// the open transactions. It has one chunk for a log at most, which is valid during that call.
//
// from may be nil. Otherwise the batches before the offset that it returns for a log are left out.
// The result of Salvage ignores it, because it must see which transactions are open.
func (c *Contents) Read(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]Chunk) error) error {
	r := &reader{Contents: c, ctx: ctx, each: each, stops: !c.skips}
	if c.skips {
		from, r.fillers = nil, map[*backup.Log]*filler{}
		for _, log := range c.logs {
			r.fillers[log] = newFiller(log)
		}
	}
	err := r.read(from)
	if c.skips { // also after an error, because the caller keeps what it has got
		c.holes = append(c.holes, r.at.holes...)
	}
	return err
}

// Verify reads all batches, and counts their records. Its error names each bad pack, and it adds
// the other bad objects to Flaws. progress may be nil, and gets the bytes read so far.
func (c *Contents) Verify(ctx context.Context, progress func(bytes int64)) (records int64, err error) {
	var bytes int64
	r := &reader{Contents: c, ctx: ctx, verifies: true, each: func(chunks []Chunk) error {
		for _, chunk := range chunks {
			records += countRecords(chunk.Batches)
			bytes += int64(len(chunk.Batches))
		}
		if progress != nil {
			progress(min(bytes, c.Bytes))
		}
		return nil
	}}
	err = r.read(nil)
	if err == nil {
		_, err = c.verifyLists(ctx)
	}
	return records, errors.Join(lossOf(r.at.holes), err)
}

// verifyLists returns the layers whose list is bad.
func (c *Contents) verifyLists(ctx context.Context) (flawed []string, _ error) {
	q := backup.NewQueue(c.s.o.Runtime, smallInFlight)
	for _, l := range c.point.Layers {
		var err error
		q.Add(func() { _, err = c.s.readLayer(ctx, lists, l.Name) }, func() error {
			if IsLoss(err) {
				c.Flaws, flawed = append(c.Flaws, err), append(flawed, l.Name)
			}
			return unlessLoss(err)
		})
	}
	err := q.Wait()
	return flawed, err
}

// countRecords counts a batch of an old format as one record.
func countRecords(batches []byte) (n int64) {
	for b, rest, _ := record.Next(batches); b != nil; b, rest, _ = record.Next(rest) {
		if b.Magic() < 2 {
			n++
		} else if !b.Control() {
			n += int64(b.Count())
		}
	}
	return n
}

// reader is one pass over some Contents.
type reader struct {
	*Contents
	ctx      context.Context
	each     func([]Chunk) error
	stops    bool // at the first hole
	verifies bool // it also reads the packs' tables
	ahead    int  // packs; 0 means the store's default
	// These may be nil. trusts passes over packs, and failed gets those that turn out to be bad.
	trusts  func(pack string) bool
	failed  func(pack string, err error)
	fillers map[*backup.Log]*filler

	from  map[*backup.Log]kafka.Offset
	at    *positions
	packs *backup.Queue
	spare [][]byte
}

func (r *reader) read(from func(*backup.Log) kafka.Offset) error {
	r.at = newPositions(r.logs, from)
	r.from = maps.Clone(r.at.next)
	r.packs = backup.NewQueue(r.s.o.Runtime, cmp.Or(r.ahead, 2*r.s.parallelism()))
	if err := cmp.Or(r.steps(r.ctx, r.queue), r.packs.Wait()); err != nil {
		return err
	}
	if holes := r.at.finish(r.logs); r.stops && holes != nil {
		return lossOf(holes)
	}
	var last []Chunk
	for _, log := range r.logs {
		batches := closingMarkers(log, r.from[log], r.point.Time)
		if f := r.fillers[log]; f != nil {
			filling := f.finish(log, r.point.Time)
			batches = append(filling, f.take(batches)...)
		}
		if batches != nil {
			last = append(last, Chunk{log, batches})
		}
	}
	if last == nil {
		return nil
	}
	return r.each(last)
}

// queue begins to read a pack.
func (r *reader) queue(s step) error {
	s.portions = slices.DeleteFunc(slices.Clone(s.portions), func(p portion) bool { return p.end() <= r.from[p.log] })
	if len(s.portions) == 0 {
		return nil
	}
	buffer, err := takeBuffer(&r.spare), r.faults[s.Name]
	var batches [][]byte
	r.packs.Add(func() {
		if trusted := r.trusts != nil && r.trusts(s.Name); err == nil && !trusted {
			batches, err = r.readPack(s, &buffer)
		}
	}, func() error {
		r.spare = append(r.spare, buffer)
		r.s.works.Store(err == nil)
		return r.take(s, batches, err)
	})
	return r.packs.Err()
}

// take passes on the batches of a step's portions.
func (r *reader) take(s step, batches [][]byte, fault error) error {
	if foreign := r.verifies && errors.Is(fault, ErrKey); unlessLoss(fault) != nil && !foreign {
		return fault
	}
	if fault != nil && r.failed != nil {
		r.failed(s.Name, fault)
	}
	// If a merged layer has lost its index and a pack, older packs stand in for parts of that pack.
	// Those may come after later offsets, and have then been named as a hole.
	late := make([]bool, len(s.portions))
	for i, p := range s.portions {
		late[i] = p.end() <= r.at.next[p.log]
		r.at.pass(p, fault)
	}
	if r.stops && r.at.holes != nil {
		return lossOf(r.at.holes)
	}
	if batches == nil {
		return nil
	}
	chunks, places := make([]Chunk, 0, len(batches)), make(map[*backup.Log]int, len(batches))
	add := func(log *backup.Log, b []byte) {
		if i, has := places[log]; has {
			chunks[i].Batches = append(slices.Clip(chunks[i].Batches), b...)
		} else {
			places[log], chunks = len(chunks), append(chunks, Chunk{log, b})
		}
	}
	for i, p := range s.portions {
		if late[i] {
			continue
		}
		if f := r.fillers[p.log]; f != nil {
			if markers := f.abortBefore(p.From, r.point.Time); markers != nil {
				add(p.log, markers)
			}
			batches[i] = f.take(batches[i])
		}
		add(p.log, batches[i])
	}
	return r.each(chunks)
}

// readPack reads the blocks from the first portion to the last.
func (r *reader) readPack(s step, buffer *[]byte) ([][]byte, error) {
	begin, end := s.Size, int64(0)
	for _, p := range s.portions {
		begin, end = min(begin, p.Position), max(end, p.Position+p.Size)
	}
	if r.verifies && r.point.Format == NewestFormat {
		end = s.Size
	}
	content, err := r.s.readRange(r.ctx, s.pack, begin, end, buffer)
	if err != nil {
		return nil, err
	}
	batches := make([][]byte, len(s.portions))
	for i, p := range s.portions {
		if batches[i], err = restored(p, content[p.Position-begin:][:p.Size:p.Size], r.from[p.log]); err != nil {
			return nil, r.s.about(packs, s.Name, fmt.Errorf("%w: %v: %w", ErrDamaged, p.log.Name(), err))
		}
	}
	return batches, nil
}

// readRange returns a part of a pack's content. It reuses buffer.
func (s *Store) readRange(ctx context.Context, p pack, begin, end int64, buffer *[]byte) ([]byte, error) {
	e, first := s.envelope(packs, p.Name), begin/blockBytes
	size := min(e.position(end/blockBytes+1), e.storedSize(p.Size)) - e.position(first)
	*buffer = slices.Grow((*buffer)[:0], int(size))[:size]
	err := s.try(ctx, func() error { return s.o.Bucket.Read(ctx, s.o.Prefix+e.name, e.position(first), *buffer) })
	if err != nil {
		return nil, s.about(packs, p.Name, cmp.Or(s.explainFailure(ctx, p, err), err))
	}
	content, err := e.openBlocks(*buffer, first)
	if err != nil {
		return nil, s.about(packs, p.Name, err)
	}
	return content[begin-first*blockBytes:][:end-begin], nil
}

// explainFailure returns an error if a pack is too short. A read fails then as if the connection
// had broken.
func (s *Store) explainFailure(ctx context.Context, p pack, failure error) (err error) {
	if IsLoss(failure) {
		return nil
	}
	key := s.o.Prefix + s.path(packs, p.Name)
	_ = s.o.Bucket.List(ctx, key, func(o objstore.Object) { // the caller has an error already
		if o.Key == key {
			err = s.compareSize(p, o.Size)
		}
	})
	return err
}
