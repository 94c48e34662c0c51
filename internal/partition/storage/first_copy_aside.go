package storage

// A first copy that begins again keeps its segments aside until the new one is complete. The new
// leader's log may turn out to be damaged, and they may then have the only copy of some records.

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
)

// EarlierCopyInfix stands in the names of those segments, before the end offset of their copy.
const EarlierCopyInfix = logfile.LogSuffix + logfile.AsideSuffix + ".first-copy-to-"

// BeginFirstCopyAgain empties the log, which then begins at start. Of all attempts, the one that
// has come furthest stays aside.
func (l *Log) BeginFirstCopyAgain(start kafka.Offset, now time.Time) error {
	return l.truncate(start, func() error {
		earlier, earlierEnd, err := l.earlierCopy()
		if err != nil {
			return err
		}
		discard := l.truncateSegmentsLocked
		if l.EndOffset() > earlierEnd {
			discard = func(segments []*segment.Segment, now time.Time) error {
				if err := l.keepEarlierCopyLocked(segments, now); err != nil {
					return err
				}
				return l.removeAll(earlier)
			}
		}
		return l.restartByLocked(discard, &Prefix{Start: start, End: start}, l.Tier().On(), now)
	})
}

// keepEarlierCopyLocked is like truncateSegmentsLocked, but keeps the .log files under other names.
// The newest goes first, so that a crash leaves no gap in the log.
func (l *Log) keepEarlierCopyLocked(segments []*segment.Segment, now time.Time) error {
	suffix := fmt.Sprint(EarlierCopyInfix, l.EndOffset())
	for _, s := range slices.Backward(segments) {
		err := l.fs.Rename(s.Path(logfile.LogSuffix), s.Path(suffix))
		if err = errors.Join(logfile.UnlessNotExist(err), l.fs.SyncDir(l.path)); err != nil {
			return fmt.Errorf("set segment %d of %v aside: %w", s.Base, l.partition, err)
		}
	}
	return l.truncateSegmentsLocked(segments, now)
}

// earlierCopy returns the paths of the segments that are aside, and where they end.
func (l *Log) earlierCopy() (paths []string, end kafka.Offset, _ error) {
	entries, err := l.fs.List(l.path)
	for _, e := range entries {
		if to, ok := earlierCopyEnd(e.Name()); ok {
			paths, end = append(paths, l.path+"/"+e.Name()), max(end, to)
		}
	}
	return paths, end, err
}

// earlierCopyEnd returns where the copy ends that a file has belonged to, if it is one of them.
func earlierCopyEnd(name string) (_ kafka.Offset, ok bool) {
	_, number, found := strings.Cut(name, EarlierCopyInfix)
	end, err := strconv.ParseInt(number, 10, 64)
	return end, found && err == nil
}

func (l *Log) removeAll(paths []string) (err error) {
	for _, path := range paths {
		err = errors.Join(err, logfile.UnlessNotExist(l.fs.Remove(path)))
	}
	return err
}
