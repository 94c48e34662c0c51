package segment

// Appends need Segment.mu, so a reader must not call the disk while it holds that lock. It notes
// what it needs, reads without the lock, and then checks that the indexes haven't changed. If they
// have, it begins again. An append is no such change, because it only adds entries.

import (
	"errors"
	"io/fs"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// indexState is what a read without the lock depends on.
type indexState struct {
	idx               *indexes
	changes           uint32
	hasTxnIndex, gone bool
}

func (s *Segment) indexState() indexState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.indexStateLocked()
}

func (s *Segment) indexStateLocked() indexState {
	return indexState{s.idx, s.changes, s.hasTxnIndex, s.gone}
}

// openIndexes loads idx if necessary. The caller must not hold s.mu.
func (s *Segment) openIndexes() error {
	if s.Loaded() {
		return nil
	}
	s.loading.Lock()
	defer s.loading.Unlock()
	for {
		before := s.indexState()
		if before.idx != nil {
			return nil
		}
		if before.gone {
			return fs.ErrNotExist
		}
		idx, err := s.readIndexes(before.hasTxnIndex)
		if current, err := s.installIndexes(before, idx, err); current {
			return err
		}
		_ = idx.close(ErrClosed) // only read
	}
}

// readIndexes reads the indexes from their files. If these are missing or wrong, it builds the
// entries from the log, in memory. It changes nothing. The result is never nil.
func (s *Segment) readIndexes(hasTxnIndex bool) (*indexes, error) {
	idx := s.newIndexes()
	err := s.loadIndexes(idx)
	if _, corrupt := errors.AsType[*logfile.CorruptError](err); corrupt || logfile.IsNotExist(err) {
		_ = idx.close(ErrClosed) // only read
		idx = s.newIndexes()
		err = s.buildIndexes(idx)
	}
	if err == nil && hasTxnIndex {
		err = s.loadTxnIndex(idx)
	}
	return idx, err
}

// installIndexes takes the results of readIndexes, unless the segment has changed since before.
func (s *Segment) installIndexes(before indexState, idx *indexes, readErr error) (current bool, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.indexStateLocked() != before {
		return false, nil
	}
	return true, s.installIndexesLocked(idx, readErr)
}

func (s *Segment) installIndexesLocked(idx *indexes, err error) error {
	if built := idx.offsets.hold; err == nil && built {
		err = idx.replaceFiles(s.owner.FS())
	}
	if err != nil {
		_ = idx.close(ErrClosed) // only read
		return err
	}
	s.idx = idx
	return nil
}

// indexKind chooses one of the two indexes.
type indexKind func(*indexes) *entryFile

func offsetIndex(x *indexes) *entryFile { return &x.offsets }
func timeIndex(x *indexes) *entryFile   { return &x.times }

// lookUp calls read with a copy of an index, without the lock. It may call it more than once.
func (s *Segment) lookUp(kind indexKind, read func(entryFile) error) error {
	if err := s.openIndexes(); err != nil {
		return err
	}
	tail := pages.Get().(*[4096]byte)
	defer pages.Put(tail)
	for {
		s.mu.Lock()
		before, index := s.indexStateLocked(), *kind(s.idx)
		index.tail = append(tail[:0], index.tail...)
		s.mu.Unlock()
		err := read(index)
		if s.indexState() == before {
			return err
		}
	}
}

// offsetFloor is entryFile.offsetFloor for a reader.
func (s *Segment) offsetFloor(offset kafka.Offset) (e logfile.OffsetEntry, err error) {
	err = s.lookUp(offsetIndex, func(index entryFile) (err error) {
		e, err = index.offsetFloor(s.Base, offset)
		return err
	})
	return e, err
}
