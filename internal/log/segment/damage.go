package segment

import (
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
)

// Damage is a range of a segment file that is not as it should be.
type Damage struct {
	First, End kafka.Offset // the offsets between the intact batches around it
	From, To   int64        // positions in the file
	Segment    kafka.Offset // the segment's base offset
	File       string
	Reason     string // what is wrong with its first batch
	Kind       Kind
	// Size and Digest describe the batches that belong there, or are 0 if that isn't known. Own is
	// the digest of those in a readable range.
	Size        int64
	Digest, Own uint64
	// MayHaveMoved is set for a segment with its listed size and another digest, if it has a gap. A
	// batch may then have a wrong offset, which no checksum covers.
	MayHaveMoved bool
	// EndInDoubt is set if the range ends with an intact batch that lies before its last offsets.
	// Either that batch has moved, or the file has lost its end. Below the border, a scan accepts
	// the batch, so only the list of segments can remember the loss.
	EndInDoubt bool
	// Doubt is one of its batches that may be intact; see Judge.Listed.
	Doubt Doubt
}

// Doubt names a batch whose leader epoch has either flipped, or has fallen out of the history. The
// zero value stands for none.
type Doubt struct {
	Offset kafka.Offset
	Digest uint64
	CRC    uint32
	Full   bool // it has a record for each of its offsets
}

// Kind is the state of a damaged range.
type Kind uint8

// The kinds of damage.
const (
	Corrupt  Kind = iota // no batch in it can be trusted
	Missing              // the file is gone or has lost its end
	Absent               // like Missing, with enough proof that the replica must not lead
	Overlaps             // its first batch is intact, but has offsets of a later segment
	Gap                  // an adopted segment ends early, which may be no fault
	Differs              // the batches of the whole segment are intact, but not as they should be
	Unlinked             // the file is gone, but still open
)

// Gone reports whether no byte of the range is left.
func (k Kind) Gone() bool { return k == Missing || k == Absent }

// Readable reports whether readers are served as if nothing were wrong. Such a range is the only
// one of its segment.
func (k Kind) Readable() bool { return k >= Gap }

// Err returns the error for a reader of the range.
func (d *Damage) Err() error {
	return &logfile.CorruptError{File: d.File, Position: d.From, Reason: d.Reason, Known: true, End: d.End}
}

// Damages are the damaged ranges of a segment, in ascending order.
type Damages []Damage

// Damages returns the known ranges that must not be read.
func (s *Segment) Damages() Damages {
	if ds := s.AllDamages(); ds != nil && !ds[0].Kind.Readable() {
		return ds
	}
	return nil
}

// AllDamages is like Damages, but includes a readable range.
func (s *Segment) AllDamages() Damages {
	if p := s.damage.Load(); p != nil {
		return *p
	}
	return nil
}

// SetDamages replaces the damaged ranges.
func (s *Segment) SetDamages(ds Damages) {
	if len(ds) == 0 {
		s.damage.Store(nil)
	} else {
		s.damage.Store(&ds)
	}
}

// Absent reports whether the segment stands for missing ones.
func (s *Segment) Absent() bool {
	ds := s.Damages()
	return len(ds) > 0 && ds[0].Kind == Absent
}

// MissingEnd returns the missing range with which the segment ends, or nil. It may stand for
// further segments, whose indexes are gone too.
func (s *Segment) MissingEnd() *Damage {
	if d := s.Damages().Last(s.Size()); d != nil && d.Kind.Gone() {
		return d
	}
	return nil
}

// EndInDoubt reports whether the segment ends with a range that has Damage.EndInDoubt set.
func (s *Segment) EndInDoubt() bool {
	d := s.Damages().Last(s.Size())
	return d != nil && d.EndInDoubt
}

// MayHaveMovedBatch reports whether a batch that is served may have a wrong offset.
func (s *Segment) MayHaveMovedBatch() bool {
	ds := s.AllDamages()
	return len(ds) > 0 && ds[0].MayHaveMoved
}

// at returns the range that contains a position, or nil.
func (ds Damages) at(pos int64) *Damage {
	for i := range ds {
		if ds[i].From <= pos && pos < ds[i].To {
			return &ds[i]
		}
	}
	return nil
}

// intactEnd returns where the next known damage from a position on begins, or the segment's size. A
// reader must stop there, because the disk may be unable to read it.
func (s *Segment) intactEnd(pos int64) int64 { return s.Damages().next(pos, s.Size()) }

// next returns the first damaged position from pos on, or limit if that is lower.
func (ds Damages) next(pos, limit int64) int64 {
	for i := range ds {
		if pos < ds[i].To {
			return min(max(ds[i].From, pos), limit)
		}
	}
	return limit
}

// Last returns the range at the end of a file of this size, or nil.
func (ds Damages) Last(size int64) *Damage {
	if n := len(ds); n > 0 && ds[n-1].To >= size {
		return &ds[n-1]
	}
	return nil
}

// Limit returns the position at which a read from offset must end. It returns an error if the
// offset itself is damaged.
func (ds Damages) Limit(offset kafka.Offset, size int64) (int64, error) {
	for i := range ds {
		switch d := &ds[i]; {
		case offset < d.First:
			return min(d.From, size), nil
		case offset < d.End:
			return 0, d.Err()
		}
	}
	return size, nil
}

// truncate returns what remains if the segment is truncated before the intact batch at pos, so that
// it ends at the offset next. The offsets below next stay in the log even if they are damaged,
// because they may be committed. It also returns the position at which the file must end.
func (ds Damages) truncate(next kafka.Offset, pos int64) (Damages, int64) {
	var kept Damages
	for _, d := range ds {
		if d.First >= next {
			return kept, min(pos, d.From)
		}
		d.End, d.Digest = min(d.End, next), 0
		kept = append(kept, d)
	}
	return kept, pos
}

// CopyBytes copies a range of the segment's file, whatever it contains.
func (s *Segment) CopyBytes(out io.Writer, from, to int64) error {
	f, err := s.File.Use()
	if err != nil {
		return err
	}
	defer s.File.Release()
	w := NewWindow(new(s.File.Stream(f, disk.Upkeep, to)), to, nil)
	defer w.Close()
	for ; from < to && w.Err == nil; from += ChunkSize {
		if _, err := out.Write(w.Bytes(from, ChunkSize)); err != nil {
			return err
		}
	}
	return w.Err
}
