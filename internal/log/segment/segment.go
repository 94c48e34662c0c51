package segment

import (
	"cmp"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// Segment is a .log file with its indexes. Readers need a consistent pair of size and next offset,
// so both are stored in one atomic word.
type Segment struct {
	owner Owner
	Base  kafka.Offset // never changes
	File  *disk.File   // the .log
	// state contains the next offset minus base in the upper 32 bits, and the size in bytes in the
	// lower 32 bits. Both fit because a segment has at most 2^31-1 bytes and its last offset is at
	// most base + 2^31-1.
	state atomic.Uint64

	// IndexUnsynced is set if the segment is sealed and its index files aren't synced yet. The
	// checkpointed recovery point never advances past the end of such a segment, ensuring that
	// recovery rebuilds its indexes.
	IndexUnsynced atomic.Bool
	// damage is the result of the last scan, or nil if that found nothing; see damage.go.
	damage atomic.Pointer[Damages]
	// These say what the segment should hold; see Expected. listedSize is 0 if the size is right.
	digest     atomic.Uint64
	listedSize atomic.Int32
	adopted    atomic.Bool
	// txnIndexDamaged is set while the transaction index is known to be undecodable.
	txnIndexDamaged atomic.Bool
	// trustsEpochs is set once a doubt has ended, and ends all others here; see Judge.Listed.
	trustsEpochs atomic.Bool
	// newest is the largest timestamp of a closed segment, or 0 if the indexes must be asked.
	newest atomic.Int64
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

	loading sync.Mutex // lets one reader at a time load idx; taken before mu

	// mu guards idx and its content. Only the locks of the cache may be taken after it. Readers
	// don't call the disk while they hold it; see lookup.go.
	mu sync.Mutex
	// idx is loaded on first use and nil until then.
	idx     *indexes
	headers headerIndex
	// gone is set if the files have the suffix .deleted, so idx can no longer be loaded.
	gone bool
	// changes counts the events after which a read of the index files may be outdated.
	changes uint32
}

// Owner is what a segment needs from its log. Only ExpectedEpoch, Suspect and ReportCorruption may
// take a lock.
type Owner interface {
	FS() vfs.FS
	Files() disk.DirFiles
	Recent() *Recent
	Writeback() *disk.Writeback
	IndexInterval() int  // index.interval.bytes
	Active() *Segment    // the segment that gets the appends
	Truncations() uint64 // changes when bytes that were read may be gone

	IndexesHeaders() bool           // its segments get a header index
	AllowsGap(gap border.Span) bool // these offsets may be without a record
	History

	NamesChanged()              // a file was created or removed, so the directory needs a sync
	Suspect(base kafka.Offset)  // an index contradicts the batches
	ReportCorruption(err error) // a batch has failed its check
}

// New returns the segment of an existing .log, without reading it. The caller must set its end.
func New(o Owner, base kafka.Offset, name string) *Segment {
	return &Segment{owner: o, Base: base, File: o.Files().File(name)}
}

// Found notes that the directory has the segment's file with this suffix. Call it before any other
// use.
func (s *Segment) Found(suffix string) {
	s.hasTxnIndex = s.hasTxnIndex || suffix == logfile.TxnIndexSuffix
	s.headers.exists = s.headers.exists || suffix == logfile.HeaderIndexSuffix
	s.hadIndex = s.hadIndex || suffix == logfile.IndexSuffix
}

// HadIndex reports whether an offset index was found.
func (s *Segment) HadIndex() bool { return s.hadIndex }

func packState(relativeNext, size int64) uint64 { return uint64(relativeNext)<<32 | uint64(size) }

// Size returns the number of bytes that readers may see.
func (s *Segment) Size() int64 { return int64(uint32(s.state.Load())) }

// Next returns the offset after the segment.
func (s *Segment) Next() kafka.Offset { return s.Base + int64(s.state.Load()>>32) }

// End returns a consistent pair of next offset and size.
func (s *Segment) End() (next kafka.Offset, size int64) {
	st := s.state.Load()
	return s.Base + int64(st>>32), int64(uint32(st))
}

// SetEnd makes a new end visible to readers.
func (s *Segment) SetEnd(next kafka.Offset, size int64) { s.state.Store(packState(next-s.Base, size)) }

// Fits reports whether an offset can belong to this segment.
func (s *Segment) Fits(o kafka.Offset) bool { return o >= s.Base && o-s.Base <= math.MaxInt32 }

// Path returns the path of one of the segment's files.
func (s *Segment) Path(suffix string) string {
	p := s.File.Path()
	name := strings.LastIndexByte(p, '/') + 1 // there may be another suffix after .log
	return p[:name+strings.IndexByte(p[name:], '.')] + suffix
}

// Expected returns what the segment should hold, if it ends at the offset end.
func (s *Segment) Expected(end kafka.Offset) logfile.ListedSegment {
	return logfile.ListedSegment{
		Base: s.Base, End: end, Size: cmp.Or(int64(s.listedSize.Load()), s.Size()),
		Digest: s.digest.Load(), Adopted: s.adopted.Load(), MaxTimestamp: s.newest.Load(),
	}
}

// Expect sets the segment's entry in the list of segments, against which scans check it. With a
// size of 0, that is the size that it has.
func (s *Segment) Expect(e logfile.ListedSegment) {
	if e.Size == s.Size() {
		e.Size = 0
	}
	if e.Size != 0 {
		e.MaxTimestamp = 0 // of other records
	}
	s.newest.Store(max(e.MaxTimestamp, 0))
	s.listedSize.Store(int32(e.Size))
	s.digest.Store(e.Digest)
	s.adopted.Store(e.Adopted)
}

// ConfirmEnd records that the last batch of an adopted segment reaches the next segment.
func (s *Segment) ConfirmEnd() { s.adopted.Store(false) }
