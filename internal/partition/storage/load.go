package storage

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// loadProducersLocked restores the producer state at offset last from the newest valid snapshot and
// the batches after it, and then writes a snapshot there. Without any snapshot it reads the whole
// log, because the files may have been removed.
func (l *Log) loadProducersLocked(last kafka.Offset, now time.Time, clean bool, r *Recovery) error {
	if err := l.dropSnapshotsLocked(func(o kafka.Offset) bool { return o > last }); err != nil {
		return err
	}
	ps, err := l.producersAtLocked(l.view.Load().segments, last, now, !clean, r)
	if err != nil {
		return err
	}
	l.producers, l.noProducers = ps, nil
	ps.replicated(l.hw.Load())
	l.publishUnstableLocked()
	return l.takeSnapshotLocked()
}

// producersAtLocked returns the producer state at offset last, based on the segments and snapshots
// up to that offset. If recall is set, it includes the batches that recallBatches finds.
func (l *Log) producersAtLocked(segments []*segment, last kafka.Offset, now time.Time, recall bool, r *Recovery) (*producers, error) {
	// Kafka drops producers that are not above the log start offset. Here the state depends on all
	// records that still exist, so each recovery has the same result. An older snapshot is useless
	// because the records between it and the first record are gone.
	low := last
	if len(segments) > 0 {
		low = segments[0].base
	}
	if err := l.dropSnapshotsLocked(func(o kafka.Offset) bool { return o < low }); err != nil {
		return nil, err
	}
	ps := newProducers(low)
	ps.snapshot = max(low, min(l.start.Load(), last))
	for {
		n, found := slices.BinarySearch(l.snapshots, last)
		if found {
			n++
		}
		if n == 0 {
			break
		}
		newest := l.snapshots[n-1]
		entries, err := l.readSnapshot(newest)
		if err == nil {
			ps = producersFrom(entries, newest)
			ps.expire(now, l.dir.producerExpiration())
			if recall {
				if err := l.recallBatches(ps, segments); err != nil {
					return nil, err
				}
			}
			break
		}
		var c *CorruptError
		if !errors.As(err, &c) && !isNotExist(err) {
			return nil, err
		}
		r.note("could not use producer snapshot; rebuilding producer state from older snapshots and the log", "error", err)
		if err := l.dropSnapshotsLocked(func(o kafka.Offset) bool { return o == newest }); err != nil {
			return nil, err
		}
	}
	from := ps.end
	records, err := l.replayProducersLocked(ps, segments, last)
	if err == nil && records < last-from && len(ps.Ongoing()) > 0 && ps.Ongoing()[0].firstOffset < from {
		// The records after the snapshot were compacted. That may have removed the marker of a
		// transaction that is open in the snapshot. The log alone has no such transaction.
		ps = newProducers(low)
		_, err = l.replayProducersLocked(ps, segments, last)
	}
	if err != nil {
		return nil, err
	}
	ps.end = max(last, ps.end)
	return ps, nil
}

// recallWindow is the number of bytes before a snapshot that recallBatches reads. After a crash a
// producer retries at most its last five requests, which by default amount to at most 5 MiB per
// producer. The value is a guess.
const recallWindow = 8 << 20

// recallBatches adds older batches to producers loaded from a snapshot. A snapshot contains only
// the last batch of each producer, but the log still has the batches before it. After a crash a
// producer retries every batch for which it received no response. Without the older batches, it
// would get OUT_OF_ORDER_SEQUENCE_NUMBER for a batch that is already in the log whenever a segment
// has rolled in between. Kafka has this problem, and some clients then write the batch twice under
// a new epoch.
func (l *Log) recallBatches(ps *producers, segments []*segment) error {
	if ps.Len() == 0 {
		return nil
	}
	recall := ps.recall()
	left := int64(recallWindow)
	for i := len(segments) - 1; i >= 0 && left > 0; i-- {
		s := segments[i]
		if s.base >= ps.end {
			continue
		}
		end := s.size()
		s.mu.Lock()
		err := l.openIndexesLocked(s)
		var pos int64
		if err == nil && s.next() > ps.end {
			var e offsetEntry
			e, err = s.idx.offsetFloor(s.base, ps.end)
			end = int64(e.position)
		}
		if err == nil && end > left {
			pos, err = s.idx.positionFloor(end - left)
		}
		s.mu.Unlock()
		if err == nil {
			err = l.eachBatch(s, pos, func(b record.Batch) (bool, error) { return recall.add(b), nil })
		}
		var bad *CorruptError
		if errors.As(err, &bad) {
			// A corrupt old batch must not take the partition offline. The batches after it are
			// sufficient.
			break
		}
		if err != nil {
			return err
		}
		recall.endSegment()
		left -= end - pos
	}
	recall.finish()
	return nil
}

// readSnapshot reads a producer snapshot.
func (l *Log) readSnapshot(offset kafka.Offset) ([]snapshotEntry, error) {
	name := l.path + "/" + segmentName(offset, snapshotSuffix)
	b, err := l.fs.ReadFile(name, maxSnapshotSize)
	if err != nil {
		return nil, err
	}
	entries, err := decodeSnapshot(b)
	if err != nil {
		return nil, corrupt(name, -1, "%v", err)
	}
	return entries, nil
}

