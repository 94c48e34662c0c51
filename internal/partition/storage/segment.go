package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// segment is a .log file with its indexes. Readers need a consistent pair of size and next offset,
// so both are stored in one atomic word.
type segment struct {
	base kafka.Offset
	log  *file
	// state contains the next offset minus base in the upper 32 bits, and the size in bytes in the
	// lower 32 bits. Both fit because a segment has at most 2^31-1 bytes and its last offset is at
	// most base + 2^31-1.
	state atomic.Uint64

	// unverified is set if some checksums of this segment haven't been verified since an unclean
	// start, because it is at least partly below the recovery point. Readers then verify the
	// batches they return. Everything below the position verified has been checked by readers, and
	// everything starting at the position checkedFrom by recovery.
	unverified  atomic.Bool
	verified    atomic.Int64
	checkedFrom atomic.Int64
	// indexUnsynced is set if the segment is sealed and its index files aren't synced yet. The
	// checkpointed recovery point never advances past the end of such a segment, ensuring that
	// recovery rebuilds its indexes.
	indexUnsynced atomic.Bool
	// damage is the result of the last survey, or nil if that found nothing; see damage.go.
	damage atomic.Pointer[damages]
	// missing is the offset after the gap that counts as damage, or 0; see gaps_missing.go.
	missing atomic.Int64
	// recent refers to the newest batch in memory, or is 0; see recent.go.
	recent atomic.Uint64

	// hasTxnIndex reports whether the segment has a transaction index. It is guarded by mu.
	hasTxnIndex bool
	// hadIndex reports whether the directory contained an offset index when the log was opened.
	hadIndex bool
	// preallocated is set if the file is longer than size and padded with zeros up to
	// segment.bytes.
	preallocated bool
	// checked is set if idx is loaded and the file is known to end where state says, so the active
	// segment is ready for appends.
	checked atomic.Bool

	mu sync.Mutex // guards idx and its content; only the lock of Files may be taken after it
	// idx is loaded on first use and nil until then.
	idx *indexes
	// gone is set if the files have the suffix .deleted, so idx can no longer be loaded.
	gone bool
}

// indexes contains everything belonging to a segment except its .log.
type indexes struct {
	offsets entryFile
	times   entryFile

	// aborted is the content of the transaction index. txns is its file, or nil if it doesn't
	// exist.
	txns    *file
	aborted []abortedEntry
	// txnsUnsynced is set if the file has unsynced entries. Recovery trusts the entries below the
	// recovery point.
	txnsUnsynced bool

	// bytesSinceEntry is the number of bytes added since the last entry of the offset index.
	bytesSinceEntry int
	// maxTimestamp is the largest timestamp in the segment. maxTimestampOffset is the last offset
	// of the first batch with that timestamp.
	maxTimestamp       int64
	maxTimestampOffset kafka.Offset
	// firstTimestamp is the largest timestamp of the first batch, from which the segment's age is
	// computed. It is NoTimestamp if that batch has none. hasFirst is false for an empty segment.
	firstTimestamp int64
	hasFirst       bool

	lastOffsetEntry offsetEntry
	lastTimeEntry   timeEntry
	// timesUnchecked is the position from which batches may have a timestamp above maxTimestamp, if
	// the time index has lost entries. It is 0 if there is no such doubt.
	timesUnchecked int64
}

func packState(relativeNext, size int64) uint64 { return uint64(relativeNext)<<32 | uint64(size) }

func (s *segment) size() int64 { return int64(uint32(s.state.Load())) }

func (s *segment) next() kafka.Offset { return s.base + int64(s.state.Load()>>32) }

// end returns a consistent pair of next offset and size.
func (s *segment) end() (next kafka.Offset, size int64) {
	st := s.state.Load()
	return s.base + int64(st>>32), int64(uint32(st))
}

func (s *segment) setEnd(next kafka.Offset, size int64) { s.state.Store(packState(next-s.base, size)) }

// fits reports whether an offset can belong to this segment.
func (s *segment) fits(o kafka.Offset) bool { return o >= s.base && o-s.base <= math.MaxInt32 }

