package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Slice is a byte range in a segment file. The zero Slice is empty.
type Slice struct {
	// FirstEntryIncomplete indicates that the first batch is larger than maxBytes and minOneBatch
	// was false. In that case a fetch of version 3 or later returns no records.
	FirstEntryIncomplete bool

	by      disk.Reader
	remote  *Downloaded // if it is set, only pos and n are too
	log     *Log
	view    *view // list of segments in which seg was found
	seg     *segment.Segment
	f       vfs.File
	pos     int64
	n       int
	checked int64              // the position up to which its batches were checked
	offset  kafka.Offset       // the requested offset
	first   segment.BatchPlace // the batch containing it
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
	return min(s.first.Base, offset)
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

// Load brings n bytes of the slice into the page cache, so that sendfile needn't wait for the disk.
// It checks them again unless they have stayed in memory. The slice must have a descriptor.
func (s *Slice) Load(off int64, n int) error {
	stream := s.stream()
	return s.load(&stream, s.pos+off, s.pos+off+int64(n))
}

func (s *Slice) load(stream *disk.Stream, from, to int64) error {
	stream.Load(from, to)
	if !s.seg.File.Remembers() { // then nothing shows that the check of Read is outdated
		return nil
	}
	err := s.seg.CheckBytes(s.f, s.by, from, to)
	if err != nil {
		s.log.Health().SuspectFile(err)
	}
	return s.log.readFailed(err)
}

// EnterCall returns a turn for one system call with the descriptor.
func (s *Slice) EnterCall() admission.Turn { return s.seg.File.EnterCall(s.by) }

func (s *Slice) stream() disk.Stream {
	stream := s.seg.File.Stream(s.f, s.by, s.seg.Size())
	stream.NotAhead = true // the check has
	return stream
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
	if s.remote != nil {
		if err := s.remote.Bytes.View(int(s.pos+off), n, func(b []byte) { copy(p, b) }); err != nil {
			return 0, err
		}
	} else if !s.log.files.recent.Read(s.seg, p, s.pos+off) {
		stream := s.stream()
		if err := s.load(&stream, s.pos+off, s.pos+off+int64(len(p))); err != nil {
			return 0, err
		}
		n, err = stream.ReadAt(p, s.pos+off)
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
		s.seg.File.Release()
	} else if s.remote != nil {
		s.remote.Bytes.Release()
	}
	*s = Slice{}
}

// Read returns the records for a fetch at offset: the batch containing offset and the subsequent
// batches below end. It returns at most maxBytes. As in Kafka, the last batch may be truncated. If
// minOneBatch is set, the first batch is complete even if it is larger. An empty Slice means that
// there is nothing below end yet. The error is OFFSET_OUT_OF_RANGE if offset is below
// LogStartOffset or above EndOffset. The batches are checked, and end before any damage. The error
// is a *CorruptError if the first one is damaged. The caller must release the Slice.
//
// Reads don't wait for appends. The data they return was complete before the call because bytes
// below the high watermark never change.
func (l *Log) Read(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	return l.ReadFor(disk.Consumer, offset, maxBytes, minOneBatch, end)
}

// ReadFor is Read for any reader.
func (l *Log) ReadFor(by disk.Reader, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	return l.consume(readMode{by: by}, offset, maxBytes, minOneBatch, end)
}

// Browse is Read for a caller that needs only the slice's length, or the part that it chooses with
// Slice.Headers. It checks only the first batch, and leaves the others to that method.
func (l *Log) Browse(offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	return l.consume(readMode{by: disk.Consumer, browses: true}, offset, maxBytes, minOneBatch, end)
}

// readMode says how a log is read.
type readMode struct {
	by          disk.Reader
	skipMissing bool // segments that an unclean election has given up
	browses     bool // see Browse
}

func (l *Log) consume(how readMode, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	for {
		v := l.view.Load()
		how.skipMissing = l.missing.skip.Load()
		s, err := l.readCurrent(how, offset, maxBytes, minOneBatch, end)
		next := end
		if s.seg != nil {
			next = s.first.Base
		}
		if err != nil || next <= offset {
			return s, err
		}
		err = l.awaitOldGaps(v, offset, next)
		if err == nil && l.view.Load() == v {
			return s, nil
		}
		s.Release()
		if l.view.Load() == v { // otherwise a repair may have filled the gap since the read
			l.Health().SuspectFile(err)
			return Slice{}, err
		}
	}
}

// ReadToCopy is ReadFor for another replica. It never skips missing segments, because that replica
// would take the gap for one that belongs there. A segment that differs from the list counts as
// damaged here, because it may lack records.
func (l *Log) ReadToCopy(by disk.Reader, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	s, err := l.readCurrent(readMode{by: by}, offset, maxBytes, minOneBatch, end)
	if s.seg != nil {
		if ds := s.seg.AllDamages(); ds != nil && ds[0].Kind == segment.Differs {
			s.Release()
			return Slice{}, ds[0].Err()
		}
	}
	return s, err
}

// EpochOfBatchBefore reads the leader epoch of the batch that ends right before an offset. ok is
// false if there is no such batch, or if it can't be read. A doubted batch counts: a follower that
// ends with the same one would otherwise truncate it.
func (l *Log) EpochOfBatchBefore(end kafka.Offset) (epoch kafka.LeaderEpoch, ok bool) {
	b, err := l.batchWith(end - 1)
	if c, damaged := errors.AsType[*logfile.CorruptError](err); damaged {
		v := l.view.Load()
		return v.segments[v.floor(end-1)].DoubtedEpoch(c.Position, end)
	}
	if err != nil || b.Last != end-1 || b.Epoch == kafka.NoLeaderEpoch {
		return kafka.NoLeaderEpoch, false
	}
	return b.Epoch, true
}

// EpochOfBatchFrom is like EpochOfBatchBefore, for the batch that begins at an offset.
func (l *Log) EpochOfBatchFrom(first kafka.Offset) (epoch kafka.LeaderEpoch, ok bool) {
	b, err := l.batchWith(first)
	return b.Epoch, err == nil && b.Base == first
}

// batchWith returns the first batch that a read from an offset gets.
func (l *Log) batchWith(offset kafka.Offset) (segment.BatchPlace, error) {
	s, err := l.readCurrent(readMode{by: disk.Upkeep}, offset, 1, true, l.EndOffset()) // it reports its own errors
	defer s.Release()
	if s.Len() == 0 {
		return s.first, cmp.Or(err, io.EOF)
	}
	return s.first, nil
}

func (l *Log) readCurrent(how readMode, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	for {
		revision, v := l.generation.Load(), l.view.Load()
		s, err := l.read(how, v, offset, maxBytes, minOneBatch, end)
		if err != nil && logfile.IsNotExist(err) && l.view.Load() != v {
			continue // retention removed the segment in the meantime
		}
		if _, corrupt := errors.AsType[*logfile.CorruptError](err); corrupt && l.StableRevision() != revision {
			continue // a truncation can look like damage
		}
		if err != nil && err != ErrRemote {
			err = l.Health().noteRemoved(err)
			l.Health().SuspectFile(err)
			err = l.readFailed(err)
		}
		return s, err
	}
}

// StableRevision waits for a running truncation, and returns the log's revision. If two calls
// return the same, nothing was truncated between them.
func (l *Log) StableRevision() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.generation.Load()
}

