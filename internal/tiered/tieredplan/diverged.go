package tieredplan

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/tiered"
)

// Divergence has the uploaded records that their leaders lack.
type Divergence struct {
	Partitions []Lost
	Unlisted   []string // segments among them without an entry; they can't be released
	Unknown    []string // what could not be examined

	withoutEntry map[kafka.UUID]bool
	leaders      map[kafka.TopicIDPartition]leaderEnd
}

// Lost is a partition that has lost uploaded records.
type Lost struct {
	tiered.Partition
	Spans []tiered.Span
}

// leaderEnd is where the log of a partition's leader ends.
type leaderEnd struct {
	*Partition
	end kafka.Offset
}

// Diverged first completes the planner's copy of the catalogue. A leader may have yet to write its
// marks, Kafka writes none, and they can be lost together with the entries.
func (t *Planner) Diverged() (*Divergence, error) {
	partitions, _, err := t.partitions()
	if err != nil {
		return nil, err
	}
	d := &Divergence{withoutEntry: map[kafka.UUID]bool{}, leaders: map[kafka.TopicIDPartition]leaderEnd{}}
	for _, p := range partitions {
		if err := t.findForksOf(p, d); err != nil {
			d.Unknown = append(d.Unknown, fmt.Sprintf("%v: %v", p.Partition, err))
		}
	}
	d.Partitions = t.divergedPartitions()
	return d, nil
}

func (t *Planner) findForksOf(p *Partition, forks *Divergence) error {
	log, err := t.leaderLog(p)
	if log == nil {
		return err
	}
	forks.leaders[p.Key()] = leaderEnd{p, log.History.End}
	var manifests Rebuild
	found, err := t.readManifests(&manifests, p)
	if err != nil {
		return err
	}
	forks.Unknown = slices.Concat(forks.Unknown, manifests.Unusable, p.describeIncomplete())
	listing := t.Catalog.List(p.Partition)
	if err := t.checkEpoch(p, log.History.End); err != nil {
		return err
	}
	unknown := slices.DeleteFunc(slices.Clone(found), func(s *tiered.Segment) bool { return !t.isUnknown(s.Partition, s.ID) })
	lost := tiered.NewView(listing.With(found), log.History).NewForks(log.Start, kafka.LeaderEpoch(p.State.LeaderEpoch))
	others, err := t.ofOtherHistory(listing, unknown, log)
	if err != nil {
		return err
	}
	lost = slices.DeleteFunc(lost, func(s tiered.Segment) bool {
		return slices.ContainsFunc(others, func(o tiered.Segment) bool { return o.ID == s.ID })
	})
	for _, s := range append(lost, others...) {
		if t.Catalog.Segment(s.Partition, s.ID) == nil {
			t.assumeListed(&s)
			forks.withoutEntry[s.ID] = true
			forks.Unlisted = append(forks.Unlisted, fmt.Sprintf("%v: %s", p.Partition, segmentName(s.Start, s.ID)))
		}
		t.Catalog.Apply(tiered.Record{Segment: tiered.ForkRecord(&s, s.Fork)})
	}
	return nil
}

// checkEpoch returns an error if a leader is held by uploads that it can't mark as lost. After a
// release, its new records would have their offsets and their epoch.
func (t *Planner) checkEpoch(p *Partition, end kafka.Offset) error {
	epoch := kafka.LeaderEpoch(p.State.LeaderEpoch)
	tooNew := func(s *tiered.Segment) bool { return s.Last >= end && s.LastEpoch() >= epoch }
	if !slices.ContainsFunc(t.Catalog.List(p.Partition).Segments, tooNew) {
		return nil
	}
	if held, err := t.isHeld(p, end); !held {
		return err
	}
	return fmt.Errorf("it takes no writes, and its leader epoch %d isn't above that of its uploads; "+
		"its leader asks the controller for a higher one, so try again; with Kafka's controllers, restart that broker until the epoch is higher", epoch)
}

