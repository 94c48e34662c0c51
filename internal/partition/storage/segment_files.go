package storage

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/logfile"
)

// segmentSuffixes are the suffixes of a segment's files, with the .log first.
var segmentSuffixes = [...]string{logfile.LogSuffix, logfile.IndexSuffix, logfile.TimeIndexSuffix, logfile.TxnIndexSuffix}

// files returns the .log, and then the indexes if they are loaded.
func (s *segment) files() []*disk.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := []*disk.File{s.log}
	if x := s.idx; x != nil {
		if all = append(all, x.offsets.file, x.times.file); x.txns != nil {
			all = append(all, x.txns)
		}
	}
	return all
}

// dir returns the path of the log's directory.
func (s *segment) dir() string {
	p := s.log.Path()
	return p[:strings.LastIndexByte(p, '/')]
}

// sizeOrCreate returns the size of a file, creating the file if it doesn't exist.
func sizeOrCreate(o Owner, name string) (int64, error) {
	st, err := o.FS().Stat(name)
	if err == nil {
		return st.Size(), nil
	}
	if !logfile.IsNotExist(err) {
		return 0, err
	}
	f, err := o.FS().Create(name)
	if err != nil {
		return 0, err
	}
	o.NamesChanged()
	return 0, f.Close()
}

// writeIndexes writes the buffered index entries.
func (s *segment) writeIndexes() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.writeIndexesLocked()
}

func (s *segment) writeIndexesLocked() error {
	x := s.idx
	if x == nil { // never loaded, so unchanged
		return nil
	}
	err := x.offsets.write()
	if err == nil {
		err = x.times.write()
	}
	if err != nil {
		return fmt.Errorf("write the indexes of %s: %w", s.log.Path(), err)
	}
	return nil
}

// syncIndexes writes the buffered index entries and syncs the indexes. It also syncs indexes that
// this process hasn't used, because the previous process may have truncated them.
func (s *segment) syncIndexes() error {
	s.mu.Lock()
	err := s.openIndexesLocked()
	if err == nil {
		err = s.writeIndexesLocked()
	}
	x := s.idx
	if err != nil {
		s.mu.Unlock()
		return err
	}
	files := []*disk.File{x.offsets.file, x.times.file}
	if x.txns != nil {
		files = append(files, x.txns)
	}
	x.txnsUnsynced = false
	s.mu.Unlock()
	for _, f := range files {
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return nil
}

// syncTxnIndex syncs the transaction index if something was appended to it.
func (s *segment) syncTxnIndex() error {
	s.mu.Lock()
	var txns *disk.File
	if s.idx != nil && s.idx.txnsUnsynced {
		txns, s.idx.txnsUnsynced = s.idx.txns, false
	}
	s.mu.Unlock()
	if txns == nil {
		return nil
	}
	return txns.Sync()
}

// dirty reports whether the indexes of the active segment may have unsynced entries.
func (s *segment) dirty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.idx != nil && s.checked.Load() && s.size() > 0
}

// removal is a file scheduled for removal.
type removal struct {
	name string
	due  time.Time
	x    *disk.File // nil if it was never opened
}

// renameFiles adds the suffix .deleted to some of a segment's files. Files other than the .log may
// be missing.
func (s *segment) renameFiles(suffixes []string, due time.Time) ([]removal, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = true
	files := map[string]*disk.File{logfile.LogSuffix: s.log}
	if s.idx != nil {
		files[logfile.IndexSuffix], files[logfile.TimeIndexSuffix], files[logfile.TxnIndexSuffix] = s.idx.offsets.file, s.idx.times.file, s.idx.txns
	}
	var out []removal
	stem := s.dir() + "/" + logfile.SegmentName(s.base, "")
	for _, suffix := range suffixes {
		name := stem + suffix
		var err error
		x := files[suffix]
		if x != nil {
			err = x.Rename(name + logfile.DeletedSuffix)
		} else {
			err = s.owner.FS().Rename(name, name+logfile.DeletedSuffix)
		}
		if logfile.IsNotExist(err) && suffix != logfile.LogSuffix {
			continue
		}
		if err != nil {
			return out, err
		}
		out = append(out, removal{name + logfile.DeletedSuffix, due, x})
	}
	return out, nil
}

// isGone reports whether the files have lost their names.
func (s *segment) isGone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone
}

// markGone notes that the caller has renamed or removed the files.
func (s *segment) markGone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = true
}

// close closes the files. Later uses fail with reason.
func (s *segment) close(reason error) error {
	err := s.log.Forget(reason)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idx != nil {
		err = errors.Join(err, s.idx.close(reason))
	}
	return err
}
