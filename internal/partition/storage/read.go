package storage

import (
	"errors"
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Slice is a byte range in a segment file. The zero Slice is empty.
type Slice struct {
	// FirstEntryIncomplete indicates that the first batch is larger than maxBytes and minOneBatch
	// was false. In that case a fetch of version 3 or later returns no records.
	FirstEntryIncomplete bool

	log    *Log
	view   *view // list of segments in which seg was found
	seg    *segment
	f      vfs.File
	pos    int64
	n      int
	offset kafka.Offset // the requested offset
	first  kafka.Offset // first offset of the batch containing it
}

// OlderSegment reports whether offset is in an older segment than end. It returns false if offset
// is outside the log.
func (l *Log) OlderSegment(offset, end kafka.Offset) bool {
	v := l.view.Load()
	i, j := v.floor(offset), v.floor(end)
	return i >= 0 && i < j
}

// BatchStart returns the base offset of the batch containing offset, which must be the offset
// passed to Read. It returns offset itself if the Slice is empty.
func (s *Slice) BatchStart(offset kafka.Offset) kafka.Offset {
	if s.log == nil {
		return offset
	}
	return min(s.first, offset)
}

// Len returns the number of bytes.
func (s *Slice) Len() int { return s.n }

// Fd returns the segment file's descriptor and the position of the slice in the file, for sendfile.
// ok is false if the file has no descriptor.
func (s *Slice) Fd() (fd uintptr, pos int64, ok bool) {
	if s.f == nil {
		return 0, 0, false
	}
	fd, ok = s.f.Fd()
	return fd, s.pos, ok
}

// ReadAt reads from the slice. off is relative to the start of the slice.
func (s *Slice) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off >= int64(s.n) {
		return 0, io.EOF
	}
	short := int64(len(p)) > int64(s.n)-off
	if short {
		p = p[:int64(s.n)-off]
	}
	n, err := len(p), error(nil)
	if !s.log.files.recent.read(s.seg, p, s.pos+off) {
		n, err = s.f.ReadAt(p, s.pos+off)
	}
	switch {
	case err != nil && err != io.EOF:
		err = s.log.readFailed(err)
	case err == nil && short:
		err = io.EOF
	}
	return n, err
}

// Release releases the file and resets the Slice. It does nothing if the Slice is empty.
func (s *Slice) Release() {
	if s.f != nil {
		s.seg.log.release()
	}
	*s = Slice{}
}

// Read returns the records for a fetch at offset: the batch containing offset and the subsequent
// batches below end. It returns at most maxBytes. As in Kafka, the last batch may be truncated. If
// minOneBatch is set, the first batch is complete even if it is larger. An empty Slice means that
// there is nothing below end yet. The error is OFFSET_OUT_OF_RANGE if offset is below StartOffset
// or above EndOffset, and a *CorruptError if the batch there failed its check. The caller must
// release the Slice.
//
// Reads don't wait for appends. The data they return was complete before the call because bytes
// below the high watermark never change.
func (l *Log) Read(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	return l.readCurrent(offset, maxBytes, minOneBatch, end, l.skipMissing.Load())
}

// ReadToCopy is Read for another replica. It never skips missing segments, because that replica
// would take the gap for one that belongs there.
func (l *Log) ReadToCopy(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	return l.readCurrent(offset, maxBytes, minOneBatch, end, false)
}

func (l *Log) readCurrent(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset, skipMissing bool) (Slice, error) {
	for {
		v := l.view.Load()
		s, err := l.read(v, offset, maxBytes, minOneBatch, end, skipMissing)
		if err != nil && isNotExist(err) && l.view.Load() != v {
			continue // retention removed the segment in the meantime
		}
		if err != nil {
			l.blame(err)
			err = l.readFailed(err)
		}
		return s, err
	}
}