// replayProducersLocked applies the batches from ps.end to last, and returns the number of their
// records.
func (l *Log) replayProducersLocked(ps *producers, segments []*segment, last kafka.Offset) (records int64, err error) {
	if len(segments) == 0 || ps.end >= last {
		return 0, nil
	}
	v := &view{segments}
	for _, s := range segments[v.floor(ps.end):] {
		if s.base >= last {
			break
		}
		pos, err := l.seek(s, ps.end)
		if err != nil {
			return 0, err
		}
		r, err := l.replaySegment(ps, s, pos, last)
		if err != nil {
			return 0, err
		}
		records += r.records
		ps.end = max(ps.end, min(s.next(), last))
	}
	return records, nil
}

// replayed is what replaySegment has seen.
type replayed struct {
	records int64
	aborted []abortedEntry
}

// replaySegment applies the batches of a segment between pos and the offset last. It reads only
// their headers, except for transaction markers and unexpected batches.
func (l *Log) replaySegment(ps *producers, s *segment, pos int64, last kafka.Offset) (r replayed, err error) {
	file, err := s.log.use()
	if err != nil {
		return r, err
	}
	defer s.log.release()
	from := ps.end
	scan := scanHeaders(file, pos, s.size())
	defer scan.close()
	for next := s.base; ; {
		if d := s.damages().at(scan.pos); d != nil {
			return r, d.err()
		}
		h, at, size, ok, err := scan.next()
		if ok && (h.LastOffset() < next || h.LastOffset() >= s.next()) { // no checksum covers it
			err = corrupt(file.Name(), at, "the batch begins at offset %d, but only %d to %d are possible there", h.BaseOffset(), next, s.next()-1)
		}
		if err != nil || !ok || h.BaseOffset() >= last {
			return r, err
		}
		next = h.NextOffset()
		if h.LastOffset() < from {
			continue
		}
		if r.records += int64(h.Count()); h.ProducerID() == kafka.NoProducerID && h.Magic() >= 2 { // zeros look like magic 0
			continue
		}
		// A changed header would leave a wrong producer, which no repair removes. Earlier segments
		// aren't checked for that, because nearly every batch of a compacted one is unexpected.
		if h.Control() || last <= s.next() && !ps.get(h.ProducerID()).expects(h) {
			if h, err = readChecked(file, at, size); err != nil {
				return r, err
			}
		}
		if !h.HasProducerID() {
			continue
		}
		f, err := factsOf(h, at)
		if err != nil {
			return r, corrupt(file.Name(), at, "control batch at offset %d: %v", h.BaseOffset(), err)
		}
		if e, ok := ps.apply(&f); ok {
			r.aborted = append(r.aborted, e)
		}
	}
}

// readChecked reads a batch with the right checksum. Its size may be damaged, so a large batch is
// verified before it gets memory.
func readChecked(f vfs.File, pos int64, size int) (record.Batch, error) {
	if size > chunkSize {
		w := newWindow(f, pos+int64(size), nil)
		defer w.close()
		if _, fault := w.batch(pos); fault != "" {
			return nil, cmp.Or(w.err, corrupt(f.Name(), pos, "%s", fault))
		}
	}
	b := make(record.Batch, size)
	if err := readFull(f, b, pos); err != nil {
		return nil, err
	}
	if err := b.Check(); err != nil {
		return nil, corrupt(f.Name(), pos, "batch at offset %d: %v", b.BaseOffset(), err)
	}
	return b, nil
}

// dropStraySnapshotsLocked removes snapshots above the log end offset and snapshots without a
// segment. It keeps the newest one if it is above the last segment's base offset because the last
// clean shutdown wrote it.
func (l *Log) dropStraySnapshotsLocked(segments []*segment, end kafka.Offset) error {
	if err := l.dropSnapshotsLocked(func(o kafka.Offset) bool { return o > end }); err != nil {
		return err
	}
	if len(segments) == 0 || len(l.snapshots) == 0 {
		return nil
	}
	newest := l.snapshots[len(l.snapshots)-1]
	return l.dropSnapshotsLocked(func(o kafka.Offset) bool {
		if o == newest && o > segments[len(segments)-1].base {
			return false
		}
		_, found := slices.BinarySearchFunc(segments, o, func(s *segment, o kafka.Offset) int { return cmp.Compare(s.base, o) })
		return !found
	})
}

// Recovery describes what happened when a log was opened. Notes are for the server log, in order.
type Recovery struct {
	// Recovered is the number of segments that were read and verified because the last process
	// didn't close the log.
	Recovered      int
	TruncatedTo    kafka.Offset // the new end offset, if TruncatedBytes or DroppedSegments isn't 0
	TruncatedBytes int64
	// DroppedSegments is the number of segments after a corrupt batch or a gap. Those with data
	// were set aside.
	DroppedSegments int
	Notes           []Note

	leftovers []kafka.Offset  // base offsets of segments that were recently deleted or replaced
	mark      *truncationMark // of a truncation that was interrupted, or nil
}

func (r *Recovery) note(text string, args ...any) {
	if r != nil {
		r.Notes = append(r.Notes, Note{text, args})
	}
}

// Note is a message for the operator. Text says what happened. Args are key-value pairs, as for
// log/slog.
type Note struct {
	Text string
	Args []any
}
