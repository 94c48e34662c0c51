package storage

// After an unclean election, a truncation can end below the log start offset. Two things must then
// change: the segments, and the start offset in the checkpoint. If the start were lowered first, a
// crash would bring deleted records back. If the segments were truncated first, the log would
// reopen empty at its old start, and the replica would never fetch the leader's records below it.
//
// So an empty file names the truncation while it runs. The segments are truncated first. A start
// that finds the file, and a log without readable records, lets the log begin where the truncation
// ends. The file can never cost a record. Its suffix is .tmp, so Kafka ignores it.

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// truncationMark is the file of a truncation to offset, of a log that began at start.
type truncationMark struct {
	offset, start kafka.Offset
	discards      bool // see Discard
}

const truncationMarkSuffix = ".truncating-from-%d.tmp"

// discardMarkSuffix makes Kafka and older releases remove the file before they append. It sorts
// before the other mark, so a start finds it first.
const discardMarkSuffix = ".discarding" + logfile.DeletedSuffix

func (m truncationMark) name() string {
	if m.discards {
		return logfile.SegmentName(m.offset, discardMarkSuffix)
	}
	return logfile.SegmentName(m.offset, fmt.Sprintf(truncationMarkSuffix, m.start))
}

func parseTruncationMark(name string) (m truncationMark, ok bool) {
	offset, suffix, _ := logfile.ParseSegmentName(name)
	m.offset, m.discards = offset, suffix == discardMarkSuffix
	_, err := fmt.Sscanf(suffix, truncationMarkSuffix, &m.start)
	return m, (err == nil || m.discards) && m.name() == name
}

// markTruncation writes the mark if a truncation to offset may end below the log start offset.
// Otherwise it returns nil. The caller holds flushing.
func (l *Log) markTruncation(offset kafka.Offset) (*truncationMark, error) {
	m := &truncationMark{offset: offset, start: l.LogStartOffset()}
	if m.start == 0 || !l.hasCheckpoints() || offset >= l.EndOffset() {
		return nil, nil
	}
	keepsBatch := offset >= m.start && l.hasBatchWithin(m.start, offset)
	if keepsBatch {
		return nil, nil
	}
	if err := l.dir.checkpoints.WriteStartOffsets(); err != nil {
		return nil, err
	}
	if l.startOnDisk.kept.Load() > 0 { // after a crash, the log must reopen at its old start
		return nil, nil
	}
	return m, m.create(l)
}

func (m truncationMark) create(l *Log) error {
	f, err := l.fs.Create(l.path + "/" + m.name())
	if err == nil {
		err = errors.Join(f.Close(), l.fs.SyncDir(l.path))
	}
	if err != nil {
		return l.fail(fmt.Errorf("truncate %v to %d: %w", l.partition, m.offset, err))
	}
	return nil
}

// Discard empties a log of which no part may stay, and lets it begin at offset. After a crash, the
// log is either unchanged or empty. The caller must not append meanwhile.
func Discard(l *Log, offset kafka.Offset, now time.Time) error {
	return l.discardBy(offset, func() error { return l.TruncateFullyAndStartAt(offset, offset, now) })
}

// TruncateAndCopyAgain is like Discard, but sets the records below to aside; see BeginCopyAgain.
// After a crash, the start discards those that aren't aside yet.
func (l *Log) TruncateAndCopyAgain(to kafka.Offset, now time.Time) error {
	start := min(to, l.LogStartOffset())
	return l.discardBy(start, func() error {
		// Damage can refuse the truncation. The later records then go aside too.
		if l.Health().checkTruncation(to) == nil {
			if err := l.TruncateTo(to, now); err != nil {
				return err
			}
		}
		return l.BeginCopyAgain(start, now)
	})
}

// discardBy calls empty under a mark, by which the next start completes it.
func (l *Log) discardBy(offset kafka.Offset, empty func() error) error {
	m := &truncationMark{offset: offset, discards: true}
	if err := l.leaveJournal(offset); err != nil {
		return err
	}
	if err := m.create(l); err != nil {
		return err
	}
	if err := empty(); err != nil {
		return l.fail(err) // the next start would also discard later appends
	}
	return l.unmarkTruncation(m)
}

// hasBatchWithin reports whether a batch is known to end in [from, end).
func (l *Log) hasBatchWithin(from, end kafka.Offset) bool {
	r := l.BatchesFrom(from)
	defer r.Close()
	b, _ := r.Next() // the truncation reports an error if it matters
	return b != nil && b.LastOffset() < end
}

// unmarkTruncation removes the mark. The checkpoints must be up to date.
func (l *Log) unmarkTruncation(m *truncationMark) error {
	err := l.fs.Remove(l.path + "/" + m.name())
	if err == nil {
		err = l.fs.SyncDir(l.path)
	}
	if err != nil {
		return l.fail(fmt.Errorf("finish the truncation of %v: %w", l.partition, err))
	}
	return nil
}

// interruptedTruncation returns where the log must begin again, if a marked truncation has left
// none of its records. end is the end of the segments, if there are any.
func (l *opening) interruptedTruncation(end kafka.Offset) (kafka.Offset, bool) {
	m := l.found.mark
	switch {
	case m == nil:
		return 0, false
	case m.discards:
		return m.offset, true
	case len(l.segments) == 0:
		return m.offset, m.offset < m.start && l.startOffset <= m.start
	}
	to := min(m.offset, end)
	return to, to < m.start && end <= m.start && max(l.startOffset, l.segments[0].Base) == m.start
}
