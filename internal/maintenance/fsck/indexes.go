package fsck

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// index compares an offset index or time index with the batches of its segment, comparing one entry
// at a time while the batches are read so that neither has to be held in memory.
type index struct {
	name    string
	present bool
	f       vfs.File
	size    int64
	width   int64
	entries int64 // number of entries that fit into the file
	next    int64 // the next entry to compare
	used    int64 // number of entries before any trailing zeros

	window [8 << 10]byte
	from   int64 // first entry in window
	have   int64

	// The previous entry.
	lastRelative  int64
	lastPosition  int64
	lastTimestamp int64

	faults int
	fault  string // the first fault
	where  int64  // position of the first fault in bytes
}

// open opens the index of a segment. An empty name or a missing file is not an error.
func (x *index) open(fsys vfs.FS, name string, width int64) error {
	*x = index{name: name, width: width, lastRelative: -1, lastPosition: -1, lastTimestamp: -1, where: -1}
	if name == "" {
		return nil
	}
	f, err := fsys.Open(name, vfs.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	x.f, x.present = f, true
	if x.size, err = f.Size(); err != nil {
		return err
	}
	x.entries = x.size / width
	x.used = x.entries
	if x.size%width != 0 {
		x.bad(x.size-x.size%width, "its size of %d bytes is not a multiple of %d", x.size, width)
	}
	return nil
}

func (x *index) close() {
	if x.f != nil {
		x.f.Close() // it was only read
		x.f = nil
	}
}

func (x *index) bad(where int64, format string, args ...any) {
	x.faults++
	if x.faults == 1 {
		x.fault, x.where = fmt.Sprintf(format, args...), where
	}
}

// entry returns the bytes of the next entry, or nil after the last entry in use.
func (x *index) entry() ([]byte, error) {
	if x.f == nil || x.next >= x.used {
		return nil, nil
	}
	b, err := x.at(x.next)
	if err != nil {
		return nil, err
	}
	for _, c := range b {
		if c != 0 {
			return b, nil
		}
	}
	if x.next == 0 && x.entries == 1 && x.width == logfile.TimeEntrySize {
		return b, nil // an entry for a first record with timestamp 0
	}
	// An entry of zeros means that the file was preallocated and that its entries end here. It must
	// only be followed by zeros.
	end := x.next
	for i := end; i < x.entries; i++ {
		if b, err = x.at(i); err != nil {
			return nil, err
		}
		for _, c := range b {
			if c != 0 {
				x.bad(i*x.width, "entry %d follows entries of zeros", i)
				x.used = end
				return nil, nil
			}
		}
	}
	x.used = end
	return nil, nil
}

func (x *index) at(i int64) ([]byte, error) {
	if i < x.from || i >= x.from+x.have {
		n := min(int64(len(x.window))/x.width, x.entries-i)
		if m, err := x.f.ReadAt(x.window[:n*x.width], i*x.width); int64(m) < n*x.width {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, fmt.Errorf("read %s: %w", x.name, err)
		}
		x.from, x.have = i, n
	}
	return x.window[(i-x.from)*x.width:][:x.width], nil
}

// offsetBatch compares an offset index with a batch of the segment.
func (x *index) offsetBatch(base, pos, last int64) error {
	for {
		b, err := x.entry()
		if b == nil || err != nil {
			return err
		}
		entry := logfile.DecodeOffsetEntry(b)
		relative, position := entry.Relative, entry.Position
		at := x.next * x.width
		switch {
		case int64(position) > pos:
			return nil // the entry belongs to a later batch
		case int64(relative) <= x.lastRelative || int64(position) <= x.lastPosition:
			x.bad(at, "entry %d (offset %d, position %d) does not follow the previous one (offset %d, position %d)", x.next, base+int64(relative), position, base+x.lastRelative, x.lastPosition)
		case int64(position) < pos:
			x.bad(at, "entry %d (offset %d, position %d) points to a position where no batch begins", x.next, base+int64(relative), position)
		case base+int64(relative) != last:
			x.bad(at, "entry %d says that the batch at %d ends with offset %d, but it ends with %d", x.next, position, base+int64(relative), last)
		}
		x.lastRelative, x.lastPosition = int64(relative), int64(position)
		x.next++
	}
}

// timeBatch compares a time index with a batch of the segment. Since about Kafka 3.7, an entry
// contains the last offset of the batch with the timestamp. Older versions stored the offset of the
// record.
func (x *index) timeBatch(base, first, last, timestamp int64) error {
	for {
		b, err := x.entry()
		if b == nil || err != nil {
			return err
		}
		entry := logfile.DecodeTimeEntry(b)
		t, relative := entry.Timestamp, entry.Relative
		at, offset := x.next*x.width, base+int64(relative)
		switch {
		case offset > last:
			return nil // the entry belongs to a later batch
		case t <= x.lastTimestamp || int64(relative) < x.lastRelative:
			x.bad(at, "entry %d (timestamp %d, offset %d) does not follow the previous one (timestamp %d, offset %d)", x.next, t, offset, x.lastTimestamp, base+x.lastRelative)
		case offset < first:
			x.bad(at, "entry %d (timestamp %d, offset %d) has an offset that is in no batch", x.next, t, offset)
		case t != timestamp:
			x.bad(at, "entry %d has timestamp %d for offset %d, whose batch has %d", x.next, t, offset, timestamp)
		}
		x.lastRelative, x.lastTimestamp = int64(relative), t
		x.next++
	}
}

// rest reports an entry that remains after the last batch.
func (x *index) rest(what string) error {
	b, err := x.entry()
	if b != nil {
		x.bad(x.next*x.width, "entry %d (of %d) is for %s that is not in the segment", x.next, x.used, what)
	}
	return err
}