func (l *Log) read(how readMode, v *view, offset kafka.Offset, maxBytes int, minOneBatch bool, end kafka.Offset) (Slice, error) {
	if offset < l.LocalStartOffset() || (offset < v.segments[0].Base && l.Tier().On()) {
		return l.readBelowLocalStart(offset)
	}
	if next := v.active().Next(); offset > next {
		return Slice{}, kerr.OffsetOutOfRange.With("Received request for offset %d for partition %s, but we only have log segments upto %d.", offset, l.partition, next)
	}
	if offset >= end {
		return Slice{}, nil
	}
	for i := v.floor(offset); i < len(v.segments); i++ {
		seg := v.segments[i]
		next, size := seg.End()
		if i+1 < len(v.segments) {
			next = v.segments[i+1].Base
		}
		if seg.Base >= end {
			break
		}
		if size == 0 && (seg.Damages() == nil || (seg.Absent() && how.skipMissing)) {
			continue
		}
		f, err := seg.File.Use()
		if err != nil {
			return Slice{}, fmt.Errorf("read %v: %w", l.partition, err)
		}
		s, ok, err := l.readSegment(how, v, seg, f, offset, maxBytes, minOneBatch, end, next, size)
		if ok && err == nil {
			return s, nil
		}
		seg.File.Release()
		if err != nil {
			return Slice{}, err
		}
		// Compaction may have removed everything at or after offset from this segment.
	}
	return Slice{}, nil
}

