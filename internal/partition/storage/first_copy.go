package storage

// Each replica compacts its log at its own time. So a new replica can copy a record from one leader,
// while the next leader has already removed that record and its tombstone or abort marker. The
// record would then stay for good. To avoid that, the first copy of a log takes all of its compacted
// part from one leader. delete.retention.ms protects only what happens after the copy has begun.

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// firstCopy describes a copy that has begun with an empty log. An empty file keeps it until the
// records up to its goal are synced.
type firstCopy struct {
	epoch kafka.LeaderEpoch // in which it began
	goal  kafka.Offset      // the leader's high watermark at that time
}

const firstCopyInfix = ".first-copy-epoch-"

func (c firstCopy) suffix() string {
	return fmt.Sprint(firstCopyInfix, c.epoch, logfile.DeletedSuffix)
}

func parseFirstCopy(name string) (_ firstCopy, ok bool) {
	goal, suffix, isSegmentName := logfile.ParseSegmentName(name)
	if !isSegmentName || !strings.HasPrefix(suffix, firstCopyInfix) {
		return firstCopy{}, false
	}
	epoch, err := strconv.ParseInt(strings.TrimSuffix(suffix[len(firstCopyInfix):], logfile.DeletedSuffix), 10, 32)
	c := firstCopy{kafka.LeaderEpoch(epoch), goal}
	return c, err == nil && c.suffix() == suffix
}

// IsFirstCopyMark reports whether a file says that the log's first copy may be unfinished.
func IsFirstCopyMark(name string) bool {
	_, ok := parseFirstCopy(name)
	return ok
}

// loadFirstCopy keeps the newest mark. A power failure may have brought older ones back.
func (l *opening) loadFirstCopy(names []string) {
	for _, name := range names {
		if c, ok := parseFirstCopy(name); ok {
			l.forgetFirstCopyLocked()
			l.firstCopy.Store(&c)
		}
	}
}

// BeginFirstCopy notes that an empty log is about to copy the leader of an epoch, whose high
// watermark is ahead of it.
func (l *Log) BeginFirstCopy(epoch kafka.LeaderEpoch, highWatermark kafka.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(); err != nil || l.dir.space.Full() { // the append is refused too
		return err
	}
	l.forgetFirstCopyLocked()
	c := firstCopy{epoch, highWatermark}
	l.firstCopy.Store(&c)
	// The first sync of the records makes the name durable.
	if err := l.ensureFile(l.path + "/" + logfile.SegmentName(c.goal, c.suffix())); err != nil && !vfs.NoSpace(err) {
		return l.fail(fmt.Errorf("mark the first copy of %v: %w", l.partition, err))
	}
	return nil
}

// MixesFirstCopy reports whether batches from the leader of an epoch have a gap, while the log is
// still in a first copy that has begun in another epoch.
func (l *Log) MixesFirstCopy(epoch kafka.LeaderEpoch, v *record.Validated) bool {
	c, end := l.firstCopy.Load(), l.EndOffset()
	return c != nil && c.epoch != epoch && end < c.goal && !isDense(v.Batches, end)
}

// endFirstCopyLocked removes the mark once no power failure can take the log back below its goal.
func (l *Log) endFirstCopyLocked() {
	if c := l.firstCopy.Load(); c != nil && l.recovery.Load() >= c.goal {
		l.forgetFirstCopyLocked()
	}
}

func (l *Log) forgetFirstCopyLocked() {
	if c := l.firstCopy.Swap(nil); c != nil {
		_ = l.removeMark(c.goal, c.suffix()) // the next start removes a mark that stays
	}
}
