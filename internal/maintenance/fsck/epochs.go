package fsck

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// mayFallAt reports whether other files support that a lower leader epoch begins at an offset. A
// leader writes that if its log is newer than the metadata. Recovery accepts the same evidence.
func (p *partition) mayFallAt(offset kafka.Offset, epoch kafka.LeaderEpoch) bool {
	return !p.meta && (p.listedEpoch(offset) == epoch || slices.Contains(p.snapshots, offset))
}

// fallenEpoch adds the finding for a batch that mayFallAt accepts. raise is the batch before it, if
// that is alone in its epoch.
func (e *segmentWalk) fallenEpoch(b record.Batch, pos int64, raise *epochRaise) {
	f := e.p.findings.add(Warning, e.s.log, "batch-epoch", "does not detect this, and serves the records. Its followers may be unable to copy them.",
		"the leader epoch falls from %d to %d at offset %d, as after a restore of a log that was newer than the metadata",
		e.p.walk.epoch, b.PartitionLeaderEpoch(), b.BaseOffset()).at(pos, b.BaseOffset())
	f.Highwater = "serves the records."
	if raise != nil {
		f.at(raise.pos, raise.first).File = raise.file
		e.p.damaged = true // of two copies, one without this doubt is better
		f.Text += ". If nothing was restored, the batch before it has a wrong epoch"
		f.Highwater = "serves the records, and repairs the epoch if another replica has the right one."
	}
}