// readBelowLocalStart answers every read below the local start offset.
func (l *Log) readBelowLocalStart(offset kafka.Offset) (Slice, error) {
	start := l.start.Load()
	if offset >= start {
		return Slice{}, ErrRemote
	}
	return Slice{}, kerr.OffsetOutOfRange.With("Received request for offset %d for partition %s, but we only have log segments starting from offset: %d.", offset, l.partition, start)
}

// readSegment searches one segment for offset. The segment has size bytes and ends before next. ok
// is false if it doesn't contain offset.
func (l *Log) readSegment(how readMode, v *view, seg *segment.Segment, f vfs.File, offset kafka.Offset, maxBytes int, minOneBatch bool, end, next kafka.Offset, size int64) (Slice, bool, error) {
	first, ok, err := seg.Locate(f, offset, size)
	// locate passes over damage. So look at that afterwards, in case it has only just been found.
	limit, damaged := seg.Damages().Limit(max(offset, seg.Base), size)
	if damaged != nil {
		return Slice{}, false, damaged
	}
	gap := border.Span{First: max(offset, seg.Base), End: next}
	if ok {
		gap.End = first.Base
	}
	if atGap := !ok || first.Base > offset; err == nil && atGap {
		after := size
		if ok {
			after = first.Pos
		}
		err = cmp.Or(l.checkGapAt(seg, gap), seg.CheckBefore(f, how.by, offset, after))
	}
	if err != nil || !ok {
		return Slice{}, false, err
	}
	if end < next {
		if limit, err = limitBelow(seg, f, end, first, limit); err != nil {
			return Slice{}, false, err
		}
	}
	if first.Pos >= limit { // a damaged header can make a batch seem to reach end
		_, err := seg.Check(f, how.by, first.Pos, first.Pos, first.Pos+1)
		return Slice{}, false, err
	}
	if minOneBatch {
		maxBytes = max(maxBytes, first.Size)
	}
	s := Slice{by: how.by, log: l, view: v, seg: seg, f: f, pos: first.Pos, checked: first.Pos, offset: offset, first: first, FirstEntryIncomplete: maxBytes < first.Size}
	s.n = int(min(limit-first.Pos, int64(max(maxBytes, 0))))
	switch {
	case s.FirstEntryIncomplete:
	case how.browses:
		err = s.checkUpTo(s.pos + 1)
	default:
		err = s.checkUpTo(s.pos + int64(s.n))
	}
	return s, err == nil, err
}

// checkUpTo checks the slice's batches that begin before a position. It ends the slice before a
// damaged one. If that is the first, it returns the error instead.
func (s *Slice) checkUpTo(to int64) (err error) {
	s.checked, err = s.seg.Check(s.f, s.by, s.pos, s.checked, to)
	if s.checked == s.pos || logfile.UnlessCorrupt(err) != nil {
		return err
	}
	if err != nil { // the repair needn't wait for the next read
		s.log.Health().SuspectFile(err)
	}
	if s.checked < to {
		s.n = int(s.checked - s.pos)
	}
	return nil
}

// limitBelow lowers limit, so that a read from the batch first has only batches that lie entirely
// below end. If the high watermark is inside a batch, that batch isn't visible to readers.
func limitBelow(seg *segment.Segment, f vfs.File, end kafka.Offset, first segment.BatchPlace, limit int64) (int64, error) {
	stop, ok, err := seg.Locate(f, end, seg.Size())
	if c, damaged := errors.AsType[*logfile.CorruptError](err); damaged && c.File == f.Name() && c.Position > first.Pos {
		return min(limit, c.Position), nil // the search has passed only lower offsets
	}
	if ok {
		limit = min(limit, stop.Pos)
	}
	return limit, err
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
	if s.remote != nil {
		return append(dst, s.remote.Aborted...), nil
	}
	if s.seg == nil {
		return dst, nil
	}
	out, err := s.abortedTxns(dst, s.view)
	if v := l.view.Load(); logfile.IsNotExist(err) && v != s.view {
		out, err = s.abortedTxns(dst, v) // retention has removed a segment
	}
	l.Health().SuspectFile(err)
	return out, l.readFailed(err)
}

