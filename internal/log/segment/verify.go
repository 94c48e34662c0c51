package segment

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs"
)

// span is a range of positions that begins and ends between batches.
type span struct{ from, to int64 }

// maxVerifiedSpans bounds the memory for readers that jump around. The value is a guess.
const maxVerifiedSpans = 32

// VerifyBelow makes readers verify the batches below a position, because recovery hasn't read them.
func (s *Segment) VerifyBelow(pos int64) {
	s.checkedFrom.Store(pos)
	s.unverified.Store(pos > 0)
}

// Verify checks batches that haven't been verified since an unclean start and returns the number of
// valid bytes after from, or an error if the first batch is corrupt. Each batch is read once,
// wherever its readers begin.
func (s *Segment) Verify(f vfs.File, by disk.Reader, from, to, size int64) (int64, error) {
	end := min(to, s.checkedFrom.Load())
	if !s.unverified.Load() || from >= end {
		return to - from, nil
	}
	pos := s.skipVerified(from)
	if pos >= end {
		return to - from, nil
	}
	good, err := checkBatches(new(s.File.Stream(f, by, size)), pos, end, size)
	s.addVerified(span{from, good})
	switch {
	case err == nil:
		return to - from, nil
	case good > from && logfile.UnlessCorrupt(err) == nil:
		return good - from, nil // the next read returns the error
	}
	return 0, err
}

// checkBatches verifies the batches that begin between two positions, and further ones that it has
// read with them. It returns the end of the valid ones.
func checkBatches(f Source, from, to, size int64) (good int64, _ error) {
	scan := ScanBatches(f, from, size)
	defer scan.Close()
	for good = from; good < to || scan.hasNext(); good = scan.pos {
		b, at, ok, err := scan.Next()
		if ok {
			if bad := b.Check(); bad != nil {
				err = logfile.CorruptAt(f.Name(), at, "the batch at offset %d: %v", b.BaseOffset(), bad)
			}
		}
		if err != nil && good < to {
			return good, err
		}
		if err != nil || !ok {
			break
		}
	}
	return good, nil
}

// skipVerified returns the first position from pos on that no reader has verified.
func (s *Segment) skipVerified(pos int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, v := range s.verified {
		if v.from <= pos && pos < v.to {
			return v.to
		}
	}
	return pos
}

func (s *Segment) addVerified(n span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.verified = slices.DeleteFunc(s.verified, func(v span) bool {
		touches := v.from <= n.to && n.from <= v.to
		if touches {
			n = span{min(v.from, n.from), max(v.to, n.to)}
		}
		return touches
	})
	if len(s.verified) == maxVerifiedSpans {
		slices.SortFunc(s.verified, func(a, b span) int { return cmp.Compare(b.to-b.from, a.to-a.from) })
		s.verified = s.verified[:maxVerifiedSpans-1]
	}
	s.verified = append(s.verified, n)
	if n.from == 0 && n.to >= min(s.Size(), s.checkedFrom.Load()) {
		s.unverified.Store(false)
	}
}
