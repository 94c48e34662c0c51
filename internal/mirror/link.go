package mirror

import (
	"cmp"
	"fmt"
	"math"

	"github.com/highwater/highwater/internal/kafka"
)

// Link joins a partition and its copy at one moment. Checkpoints, commits on the target and a
// switch all get their offsets from Link.place, by these rules:
//
//  1. A sync counts only as far as both logs still have its topic ids and leader epochs.
//  2. A commit counts only as far as its log still has its leader epoch.
//  3. A group passes no record of the copy that the ledger doesn't account for, unless it has
//     already passed it there.
//  4. On the way back, it passes no record of the source that the copy may have lacked.
//  5. If an earlier place doesn't help, a warning names the group and the partition.
type Link struct {
	flow       *Flow
	partitions [2]kafka.TopicPartition // by Side
	logs       [2]*Log
	position   Position
	syncs      partitionRuns
	// accounted is the target offset up to which the ledger holds.
	accounted kafka.Offset
	// setBack means that the position or the syncs were too far ahead, which Behind can't see.
	setBack bool
	// diverges means that the records don't confirm the position or the syncs.
	diverges bool
	// Compared has the answers that Checkpoint has used. The next round passes them as Earlier.
	Compared, Earlier Comparisons
	// incomparable means that a comparison has failed. The other groups then don't wait for one.
	incomparable bool
}

// Link compares what is saved about a source partition with the logs. It reads no records, and
// doesn't change syncs. source is nil if the cluster is lost.
func (f *Flow) Link(tp kafka.TopicPartition, p Position, syncs *Syncs, source, target *Log) (*Link, error) {
	c := f.cursor(p)
	l := &Link{flow: f, partitions: [2]kafka.TopicPartition{tp, f.RemotePartition(tp)}, logs: [2]*Log{source, target}, Compared: Comparisons{}}
	var err error
	if !p.Copy.Valid {
		c.Copy = Ledger{Epoch: -1, End: target.End, Adopted: target.End, Complete: p.Copy.Complete}
	}
	if l.accounted, err = c.Copy.holds(target); err != nil {
		return nil, err
	}
	if differ(c.Copy.ID, target.ID) || target.End < max(c.Copy.End, c.Downstream+1) {
		c.lost(l.accounted)
	}
	l.position = c.Position
	if source == nil {
		return l, nil
	}
	// The source may have lost records while the mirror didn't look.
	if gap, err := c.checkSource(source, 0); err != nil {
		return nil, err
	} else if gap != nil && gap.Cause != Deleted {
		c.cross(gap, source)
		l.position = c.Position
	}
	if err := l.addSyncs(syncs.of(tp)); err != nil {
		return nil, err
	}
	if s, ok := p.SavedSync(); ok {
		err = l.addSyncs(&partitionRuns{s.TopicID, []run{s.run()}})
	}
	return l, err
}

// AuditedLink is like Link, but first reads what the mirror hasn't audited. It may not be running.
func (f *Flow) AuditedLink(tp kafka.TopicPartition, p Position, syncs *Syncs, source, target *Log) (*Link, error) {
	// Kafka's MirrorMaker saves its positions long after its syncs.
	if h := syncs.of(tp); !p.Copy.Valid && p.Copy.Since == 0 && p.Next >= 0 && h.end(Upstream) > p.Next {
		if r := h.runs[len(h.runs)-1]; !r.HasEpoch {
			p.Last, p.Next, p.Epoch, p.Downstream, p.Run = r.last[Upstream], r.last[Upstream]+1, -1, r.last[Downstream], r.length
		}
	}
	c := f.cursor(p)
	if err := c.checkCopy(source, target); err != nil {
		return nil, err
	}
	if _, err := c.examineAll(source, target); unlessUnreadable(err) != nil {
		return nil, err
	}
	if p.Next < 0 { // the ledger is lost together with the position, or has not begun
		c.Copy.Since, c.Copy.Complete = target.End, source.End
	}
	return c.link(tp, syncs, source, target)
}

// VerifiedLink is like Link, but first looks for the last copied record on both sides. It is needed
// after a lost connection and after a loss of positions, because the position may then be from
// before a restore.
func (f *Flow) VerifiedLink(tp kafka.TopicPartition, p Position, syncs *Syncs, source, target *Log) (*Link, error) {
	c := f.cursor(p)
	d, err := c.verifyCopy(cmp.Or(source, new(Log)), target)
	if err != nil {
		return nil, err
	}
	if source == nil {
		return f.Link(tp, c.Position, syncs, nil, target)
	}
	l, err := c.link(tp, syncs, source, target)
	if err == nil {
		l.diverges = l.diverges || d != nil
	}
	return l, err
}

