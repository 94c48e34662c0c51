package tieredplan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/tiered"
)

// Rebuild has the entries to write, and the lines that explain them.
type Rebuild struct {
	Entries []*tiered.Segment
	Foreign bool // the bucket has segments of none of the chosen partitions

	Steps     []string // describe Entries
	Left      []string // segments that stay without an entry
	Unusable  []string // segments with unreadable manifests
	Conflicts []string // partitions with two histories; they get no entries
	Failed    []string // partitions that could not be examined
	Holes     []string // offsets that stay unreadable
}

// Whole reports whether the plan leaves nothing to decide or to repair.
func (r *Rebuild) Whole() bool {
	return r.Unusable == nil && r.Conflicts == nil && r.Holes == nil && r.Failed == nil
}

// Rebuild plans to write the catalogue's lost entries again.
func (t *Planner) Rebuild() (*Rebuild, error) {
	partitions, foreign, err := t.partitions()
	if err != nil {
		return nil, err
	}
	plan := &Rebuild{Foreign: len(foreign) > 0}
	for _, p := range partitions {
		if err := t.planRebuild(plan, p); err != nil {
			plan.Failed = append(plan.Failed, fmt.Sprintf("%v: %v", p.Partition, err))
		}
		plan.Left = append(plan.Left, p.describeIncomplete()...)
	}
	slices.Sort(plan.Left)
	for _, name := range slices.Sorted(maps.Keys(foreign)) {
		plan.Left = append(plan.Left, fmt.Sprintf("%s: %s; the topic is deleted, isn't tiered, is hidden from this user, or belongs to another cluster", name, many(foreign[name], "segment")))
	}
	return plan, nil
}

var whyLeft = map[tiered.Verdict]string{
	tiered.BelowStart:  "they were deleted, and lie below the log start",
	tiered.Truncated:   "the log lacks some or all of these records, and highwater tiered diverged saves them",
	tiered.Superfluous: "other segments or the leader's disk have these records",
}

func (t *Planner) planRebuild(plan *Rebuild, p *Partition) error {
	found, err := t.readManifests(plan, p)
	if err != nil {
		return err
	}
	listing, err := t.listing(p)
	if err != nil {
		return err
	}
	log, err := t.leaderLog(p)
	if err != nil {
		return fmt.Errorf("ask its leader: %w", err)
	}
	if log != nil && log.History.End == 0 { // it has started empty, and may be resumed
		log = nil
	}
	if log == nil && found != nil {
		if err := t.checkNoKafka(p); err != nil {
			return err
		}
	}
	verdicts := listing.Judge(found, log)
	conflicts, err := t.conflicts(p, listing.Overlaps(found, verdicts))
	if err != nil {
		return err
	}
	if conflicts != nil {
		plan.Conflicts = append(plan.Conflicts, conflicts...)
		for _, s := range found {
			plan.Conflicts = append(plan.Conflicts, fmt.Sprintf("  without an entry: %s, uploaded at %s", segmentName(s.Start, s.ID), Moment(s.EventTime)))
		}
		return nil
	}
	if err := t.doubtSuperfluous(listing, found, verdicts, log); err != nil {
		return err
	}
	judged := map[tiered.Verdict][]*tiered.Segment{}
	for i, s := range found {
		judged[verdicts[i]] = append(judged[verdicts[i]], s)
	}
	for _, v := range slices.Sorted(maps.Keys(judged)) {
		line := describeSegments(p, judged[v])
		if v == tiered.Relist {
			plan.Steps = append(plan.Steps, line)
		} else {
			plan.Left = append(plan.Left, line+"; "+whyLeft[v])
		}
	}
	entries := judged[tiered.Relist]
	slices.SortFunc(entries, func(a, b *tiered.Segment) int { return cmp.Compare(a.Start, b.Start) })
	plan.Entries = append(plan.Entries, entries...)
	if log != nil {
		if holes := log.Holes(listing.With(entries)); holes != nil {
			plan.Holes = append(plan.Holes, fmt.Sprintf("%v: %s", p.Partition, OffsetRanges(holes)))
		}
	}
	return nil
}