// path returns the path of one of the segment's files.
func (s *segment) path(suffix string) string {
	p := s.log.path()
	name := strings.LastIndexByte(p, '/') + 1 // there may be another suffix after .log
	return p[:name+strings.IndexByte(p[name:], '.')] + suffix
}

// openIndexesLocked loads idx if necessary. The caller must hold s.mu.
func (l *Log) openIndexesLocked(s *segment) error {
	if s.idx != nil {
		return nil
	}
	if s.gone {
		return fs.ErrNotExist
	}
	idx := l.newIndexes(s)
	err := l.loadIndexesLocked(s, idx)
	var c *CorruptError
	if errors.As(err, &c) || isNotExist(err) {
		// Both indexes can be rebuilt from the log.
		idx = l.newIndexes(s)
		err = l.rebuildIndexesLocked(s, idx)
	}
	if err == nil {
		s.idx = idx
	}
	return err
}

func (l *Log) newIndexes(s *segment) *indexes {
	idx := &indexes{maxTimestamp: record.NoTimestamp, maxTimestampOffset: s.base, firstTimestamp: record.NoTimestamp}
	idx.lastTimeEntry.timestamp = record.NoTimestamp
	idx.offsets = entryFile{file: l.files.file(s.path(indexSuffix)), width: offsetEntrySize}
	idx.times = entryFile{file: l.files.file(s.path(timeIndexSuffix)), width: timeEntrySize}
	return idx
}

// close closes the index files. Later uses fail with err.
func (x *indexes) close(err error) error {
	errs := []error{x.offsets.file.forget(err), x.times.file.forget(err)}
	if x.txns != nil {
		errs = append(errs, x.txns.forget(err))
	}
	return errors.Join(errs...)
}

// loadIndexesLocked finds the end of each index, and the first and the largest timestamp of the
// segment.
func (l *Log) loadIndexesLocked(s *segment, idx *indexes) error {
	size := s.size()
	err := idx.offsets.load(l, func(e []byte) bool { return decodeOffsetEntry(e).position != 0 })
	if err != nil {
		return err
	}
	if err := idx.times.load(l, func(e []byte) bool { return decodeTimeEntry(e) != timeEntry{} }); err != nil {
		return err
	}
	if n := idx.offsets.count; n > 0 {
		buf, err := idx.offsets.at(n - 1)
		if err != nil {
			return err
		}
		e := decodeOffsetEntry(buf[:])
		if int64(e.position) >= size || e.relative > math.MaxInt32 || s.base+int64(e.relative) >= s.next() {
			return corrupt(idx.offsets.file.path(), int64(n-1)*offsetEntrySize, "last entry (%d, %d) is not in the segment", s.base+int64(e.relative), e.position)
		}
		idx.lastOffsetEntry = e
	}
	if n := idx.times.count; n > 0 {
		buf, err := idx.times.at(n - 1)
		if err != nil {
			return err
		}
		e := decodeTimeEntry(buf[:])
		if e.relative > math.MaxInt32 || s.base+int64(e.relative) >= s.next() || e.timestamp < 0 {
			return corrupt(idx.times.file.path(), int64(n-1)*timeEntrySize, "last entry (%d, %d) is not in the segment", e.timestamp, s.base+int64(e.relative))
		}
		idx.lastTimeEntry = e
		idx.maxTimestamp, idx.maxTimestampOffset = e.timestamp, s.base+int64(e.relative)
	}
	if size > 0 {
		if err := l.checkIndexEndsLocked(s, idx); err != nil {
			return err
		}
		if err := l.firstTimestampLocked(s, idx); err != nil {
			return err
		}
	}
	return l.loadTxnIndexLocked(s, idx)
}

const (
	// maxUnindexed is how many bytes beyond index.interval.bytes may follow the last entry of an
	// offset index. Older versions of Kafka wrote one entry for a whole fetch. It is a guess.
	maxUnindexed = 4 << 20
	// timesWindow is how many bytes beyond index.interval.bytes are checked after the last entry of
	// a time index when it is loaded. The value is a guess.
	timesWindow = 64 << 10
)

