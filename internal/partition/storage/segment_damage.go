package storage

import (
	"cmp"
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// Damage is a range of a segment file in which no batch can be trusted.
type Damage struct {
	First, End kafka.Offset // the offsets between the intact batches around it
	From, To   int64        // positions in the file
	Segment    kafka.Offset // the segment's base offset
	File       string
	Reason     string // what is wrong with its first batch
	Absent     bool   // the range stands for missing segments; see missing.go
}

// err returns the error for a reader of the range.
func (d *Damage) err() error {
	return &logfile.CorruptError{File: d.File, Position: d.From, Reason: d.Reason, Known: true}
}

// damages are the damaged ranges of a segment, in ascending order.
type damages []Damage

// damages returns the damaged ranges that are known.
func (s *segment) damages() damages {
	if p := s.damage.Load(); p != nil {
		return *p
	}
	return nil
}

// setDamages replaces the damaged ranges.
func (s *segment) setDamages(ds damages) {
	if len(ds) == 0 {
		s.damage.Store(nil)
	} else {
		s.damage.Store(&ds)
	}
}

// absent reports whether the segment stands for missing ones.
func (s *segment) absent() bool {
	ds := s.damages()
	return len(ds) > 0 && ds[0].Absent
}

// at returns the range that contains a position, or nil.
func (ds damages) at(pos int64) *Damage {
	for i := range ds {
		if ds[i].From <= pos && pos < ds[i].To {
			return &ds[i]
		}
	}
	return nil
}

// limit returns the position at which a read from offset must end. It returns an error if the
// offset itself is damaged.
func (ds damages) limit(offset kafka.Offset, size int64) (int64, error) {
	for i := range ds {
		switch d := &ds[i]; {
		case offset < d.First:
			return min(d.From, size), nil
		case offset < d.End:
			return 0, d.err()
		}
	}
	return size, nil
}

// cut returns what remains if the segment is truncated before the intact batch at pos, so that it
// ends at the offset next. The offsets below next stay in the log even if they are damaged, because
// they may be committed. It also returns the position at which the file must end.
func (ds damages) cut(next kafka.Offset, pos int64) (damages, int64) {
	var kept damages
	for _, d := range ds {
		if d.First >= next {
			return kept, min(pos, d.From)
		}
		d.End = min(d.End, next)
		kept = append(kept, d)
	}
	return kept, pos
}

// checkAround verifies the batches around an offset that the segment seems to lack. It ends before
// the offset end. A damaged header can look like a gap, and a reader would never learn what it has
// missed.
func (s *segment) checkAround(f vfs.File, offset, end kafka.Offset, size int64) error {
	if offset < s.base || s.damages() != nil {
		return nil
	}
	from, err := s.seek(offset)
	if err != nil {
		return err
	}
	w := newWindow(f, size, nil)
	defer w.close()
	for pos, next, beyond := from, s.base, 0; pos < size && beyond < 2; {
		b, fault := w.batch(pos)
		if fault == "" && (b.first < next || b.next > end) {
			fault = fmt.Sprintf("the batch begins at offset %d, but only %d to %d are possible there", b.first, next, end-1)
		}
		if fault != "" {
			return cmp.Or(w.err, logfile.CorruptAt(s.log.Path(), pos, "%s", fault))
		}
		if pos, next = b.to, b.next; next > offset {
			beyond++
		}
	}
	return nil
}

// copyBytes copies a range of the segment's file, whatever it contains.
func (s *segment) copyBytes(out io.Writer, from, to int64) error {
	f, err := s.log.Use()
	if err != nil {
		return err
	}
	defer s.log.Release()
	w := newWindow(f, to, nil)
	defer w.close()
	for ; from < to && w.err == nil; from += chunkSize {
		if _, err := out.Write(w.read(from, chunkSize)); err != nil {
			return err
		}
	}
	return w.err
}
