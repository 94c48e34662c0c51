package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Move is the plan of a switch.
type Move struct {
	Groups []GroupMove `json:"groups"`
	// Missing is set if the source is lost.
	Missing []Missing `json:"missing,omitempty"`
	// Risks say why the move is not safe.
	Risks []string `json:"risks,omitempty"`
	// Notes say what else the operator should know.
	Notes []string `json:"notes,omitempty"`
}

// GroupMove has the new offsets of a group.
type GroupMove struct {
	Group     string       `json:"group"`
	ReadTwice int64        `json:"readTwice"`
	Offsets   []OffsetMove `json:"offsets"`
}

// OffsetMove is a translated offset.
type OffsetMove struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Offset    kafka.Offset `json:"offset"`
	ToTopic   string       `json:"toTopic"`
	ToOffset  kafka.Offset `json:"toOffset"`
	// ReadTwice is the number of records before Offset that come again. If the source is lost, it
	// is the number of offsets after ToOffset, any of which the group may have read.
	ReadTwice int64 `json:"readTwice"`
	metadata  string
	epoch     int32
}

// Missing says from where onward the records of a lost partition may not have been copied.
type Missing struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// After is the last source offset that is known to be copied, and Saved when that was noted.
	After kafka.Offset `json:"after"`
	Saved time.Time    `json:"saved"`
	// Behind is the number of offsets that the source was known to have beyond that.
	Behind int64 `json:"behind"`
}

// Commits returns the offsets to commit on the cluster that the group moves to.
func (g GroupMove) Commits() map[kafka.TopicPartition]Commit {
	out := make(map[kafka.TopicPartition]Commit)
	for _, o := range g.Offsets {
		out[kafka.TopicPartition{Topic: o.ToTopic, Partition: o.Partition}] = Commit{o.ToOffset, o.epoch, o.metadata}
	}
	return out
}

// Step is the part of a Move for one group in one partition.
type Step struct {
	OffsetMove
	Risks, Notes []string
	// back is the number of offsets by which the step undoes what the group has read over there.
	back int64
}

// Add adds a group that moves to a cluster. A commit there that is ahead of the plan doesn't stay,
// because it may come from before a reset of the group.
func (m *Move) Add(group, cluster string, steps []Step) {
	g, back := GroupMove{Group: group}, int64(0)
	for _, s := range steps {
		g.Offsets, g.ReadTwice, back = append(g.Offsets, s.OffsetMove), g.ReadTwice+s.ReadTwice, back+s.back
		m.Risks, m.Notes = append(m.Risks, s.Risks...), append(m.Notes, s.Notes...)
	}
	if back > 0 {
		m.Notes = append(m.Notes, fmt.Sprintf("This sets %s back by %d offsets on %s. If it has been reading there, the direction may be wrong.", group, back, cluster))
	}
	m.Groups = append(m.Groups, g)
}

// copied returns the offset on one side up to which the mirror has come, or -1.
func (l *Link) copied(side Side) kafka.Offset {
	if side == Upstream {
		return max(l.syncs.end(side), l.position.Next)
	}
	return l.syncs.end(side)
}

// Behind returns a sentence if a switch has to wait for the mirror. end is where the side that the
// groups leave ended when they had stopped, and slowest is the lowest of their offsets.
func (l *Link) Behind(from Side, slowest, end kafka.Offset) (string, error) {
	if from == Upstream && l.syncs.past(from, end) > l.logs[Downstream].Stable {
		return fmt.Sprintf("An open transaction hides copied records of %s.", l.name(Downstream)), nil
	}
	copied := l.copied(from)
	if from == Downstream && copied < max(l.position.Copy.Since, 0) {
		copied = slowest // the source has lost the rest, so it is enough that the groups have read it
	}
	switch n, err := l.logs[from].count(copied, end, 1); {
	case n == 0 || err != nil:
		return "", err
	case from == Upstream:
		return fmt.Sprintf("%s has not yet copied %d of the records of %s.", l.flow, n, l.partitions[from]), nil
	default:
		return fmt.Sprintf("%s has no note of %d of the records of %s, so %s may not have them.", l.flow, n, l.partitions[from], l.flow.Source), nil
	}
}

