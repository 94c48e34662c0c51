package storage

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// Offsets can be missing between two segments of a log that was never compacted, because a file was
// lost or deleted manually. A clean start doesn't detect this, because it reads only names, sizes
// and the end of the log. As in Kafka, a consumer then continues after the gap and silently misses
// records. To detect this, the owner calls Gaps once, in the background. gaps_missing.go has the
// way from there to a repair.
//
// Above the recovery point, where recovery reads the segments, a power failure can also cause such
// a gap: the end of one segment wasn't synced yet, but the next segment was. A replica must not
// continue after that gap, or it would never fetch the missing records. Therefore the log ends
// before the gap, and the segments after it are set aside (setAsideLocked). They are not deleted
// because the gap may also be due to a missing file, in which case they may contain the only copy
// of their records. Without a recovery point nothing shows that a gap is new, so the log continues.

// Gap is a range of offsets that a log lacks.
type Gap struct {
	First, Last kafka.Offset
	// Before and After are the names of the .log files around a gap between segments.
	Before, After string
	Kept          string // see KeepGap
}

// Gaps returns the offset ranges missing between segments. It reads the end of each segment except
// the newest. It returns nothing for a log that is or was compacted, because gaps are normal there.
// The log notes the gaps, and a segment with a damaged end becomes a suspect.
func (l *Log) Gaps() ([]Gap, error) {
	if l.cleaned.Load() >= 0 || l.config.Load().Compact {
		return nil, nil
	}
	segments := l.view.Load().segments
	var out []Gap
	for i, s := range segments[:len(segments)-1] {
		if s.Absent() {
			continue
		}
		next, err := s.LastBatchEnd()
		var c *logfile.CorruptError
		switch {
		case errors.As(err, &c) || logfile.IsNotExist(err): // a missing file was deleted in the meantime
			l.suspectFile(err)
			continue
		case err != nil:
			return out, fmt.Errorf("look for gaps in %s: %w", l.path, err)
		}
		if after := segments[i+1]; next < after.Base && l.start.Load() < after.Base {
			out = append(out, Gap{First: next, Last: after.Base - 1, Before: s.File.Path(), After: after.File.Path()})
			l.noteGaps(next, after.Base, out[len(out)-1:])
		}
	}
	return out, nil
}

// setAsideLocked removes segments after a gap or a corrupt batch from the log. It starts with the
// newest one, so a power failure can't leave another gap. Their .log files get the suffix .aside,
// which both Kafka and Highwater ignore. setAsideLocked returns the new names.
func (l *Log) setAsideLocked(segments []*segment.Segment) ([]string, error) {
	var names []string
	for i := len(segments) - 1; i >= 0; i-- {
		s := segments[i]
		name, err := l.asideName(s.Base)
		if err == nil {
			err = s.File.Rename(name)
		}
		if err == nil {
			err = l.fs.SyncDir(l.path)
		}
		if err != nil {
			return names, fmt.Errorf("set segment %d of %v aside: %w", s.Base, l.partition, err)
		}
		names = append(names, name)
		for _, suffix := range [...]string{logfile.IndexSuffix, logfile.TimeIndexSuffix, logfile.TxnIndexSuffix, logfile.SnapshotSuffix} {
			if err := l.fs.Remove(l.path + "/" + logfile.SegmentName(s.Base, suffix)); err != nil && !logfile.IsNotExist(err) {
				return names, fmt.Errorf("set segment %d of %v aside: %w", s.Base, l.partition, err)
			}
		}
		s.MarkGone()
		if err := s.File.Forget(ErrClosed); err != nil {
			return names, err
		}
	}
	l.forgetSegmentsLocked(segments, nil)
	return names, l.fs.SyncDir(l.path)
}

// asideName returns an unused file name.
func (l *Log) asideName(base kafka.Offset) (string, error) {
	for n := 1; ; n++ {
		name := l.path + "/" + logfile.SegmentName(base, logfile.LogSuffix) + logfile.AsideSuffix
		if n > 1 {
			name += fmt.Sprintf(".%d", n)
		}
		switch taken, err := exists(l.fs, name); {
		case err != nil:
			return "", err
		case !taken:
			return name, nil
		}
	}
}

func exists(fs vfs.FS, name string) (bool, error) {
	_, err := fs.Stat(name)
	if logfile.IsNotExist(err) {
		return false, nil
	}
	return err == nil, err
}
