package disk

import (
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/vfs"
)

// Space is the state of a directory's free space.
type Space struct {
	cache      *Cache
	fs         vfs.FS
	path       string
	configured int64 // the reserve, or -1
	dir        Directory

	// full is set by any writer, but only Check clears it.
	full atomic.Bool
	// credit is the number of bytes that may be appended before the free space is measured again.
	credit        atomic.Int64
	free, reserve atomic.Int64 // as last measured
	held          atomic.Int64 // size of the reserve file; changed under mu
	refused       atomic.Int64 // appends
	resumes       atomic.Int64
	withheld      atomic.Int64
	last          atomic.Pointer[stat]

	mu     sync.Mutex // held while the reserve file changes; no other lock is taken after it
	closed bool       // the directory is unlocked, so the file belongs to another process
}

// Directory is the log directory whose space is managed.
type Directory interface {
	Err() error // why it is offline, or nil
	Count() int // of its logs
}

// NewSpace returns the space of the directory at path. A reserve of -1 is derived from the size of
// the disk.
func (c *Cache) NewSpace(fsys vfs.FS, path string, reserve int64, dir Directory) *Space {
	return &Space{cache: c, fs: c.Wrap(fsys), path: path, configured: reserve, dir: dir}
}

// Usage describes the free space of a directory. Sizes are in bytes.
type Usage struct {
	Full    bool
	Free    int64 // on the disk, when it was last measured
	Reserve int64 // with less free space, the directory becomes full
	Resume  int64 // with this much, it accepts records again
	Held    int64 // in the reserve file
	Refused int64 // number of appends refused since the directory was opened
	Resumes int64 // how often it has stopped being full
}

// Full reports whether the directory refuses producers' records because its disk lacks space.
func (s *Space) Full() bool { return s.full.Load() }

// NearlyFull is the used share of a disk, in percent, above which new replicas go elsewhere.
const NearlyFull = 80

// SetWithheld sets the free bytes that only root may use.
func (s *Space) SetWithheld(bytes int64) { s.withheld.Store(bytes) }

// UsedPercent returns the used share of the disk when it was last measured, as df counts it, or 0
// if that is unknown. It doesn't access the disk.
func (s *Space) UsedPercent() float64 {
	last := s.last.Load()
	switch {
	case s.Full():
		return 100
	case last == nil || last.err != nil || last.total <= 0:
		return 0
	}
	capacity := max(last.total-s.withheld.Load(), last.free, 1)
	return 100 * float64(capacity-last.free) / float64(capacity)
}

// SetFull sets the state. A writer calls it when the disk has refused a write.
func (s *Space) SetFull(full bool) { s.full.Store(full) }

// CountRefusal counts an append that was refused.
func (s *Space) CountRefusal() { s.refused.Add(1) }

// Stat returns the total size and the free space of the disk, in bytes.
func (s *Space) Stat() (total, free int64, err error) {
	total, free, err = s.fs.Space(s.path)
	s.last.Store(&stat{total, free, err})
	return total, free, err
}

type stat struct {
	total, free int64
	err         error
}

// LastStat returns the latest result of Stat, which Check renews. It is for reports, which must not
// hang with the disk. It calls Stat only if nothing has done so yet.
func (s *Space) LastStat() (total, free int64, err error) {
	if last := s.last.Load(); last != nil {
		return last.total, last.free, last.err
	}
	return s.Stat()
}

// Usage returns what is known about the free space. It doesn't access the disk.
func (s *Space) Usage() Usage {
	reserve := s.reserve.Load()
	return Usage{
		Full: s.full.Load(), Free: s.free.Load(), Reserve: reserve, Resume: resumeAt(reserve),
		Held: s.held.Load(), Refused: s.refused.Load(), Resumes: s.resumes.Load(),
	}
}

// reserveOf returns the reserve for a disk of total bytes. The default and resumeAt stay below 5 %
// of any disk above 256 MiB, so a machine that is merely well filled still works.
func (s *Space) reserveOf(total int64) int64 {
	if s.configured >= 0 {
		return min(s.configured, math.MaxInt64/2) // more than any disk, and sums don't overflow
	}
	return min(max(total/32, 8<<20), total/4, 1<<30)
}

// resumeAt returns the free space that ends the full state. Without the margin, the state would
// change with every deleted file.
func resumeAt(reserve int64) int64 {
	if reserve == 0 {
		return 1 << 20
	}
	return reserve + min(reserve/2, 1<<30)
}

