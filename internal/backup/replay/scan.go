package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// findings is the result of the first pass. A transaction's marker comes after its records, so a
// single pass would have to hold any number of them in memory.
type findings struct {
	aborted                 map[writer][]span // in the order of their offsets
	open                    map[writer]span   // transactions whose marker has not been read
	records, abortedRecords int64
	largest                 int  // the bytes of a record, uncompressed
	keyless                 bool // some record has no key
}

// writer is a producer in a log. A point may have several dropped logs of one partition.
type writer struct {
	log      *backup.Log
	producer kafka.ProducerID
}

// span has the base offsets of a transaction's first and last batch.
type span struct {
	first, last kafka.Offset
	records     int64
}

func scan(ctx context.Context, contents Contents, progress func(bytes int64)) (*findings, error) {
	f := &findings{aborted: map[writer][]span{}, open: map[writer]span{}}
	var bytes int64
	err := contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		for _, c := range chunks {
			if err := eachBatch(c, func(b record.Batch) error { return f.add(c.Log, b) }); err != nil {
				return err
			}
			bytes += int64(len(c.Batches))
		}
		progress(bytes)
		return nil
	})
	for w := range f.open { // in any order
		f.end(w, record.Abort)
	}
	return f, err
}

func (f *findings) add(log *backup.Log, b record.Batch) error {
	w, count := writer{log, b.ProducerID()}, int64(0)
	for r, err := range b.All() {
		switch {
		case err != nil:
			return err
		case b.Control():
			marker, err := record.ParseControlKey(r.Key)
			f.end(w, marker)
			return err
		case r.Offset >= log.Start:
			count++
			f.largest, f.keyless = max(f.largest, r.Size), f.keyless || r.Key == nil
		}
	}
	if !b.Transactional() || count == 0 {
		f.records += count
		return nil
	}
	s, isOpen := f.open[w]
	if !isOpen {
		s.first = b.BaseOffset()
	}
	f.open[w] = span{s.first, b.BaseOffset(), s.records + count}
	return nil
}

func (f *findings) end(w writer, marker record.ControlType) {
	switch s, isOpen := f.open[w]; {
	case isOpen && marker == record.Commit:
		f.records += s.records
		delete(f.open, w)
	case isOpen && marker == record.Abort:
		f.abortedRecords += s.records
		f.aborted[w] = append(f.aborted[w], s)
		delete(f.open, w)
	}
}

func (f *findings) isAborted(log *backup.Log, b record.Batch) bool {
	spans := f.aborted[writer{log, b.ProducerID()}]
	i, _ := slices.BinarySearchFunc(spans, b.BaseOffset(), func(s span, o kafka.Offset) int { return cmp.Compare(s.last, o) })
	return b.Transactional() && i < len(spans) && spans[i].first <= b.BaseOffset()
}

// eachCommitted calls each with the records of a chunk that the restore produces.
func (f *findings) eachCommitted(c archive.Chunk, each func(*record.Record) error) error {
	return eachBatch(c, func(b record.Batch) error {
		if b.Control() || f.isAborted(c.Log, b) {
			return nil
		}
		for r, err := range b.All() {
			if err == nil && r.Offset >= c.Log.Start {
				err = each(r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func eachBatch(c archive.Chunk, each func(record.Batch) error) error {
	for rest := c.Batches; len(rest) > 0; {
		b, after, err := record.Next(rest)
		if b == nil {
			return fmt.Errorf("read %v: %w", c.Log.Name(), cmp.Or(err, errors.New("a batch is incomplete")))
		}
		if err := each(b); err != nil {
			return fmt.Errorf("read %v at offset %d: %w", c.Log.Name(), b.BaseOffset(), err)
		}
		rest = after
	}
	return nil
}