// ofOtherHistory returns the unknown segments that have records which the log lacks, with their
// Fork. Restored metadata repeats leader epochs. So any epoch may be a lost one, and equal epochs
// prove nothing: where they agree with a listed segment, the records are compared.
func (t *Planner) ofOtherHistory(listing *tiered.Listing, unknown []*tiered.Segment, log *tiered.LeaderLog) ([]tiered.Segment, error) {
	lost := tiered.NewView(new(tiered.Listing).With(unknown), log.History).NewForks(log.Start, math.MaxInt32)
	for _, s := range unknown {
		for _, o := range listing.OverlapsOf(s) {
			a, b, err := t.batchesAt(o)
			if err != nil {
				return nil, err
			}
			if o.Offset >= log.Start && differ(a, b) {
				whole := *s // some of its first records may be the log's, which recover-records sees
				whole.Fork = tiered.Fork{State: tiered.ForkKept, From: max(s.Start, s.Epochs[0].Start, log.Start), Leader: math.MaxInt32}
				lost = append(slices.DeleteFunc(lost, func(l tiered.Segment) bool { return l.ID == s.ID }), whole)
				break
			}
		}
	}
	return lost, nil
}

func (t *Planner) divergedPartitions() (all []Lost) {
	for _, p := range t.Catalog.Partitions() {
		name, lost := t.Topics[p.TopicID].Topic, t.Catalog.List(p).Diverged()
		if name == nil || lost == nil {
			continue
		}
		p.Topic = *name // undelete may have renamed it
		if t.chooses(p) {
			all = append(all, Lost{p, lost})
		}
	}
	slices.SortStableFunc(all, func(a, b Lost) int { return cmp.Compare(a.Topic, b.Topic) })
	return all
}

// FindMissing notes the segments that the store lacks, and returns those that no other replaces.
func (t *Planner) FindMissing(p Lost) (missing []tiered.Span, _ error) {
	t.forgetLeftOut(p.Partition)
	for _, s := range p.Spans {
		switch err := t.Facts.Verify(s.Segment); {
		case errors.Is(err, tiered.ErrMissing), errors.Is(err, tiered.ErrUnreadable):
			t.Catalog.SetMissing(p.Partition, s.ID, true)
		case err != nil && !t.leavesOut(s.Segment):
			return nil, err
		}
	}
	listing := t.Catalog.List(p.Partition)
	for _, s := range listing.Diverged() {
		if s.Missing && !t.leavesOut(s.Segment) && !listing.Replaces(s.Segment) {
			missing = append(missing, s)
		}
	}
	return missing, nil
}

// Release gives lost records up to retention.
type Release struct {
	Segments []*tiered.Segment
	// Groups is for the leaders that take no writes until the release. After an unclean election,
	// the others have already reused the offsets.
	Groups []GroupPlan
	// StillHeld has the leaders that take none afterwards either. It also comes with a refusal.
	StillHeld []tiered.Partition
}

// Release plans the release of all segments that have an entry, and that aren't left out.
func (t *Planner) Release(d *Divergence) (r Release, _ error) {
	for _, p := range d.Partitions {
		all := true
		for _, s := range p.Spans {
			if d.withoutEntry[s.ID] || t.leavesOut(s.Segment) {
				all = false
			} else {
				r.Segments = append(r.Segments, s.Segment)
			}
		}
		leader, found := d.leaders[p.Key()]
		if !found {
			continue
		}
		switch held, err := t.isHeld(leader.Partition, leader.end); {
		case err != nil && !t.LeaveGroups:
			return r, fmt.Errorf("%v: %w; if it doesn't, groups may skip new records; use --leave-groups to go on anyway", p.Partition, err)
		case held && !all:
			r.StillHeld = append(r.StillHeld, p.Partition)
		case held:
			plan, err := t.planGroups(leader.Name(), leader.end)
			if err != nil {
				return r, fmt.Errorf("%v: %w", p.Partition, err)
			}
			r.Groups = append(r.Groups, plan)
		}
	}
	return r, nil
}