// doubtSuperfluous corrects the verdict of each segment that shares only its first records with the
// log, or only its offsets and epochs. It may be the only copy of the others.
func (t *Planner) doubtSuperfluous(listing *tiered.Listing, found []*tiered.Segment, verdicts []tiered.Verdict, log *tiered.LeaderLog) error {
	for i, s := range found {
		if log == nil || verdicts[i] != tiered.Superfluous {
			continue
		}
		other, err := t.ofOtherHistory(listing, []*tiered.Segment{s}, log)
		if err != nil {
			return err
		}
		if len(other) > 0 {
			verdicts[i] = tiered.Truncated
		}
	}
	return nil
}

func (p *Partition) describeIncomplete() (lines []string) {
	for _, f := range p.incomplete {
		lines = append(lines, fmt.Sprintf("%v: %s lacks an object; it was lost, or its upload or deletion hasn't finished", p.Partition, segmentName(f.Start, f.ID)))
	}
	return lines
}

func describeSegments(p *Partition, segments []*tiered.Segment) string {
	var spans []tiered.Span
	for _, s := range segments {
		spans = append(spans, tiered.Span{From: s.Start, End: s.Last + 1})
	}
	return fmt.Sprintf("%v: %s with the offsets %s", p.Partition, many(len(segments), "segment"), OffsetRanges(spans))
}

// readManifests returns the entries that a partition lacks, the newest upload first.
func (t *Planner) readManifests(plan *Rebuild, p *Partition) (found []*tiered.Segment, _ error) {
	entries, errs := t.Facts.Manifests(p.unlisted)
	for i, err := range errs {
		switch {
		case err == nil:
			found = append(found, entries[i])
		case errors.Is(err, tiered.ErrUnreadable):
			plan.Unusable = append(plan.Unusable, err.Error())
		case !errors.Is(err, tiered.ErrMissing): // or it was deleted since the listing
			return nil, err
		}
	}
	slices.Sort(plan.Unusable)
	slices.SortFunc(found, func(a, b *tiered.Segment) int {
		return cmp.Or(cmp.Compare(b.EventTime, a.EventTime), a.ID.Compare(b.ID))
	})
	return found, nil
}

// conflicts describes the pairs of segments that have different records where they overlap.
func (t *Planner) conflicts(p *Partition, overlaps []tiered.Overlap) (lines []string, _ error) {
	for _, o := range overlaps {
		a, b, err := t.batchesAt(o)
		if err != nil {
			return nil, err
		}
		if differ(a, b) {
			lines = append(lines, fmt.Sprintf("%v: offset %d differs between %s and %s", p.Partition, o.Offset, segmentName(o.A.Start, o.A.ID), segmentName(o.B.Start, o.B.ID)))
			if empty := emptyOf(o, a, b); empty != nil {
				lines = append(lines, fmt.Sprintf("  %s has no record there, as after skip-lost. To get the records back, name only that one with --leave-out.", segmentName(empty.Start, empty.ID)))
			}
		}
	}
	return lines, nil
}

// batchesAt returns the batches that two segments should both have, or nil if one is gone.
func (t *Planner) batchesAt(o tiered.Overlap) (a, b *Batch, _ error) {
	a, errA := t.Facts.Batch(o.A, o.Offset)
	b, errB := t.Facts.Batch(o.B, o.Offset)
	switch err := cmp.Or(errA, errB); {
	case errors.Is(err, tiered.ErrMissing), errB != nil && t.leavesOut(o.B):
		return nil, nil, nil
	case err != nil:
		return nil, nil, fmt.Errorf("compare two segments: %w; %s", err, UnreadableAdvice)
	}
	return a, b, nil
}

func differ(a, b *Batch) bool { return a != nil && b != nil && a.CRC != b.CRC }

// emptyOf returns the segment whose batch has no records, if the other's has some.
func emptyOf(o tiered.Overlap, a, b *Batch) *tiered.Segment {
	switch {
	case a.Empty && !b.Empty:
		return o.A
	case b.Empty && !a.Empty:
		return o.B
	}
	return nil
}