func (l *Log) read(v *view, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset, skipMissing bool) (Slice, error) {
	if start := l.start.Load(); offset < start {
		return Slice{}, kerr.OffsetOutOfRange.With("Received request for offset %d for partition %s, but we only have log segments starting from offset: %d.", offset, l.partition, start)
	}
	if next := v.active().next(); offset > next {
		return Slice{}, kerr.OffsetOutOfRange.With("Received request for offset %d for partition %s, but we only have log segments upto %d.", offset, l.partition, next)
	}
	if offset >= end {
		return Slice{}, nil
	}
	for i := v.floor(offset); i < len(v.segments); i++ {
		seg := v.segments[i]
		next, size := seg.end()
		if i+1 < len(v.segments) {
			next = v.segments[i+1].base
		}
		if seg.base >= end {
			break
		}
		if size == 0 && (seg.damages() == nil || seg.absent() && skipMissing) {
			continue
		}
		f, err := seg.log.use()
		if err != nil {
			return Slice{}, fmt.Errorf("read %v: %w", l.partition, err)
		}
		s, ok, err := l.readSegment(v, seg, f, offset, maxBytes, minOneBatch, end, next, size)
		if ok && err == nil {
			return s, nil
		}
		seg.log.release()
		if err != nil {
			return Slice{}, err
		}
		// Compaction may have removed everything at or after offset from this segment.
	}
	return Slice{}, nil
}

// readSegment searches one segment for offset. The segment has size bytes and ends before next. ok
// is false if it doesn't contain offset.
func (l *Log) readSegment(v *view, seg *segment, f vfs.File, offset kafka.Offset, maxBytes int, minOneBatch bool, end, next kafka.Offset, size int64) (Slice, bool, error) {
	first, ok, err := l.locate(seg, f, offset, size)
	// locate passes over damage. So look at that afterwards, in case it has only just been found.
	limit, damaged := seg.damages().limit(max(offset, seg.base), size)
	if damaged != nil {
		return Slice{}, false, damaged
	}
	if err == nil && (!ok || first.base > offset) && !l.Compacted() {
		err = l.checkAround(seg, f, offset, next, size)
	}
	if err != nil || !ok {
		return Slice{}, false, err
	}
	if end < next {
		// Return only batches entirely below end. If the high watermark is inside a batch, that
		// batch isn't visible to readers.
		stop, ok, err := l.locate(seg, f, end, size)
		if err != nil {
			return Slice{}, false, err
		}
		if ok {
			limit = min(limit, stop.pos)
		}
	}
	if first.pos >= limit {
		return Slice{}, false, nil
	}
	if minOneBatch {
		maxBytes = max(maxBytes, first.size)
	}
	s := Slice{log: l, view: v, seg: seg, f: f, pos: first.pos, offset: offset, first: first.base, FirstEntryIncomplete: maxBytes < first.size}
	s.n = int(min(limit-first.pos, int64(max(maxBytes, 0))))
	if seg.unverified.Load() {
		n, err := verify(seg, f, s.pos, s.pos+int64(s.n), size)
		if err != nil {
			return Slice{}, false, err
		}
		s.n = int(n)
	}
	return s, true, nil
}

// verify checks batches that haven't been verified since an unclean start and returns the number of
// valid bytes after from, or an error if the first batch is corrupt.
func verify(seg *segment, f vfs.File, from, to, size int64) (int64, error) {
	end := min(to, seg.checkedFrom.Load())
	if from >= end {
		return to - from, nil
	}
	n, err := verifyUpTo(seg, f, from, end, size)
	if err == nil && from+n >= end {
		n = to - from
	}
	return n, err
}

func verifyUpTo(seg *segment, f vfs.File, from, to, size int64) (int64, error) {
	done := seg.verified.Load()
	pos := from
	if from <= done {
		if to <= done {
			return to - from, nil
		}
		pos = done
	}
	scan := scanBatches(f, pos, size)
	defer scan.close()
	good := pos // end of the valid batches
	for good < to {
		b, at, ok, err := scan.next()
		if err == nil && !ok {
			break
		}
		if err == nil {
			if cerr := b.Check(); cerr != nil {
				err = corrupt(f.Name(), at, "the batch at offset %d: %v", b.BaseOffset(), cerr)
			}
		}
		if err != nil {
			var c *CorruptError
			if at > from && errors.As(err, &c) {
				to = at // return the valid batches before it; the next read returns the error
				break
			}
			return 0, err
		}
		good = scan.pos
	}
	// There may be several concurrent readers. Advance the mark only if everything below it was
	// checked.
	if from <= done {
		for {
			old := seg.verified.Load()
			if good <= old || seg.verified.CompareAndSwap(old, good) {
				break
			}
		}
		if seg.verified.Load() >= min(size, seg.checkedFrom.Load()) {
			seg.unverified.Store(false)
		}
	}
	return to - from, nil
}

// AbortedTxn is a transaction that a read_committed consumer must skip.
type AbortedTxn struct {
	ProducerID  kafka.ProducerID
	FirstOffset kafka.Offset
}

