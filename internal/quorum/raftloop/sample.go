package raftloop

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// maxSample is the size of the largest batch that a leader writes. A damaged length field must not
// cause a larger allocation.
const maxSample = 8 << 20

// SampleBatch returns a batch by which the history of a damaged log can be recognised; see
// history.go. That is the newest intact batch below committed, which every later leader must have.
// Without one it is the newest intact batch, or nil. dir is the directory __cluster_metadata-0.
func SampleBatch(fsys vfs.FS, dir string, committed kafka.Offset) (sample record.Batch, err error) {
	entries, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	isCommitted := func(b record.Batch) bool { return b != nil && b.NextOffset() <= committed }
	for _, e := range slices.Backward(entries) {
		if _, suffix, ok := logfile.ParseSegmentName(e.Name()); !ok || suffix != ".log" {
			continue
		}
		var best record.Batch
		err := intactBatchesFrom(fsys, dir+"/"+e.Name(), 0, func(b record.Batch) {
			if isCommitted(b) || !isCommitted(best) {
				best = append(best[:0], b...)
			}
		})
		switch {
		case err != nil:
			return nil, fmt.Errorf("read %s/%s: %w", dir, e.Name(), err)
		case isCommitted(best):
			return best, nil
		case sample == nil:
			sample = best
		}
	}
	return sample, nil
}

// batchAfter returns the first intact batch that begins after offset, or nil.
func batchAfter(fsys vfs.FS, dir string, offset kafka.Offset) (first record.Batch, err error) {
	entries, err := fsys.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	for _, e := range entries {
		if _, suffix, ok := logfile.ParseSegmentName(e.Name()); !ok || suffix != ".log" {
			continue
		}
		err := intactBatchesFrom(fsys, dir+"/"+e.Name(), 0, func(b record.Batch) {
			if first == nil && b.BaseOffset() > offset {
				first = slices.Clone(b)
			}
		})
		if err != nil {
			return nil, fmt.Errorf("read %s/%s: %w", dir, e.Name(), err)
		}
		if first != nil {
			break
		}
	}
	return first, nil
}

// intactBatchesFrom calls each for the batches of a segment from an offset on that match their
// checksums, up to the first impossible length field. A batch is valid until each returns.
func intactBatchesFrom(fsys vfs.FS, name string, offset kafka.Offset, each func(record.Batch)) (err error) {
	f, err := fsys.Open(name, vfs.ReadOnly)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	end, err := f.Size()
	if err != nil {
		return err
	}
	buf := make([]byte, min(maxSample, end))
	for pos := int64(0); pos < end; {
		piece := buf[:min(maxSample, end-pos)]
		if _, err := f.ReadAt(piece, pos); err != nil {
			return err
		}
		from := pos
		for b, rest, err := record.Next(piece); err == nil && b != nil; b, rest, err = record.Next(rest) {
			if b.BaseOffset() >= offset && b.Check() == nil {
				each(b)
			}
			pos += int64(len(b))
		}
		if pos == from {
			break
		}
	}
	return nil
}