// checkIndexEndsLocked returns a *CorruptError if an index has lost its last entries. It reads the
// batch headers from the last entry of the time index on, which is usually near the end. If it
// isn't, the rest is left to checkTimes, because fetches and appends are waiting.
func (l *Log) checkIndexEndsLocked(s *segment, idx *indexes) error {
	from, err := idx.offsetFloor(s.base, idx.maxTimestampOffset)
	if err != nil {
		return err
	}
	interval, tail := int64(l.config.Load().IndexIntervalBytes), int64(idx.lastOffsetEntry.position)
	var short error
	err = eachHeader(s, int64(from.position), func(h record.Batch, pos int64, intact func() bool) bool {
		if (h.MaxTimestamp() > idx.maxTimestamp || pos > tail+interval+maxUnindexed) && intact() {
			short = corrupt(s.log.path(), pos, "the indexes end before this batch")
		} else if pos < tail && pos > int64(from.position)+interval+timesWindow {
			idx.timesUnchecked = pos
		}
		return short == nil && idx.timesUnchecked == 0
	})
	return cmp.Or(err, short)
}

// checkTimes reads the batch headers that checkIndexEndsLocked has left, and corrects the segment's
// largest timestamp. Retention could otherwise take the segment for older than it is.
func (l *Log) checkTimes(s *segment) error {
	s.mu.Lock()
	err := l.openIndexesLocked(s)
	x, cuts := s.idx, l.cuts.Load()
	if err != nil || x.timesUnchecked == 0 {
		s.mu.Unlock()
		return err
	}
	from, largest, at := x.timesUnchecked, x.maxTimestamp, x.maxTimestampOffset
	s.mu.Unlock()
	err = eachHeader(s, from, func(h record.Batch, _ int64, intact func() bool) bool {
		if h.MaxTimestamp() > largest && intact() {
			largest, at = h.MaxTimestamp(), h.LastOffset()
		}
		return true
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || l.cuts.Load() != cuts {
		return err
	}
	if x.timesUnchecked = 0; largest > x.maxTimestamp {
		x.maxTimestamp, x.maxTimestampOffset = largest, at
	}
	return nil
}

// eachHeader calls visit with the batch headers of a segment from pos on, until it returns false or
// a header is damaged. intact reads the whole batch, and reports whether its checksum is right.
func eachHeader(s *segment, pos int64, visit func(h record.Batch, pos int64, intact func() bool) bool) error {
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	scan := s.scanIntact(f, pos, s.size())
	defer scan.close()
	var size int
	intact := func() bool {
		b := make(record.Batch, size)
		err = readFull(f, b, pos)
		return err == nil && b.Check() == nil
	}
	for more := true; more && err == nil; {
		var h record.Batch
		h, pos, size, more, err = scan.next()
		more = more && visit(h, pos, intact)
	}
	return unlessCorrupt(err)
}

func (l *Log) firstTimestampLocked(s *segment, idx *indexes) error {
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	scan := s.scanIntact(f, 0, s.size())
	defer scan.close()
	h, _, _, ok, err := scan.next()
	if err == nil && ok {
		idx.firstTimestamp, idx.hasFirst = h.MaxTimestamp(), true
	}
	return err
}

// load determines the number of entries in an existing index file. If Kafka crashes, its
// preallocated index has trailing zeros, and the index of __cluster_metadata always has them. set
// returns false for such an empty entry.
func (e *entryFile) load(l *Log, set func(entry []byte) bool) error {
	size, err := e.file.size()
	if err != nil {
		return err
	}
	if size%int64(e.width) != 0 {
		return corrupt(e.file.path(), -1, "size %d is not a multiple of %d", size, e.width)
	}
	n := int(size / int64(e.width))
	if n == 0 {
		return nil
	}
	f, err := e.file.use()
	if err != nil {
		return err
	}
	defer e.file.release()
	var buf [timeEntrySize]byte
	if err := readFull(f, buf[:e.width], int64(n-1)*int64(e.width)); err != nil {
		return err
	}
	if !set(buf[:e.width]) && (n > 1 || e.width == offsetEntrySize) {
		lo, hi := 0, n-1
		for lo < hi {
			mid := int(uint(lo+hi) >> 1)
			if err := readFull(f, buf[:e.width], int64(mid)*int64(e.width)); err != nil {
				return err
			}
			if set(buf[:e.width]) {
				lo = mid + 1
			} else {
				hi = mid
			}
		}
		n = lo
	}
	e.count, e.stored = n, n
	return nil
}

func (l *Log) loadTxnIndexLocked(s *segment, idx *indexes) error {
	if !s.hasTxnIndex {
		return nil
	}
	name := s.path(txnIndexSuffix)
	b, err := l.fs.ReadFile(name, math.MaxInt32)
	if err != nil {
		return err
	}
	if idx.aborted, err = decodeAborted(b, s.base); err != nil {
		return corrupt(name, -1, "%v", err)
	}
	idx.txns = l.files.file(name)
	return nil
}

// rebuildIndexesLocked rebuilds both indexes from the log, replacing them atomically because the
// next start may trust them. It can't rebuild the transaction index, because that requires the
// producer state. If the transaction index is corrupt, it returns an error, and the log must be
// recovered.
func (l *Log) rebuildIndexesLocked(s *segment, idx *indexes) error {
	if err := l.loadTxnIndexLocked(s, idx); err != nil {
		return err
	}
	idx.offsets.hold, idx.times.hold = true, true
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	scan := s.scanIntact(f, 0, s.size())
	defer scan.close()
	for {
		h, pos, size, ok, err := scan.next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if !s.fits(h.LastOffset()) {
			return corrupt(s.log.path(), pos, "offset %d doesn't fit a segment that begins at %d", h.LastOffset(), s.base)
		}
		if err := idx.add(s.base, pos, size, h.LastOffset(), h.MaxTimestamp(), int(l.config.Load().IndexIntervalBytes)); err != nil {
			return err
		}
	}
	if err := idx.endTimes(s.base); err != nil {
		return err
	}
	if err := idx.offsets.replace(l.fs); err != nil {
		return err
	}
	return idx.times.replace(l.fs)
}

// resetIndexFiles empties both indexes, creating their files if necessary. Old content is
// overwritten later.
func (l *Log) resetIndexFiles(idx *indexes) error {
	for _, e := range []*entryFile{&idx.offsets, &idx.times} {
		size, err := l.sizeOrCreate(e.file.path())
		if err != nil {
			return err
		}
		e.count, e.stored, e.tail, e.stale = 0, 0, nil, size > 0
	}
	return nil
}

// sizeOrCreate returns the size of a file, creating the file if it doesn't exist.
func (l *Log) sizeOrCreate(name string) (int64, error) {
	st, err := l.fs.Stat(name)
	if err == nil {
		return st.Size(), nil
	}
	if !isNotExist(err) {
		return 0, err
	}
	f, err := l.fs.Create(name)
	if err != nil {
		return 0, err
	}
	l.namesDirty.Store(true)
	return 0, f.Close()
}

func (l *Log) emptyFile(name string) error {
	f, err := l.fs.Open(name, vfs.ReadWrite)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(0), f.Close())
}

// add updates the indexes for a new batch at pos.
func (x *indexes) add(base kafka.Offset, pos int64, size int, lastOffset kafka.Offset, maxTimestamp int64, interval int) error {
	if maxTimestamp > x.maxTimestamp {
		x.maxTimestamp, x.maxTimestampOffset = maxTimestamp, lastOffset
	}
	if !x.hasFirst {
		x.hasFirst, x.firstTimestamp = true, maxTimestamp
	}
	if x.bytesSinceEntry > interval {
		e := offsetEntry{uint32(lastOffset - base), uint32(pos)}
		var buf [offsetEntrySize]byte
		if err := x.offsets.append(e.append(buf[:0])); err != nil {
			return err
		}
		x.lastOffsetEntry = e
		if err := x.addTime(base); err != nil {
			return err
		}
		x.bytesSinceEntry = 0
	}
	x.bytesSinceEntry += size
	return nil
}

// addTime adds an entry to the time index if the largest timestamp has increased since the last
// entry.
func (x *indexes) addTime(base kafka.Offset) error {
	if x.maxTimestamp <= x.lastTimeEntry.timestamp {
		return nil
	}
	e := timeEntry{x.maxTimestamp, uint32(x.maxTimestampOffset - base)}
	var buf [timeEntrySize]byte
	if err := x.times.append(e.append(buf[:0])); err != nil {
		return err
	}
	x.lastTimeEntry = e
	return nil
}

// endTimes adds the final entry to the time index when the segment rolls or closes, unless the
// segment is empty.
func (x *indexes) endTimes(base kafka.Offset) error {
	if x.maxTimestamp == record.NoTimestamp {
		return nil
	}
	return x.addTime(base)
}

// full reports whether an index is full. The time index must have space for its final entry.
func (x *indexes) full(maxBytes int32) bool {
	return int32(x.offsets.count) >= maxBytes/offsetEntrySize || int32(x.times.count) >= maxBytes/timeEntrySize-1
}

// offsetFloor returns the last entry of the offset index at or below offset. A search for offset
// can start at its position.
func (x *indexes) offsetFloor(base, offset kafka.Offset) (offsetEntry, error) {
	want := offset - base
	buf, i, err := x.offsets.find(func(e []byte) bool { return int64(decodeOffsetEntry(e).relative) <= want })
	if i < 0 || err != nil {
		return offsetEntry{}, err
	}
	return decodeOffsetEntry(buf[:]), nil
}

// positionFloor returns the position of the last indexed batch that starts at or below position, or
// 0 if there is none.
func (x *indexes) positionFloor(position int64) (int64, error) {
	buf, i, err := x.offsets.find(func(e []byte) bool { return int64(decodeOffsetEntry(e).position) <= position })
	if i < 0 || err != nil {
		return 0, err
	}
	return int64(decodeOffsetEntry(buf[:]).position), nil
}

// timeFloor returns the last entry of the time index at or below timestamp. ok is false if there is
// none.
func (x *indexes) timeFloor(timestamp int64) (e timeEntry, ok bool, err error) {
	buf, i, err := x.times.find(func(e []byte) bool { return decodeTimeEntry(e).timestamp <= timestamp })
	if i < 0 || err != nil {
		return timeEntry{}, false, err
	}
	return decodeTimeEntry(buf[:]), true, nil
}

// locate finds the first batch with a last offset at or above offset, within the first limit bytes.
// ok is false if there is no such batch.
func (l *Log) locate(s *segment, f vfs.File, offset kafka.Offset, limit int64) (header batchPlace, ok bool, err error) {
	if place, ok := l.files.recent.locate(s, offset, limit); ok {
		return place, true, nil
	}
	if s == l.view.Load().active() {
		if err := l.checkEnd(s); err != nil {
			return batchPlace{}, false, err
		}
	}
	s.mu.Lock()
	err = l.openIndexesLocked(s)
	var floor offsetEntry
	if err == nil {
		floor, err = s.idx.offsetFloor(s.base, offset)
	}
	s.mu.Unlock()
	if err != nil {
		return batchPlace{}, false, err
	}
	pos := int64(floor.position)
	if s.damages().at(pos) != nil {
		pos = 0 // the entry may have been made from damaged bytes
	}
	if pos < limit {
		header, ok, err = s.search(f, pos, s.base+int64(floor.relative), offset, limit)
		if pos == 0 || !errors.Is(err, errWrongEntry) {
			return header, ok, err
		}
	}
	// The entry is wrong, or the index is ahead of what the caller may see.
	if pos, err = l.seek(s, offset); err != nil || pos >= limit {
		return batchPlace{}, false, err
	}
	return s.search(f, pos, math.MaxInt64, offset, limit)
}

// errWrongEntry says that no batch with the offset of an index entry begins at its position.
var errWrongEntry = errors.New("the offset index has a wrong entry")

// search implements locate from a position on. indexed is the offset that the index has for it, or
// math.MaxInt64 if the position is known to be right.
func (s *segment) search(f vfs.File, from int64, indexed, offset kafka.Offset, limit int64) (batchPlace, bool, error) {
	scan := s.scanIntact(f, from, limit)
	defer scan.close()
	for next := s.base; ; {
		h, pos, size, ok, err := scan.next()
		if from > 0 && pos == from && indexed < math.MaxInt64 && (err != nil || ok && !s.matchesEntry(h, indexed)) {
			return batchPlace{}, false, errWrongEntry
		}
		if err != nil || !ok {
			return batchPlace{}, false, err
		}
		if h.LastOffset() < next || h.LastOffsetDelta() < 0 { // it would be passed over without a trace
			return batchPlace{}, false, corrupt(scan.name, pos, "the batch has the offsets %d to %d, but must reach %d", h.BaseOffset(), h.LastOffset(), next)
		}
		next = h.NextOffset()
		if h.LastOffset() >= offset {
			return batchPlace{pos: pos, size: size, base: h.BaseOffset(), last: h.LastOffset(), epoch: h.PartitionLeaderEpoch()}, true, nil
		}
	}
}

// batchPlace contains the position of a batch and the main fields of its header.
type batchPlace struct {
	pos        int64
	size       int
	base, last kafka.Offset
	epoch      kafka.LeaderEpoch
}

// largestTimestamp returns the segment's largest timestamp. If its records have no timestamps, it
// returns the modification time of the file.
func (l *Log) largestTimestamp(s *segment) (int64, error) {
	if s == l.view.Load().active() {
		// After startup, the active segment may have timestamps that are not in its index yet.
		if err := l.checkEnd(s); err != nil {
			return 0, err
		}
	}
	if err := l.checkTimes(s); err != nil {
		return 0, err
	}
	s.mu.Lock()
	err := l.openIndexesLocked(s)
	var t int64
	if err == nil {
		t = s.idx.maxTimestamp
	}
	s.mu.Unlock()
	if err != nil || t >= 0 {
		return t, err
	}
	return l.lastWritten(s)
}

// lastWritten returns the modification time of a segment's file, in ms. It serves as the timestamp
// of records that have none.
func (l *Log) lastWritten(s *segment) (int64, error) {
	st, err := l.fs.Stat(s.log.path())
	if err != nil {
		return 0, err
	}
	return st.ModTime().UnixMilli(), nil
}

// preallocate extends the file of a new segment to its maximum size. As in Kafka, this changes only
// the file size and doesn't reserve disk blocks.
func (s *segment) preallocate(f vfs.File, size int32) error {
	s.preallocated = true
	return f.Truncate(int64(size))
}

// trim truncates a preallocated file to its content. Until the file is synced, a power failure may
// restore the zeros.
func (s *segment) trim() error {
	if !s.preallocated {
		return nil
	}
	f, err := s.log.use()
	if err != nil {
		return err
	}
	defer s.log.release()
	if err := f.Truncate(s.size()); err != nil {
		return fmt.Errorf("trim %s: %w", f.Name(), err)
	}
	s.preallocated = false
	return nil
}

// syncFile syncs one file of a segment.
func (l *Log) syncFile(x *file) error {
	f, err := x.use()
	if err != nil {
		return err
	}
	defer x.release()
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", f.Name(), err)
	}
	return nil
}

// age returns the age of the segment for segment.ms, counted from its first batch. It uses the
// timestamps of the records if there are any, making a replayed log roll at the same offsets.
func (x *indexes) age(now time.Time, newest int64, created time.Time) time.Duration {
	if x.hasFirst && x.firstTimestamp >= 0 {
		return Millis(newest - x.firstTimestamp)
	}
	return now.Sub(created)
}

// positionFloor returns the position of an indexed batch at or below position, or 0. The indexes
// must be loaded.
func (s *segment) positionFloor(position int64) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idx.positionFloor(position)
}
