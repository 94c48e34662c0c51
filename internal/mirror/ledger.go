package mirror

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// An offset sync says where one record is. It doesn't say that a group may pass everything before
// that place: others may have written there, and either log may have lost records. Comparing the
// whole logs would show that, but it takes hours, and retention and compaction make healthy logs
// differ too.
//
// So the mirror writes the facts down when it learns them. Each write tells it its offsets on the
// target. If they don't follow the last ones, it notes the range in between, and reads it soon
// afterwards (audit.go). The notes are part of the position, so they are saved together with it.

// Ledger accounts for the records in a copy. The mirror has copied those from Since to End from
// the present source, in order, except for those in Ranges.
type Ledger struct {
	// Valid is false in a position of Kafka's MirrorMaker, an earlier release or an operator.
	Valid bool
	ID    kafka.TopicID // of the copy
	// Epoch is the copy's leader epoch at the last audit. Later writes may have a higher one,
	// because the answer to a write doesn't say.
	Epoch int32
	// Audited is where the copy ended in Epoch, and Written the number of records copied since.
	Audited, Written int64

	Since, End kafka.Offset
	Ranges     []Range
	// Marker means that the marker of the mirror's last transaction follows End.
	Marker bool
	// Producer is the producer id of the last copied record, or -1.
	Producer int64
	// Adopted is the target offset up to which syncs and checkpoints without an epoch hold.
	Adopted kafka.Offset
	// Complete is the source offset before which the copy may lack records.
	Complete kafka.Offset
	// The source has used the offsets from ReusedFrom to ReusedTo twice.
	ReusedFrom, ReusedTo kafka.Offset
	// Syncs and checkpoints between these target offsets may be from before a restore.
	StaleFrom, StaleTo kafka.Offset
	LastCopied         [2]KnownRecord // by Side
}

// Range is a part of a copy that no group may be moved past.
type Range struct {
	Kind       RangeKind
	Start, End kafka.Offset
	// Next is the source offset at which the copy stood. For Early it is the one to reach.
	Next kafka.Offset
}

// RangeKind says what is known about a Range. The values are stored.
type RangeKind int8

// The kinds of ranges. An audit reads those from Unseen onward.
const (
	Foreign   RangeKind = iota // has records that are not in the source
	Early                      // has records that the mirror is about to copy again
	Unseen                     // lies between the mirror's writes
	Reelected                  // was written around a change of the copy's leader
	Inherited                  // was written before the ledger began
)

// rangesPerKind bounds the size of a position. Merged ranges only make groups read more.
const rangesPerKind = 4

func (l *Ledger) add(r Range) {
	if r.Start >= r.End {
		return
	}
	n := 0
	for i, old := range l.Ranges {
		if old.Kind != r.Kind {
			continue
		}
		n++
		if n == rangesPerKind {
			if r.Kind == Early {
				old.Next = max(old.Next, r.Next)
			}
			l.Ranges[i] = Range{r.Kind, min(old.Start, r.Start), max(old.End, r.End), old.Next}
			return
		}
	}
	l.Ranges = append(l.Ranges, r)
}

// expected returns the offset of the mirror's next write, if nobody else writes.
func (l *Ledger) expected() kafka.Offset {
	if l.Marker {
		return l.End + 1
	}
	return l.End
}

// own returns the offset from which the copy has nothing but the mirror's records.
func (l *Ledger) own() kafka.Offset {
	own := l.Since
	for _, r := range l.Ranges {
		own = max(own, r.End)
	}
	return own
}

// Pending reports whether a range waits for an audit.
func (l *Ledger) Pending() bool {
	return slices.ContainsFunc(l.Ranges, func(r Range) bool { return r.Kind != Foreign })
}

// inherits reports whether the copy's past still waits for its audit.
func (l *Ledger) inherits() bool {
	return slices.ContainsFunc(l.Ranges, func(r Range) bool { return r.Kind == Inherited })
}

// truncate forgets the copy from an offset onward.
func (l *Ledger) truncate(end kafka.Offset) {
	l.Since, l.End, l.Adopted, l.Marker = min(l.Since, end), end, min(l.Adopted, end), false
	l.Audited, l.Written = min(l.Audited, end), 0
	old := l.Ranges
	l.Ranges = nil
	for _, r := range old {
		r.End = min(r.End, end)
		l.add(r)
	}
}

// holds returns the offset up to which the ledger describes a log for certain.
func (l *Ledger) holds(target *Log) (kafka.Offset, error) {
	if differ(l.ID, target.ID) {
		return 0, nil
	}
	return target.Survives(l.End, l.Epoch)
}