func (s *Slice) abortedTxns(dst []AbortedTxn, v *view) ([]AbortedTxn, error) {
	if err := v.awaitOffsets(s.seg); err != nil {
		return dst, err
	}
	upper, err := s.upperBound(v)
	if err != nil {
		return dst, err
	}
	if err := s.log.checkAborted(s.by, s.offset, upper); err != nil {
		return dst, err
	}
	// The slice's own segment may no longer be in the list, but its index can still be used.
	for seg, i := s.seg, v.floor(s.seg.Base); ; i++ {
		aborted, err := seg.AbortedFrom(s.offset)
		if err != nil {
			return dst, err
		}
		for _, e := range aborted {
			if e.FirstOffset < upper {
				dst = append(dst, AbortedTxn{e.ProducerID, e.FirstOffset})
			}
			if e.LastStableOffset >= upper {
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
func (s *Slice) upperBound(v *view) (kafka.Offset, error) {
	bound := v.active().Next()
	for i := v.floor(s.seg.Base); i < len(v.segments); i++ {
		if v.segments[i].Base > s.seg.Base {
			bound = v.segments[i].Base
			break
		}
	}
	return s.seg.OffsetAfter(s.f, s.pos+int64(s.n), bound)
}

// Earliest implements ListOffsets with timestamp -2.
func (l *Log) Earliest() segment.Timestamped {
	start := l.start.Load()
	epoch, _ := l.epochs.at(start)
	return segment.Timestamped{Offset: start, Timestamp: record.NoTimestamp, Epoch: epoch}
}

// Latest implements ListOffsets with timestamp -1, for a reader that may read up to end: a high
// watermark, a last stable offset or EndOffset. The result contains the latest epoch.
func (l *Log) Latest(end kafka.Offset) segment.Timestamped {
	e, _ := l.epochs.latest()
	return segment.Timestamped{Offset: end, Timestamp: record.NoTimestamp, Epoch: e.Epoch}
}

// OffsetForTimestamp returns the first record below end whose timestamp is at or after timestamp
// (ms). ok is false if there is none. It reads records, so call it only from a goroutine that may
// block on disk I/O.
func (l *Log) OffsetForTimestamp(timestamp int64, end kafka.Offset) (t segment.Timestamped, ok bool, err error) {
	for {
		v := l.view.Load()
		t, ok, err = l.offsetForTimestamp(v, timestamp, end)
		if !logfile.IsNotExist(err) || l.view.Load() == v {
			l.Health().SuspectFile(err)
			return t, ok, l.readFailed(err)
		}
	}
}

func (l *Log) offsetForTimestamp(v *view, timestamp int64, end kafka.Offset) (t segment.Timestamped, ok bool, err error) {
	start := l.start.Load()
	for i, s := range v.segments {
		if s.Base >= end {
			break
		}
		if i+1 < len(v.segments) && v.segments[i+1].Base <= start {
			continue
		}
		if s.Size() > 0 {
			largest, err := s.LargestTimestamp()
			if err == nil && largest >= timestamp {
				t, ok, err = s.FindTimestamp(timestamp, start)
			}
			if ok || err != nil {
				return t, ok && t.Offset < end, err
			}
		}
		if d := l.missing.stopsReaders(s); d != nil {
			return t, false, d.Err() // no index has its timestamps
		}
		if err := l.awaitOldGapAfter(v, i); err != nil {
			return t, false, err
		}
	}
	return segment.Timestamped{}, false, nil
}

// OffsetOfMaxTimestamp returns the first record with the largest timestamp. ok is false if there is
// none.
func (l *Log) OffsetOfMaxTimestamp() (t segment.Timestamped, ok bool, err error) {
	for {
		v := l.view.Load()
		t, ok, err = v.offsetOfMaxTimestamp(l.start.Load())
		if !logfile.IsNotExist(err) || l.view.Load() == v {
			l.Health().SuspectFile(err)
			return t, ok, l.readFailed(err)
		}
	}
}

func (v *view) offsetOfMaxTimestamp(start kafka.Offset) (t segment.Timestamped, ok bool, err error) {
	kept := v.segments[v.floor(start):]
	best, err := newestOf(kept)
	if best == nil {
		return t, false, err
	}
	if t, ok, err = best.FindNewest(start); best.Base >= start || err != nil {
		return t, ok, err
	}
	// Deleted records may have made the first segment look like the newest.
	other, err := newestOf(kept[1:])
	if other == nil {
		return t, ok, err
	}
	if later, found, err := other.FindNewest(start); err != nil || (found && (!ok || later.Timestamp > t.Timestamp)) {
		return later, found, err
	}
	return t, ok, nil
}

// newestOf returns the first of the segments with the largest timestamp, or nil if none has one.
func newestOf(segments []*segment.Segment) (best *segment.Segment, _ error) {
	largest := record.NoTimestamp
	for _, s := range segments {
		if s.Size() == 0 {
			continue
		}
		newest, err := s.MaxTimestamp()
		if err != nil {
			return nil, err
		}
		if newest > largest {
			best, largest = s, newest
		}
	}
	return best, nil
}