// Switch plans the move of a group that leaves one side. It looks on the other side for the unread
// records before end, until they add up to budget bytes. For the rest it relies on the ledger.
func (l *Link) Switch(from Side, g Group, end kafka.Offset, budget int) (Step, error) {
	p, err := l.place(from, g)
	if err != nil {
		return Step{}, err
	}
	if p.waits {
		p.warn("goes no further than offset %d of %s, because the mirror has not yet accounted for what follows.", p.to, l.name(Downstream))
	}
	if from == Upstream {
		l.warnOfOlder(p, p.to)
		if !l.setBack {
			end = min(end, l.copied(from)) // Behind answers for the rest
		}
	} else if err := l.warnOfTrimmed(p); err != nil {
		return Step{}, err
	}
	s, err := l.step(from, g.Here, p)
	if err != nil {
		return s, err
	}
	if l.syncs.past(1-from, p.passed) <= p.read {
		s.back = 0 // the group hasn't read further there; the translation is only coarse
	}
	if s.ToOffset < l.logs[1-from].End {
		twice, err := l.readTwice(from, p.read, s.ToOffset)
		s.ReadTwice = max(s.ReadTwice, twice)
		if unlessUnreadable(err) != nil {
			return s, err
		}
	}
	switch n, unsure, err := l.lacking(from, p, end, budget); {
	case errors.Is(err, ErrUnreadable):
		s.Risks = []string{fmt.Sprintf("The records that %s has not read in %s can't be compared: %v.", g.Name, l.partitions[from], err)}
	case err != nil:
		return s, err
	case unsure > 0:
		s.Risks = []string{fmt.Sprintf("%s may lack up to %d of the records of %s that %s has not read. They are too many to compare.", l.alias(1-from), n+unsure, l.partitions[from], g.Name)}
	case n > 0 && from == Downstream && l.flow.Policy.Identity:
		s.Risks = []string{fmt.Sprintf("%d of the unread records of %s are not on %s, so %s would miss them.", n, l.partitions[from], l.flow.Source, g.Name)}
	case n > 0:
		s.Risks = []string{fmt.Sprintf("%s has not read %d of the records of %s that %s doesn't have.", g.Name, n, l.partitions[from], l.alias(1-from))}
	}
	return s, nil
}

// readTwice counts the records before read that follow the offset to on the other side.
func (l *Link) readTwice(from Side, read, to kafka.Offset) (int64, error) {
	again, known, _ := l.syncs.translate(1-from, to)
	// Between two syncs, only the records show how many of them lie before to.
	here, there := l.logs[from].scan(again, read), l.logs[1-from].scan(known, min(to, known+window))
	for there.next() && here.next() && here.Content == there.Content {
		again = here.Offset + 1
	}
	return l.logs[from].count(again, read, countLimit) // after an error above, this is an upper bound
}

// warnOfTrimmed names records that a group passes on its way back, if the copy has deleted them
// before their time. Nothing says whether the group had read them by then.
func (l *Link) warnOfTrimmed(p *placement) error {
	target := l.logs[Downstream]
	if target.Retained == 0 || target.Start == 0 {
		return nil
	}
	end := p.to // or the first record that the copy is known to have
	if firstKept, ok := l.syncs.next(Downstream, target.Start); ok {
		end = min(end, firstKept)
	}
	if p.passed >= end {
		return nil
	}
	// The copy has deleted a known record, and at most one more for each offset up to its start.
	deleted := l.syncs.past(Downstream, target.Start) - 1
	copied, _, ok := l.syncs.translate(Upstream, deleted)
	if !ok {
		return nil
	}
	early, s := false, l.logs[Upstream].scan(deleted, max(end, deleted+1))
	for left := min(target.Start-copied, window); left > 0 && !early && s.next(); left-- {
		early = s.Timestamp >= target.Retained
	}
	if early {
		p.warn("skips offsets %d to %d of %s, unless it has read them before %s deleted their copies. If it needs them, reset its offset.", p.passed, end-1, l.name(Upstream), l.flow.Target)
	}
	return unlessUnreadable(s.err)
}

// step turns a placement into a step. ReadTwice counts what the group has read on the other side.
func (l *Link) step(from Side, c Commit, p *placement) (s Step, err error) {
	here, there := l.partitions[from], l.logs[1-from]
	s.OffsetMove = OffsetMove{here.Topic, here.Partition, c.Offset, l.partitions[1-from].Topic, max(p.to, there.Start), 0, c.Metadata, there.Epoch}
	s.Notes = p.warnings
	s.ReadTwice, err = there.count(s.ToOffset, p.passed, countLimit)
	if s.ReadTwice > 0 {
		s.back = p.passed - s.ToOffset
	}
	return s, unlessUnreadable(err)
}

