package storage

// Each replica compacts its log at its own time. So a new replica can copy a record from one
// leader, while the next leader has already removed that record and its tombstone or abort marker.
// The record would then stay for good. To avoid that, the first copy of a log takes all of its
// compacted part from one leader. delete.retention.ms protects only what happens after the copy has
// begun.

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// firstCopy describes a copy that has begun with an empty log. An empty file marks it until the
// records up to its goal are synced.
type firstCopy struct {
	source kafka.BrokerID // the leader that has sent all records so far, or NoBroker after several
	goal   kafka.Offset   // the high watermark when the copy began
}

const firstCopyInfix = ".first-copy-from-"

func (c firstCopy) suffix() string {
	return fmt.Sprint(firstCopyInfix, c.source, logfile.DeletedSuffix)
}

func (c firstCopy) name() string { return logfile.SegmentName(c.goal, c.suffix()) }

func parseFirstCopy(name string) (_ firstCopy, ok bool) {
	goal, suffix, isSegmentName := logfile.ParseSegmentName(name)
	if !isSegmentName || !strings.HasPrefix(suffix, firstCopyInfix) {
		return firstCopy{}, false
	}
	source, err := strconv.ParseInt(strings.TrimSuffix(suffix[len(firstCopyInfix):], logfile.DeletedSuffix), 10, 32)
	c := firstCopy{kafka.BrokerID(source), goal}
	return c, err == nil && c.suffix() == suffix
}

// IsFirstCopyMark reports whether a file says that the log's first copy may be unfinished.
func IsFirstCopyMark(name string) bool {
	_, ok := parseFirstCopy(name)
	return ok
}

// loadFirstCopy reads the mark. After a power failure there may be several, and then any of their
// sources may have sent records.
func (l *opening) loadFirstCopy(names []string) error {
	for _, name := range names {
		c, ok := parseFirstCopy(name)
		if !ok {
			continue
		}
		if l.firstCopy.Load() == nil {
			l.firstCopy.Store(&c)
			continue
		}
		if err := errors.Join(l.removeMark(c.goal, c.suffix()), l.markFirstCopyLocked(firstCopy{kafka.NoBroker, c.goal})); err != nil {
			return err
		}
	}
	for _, name := range names {
		// Without a mark the copy never begins again, but its earlier attempt must still go.
		if s, ok := parseEarlierSegment(name); ok {
			l.firstCopy.CompareAndSwap(nil, &firstCopy{kafka.NoBroker, s.attemptEnd})
		}
	}
	return nil
}

// BeginFirstCopy notes that an empty log is about to copy a leader whose high watermark is ahead.
func (l *Log) BeginFirstCopy(leader kafka.BrokerID, highWatermark kafka.Offset) error {
	return l.markFirstCopy(firstCopy{leader, highWatermark})
}

// ContinueFirstCopy precedes an append of a leader's batches. It reports whether the log must begin
// again instead, because they have a gap below compactedBelow, and another leader has sent earlier
// ones. An operator can prevent that by removing the mark.
func (l *Log) ContinueFirstCopy(leader kafka.BrokerID, v *record.Validated, compactedBelow kafka.Offset) (beginAgain bool, _ error) {
	c, end := l.firstCopy.Load(), l.EndOffset()
	if c == nil || c.source == leader || end >= c.goal {
		return false, nil
	}
	hasGap := end < compactedBelow && !isDense(v.Batches, end)
	if !hasGap && c.source == kafka.NoBroker {
		return false, nil
	}
	marked, err := exists(l.fs, l.Path()+"/"+c.name())
	if err != nil || !marked {
		return false, err
	}
	if hasGap {
		return true, nil
	}
	return false, l.markFirstCopy(firstCopy{kafka.NoBroker, c.goal})
}

func (l *Log) markFirstCopy(c firstCopy) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil || l.dir.space.Full() { // the append is refused too
		return err
	}
	if err := l.markFirstCopyLocked(c); err != nil {
		return l.fail(err)
	}
	return nil
}

// markFirstCopyLocked replaces the mark. The next sync of the records makes that durable.
func (l *Log) markFirstCopyLocked(c firstCopy) error {
	if err := l.ensureFile(l.path + "/" + c.name()); err != nil && !vfs.NoSpace(err) {
		return fmt.Errorf("mark the first copy of %v: %w", l.partition, err)
	}
	if old := l.firstCopy.Swap(&c); old != nil && *old != c {
		return l.removeMark(old.goal, old.suffix())
	}
	return nil
}

// inheritFirstCopyLocked durably gives the mark to a log that replaces another one.
func (l *Log) inheritFirstCopyLocked(from *Log) error {
	c := from.firstCopy.Load()
	if c == nil {
		return nil
	}
	if marked, err := exists(from.fs, from.path+"/"+c.name()); err != nil || !marked {
		return err // an operator has removed it
	}
	l.firstCopy.Store(c)
	return l.writeMark(c.goal, c.suffix())
}

// endFirstCopyLocked removes the mark once no power failure can take the log back below its goal.
// The next start repeats what fails here.
func (l *Log) endFirstCopyLocked() {
	c := l.firstCopy.Load()
	if c == nil || l.recovery.Load() < c.goal {
		return
	}
	l.firstCopy.Store(nil)
	if earlier, err := l.earlierSegments(); err == nil && l.removeEarlier(earlier) == nil {
		_ = l.removeMark(c.goal, c.suffix())
	}
}
