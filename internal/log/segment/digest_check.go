package segment

import (
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// digestCheck is the progress of CheckDigest. It is immutable.
type digestCheck struct {
	listed uint64 // the digest that it compares with
	pos    int64
	sum    uint64    // of the batches before pos
	passed time.Time // zero until pos has reached the end
}

// These values are guesses.
const (
	// digestCheckBytes is how much one call of CheckDigest reads.
	digestCheckBytes = 16 << 20
	// recheckBytesPerSecond limits how often a segment is read again. A check of 1 GB holds for
	// three hours, and one of 1 MB for ten seconds.
	recheckBytesPerSecond = 100_000
)

// CheckDigest reports whether a closed segment has recently had its listed digest, if it has one.
// Otherwise it compares the next part if it may read, and must be called again. It returns a
// *CorruptError for another digest.
func (s *Segment) CheckDigest(f vfs.File, mayRead bool, now time.Time) (passed bool, _ error) {
	size, c := s.Size(), digestCheck{listed: s.digest.Load()}
	holdsFor := duration.Of(size, time.Second/recheckBytesPerSecond)
	switch last := s.digestCheck.Load(); {
	case c.listed == 0:
		return true, nil
	case last == nil || last.listed != c.listed:
	case last.passed.IsZero():
		c = *last
	case now.Sub(last.passed).Abs() < holdsFor:
		return true, nil
	}
	if !mayRead {
		return false, nil
	}
	return s.continueCheck(c, f, now)
}

func (s *Segment) continueCheck(c digestCheck, f vfs.File, now time.Time) (passed bool, err error) {
	size := s.Size()
	scan := ScanBatches(new(s.File.Stream(f, disk.Upkeep, size)), c.pos, size)
	defer scan.Close()
	for stop := min(c.pos+digestCheckBytes, size); c.pos < stop && err == nil; {
		var b record.Batch
		if b, _, _, err = scan.Next(); err == nil {
			c.pos, c.sum = c.pos+int64(len(b)), c.sum+b.Digest()
		}
	}
	if err == nil && c.pos == size && c.sum != c.listed {
		err = logfile.CorruptAt(s.File.Path(), -1, "its batches are not those in %s", logfile.SegmentListFile)
	}
	if err != nil {
		s.digestCheck.Store(nil)
		return false, err
	}
	if c.pos == size {
		c.passed = now
	}
	s.digestCheck.Store(&c)
	return c.pos == size, nil
}