// AbortedTxns appends to dst the aborted transactions overlapping the records in s. It uses the
// segments that existed when s was read because the new index of a segment compacted since may lack
// transactions whose records are still in s.
func (l *Log) AbortedTxns(dst []AbortedTxn, s *Slice) ([]AbortedTxn, error) {
	if s.seg == nil {
		return dst, nil
	}
	out, err := l.abortedTxns(dst, s, s.view)
	if v := l.view.Load(); isNotExist(err) && v != s.view {
		out, err = l.abortedTxns(dst, s, v) // retention has removed a segment
	}
	return out, l.readFailed(err)
}

func (l *Log) abortedTxns(dst []AbortedTxn, s *Slice, v *view) ([]AbortedTxn, error) {
	upper, err := l.upperBound(v, s)
	if err != nil {
		return dst, err
	}
	if err := l.checkAborted(s.offset, upper); err != nil {
		return dst, err
	}
	// The slice's own segment may no longer be in the list, but its index can still be used.
	for seg, i := s.seg, v.floor(s.seg.base); ; i++ {
		aborted, err := l.abortedFrom(seg, s.offset)
		if err != nil {
			return dst, err
		}
		for _, e := range aborted {
			if e.firstOffset < upper {
				dst = append(dst, AbortedTxn{e.producerID, e.firstOffset})
			}
			if e.lastStableOffset >= upper {
				return dst, nil // all transactions below upper were decided before this marker
			}
		}
		if i < len(v.segments) && v.segments[i] == s.seg {
			i++
		}
		if i == len(v.segments) {
			return dst, nil
		}
		seg = v.segments[i]
	}
}

// upperBound returns an offset above all records in s. It may be too high because the exact value
// would require reading the batches.
func (l *Log) upperBound(v *view, s *Slice) (kafka.Offset, error) {
	bound := v.active().next()
	for i := v.floor(s.seg.base); i < len(v.segments); i++ {
		if v.segments[i].base > s.seg.base {
			bound = v.segments[i].base
			break
		}
	}
	s.seg.mu.Lock()
	defer s.seg.mu.Unlock()
	if err := l.openIndexesLocked(s.seg); err != nil {
		return 0, err
	}
	x := &s.seg.idx.offsets
	_, n, err := x.find(func(e []byte) bool { return int64(decodeOffsetEntry(e).position) < s.pos+int64(s.n) })
	var buf entry
	if err == nil && n+1 < x.count {
		buf, err = x.at(n + 1)
	}
	switch {
	case err == nil && n+1 < x.count:
		e := decodeOffsetEntry(buf[:])
		if right, err := s.seg.confirms(s.f, e); err != nil || !right || int64(e.position) < s.pos+int64(s.n) {
			return bound, err
		}
		return s.seg.base + int64(e.relative), nil
	case s.seg.gone:
		return bound, nil // the index was removed in the meantime
	}
	return bound, err
}

// Timestamped is the result of a search by timestamp: a record's offset, timestamp in ms, and
// leader epoch.
type Timestamped struct {
	Offset    kafka.Offset
	Timestamp int64             // -1 if there is none
	Epoch     kafka.LeaderEpoch // -1 if unknown
}

// Earliest implements ListOffsets with timestamp -2.
func (l *Log) Earliest() Timestamped {
	start := l.start.Load()
	epoch, _ := l.epochs.at(start)
	return Timestamped{start, record.NoTimestamp, epoch}
}

// Latest implements ListOffsets with timestamp -1, for a reader that may read up to end: a high
// watermark, a last stable offset or EndOffset. The result contains the latest epoch.
func (l *Log) Latest(end kafka.Offset) Timestamped {
	e, _ := l.epochs.latest()
	return Timestamped{end, record.NoTimestamp, e.Epoch}
}

// OffsetForTimestamp returns the first record below end whose timestamp is at or after timestamp
// (ms). ok is false if there is none. It reads records, so call it only from a goroutine that may
// block on disk I/O.
func (l *Log) OffsetForTimestamp(timestamp int64, end kafka.Offset) (t Timestamped, ok bool, err error) {
	for {
		v := l.view.Load()
		t, ok, err = l.offsetForTimestamp(v, timestamp, end)
		if !isNotExist(err) || l.view.Load() == v {
			l.suspectFile(err)
			return t, ok, l.readFailed(err)
		}
	}
}

