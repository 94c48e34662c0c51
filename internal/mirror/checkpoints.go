package mirror

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Commit is a group's committed offset in one partition.
type Commit struct {
	Offset   kafka.Offset
	Epoch    int32 // the leader epoch, or -1
	Metadata string
}

// CheckpointKey names a group and a partition of the target.
type CheckpointKey struct {
	Group string
	kafka.TopicPartition
}

// Checkpoint is a group's offset on the source, and its translation.
type Checkpoint struct {
	CheckpointKey
	Upstream, Downstream kafka.Offset
	Metadata             string
	Written              time.Time // the timestamp of its record, if it was read from one
	CopyLog
}

// Checkpoints contains the latest published checkpoints.
type Checkpoints map[CheckpointKey]Checkpoint

// Progress is what a round of checkpoints does for a group in one partition.
type Progress struct {
	// Checkpoint is the one that holds, or nil. New means that it has to be published.
	Checkpoint *Checkpoint
	New        bool
	// Commit is the offset for sync.group.offsets.enabled, or nil if the group stays.
	Commit   *Commit
	Warnings []string
}

// Checkpoint translates a group's commit on the source.
//
// Syncs are compacted and thinned out, so a translation can be lower than an earlier one. The
// earlier one still holds, unless the group or the target has gone backwards.
func (l *Link) Checkpoint(published Checkpoints, g Group) (out Progress, err error) {
	target, key := l.logs[Downstream], CheckpointKey{g.Name, l.partitions[Downstream]}
	last, found := published[key]
	if !l.flow.topics.passes(l.partitions[Upstream].Topic) || !l.position.Copy.Valid || (found && !last.HasEpoch && l.position.Copy.inherits()) {
		return out, nil
	}
	p, err := l.place(Upstream, g)
	if err != nil {
		return out, err
	}
	if found && g.Here.Offset >= last.Upstream {
		earlier := &placement{read: p.read, passed: p.passed, proven: p.proven}
		if err := l.recall(earlier, last); err != nil {
			return out, err
		}
		if l.syncs.past(Downstream, earlier.to) <= p.read {
			p.to = max(p.to, earlier.to)
		}
	}
	l.warnOfOlder(p, target.End) // a text that changed with each commit would fill the log
	// Before the start of the log, consumers would reset their offset, by default to the end.
	p.to = max(p.to, target.Start)
	moved := p.passed > p.to // it reads the copy by now
	if !moved && l.mayLackUnread(p) {
		p.warn("has not read records of %s that %s may lack.", l.name(Upstream), l.flow.Target)
	}
	if moved && p.to < last.Downstream && l.flow.SyncGroupOffsets > 0 {
		p.warn("stays at offset %d of %s, although its checkpoint goes back to %d. Move it with highwater mirror switch, or it skips the records between.", p.passed, l.name(Downstream), p.to)
	}
	out.Warnings = p.warnings
	if !p.ok && !found {
		return out, nil
	}
	left, err := l.survives(last.Downstream, last.CopyLog)
	out.Checkpoint = &last
	out.New = !last.HasEpoch || p.to != last.Downstream || left < p.to || g.Here.Offset < last.Upstream
	if out.New {
		out.Checkpoint = &Checkpoint{CheckpointKey: key, Upstream: g.Here.Offset, Downstream: p.to, Metadata: g.Here.Metadata, CopyLog: CopyLog{true, target.ID, target.Epoch}}
	}
	// A commit moves only forward, unless the log has lost its place. With the epoch, consumers
	// notice a later loss by themselves.
	p.to = max(p.to, p.passed)
	if g.There == nil || g.There.Offset < p.to || (g.There.Offset > p.passed && l.mayHaveLost(*g.There, last)) {
		out.Commit = &Commit{p.to, target.Epoch, out.Checkpoint.Metadata}
	}
	return out, err
}

// startBudget is how many bytes of unread records mayLackUnread compares. It is a guess.
const startBudget = 256 << 10

// mayLackUnread reports whether the copy may lack records of the source that a group has not read.
// If the syncs can't tell, it looks for the first of them in the copy.
func (l *Link) mayLackUnread(p *placement) bool {
	unread := max(p.read, l.logs[Upstream].Start)
	if unread < l.complete(Upstream) {
		return true
	}
	end := l.doubtedEnd(Upstream, p)
	if unread >= end {
		return false
	}
	source, target := l.logs[Upstream], l.logs[Downstream]
	key := comparison{source.ID, target.ID, unread, end, target.Start, target.Compacted}
	lacks, known := l.Compared[key]
	if !known {
		lacks, known = l.Earlier[key]
	}
	if !known && l.incomparable {
		return true
	}
	if !known {
		n, unsure, err := l.lacking(Upstream, p, end, startBudget)
		if err != nil {
			l.incomparable = true
			p.warn("has unread records in %s that can't be compared with the copy: %v.", l.name(Upstream), err)
			return true
		}
		lacks = n+unsure > 0
	}
	l.Compared[key] = lacks
	return lacks
}

// Comparisons says whether a copy lacks the first unread records of groups. An abandoned group
// asks the same in each round, and the oldest records are the dearest to read.
type Comparisons map[comparison]bool

type comparison struct {
	source, target         kafka.TopicID
	unread, end, copyStart kafka.Offset
	compacted              bool
}

// mayHaveLost reports whether a commit on the target that lies beyond its leader epoch can mean a
// loss. The epoch alone doesn't show that: Sarama commits every offset with the epoch that it found
// at its start. Up to the last checkpoint, the commit may be the mirror's, whose epoch is right.
func (l *Link) mayHaveLost(c Commit, last Checkpoint) bool {
	return c.Offset <= last.Downstream || c.Offset > l.logs[Downstream].End || l.position.Copy.Complete > 0
}

// recall places a group as far as a published checkpoint still holds.
func (l *Link) recall(p *placement, c Checkpoint) (err error) {
	p.to, err = l.survives(c.Downstream, c.CopyLog)
	if !c.HasEpoch && p.to < c.Downstream {
		p.to = 0 // nothing says where the logs diverge
	}
	// A restore keeps the id and the epoch, and the position that noted it may be lost.
	l.stopAtRanges(p)
	return err
}