// lacking counts the unread records that a group would not find on the other side. unsure counts
// the offsets beyond the budget for which the ledger doesn't answer.
func (l *Link) lacking(from Side, p *placement, end kafka.Offset, budget int) (n, unsure int64, err error) {
	var unread []Entry
	other, here := l.logs[1-from], l.logs[from].scan(p.read, end)
	whole := true                // all unread records are compared with all of the other side
	deleted := map[uint64]bool{} // the keys whose last record is a tombstone
	for size := 0; here.next(); size += here.Size {
		if size > budget || len(unread) == auditLimit {
			unsure, whole = l.unaccounted(from, here.Offset, end), false
			break
		}
		unread, deleted[here.Key] = append(unread, here.Entry), here.Tombstone
	}
	s, there := newSearch(from, unread), other.scan(p.to, other.End)
	newest := map[uint64]kafka.Offset{} // for each of those keys, the offset after its last record
	searched := len(unread)             // the number of records whose place the scan has passed
	for size := 0; s.left > 0 && there.next(); size += there.Size {
		if size > 2*budget {
			for whole = false; searched > 0 && s.found[searched-1] < 0; {
				searched--
			}
			break
		}
		s.offer(there.Entry)
		if _, wanted := deleted[there.Key]; wanted && l.supersedes(from, p, there.Offset) {
			newest[there.Key] = there.Offset + 1
		}
	}
	for i, e := range unread {
		if s.found[i] >= 0 {
			continue
		}
		place, _, _ := l.syncs.translate(from, e.Offset)
		compacted := other.Compacted && (!whole || deleted[e.Key] || newest[e.Key] > place)
		compacted = compacted && (from == Upstream || e.Offset < l.accounted) // else it may be foreign
		if (i < searched && !compacted) || l.unaccounted(from, e.Offset, e.Offset+1) > 0 {
			n++
		}
	}
	if foundNone := searched == 0 && len(unread) > 0; foundNone {
		unsure = max(unsure, min(l.doubtedEnd(from, p), end)-unread[0].Offset-n)
	}
	return n, unsure, cmp.Or(here.err, there.err)
}

// supersedes reports whether a record on the other side explains why older ones with its key are
// gone. Where retention can explain that too, only a copied record counts.
func (l *Link) supersedes(from Side, p *placement, offset kafka.Offset) bool {
	return from == Downstream || p.to >= l.logs[Downstream].Start ||
		(offset < l.accounted && l.unaccounted(Downstream, offset, offset+1) == 0)
}

// unaccounted returns the number of offsets in a range of one side for which the ledger doesn't
// say that the other side got their records.
func (l *Link) unaccounted(from Side, start, end kafka.Offset) int64 {
	overlap := func(a, b kafka.Offset) int64 { return max(min(b, end)-max(a, start), 0) }
	n := overlap(0, l.complete(from))
	if from == Downstream {
		n += overlap(l.accounted, l.copied(from))
		for _, r := range l.position.Copy.Ranges {
			if r.Kind != Early {
				n += overlap(r.Start, r.End)
			}
		}
	}
	return min(n, end-start)
}

// SwitchWithoutSource plans the move of a group whose source is lost. A partition without a
// checkpoint starts at its beginning, whatever the consumers' auto.offset.reset says.
func (l *Link) SwitchWithoutSource(published Checkpoints, g Group) (Step, error) {
	target, ledger := l.logs[Downstream], &l.position.Copy
	c, found := published[CheckpointKey{g.Name, l.partitions[Downstream]}]
	if !found {
		c.Upstream = -1
	}
	p, err := l.newPlacement(Downstream, g)
	if err = cmp.Or(err, l.recall(p, c)); err != nil {
		return Step{}, err
	}
	l.warnOfOlder(p, p.to)
	if p.to < c.Downstream {
		p.warn("starts before its checkpoint in %s, because that log may have changed.", l.name(Downstream))
	}
	// A checkpoint at the start of the copy may have been raised to it.
	raised := p.to == target.Start && target.Start > 0 && c.Upstream <= l.position.Last
	if max(c.Upstream, 0) < ledger.Complete || l.accounted < ledger.End || p.to < target.Start || raised {
		p.warn("may miss records that %s has lost, deleted or never got.", l.name(Downstream))
	}
	if !ledger.Valid || (found && !c.HasEpoch) {
		p.warn("may miss records of %s, whose past can't be checked. It skips records if that log has lost some, or has other producers.", l.name(Downstream))
	}
	s, err := l.step(Upstream, Commit{Offset: c.Upstream, Metadata: c.Metadata}, p)
	s.ReadTwice = target.End - s.ToOffset
	return s, err
}
