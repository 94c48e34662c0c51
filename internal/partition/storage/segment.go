package storage

import (
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// segment is a .log file with its indexes. Readers need a consistent pair of size and next offset,
// so both are stored in one atomic word.
type segment struct {
	owner Owner
	base  kafka.Offset // never changes
	log   *disk.File   // the .log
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

// Owner is what a segment needs from its log. Only Suspect and Blame may take a lock.
type Owner interface {
	FS() vfs.FS
	Files() *disk.Cache
	Recent() *recent
	IndexInterval() int  // index.interval.bytes
	Active() *segment    // the segment that gets the appends
	Truncations() uint64 // changes when bytes that were read may be gone

	NamesChanged()             // a file was created or removed, so the directory needs a sync
	Suspect(base kafka.Offset) // an index contradicts the batches
	Blame(err error)           // a batch has failed its check
}

// newSegment returns the segment of an existing .log, without reading it. The caller must set its
// end.
func newSegment(o Owner, base kafka.Offset, name string) *segment {
	return &segment{owner: o, base: base, log: o.Files().File(name)}
}

// found notes that the directory has the segment's file with this suffix. Call it before any other
// use.
func (s *segment) found(suffix string) {
	s.hasTxnIndex = s.hasTxnIndex || suffix == logfile.TxnIndexSuffix
	s.hadIndex = s.hadIndex || suffix == logfile.IndexSuffix
}

// HadIndex reports whether an offset index was found.
func (s *segment) HadIndex() bool { return s.hadIndex }

func packState(relativeNext, size int64) uint64 { return uint64(relativeNext)<<32 | uint64(size) }

// size returns the number of bytes that readers may see.
func (s *segment) size() int64 { return int64(uint32(s.state.Load())) }

// next returns the offset after the segment.
func (s *segment) next() kafka.Offset { return s.base + int64(s.state.Load()>>32) }

// end returns a consistent pair of next offset and size.
func (s *segment) end() (next kafka.Offset, size int64) {
	st := s.state.Load()
	return s.base + int64(st>>32), int64(uint32(st))
}

// setEnd makes a new end visible to readers.
func (s *segment) setEnd(next kafka.Offset, size int64) { s.state.Store(packState(next-s.base, size)) }

// fits reports whether an offset can belong to this segment.
func (s *segment) fits(o kafka.Offset) bool { return o >= s.base && o-s.base <= math.MaxInt32 }

// path returns the path of one of the segment's files.
func (s *segment) path(suffix string) string {
	p := s.log.Path()
	name := strings.LastIndexByte(p, '/') + 1 // there may be another suffix after .log
	return p[:name+strings.IndexByte(p[name:], '.')] + suffix
}