// Diverges reports whether VerifiedLink has corrected something. If so, it is needed again.
func (l *Link) Diverges() bool { return l.diverges }

// link sets the position back if the source has lost records, and returns its Link.
func (c *Cursor) link(tp kafka.TopicPartition, syncs *Syncs, source, target *Log) (*Link, error) {
	gap, _, err := c.verifySource(source, target, 0)
	if err != nil {
		return nil, err
	}
	setBack := gap != nil && gap.Cause == Truncated
	if setBack {
		c.cross(gap, source)
	}
	l, err := c.flow.Link(tp, c.Position, syncs, source, target)
	if err != nil {
		return nil, err
	}
	l.setBack, l.diverges = setBack, gap != nil || c.findings.Unproven
	return l, l.verifySyncs()
}

// verifySyncs drops the syncs that are ahead of the position, unless the records confirm them. A
// restore of the target sets the position back, while the syncs on the source stay.
func (l *Link) verifySyncs() error {
	end, target := l.position.Copy.End, l.logs[Downstream]
	last := min(l.accounted, target.Stable) - 1
	if last < end {
		return nil
	}
	upstream, _, _ := l.syncs.translate(Downstream, last)
	original, copied := l.logs[Upstream].scan(upstream, upstream+1), target.scan(last, last+1)
	if original.next() && copied.next() && copied.isCopyOf(original.Entry) {
		return nil
	}
	l.accounted, l.diverges, l.setBack = end, true, true
	l.syncs.truncate(math.MaxInt64, end)
	return unlessUnreadable(cmp.Or(original.err, copied.err))
}

// addSyncs applies rule 1.
func (l *Link) addSyncs(h *partitionRuns) error {
	source, ledger := l.logs[Upstream], &l.position.Copy
	if differ(h.topic, source.ID) {
		return nil
	}
	for _, r := range h.runs {
		if !r.HasEpoch {
			r.epoch = -1
			if p := l.position; p.Downstream < 0 && !ledger.Valid && !p.TopicID.IsZero() {
				r = r.before(p.Next, math.MaxInt64) // an earlier release has just crossed a gap
			}
		}
		if r.own > ledger.own() && r.first(Downstream) >= ledger.End {
			continue // it depends on notes that are not saved yet
		}
		up, upErr := source.Survives(r.last[Upstream]+1, r.epoch)
		down, downErr := l.survives(r.last[Downstream]+1, r.CopyLog)
		if err := cmp.Or(upErr, downErr); err != nil {
			return err
		}
		r = r.before(up, down)
		if r.length <= 0 || r.last[Downstream]+1 < l.syncs.end(Downstream) {
			continue
		}
		l.syncs.add(r)
		// Syncs are published before the position is saved.
		if r.CopyLog == (CopyLog{true, ledger.ID, ledger.Epoch}) && r.own <= ledger.Since {
			l.accounted = max(l.accounted, r.last[Downstream]+1)
		}
	}
	return nil
}

// survives returns how much is left of the copy before the offset in a sync or a checkpoint.
func (l *Link) survives(offset kafka.Offset, t CopyLog) (kafka.Offset, error) {
	if c := &l.position.Copy; offset <= c.StaleTo {
		offset = min(offset, c.StaleFrom)
	}
	switch target := l.logs[Downstream]; {
	case !t.HasEpoch:
		return min(offset, l.position.Copy.Adopted, l.accounted), nil
	case differ(t.CopyID, target.ID):
		return 0, nil
	default:
		return target.Survives(offset, t.CopyEpoch)
	}
}

// Group is a group in the two partitions of a link.
type Group struct {
	Name string
	// Here is its commit on the side that it leaves, and There the one on the other side, or nil.
	Here  Commit
	There *Commit
}

// placement is the result of a translation.
type placement struct {
	group string
	// read and passed are the offsets before which the group has read this side and the other.
	read, passed kafka.Offset
	// proven is like passed, but doesn't count a commit that an earlier mirror may have written.
	proven kafka.Offset
	// to is the offset on the other side. Unless ok is set, it is 0 for lack of syncs.
	to kafka.Offset
	ok bool
	// waits means that a later place is possible after the next audit.
	waits    bool
	warnings []string
}

func (p *placement) warn(format string, args ...any) {
	p.warnings = append(p.warnings, p.group+" "+fmt.Sprintf(format, args...))
}

