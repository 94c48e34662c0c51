package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/record"
)

// Chunk has the next batches of a log, as they are after the cut.
type Chunk struct {
	Log     *backup.Log
	Batches []byte
}

// Read calls each with the chunks of one pack after another, and last with the markers that end
// the open transactions. The chunks are valid during that call. from may be nil. Otherwise the
// batches before the offset that it returns for a log are left out.
func (c *Contents) Read(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]Chunk) error) error {
	r := &reader{Contents: c, ctx: ctx, each: each}
	r.failed = func(portions []portion, err error) error {
		if !IsLoss(err) {
			return err
		}
		lost := losses{}
		for _, p := range portions {
			lost.add(p.log, err)
		}
		return lost.join()
	}
	return r.read(from)
}

// Verify reads all batches, and counts their records. Its error names each bad object. progress
// may be nil, and gets the bytes that have been read so far.
func (c *Contents) Verify(ctx context.Context, progress func(bytes int64)) (records int64, err error) {
	lost, bytes := losses{}, int64(0)
	r := &reader{Contents: c, ctx: ctx}
	r.failed = func(portions []portion, err error) error {
		if !IsLoss(err) && !errors.Is(err, ErrKey) {
			return err
		}
		for _, p := range portions {
			lost.add(p.log, err)
		}
		return nil
	}
	r.each = func(chunks []Chunk) error {
		for _, chunk := range chunks {
			records += countRecords(chunk.Batches)
			bytes += int64(len(chunk.Batches))
		}
		if progress != nil {
			progress(min(bytes, c.Bytes))
		}
		return nil
	}
	err = r.read(nil)
	return records, errors.Join(lost.join(), err)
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
	ctx    context.Context
	each   func([]Chunk) error
	failed func([]portion, error) error // returns nil to go on

	from  map[*backup.Log]kafka.Offset
	tails map[backup.Link]*backup.Log // the last entry of each log so far
	packs *backup.Queue
	spare [][]byte
}

// portion is a slice with its log.
type portion struct {
	slice
	log *backup.Log
}

func (r *reader) read(from func(*backup.Log) kafka.Offset) error {
	r.from, r.tails = map[*backup.Log]kafka.Offset{}, map[backup.Link]*backup.Log{}
	for _, log := range r.logs {
		r.from[log] = log.Start
		if from != nil {
			r.from[log] = max(log.Start, from(log))
		}
	}
	r.packs = backup.NewQueue(r.s.o.Runtime, smallInFlight)
	indexes := backup.NewQueue(r.s.o.Runtime, smallInFlight)
	for _, name := range slices.Sorted(maps.Keys(r.needed)) {
		var x *index
		var err error
		indexes.Add(func() { x, err = r.s.index(r.ctx, name) }, func() error {
			if err != nil {
				return err
			}
			r.readPacks(name, x)
			return r.packs.Err()
		})
	}
	if err := cmp.Or(indexes.Wait(), r.packs.Wait()); err != nil {
		return err
	}
	var last []Chunk
	for _, log := range r.logs {
		if markers := closingMarkers(log, r.from[log], r.point.Time); markers != nil {
			last = append(last, Chunk{log, markers})
		}
	}
	if last == nil {
		return nil
	}
	return r.each(last)
}

// readPacks queues the packs of an index.
func (r *reader) readPacks(name string, x *index) {
	portions := make([][]portion, len(x.Packs))
	for i, e := range x.Entries {
		if r.needed[name].Bit(i) == 0 {
			continue
		}
		link := backup.Link{Index: name, Entry: i}
		log := cmp.Or(r.firsts[link], r.tails[e.Previous])
		delete(r.tails, e.Previous)
		r.tails[link] = log
		for _, s := range e.Slices {
			if s.End > r.from[log] {
				portions[s.Pack] = append(portions[s.Pack], portion{s, log})
			}
		}
	}
	for i, p := range x.Packs {
		if portions[i] == nil {
			continue
		}
		buffer := takeBuffer(&r.spare)
		var chunks []Chunk
		var err error
		r.packs.Add(func() { chunks, err = r.readPack(p, portions[i], &buffer) }, func() error {
			r.spare = append(r.spare, buffer)
			r.s.works.Store(err == nil)
			if err != nil {
				return r.failed(portions[i], r.s.about(packs, p.Name, err))
			}
			return r.each(chunks)
		})
	}
}

// readPack reads the blocks from the first portion to the last.
func (r *reader) readPack(p pack, portions []portion, buffer *[]byte) ([]Chunk, error) {
	begin, end := p.Size, int64(0)
	for _, s := range portions {
		begin, end = min(begin, s.Position), max(end, s.Position+s.Size)
	}
	e, first := r.s.envelope(packs, p.Name), begin/blockBytes
	size := min(e.position(end/blockBytes+1), e.storedSize(p.Size)) - e.position(first)
	*buffer = slices.Grow((*buffer)[:0], int(size))[:size]
	err := r.s.try(r.ctx, func() error { return r.s.o.Bucket.Read(r.ctx, r.s.o.Prefix+e.name, e.position(first), *buffer) })
	if err != nil {
		return nil, err
	}
	content, err := e.openBlocks(*buffer, first)
	if err != nil {
		return nil, err
	}
	chunks := make([]Chunk, len(portions))
	for i, s := range portions {
		batches, err := restored(s, content[s.Position-first*blockBytes:][:s.Size:s.Size], r.from[s.log])
		if err != nil {
			return nil, fmt.Errorf("%w: %v: %w", ErrDamaged, s.log.Name(), err)
		}
		chunks[i] = Chunk{s.log, batches}
	}
	return chunks, nil
}