const unknownSpace = math.MaxInt64

// Free returns the free space, or unknownSpace. Some file systems report a size of 0.
func (s *Space) Free() int64 {
	if total, free, err := s.Stat(); err == nil && total > 0 {
		return free
	}
	return unknownSpace
}

// measure returns the free space and the reserve, and makes the directory full if necessary. If the
// disk doesn't tell its size, there is no reserve, and only a failed write makes it full.
func (s *Space) measure() (free, reserve int64) {
	total, free, err := s.Stat()
	if err != nil || total <= 0 {
		s.credit.Store(math.MaxInt64)
		return unknownSpace, 0
	}
	reserve = s.reserveOf(total)
	s.free.Store(free)
	s.reserve.Store(reserve)
	if free < reserve {
		s.full.Store(true)
	}
	// Other directories may share the disk, so don't count on all of the space.
	s.credit.Store(min(max((free-reserve)/2, reserve/16), reserve/2))
	return free, reserve
}

// Spend accounts for n bytes that are about to be written, and reports whether the directory is
// full. A fast producer could use up the reserve between two calls of Check.
func (s *Space) Spend(n int) (full bool) {
	if s.configured != 0 && !s.Full() && s.credit.Add(-int64(n)) < 0 {
		s.measure()
	}
	return s.Full()
}

// CanSpare reports whether n bytes may be used for something that can wait.
func (s *Space) CanSpare(n int) bool {
	if s.configured == 0 && !s.Full() {
		return true
	}
	free, floor := s.measure()
	if s.Full() {
		floor /= 2
	}
	return free-int64(n) >= floor
}

// Check measures the free space, restores the reserve file, and ends the full state if there is
// enough space again. Call it about once a second.
func (s *Space) Check() Usage {
	if s.dir.Err() != nil {
		return s.Usage()
	}
	free, reserve := s.measure()
	want := reserveFileSize(reserve, s.dir.Count())
	if free != unknownSpace && s.restoreReserveFile(want, reserve/2, free) {
		free, reserve = s.measure()
	}
	if s.Full() && free >= resumeAt(reserve) && s.canHold(min(resumeAt(reserve)-reserve, maxProbe)) {
		s.full.Store(false)
		s.resumes.Add(1)
	}
	return s.Usage()
}

// WriteFromReserve is like f.WriteAt, but it takes only half of the reserve file, and doesn't wait.
func (s *Space) WriteFromReserve(f vfs.File, p []byte, off int64) (int, error) {
	n, err := WriteOnce(f, p, off)
	for try := 0; vfs.NoSpace(err) && s.giveUp(len(p), try, true); try++ {
		n, err = WriteOnce(f, p, off)
	}
	return n, err
}

// Deferrable returns f for writing a large file that can also be written later. A write that would
// take the reserve fails with vfs.ErrNoSpace. f should come from the FS of a Cache.
func Deferrable(f vfs.File) vfs.File {
	if x, ok := f.(*sparingFile); ok {
		if s := x.files.spaceOf(x.name); s != nil {
			return deferrable{f, s}
		}
	}
	return f
}

type deferrable struct {
	vfs.File
	space *Space
}

func (f deferrable) WriteAt(p []byte, off int64) (int, error) {
	if !f.space.CanSpare(len(p)) {
		return 0, f.space.ErrReserved()
	}
	return WriteOnce(f.File, p, off)
}

// saved is a file for records that are about to be truncated. There is no second chance to write
// it, so a small one is vital.
type saved deferrable

func (f saved) WriteAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) <= f.space.SmallTail() {
		return f.space.WriteFromReserve(f.File, p, off)
	}
	return deferrable(f).WriteAt(p, off)
}

// ForTruncatedRecords returns f for writing records that are about to be truncated.
func (s *Space) ForTruncatedRecords(f vfs.File) io.WriterAt { return saved{f, s} }

// WriteDeferrable is like f.WriteAt, but fails instead of taking the reserve.
func (s *Space) WriteDeferrable(f vfs.File, p []byte, off int64) (int, error) {
	return deferrable{f, s}.WriteAt(p, off)
}

// SmallTail returns the size up to which saved records are vital.
func (s *Space) SmallTail() int64 { return reserveFileSize(s.reserve.Load(), 0) / 4 }

// ErrReserved returns the error for a write that CanSpare has refused.
func (s *Space) ErrReserved() error {
	return fmt.Errorf("%w: the free space of %s is reserved", vfs.ErrNoSpace, s.path)
}
