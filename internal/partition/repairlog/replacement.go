package repairlog

import (
	"fmt"
	"math"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/producer"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// replacement writes the segments that take the place of a sealed one.
type replacement struct {
	l   *storage.Log
	rw  *storage.Rewrite
	old *segment.Segment
	end kafka.Offset      // the base offset of the segment after old
	out []*segment.Writer // the last one gets the batches
	// limit is the size at which another segment begins. A range can span files that are gone.
	limit int64

	next kafka.Offset // after the last batch
	buf  []byte       // batches that haven't been written yet
}

// begin begins to replace the segment with this base offset.
func begin(l *storage.Log, rw *storage.Rewrite, base kafka.Offset, now time.Time) (*replacement, error) {
	found := rw.Segments(base, base+1)
	if len(found) == 0 || found[0].Base == rw.SealedEnd() {
		return nil, storage.ErrChanged
	}
	s := found[0]
	if err := checkSpace(l.Dir(), s.Size()); err != nil {
		return nil, err
	}
	w, err := rw.NewSegment(s.Base)
	if err != nil {
		return nil, err
	}
	if w.Modified, err = rw.Modified(s); logfile.IsNotExist(err) {
		w.Modified = now.UnixMilli()
	} else if err != nil {
		return nil, err
	}
	limit := max(int64(l.Config().SegmentBytes), s.Size(), s.Expected(0).Size)
	return &replacement{l: l, rw: rw, old: s, end: rw.EndOf(s), out: []*segment.Writer{w}, limit: limit, next: s.Base}, nil
}

func (m *replacement) last() *segment.Writer { return m.out[len(m.out)-1] }

func (m *replacement) add(b record.Batch) error {
	if err := b.Check(); err != nil {
		return fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err)
	}
	if b.BaseOffset() < m.next || b.LastOffset() >= m.end {
		return fmt.Errorf("the batch at offset %d is not between %d and %d", b.BaseOffset(), m.next, m.end-1)
	}
	w := m.last()
	full := w.Size()+int64(len(b)) > m.limit || !w.Segment.Fits(b.LastOffset())
	if full && w.Size() > 0 {
		if err := m.write(); err != nil {
			return err
		}
		next, err := m.rw.NewSegment(m.next)
		if err != nil {
			return err
		}
		next.Modified, m.out = w.Modified, append(m.out, next)
	}
	if err := m.last().Add(record.Filtered{Size: len(b), LastOffset: b.LastOffset(), MaxTimestamp: b.MaxTimestamp()}); err != nil {
		return err
	}
	m.next, m.buf = b.NextOffset(), append(m.buf, b...)
	if len(m.buf) < segment.ChunkSize {
		return nil
	}
	if m.l.Dir().Space().Free() < spareChunks*segment.ChunkSize {
		return fmt.Errorf("%w in %s", vfs.ErrNoSpace, m.l.Dir().Path())
	}
	return m.write()
}

// spareChunks is the free space, in chunks, at which a repair gives up. The batches of another
// replica can be larger than the ones that they replace. The value is a guess.
const spareChunks = 16

func (m *replacement) write() error {
	err := m.last().Write(m.buf)
	m.buf = m.buf[:0]
	return err
}

// replay makes the transaction indexes from the batches, which must be written. It takes ps from
// the start of the old segment to its end.
func (m *replacement) replay(ps *producer.State) error {
	for _, w := range m.out {
		w.Segment.SetEnd(min(m.end, w.Segment.Base+math.MaxInt32+1), w.Size())
		r, err := w.Segment.Replay(ps, 0, math.MaxInt64)
		if err != nil {
			return err
		}
		w.Aborted = r.Aborted
	}
	return nil
}

// finish writes and syncs the new segments.
func (m *replacement) finish() error {
	err := m.write()
	for _, w := range m.out {
		if err == nil {
			err = w.Finish()
		}
	}
	return err
}

// checkSpace returns an error unless a repair may write size bytes. A full disk would stop the
// producers of all partitions in the directory.
func checkSpace(d *storage.Dir, size int64) error {
	if size > d.Space().Free()/2 {
		return fmt.Errorf("%w: the repair needs %d free bytes in %s", vfs.ErrNoSpace, 2*size, d.Path())
	}
	return nil
}
