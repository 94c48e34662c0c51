package storage

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// BatchReader reads the batches of a log that end at or after an offset. It reads their headers,
// and the rest only on request.
type BatchReader struct {
	log      *Log
	segments []*segment.Segment
	from     kafka.Offset
	by       disk.Reader

	seg  *segment.Segment // of the current batch; its file is in use by scan
	scan segment.HeaderScan
	head record.Batch // the current batch, as far as the scan has read it
	pos  int64
	size int
	buf  []byte

	file    vfs.File // of seg
	checked int64    // the position up to which Check has come in it
	// floor is where the current batch may begin in its segment, and next where it ends.
	floor, next kafka.Offset
}

// BatchesFrom returns a reader from offset on. The caller must close it.
func (l *Log) BatchesFrom(offset kafka.Offset) *BatchReader {
	return l.batchesIn(l.view.Load(), offset)
}

func (l *Log) batchesIn(v *view, offset kafka.Offset) *BatchReader {
	return &BatchReader{log: l, segments: v.segments[v.floor(offset):], from: offset, by: disk.Upkeep}
}

// Next returns at least the header of the next batch, or nil at the end. It is valid until the next
// call.
func (r *BatchReader) Next() (record.Batch, error) { return r.nextFrom(r.from) }

// markerBatchSize is the size of every batch with a transaction marker.
var markerBatchSize = len(record.MarkerBatch(0, 0, 0, 0, 0, record.Marker{Type: record.Abort}))

// nextChecked is Next for a search for markers. It returns a *CorruptError for an offset outside
// the segment, or one that overlaps the batch before. Damage can make a marker look like any other
// batch. So within a transaction it also verifies each batch of that size, while a repair may help.
// It doesn't pass an old gap there either.
func (r *BatchReader) nextChecked(inTxn bool) (record.Batch, error) {
	before, end, following := r.seg, r.next, r.segments
	h, err := r.nextFrom(math.MinInt64)
	leftSegment := err == nil && before != nil && r.seg != before && len(following) > 0
	if inTxn && leftSegment {
		if err := r.log.awaitOldGap(before, end, following[0].Base); err != nil {
			return nil, err
		}
	}
	if h == nil {
		return nil, err
	}
	if err := r.checkPlace(); err != nil {
		return nil, err
	}
	if d := r.hiddenLoss(h); inTxn && d != nil && !r.log.givenUp.covers(r.log.view.Load()) {
		return nil, d.Err()
	}
	if inTxn && r.size == markerBatchSize {
		b, err := r.Whole()
		if err != nil {
			return nil, err
		}
		if err := b.Check(); err != nil && !r.log.givenUp.covers(r.log.view.Load()) {
			return nil, logfile.CorruptAt(r.File(), r.pos, "%v", err)
		}
	}
	return h, nil
}

// checkPlace compares the offsets of the current batch with its segment and the batch before it.
func (r *BatchReader) checkPlace() error {
	if last := r.head.LastOffset(); last < r.floor || last >= r.seg.Next() {
		return logfile.CorruptAt(r.File(), r.pos, "the batch ends at offset %d, but only %d to %d are possible there", last, r.floor, r.seg.Next()-1)
	}
	return nil
}

// ConfirmOffset returns a *CorruptError if the current batch follows a gap, and doesn't fit before
// the next one. Call it before a search ends because of that batch's offset: a flipped bit would
// hide all later batches. It returns nil at the end of the log.
func (r *BatchReader) ConfirmOffset() error {
	if r.seg == nil || r.head.BaseOffset() <= max(r.floor, r.from) {
		return nil
	}
	var following [8]byte
	at := r.pos + int64(r.size)
	if err := r.checkPlace(); err != nil || at+int64(len(following)) > r.seg.Size() {
		return err
	}
	if err := r.scan.Fill(following[:], at); err != nil {
		return err
	}
	if base := int64(binary.BigEndian.Uint64(following[:])); base < r.next {
		return logfile.CorruptAt(r.File(), r.pos, "the batch ends at offset %d, but the next one begins at %d", r.next-1, base)
	}
	return nil
}

// hiddenLoss returns the corrupt range that ends with the current batch, if it has more offsets.
// Lost batches right after corrupt ones count as a part of their range, and may include markers.
func (r *BatchReader) hiddenLoss(h record.Batch) *segment.Damage {
	for _, d := range r.seg.Damages() {
		if d.Kind == segment.Corrupt && d.To == r.pos+int64(r.size) && h.NextOffset() < d.End {
			return &d
		}
	}
	return nil
}

func (r *BatchReader) nextFrom(offset kafka.Offset) (record.Batch, error) {
	for {
		if r.seg == nil {
			if len(r.segments) == 0 {
				return nil, nil
			}
			if err := r.open(r.segments[0]); err != nil {
				return nil, err
			}
			r.segments = r.segments[1:]
		}
		var ok bool
		var err error
		if r.head, r.pos, r.size, ok, err = r.scan.Next(); err != nil {
			return nil, err
		}
		if !ok {
			r.Close()
			continue
		}
		r.floor, r.next = r.next, r.head.NextOffset()
		if r.head.LastOffset() >= offset {
			return r.head, nil
		}
	}
}

func (r *BatchReader) open(s *segment.Segment) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	size, pos := s.Size(), int64(0)
	if r.from > s.Base {
		first, ok, err := s.Locate(f, r.from, size)
		pos = size
		if ok {
			pos = first.Pos
		}
		if atGap := r.from < s.Next() && (!ok || first.Base > r.from); err == nil && atGap {
			err = s.CheckLengthsBefore(f, r.from, pos)
		}
		if err != nil {
			s.File.Release()
			return err
		}
	}
	r.file, r.checked = f, 0
	r.seg, r.scan = s, segment.ScanHeaders(new(s.File.Stream(f, r.by, size)), pos, size)
	r.scan.CheckLengths(s.Next())
	r.next = s.Base
	return nil
}

// Whole returns all bytes of the current batch. They are valid until the next call of a method.
func (r *BatchReader) Whole() (record.Batch, error) {
	if len(r.head) == r.size {
		return r.head, nil
	}
	r.buf = slices.Grow(r.buf[:0], r.size)[:r.size]
	return r.buf, r.log.readFailed(r.scan.Fill(r.buf, r.pos))
}

// Check checks the current batch like a read.
func (r *BatchReader) Check() error {
	if r.pos < r.checked {
		return nil
	}
	good, err := r.seg.Check(r.file, r.by, r.pos, r.pos, min(r.pos+segment.ChunkSize, r.seg.Size()))
	r.checked = good
	if good > r.pos {
		return nil
	}
	r.log.Health().SuspectFile(err)
	return r.log.readFailed(err)
}

// File returns the name of the current batch's file.
func (r *BatchReader) File() string { return r.scan.Name() }

// Position returns where the current batch begins in its file.
func (r *BatchReader) Position() int64 { return r.pos }

// Size returns the size of the current batch.
func (r *BatchReader) Size() int { return r.size }

// Failed fails the log if err, an error of Next, comes from the disk. It returns the error for the
// caller.
func (r *BatchReader) Failed(err error) error { return r.log.readFailed(err) }

// Close releases the current file.
func (r *BatchReader) Close() {
	if r.seg != nil {
		r.scan.Close()
		r.seg.File.Release()
		r.seg = nil
	}
}