func (l *Log) offsetForTimestamp(v *view, timestamp int64, end kafka.Offset) (t Timestamped, ok bool, err error) {
	start := l.start.Load()
	for i, s := range v.segments {
		if s.base >= end {
			break
		}
		if i+1 < len(v.segments) && v.segments[i+1].base <= start {
			continue
		}
		if ds := s.damages(); len(ds) > 0 && ds[0].Absent && !l.skipMissing.Load() {
			return Timestamped{}, false, ds[0].err()
		}
		if s.size() == 0 {
			continue
		}
		largest, err := l.largestTimestamp(s)
		if err != nil {
			return Timestamped{}, false, err
		}
		if largest < timestamp {
			continue
		}
		if t, ok, err = l.timestampInSegment(s, timestamp, start); ok || err != nil {
			return t, ok && t.Offset < end, err
		}
	}
	return Timestamped{}, false, nil
}

func (l *Log) timestampInSegment(s *segment, timestamp int64, start kafka.Offset) (Timestamped, bool, error) {
	// Start at the last index entry with a lower timestamp because all records before it are older,
	// too. An entry with exactly this timestamp is not a safe starting point, because earlier
	// records could have the same timestamp.
	from, err := l.seekTime(s, timestamp-1)
	var pos int64
	if err == nil {
		pos, err = l.seek(s, max(from, start))
	}
	if err != nil {
		return Timestamped{}, false, err
	}
	var out Timestamped
	found := false
	err = l.eachBatch(s, pos, func(b record.Batch) (more bool, err error) {
		if b.MaxTimestamp() < timestamp || b.LastOffset() < start {
			return true, nil
		}
		out, found, err = findRecord(b, func(r *record.Record) bool { return r.Timestamp >= timestamp && r.Offset >= start })
		return !found, err
	})
	return out, found, err
}

// OffsetOfMaxTimestamp returns the first record with the largest timestamp. ok is false if there is
// none.
func (l *Log) OffsetOfMaxTimestamp() (t Timestamped, ok bool, err error) {
	for {
		v := l.view.Load()
		t, ok, err = l.offsetOfMaxTimestamp(v)
		if !isNotExist(err) || l.view.Load() == v {
			l.suspectFile(err)
			return t, ok, l.readFailed(err)
		}
	}
}

func (l *Log) offsetOfMaxTimestamp(v *view) (t Timestamped, ok bool, err error) {
	var best *segment
	largest, at := record.NoTimestamp, kafka.Offset(0)
	for _, s := range v.segments {
		if s.size() == 0 {
			continue
		}
		if _, err := l.largestTimestamp(s); err != nil {
			return Timestamped{}, false, err
		}
		s.mu.Lock()
		if s.idx.maxTimestamp > largest {
			best, largest, at = s, s.idx.maxTimestamp, s.idx.maxTimestampOffset
		}
		s.mu.Unlock()
	}
	if best == nil {
		return Timestamped{}, false, nil
	}
	pos, err := l.seek(best, at)
	if err != nil {
		return Timestamped{}, false, err
	}
	err = l.eachBatch(best, pos, func(b record.Batch) (more bool, err error) {
		if b.MaxTimestamp() != largest {
			return true, nil
		}
		t, ok, err = findRecord(b, func(r *record.Record) bool { return r.Timestamp == largest })
		return !ok, err
	})
	return t, ok, err
}

// eachBatch calls f for the complete batches of a segment from pos onward, until f returns false.
func (l *Log) eachBatch(s *segment, pos int64, f func(b record.Batch) (more bool, err error)) error {
	file, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	scan := scanBatches(file, pos, s.size())
	defer scan.close()
	for {
		if d := s.damages().at(scan.pos); d != nil {
			return d.err()
		}
		b, at, ok, err := scan.next()
		if err != nil || !ok {
			return err
		}
		if s.unverified.Load() {
			if err := b.Check(); err != nil {
				err = corrupt(file.Name(), at, "the batch at offset %d: %v", b.BaseOffset(), err)
				l.blame(err)
				return err
			}
		}
		if more, err := f(b); err != nil || !more {
			return err
		}
	}
}

// findRecord returns the first record of a batch for which want returns true.
func findRecord(b record.Batch, want func(r *record.Record) bool) (Timestamped, bool, error) {
	r := record.NewReader(b)
	defer r.Close()
	for r.Next() {
		if rec := r.Record(); want(rec) {
			return Timestamped{rec.Offset, rec.Timestamp, b.PartitionLeaderEpoch()}, true, nil
		}
	}
	return Timestamped{}, false, r.Err()
}
