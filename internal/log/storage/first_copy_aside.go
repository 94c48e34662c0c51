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
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/vfs"
)

// EarlierCopyInfix stands in the names of those segments, before the end offset of their attempt.
const EarlierCopyInfix = logfile.LogSuffix + logfile.AsideSuffix + ".first-copy-to-"

// earlierSegment is a segment that is aside.
type earlierSegment struct {
	name             string
	base, attemptEnd kafka.Offset
}

func parseEarlierSegment(name string) (_ earlierSegment, ok bool) {
	base, suffix, isSegmentName := logfile.ParseSegmentName(name)
	number, found := strings.CutPrefix(suffix, EarlierCopyInfix)
	end, err := strconv.ParseInt(number, 10, 64)
	return earlierSegment{name, base, end}, isSegmentName && found && err == nil
}

func (l *Log) earlierSegments() (all []earlierSegment, _ error) {
	entries, err := l.fs.List(l.path)
	for _, e := range entries {
		if s, ok := parseEarlierSegment(e.Name()); ok {
			all = append(all, s)
		}
	}
	return all, err
}

// BeginFirstCopyAgain empties the log, which then begins at start. Its segments go aside, unless an
// earlier attempt has come as far. They replace the attempts that are shorter.
func (l *Log) BeginFirstCopyAgain(start kafka.Offset, now time.Time) error {
	return l.truncate(start, func() error {
		earlier, err := l.earlierSegments()
		if err != nil {
			return err
		}
		// After a crash, an attempt may lack its first segments, which are then still in the log.
		covers := func(s earlierSegment) bool { return s.base <= l.LocalStartOffset() && s.attemptEnd >= l.EndOffset() }
		discard := l.truncateSegmentsLocked
		if !slices.ContainsFunc(earlier, covers) {
			shorter := slices.DeleteFunc(earlier, func(s earlierSegment) bool { return s.attemptEnd >= l.EndOffset() })
			discard = func(segments []*segment.Segment, now time.Time) error {
				if err := l.keepEarlierCopyLocked(segments, now); err != nil {
					return err
				}
				return l.removeEarlier(shorter)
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

// KeepEarlierCopy is for a leader that has given up offsets. If the segments that are aside may
// have some of them, they get names that nothing removes.
func (l *Log) KeepEarlierCopy(lost border.Span) error {
	if lost.Empty() || l.firstCopy.Load() == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	earlier, err := l.earlierSegments()
	if err == nil && slices.ContainsFunc(earlier, func(s earlierSegment) bool { return lost.First < s.attemptEnd }) {
		err = l.keepForGoodLocked(earlier)
	}
	switch {
	case vfs.NoSpace(err):
		return fmt.Errorf("%w: %w", errFull, err)
	case err != nil:
		return l.fail(err)
	}
	return nil
}

func (l *Log) keepForGoodLocked(earlier []earlierSegment) error {
	for _, s := range earlier {
		name, err := l.asideName(s.base)
		if err == nil {
			err = l.fs.Rename(l.path+"/"+s.name, name)
		}
		if err != nil {
			return err
		}
	}
	l.dir.note("kept an earlier copy in .aside files, because it may have records that the partition has given up", "partition", l.partition,
		"dir", l.path, "fix", "read them with highwater recover-records, and then remove them")
	return l.fs.SyncDir(l.path)
}

func (l *Log) removeEarlier(segments []earlierSegment) (err error) {
	for _, s := range segments {
		err = errors.Join(err, logfile.UnlessNotExist(l.fs.Remove(l.path+"/"+s.name)))
	}
	return err
}
