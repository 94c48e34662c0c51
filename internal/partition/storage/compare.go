package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/record"
)

// Holds reports whether l contains every batch of other, which means that other can be deleted
// without losing any records. Records of other below l's start offset are ignored because a move
// doesn't copy deleted records. However, the two logs must share at least one batch unless other is
// empty. Holds reads all of l. See compare for when two batches count as the same.
func (l *Log) Holds(other *Log) (bool, error) {
	start := l.LocalStartOffset()
	c, err := l.compare(other, start, math.MaxInt64, math.MaxInt64)
	return err == nil && c.lacks == nil && (c.next > start || other.Size() == 0), err
}

// CheckAgainstCopy checks that l still has the batches of a copy that CopyFrom has made, as far as
// the two have the same history. It compares a few megabytes from the offset from on, and returns
// where the next call goes on. An error says why the copy may have records that l has lost. l must
// not be compacted between the calls.
func (l *Log) CheckAgainstCopy(copied *Log, from kafka.Offset) (next kafka.Offset, done bool, err error) {
	l.mu.Lock() // waits for a running truncation
	cuts, end := l.cuts.Load()+copied.cuts.Load(), min(l.EndOffset(), copied.EndOffset())
	if epochs := copied.Epochs(); len(epochs) > 0 {
		end = min(end, commonEnd(epochs, end, l.Epochs(), end))
	}
	l.mu.Unlock()
	from = max(from, l.LocalStartOffset())
	c, err := l.compare(copied, from, end, checkBytes)
	if l.cuts.Load()+copied.cuts.Load() != cuts || l.LocalStartOffset() > from {
		return from, false, nil // the comparison ran during a truncation or a deletion
	}
	return c.next, c.done, cmp.Or(err, c.lacks, l.Err())
}

// comparison is the result of compare.
type comparison struct {
	next kafka.Offset // the other log's batches below this offset are in both logs
	// lacks says why the batch at next is not in both logs. It is nil if none was found missing.
	lacks error
	done  bool // no batch is left to compare
}

// compare checks that l has each batch of other in [from, end), and stops after about limit bytes.
// The two batches must have the same header, which includes the checksum. The bytes in l must match
// that checksum, or else be the same as in other. So an intact log holds one with a damaged record,
// but not the other way round.
func (l *Log) compare(other *Log, from, end kafka.Offset, limit int64) (comparison, error) {
	mine, theirs := l.batchesFrom(from), other.batchesFrom(from)
	defer mine.close()
	defer theirs.close()
	c := comparison{next: from}
	for limit > 0 {
		want, err := theirs.next()
		if err != nil {
			return c, other.readFailed(err)
		}
		if c.done = want == nil || want.BaseOffset() >= end; c.done {
			break
		}
		c.lacks, err = mine.find(want, theirs)
		if err != nil || c.lacks != nil {
			return c, err
		}
		c.next, limit = want.NextOffset(), limit-int64(theirs.size)
	}
	return c, nil
}

// logBatches reads the batches of a log that end at or after an offset. It reads their headers, and
// the rest only on request.
type logBatches struct {
	log      *Log
	segments []*segment.Segment
	from     kafka.Offset

	seg  *segment.Segment // of the current batch; its file is in use by scan
	scan segment.HeaderScan
	head record.Batch // the current batch, as far as the scan has read it
	pos  int64
	size int
	buf  []byte
}

func (l *Log) batchesFrom(offset kafka.Offset) *logBatches {
	return l.batchesIn(l.view.Load(), offset)
}

func (l *Log) batchesIn(v *view, offset kafka.Offset) *logBatches {
	return &logBatches{log: l, segments: v.segments[v.floor(offset):], from: offset}
}

// next returns at least the header of the next batch, or nil at the end. It is valid until the next
// call.
func (r *logBatches) next() (record.Batch, error) {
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
			r.close()
		} else if r.head.LastOffset() >= r.from {
			return r.head, nil
		}
	}
}

func (r *logBatches) open(s *segment.Segment) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	size, pos := s.Size(), int64(0)
	if r.from > s.Base {
		first, ok, err := s.Locate(f, r.from, size)
		if err != nil {
			s.File.Release()
			return err
		}
		if pos = size; ok {
			pos = first.Pos
		}
	}
	r.seg, r.scan = s, segment.ScanHeaders(f, pos, size)
	return nil
}

// whole returns all bytes of the current batch. They are valid until the next call of a method.
func (r *logBatches) whole() (record.Batch, error) {
	if len(r.head) == r.size {
		return r.head, nil
	}
	r.buf = slices.Grow(r.buf[:0], r.size)[:r.size]
	return r.buf, r.log.readFailed(r.scan.Fill(r.buf, r.pos))
}

// find advances to the batch want, which is the current one of theirs. lacks says why it is missing
// or damaged here.
func (r *logBatches) find(want record.Batch, theirs *logBatches) (lacks, err error) {
	have, err := r.next()
	for err == nil && have != nil && have.BaseOffset() < want.BaseOffset() {
		have, err = r.next()
	}
	if err != nil {
		return err, r.log.readFailed(logfile.UnlessCorrupt(err))
	}
	n := min(theirs.size, record.HeaderSize)
	if have == nil || r.size != theirs.size || !bytes.Equal(have[:n], want[:n]) {
		return fmt.Errorf("the batch at byte %d of %s is missing or different", theirs.pos, theirs.scan.Name()), nil
	}
	if have, err = r.whole(); err != nil {
		return nil, err
	}
	damage := have.Check()
	if damage == nil {
		return nil, nil
	}
	if want, err = theirs.whole(); err != nil || bytes.Equal(have, want) {
		return nil, err
	}
	return logfile.CorruptAt(r.scan.Name(), r.pos, "%v", damage), nil
}

func (r *logBatches) close() {
	if r.seg != nil {
		r.scan.Close()
		r.seg.File.Release()
		r.seg = nil
	}
}

// Withhold closes a log that must not be used and leaves its files unchanged. Its checkpoint
// entries are preserved.
func (d *Dir) Withhold(l *Log) error {
	err := l.Close()
	d.checkpoints.keep(l)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs[l.partition] == l {
		delete(d.logs, l.partition)
		d.sorted = nil
	}
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
