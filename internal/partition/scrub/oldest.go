package scrub

// Operators free a full disk by deleting a log's oldest segments, and a repair would fill it again.
// So a follower leaves them missing while the disk is short of space. Nothing is given up: it stays
// incomplete until it has copied them, or until retention or DeleteRecords has passed them.

import (
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/vfs"
)

// keptFreePercent of the disk must remain for writes. Below it, HighwaterDiskAlmostFull fires.
const keptFreePercent = 10

// postponeOldest returns how many of the first ranges must wait for free space, and their finding.
func (a *attempt) postponeOldest(damage []segment.Damage) (count int, f repair.Finding) {
	start := a.log.LocalStartOffset()
	oldest := missingFrom(start, damage)
	if len(oldest) == 0 || !a.canDoWithoutOldest() {
		return 0, f
	}
	space := a.log.Dir().Space()
	total, free, err := space.Stat()
	needed := a.sizeOf(oldest) + space.Usage().Reserve + total/100*keptFreePercent
	if err != nil || total <= 0 || free >= needed || a.leaderLacks(start) {
		return 0, f
	}
	end := oldest[len(oldest)-1].End
	why := fmt.Sprintf("%v: copying the oldest segments back needs %d free bytes in %s, and until then this replica can't take over as the leader; if they were deleted on purpose, "+
		"kafka-delete-records.sh with offset %d deletes their records on all replicas", vfs.ErrNoSpace, needed, a.log.Dir().Path(), end)
	f = findingOf(oldest[0], why)
	f.Last = end - 1
	return len(oldest), f
}

// missingFrom returns the first ranges, as far as they are whole segments in a row from start on.
func missingFrom(start kafka.Offset, damage []segment.Damage) []segment.Damage {
	next := start
	for i, d := range damage {
		wholeSegment := d.Kind.Gone() && d.From == 0
		if !wholeSegment || d.First > next || d.End <= next {
			return damage[:i]
		}
		next = d.End
	}
	return damage
}

// canDoWithoutOldest reports whether nothing waits for the repair. A leader's readers do. So do
// compaction and local retention, which free space themselves.
func (a *attempt) canDoWithoutOldest() bool {
	follows := a.standing.Leader != kafka.NoBroker && a.standing.Leader != a.o.ID
	return follows && !a.log.Health().AwaitsRepair() && !a.log.Config().Compact && !a.log.Tier().On()
}

// leaderLacks reports whether the leader is known to lack an offset too. The usual repair then
// finds another copy, or gives the offset up.
func (a *attempt) leaderLacks(offset kafka.Offset) bool {
	answer := a.others.Fetch(a.standing.Leader, offset)
	return errors.Is(answer.Err, kerr.CorruptMessage) || errors.Is(answer.Err, kerr.OffsetOutOfRange)
}

// sizeOf returns the bytes of a log's missing first segments. Where the list of segments doesn't
// have them, it assumes records like those in the rest of the log.
func (a *attempt) sizeOf(oldest []segment.Damage) (size int64) {
	remaining := a.log.EndOffset() - oldest[len(oldest)-1].End
	perOffset := a.log.Size() / max(remaining, 1)
	for _, d := range oldest {
		if d.Size > 0 {
			size += d.Size
		} else {
			size += (d.End - max(d.First, a.log.LocalStartOffset())) * perOffset
		}
	}
	return size
}