func (l *Link) alias(side Side) string { return [2]string{l.flow.Source, l.flow.Target}[side] }

// name returns the partition of one side, with its cluster.
func (l *Link) name(side Side) string { return l.partitions[side].String() + " on " + l.alias(side) }

// newPlacement finds out how far a group has read the side that it moves to.
func (l *Link) newPlacement(to Side, g Group) (p *placement, err error) {
	p = &placement{group: g.Name}
	if g.There != nil {
		p.passed, err = l.logs[to].resumes(*g.There)
	}
	p.passed = max(p.passed, l.logs[to].Start)
	p.proven = p.passed
	if to == Downstream && g.There != nil && g.There.Epoch < 0 && p.passed <= l.position.Copy.Adopted {
		p.proven = l.logs[to].Start
	}
	return p, err
}

// place translates the offset of a group that leaves one side.
func (l *Link) place(from Side, g Group) (*placement, error) {
	p, err := l.newPlacement(1-from, g)
	if err != nil {
		return nil, err
	}
	if p.read, err = l.logs[from].resumes(g.Here); err != nil {
		return nil, err
	}
	// Without an epoch, nothing says which of two records with the same offset the group has read.
	ledger := &l.position.Copy
	if from == Upstream && g.Here.Epoch < 0 && g.Here.Offset <= ledger.ReusedTo {
		p.read = min(p.read, ledger.ReusedFrom)
	}
	if p.read < g.Here.Offset {
		p.warn("counts as being at offset %d of %s, because that log has lost records up to its commit.", p.read, l.name(from))
	}
	var known kafka.Offset
	p.to, known, p.ok = l.syncs.translate(from, p.read)
	if from == Upstream {
		l.stopAtRanges(p)
	} else if p.passed < p.to && (p.passed < ledger.Complete || (ledger.Since > 0 && known <= ledger.Since)) {
		p.to = p.passed
		p.warn("continues at offset %d of %s, because the copy may have lacked some of the records that follow.", p.to, l.name(Upstream))
	}
	return p, nil
}

// stopAtRanges applies rule 3.
func (l *Link) stopAtRanges(p *placement) {
	wanted := p.to
	p.to = min(p.to, l.accounted)
	foreign := false
	for _, r := range l.position.Copy.Ranges {
		if r.Kind == Early && max(p.read, l.position.Next) >= r.Next {
			continue
		}
		if stop := max(r.Start, p.proven); stop < min(r.End, p.to) {
			p.to, foreign = stop, r.Kind == Foreign
		}
	}
	p.waits = p.to < wanted && !foreign
	if foreign {
		p.warn("goes no further than offset %d of %s, where records follow that are not from %s.", p.to, l.name(Downstream), l.flow.Source)
	}
}

// warnOfOlder applies rule 5 to records of the copy that the source may have lost or never had.
// The warning names no offset beyond limit.
func (l *Link) warnOfOlder(p *placement, limit kafka.Offset) {
	read := p.proven
	if l.flow.SyncGroupOffsets > 0 { // our own commits pass these records too
		read = l.logs[Downstream].Start
	}
	since, last := l.position.Copy.Since, l.position.Copy.LastCopied[Upstream]
	// The source has deleted the group's place, and each copied record that could confirm it.
	if source := l.logs[Upstream]; source != nil && last.Content != 0 && p.read <= last.Offset && last.Offset < source.Start {
		since = l.position.Copy.End
	}
	if read < min(since, p.to) {
		p.warn("passes records before offset %d of %s that may not be on %s. If it needs them, reset its offset there.", min(since, limit), l.name(Downstream), l.flow.Source)
	}
}

// complete returns the offset on one side before which the other side may lack its records.
func (l *Link) complete(from Side) kafka.Offset {
	deleted := l.syncs.past(1-from, l.logs[1-from].Start)
	if from == Upstream {
		return max(deleted, l.position.Copy.Complete)
	}
	return max(deleted, l.position.Copy.Since)
}

// doubtedEnd returns the offset on one side before which the other side may have deleted records
// that a group needs, or 0. If that side starts between two syncs, complete knows only the earlier
// one.
func (l *Link) doubtedEnd(from Side, p *placement) kafka.Offset {
	start := l.logs[1-from].Start
	if _, known, _ := l.syncs.translate(1-from, start); known == start || p.to > start {
		return 0
	}
	firstKept, _ := l.syncs.next(1-from, start)
	return firstKept
}
