package tieredplan

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/tiered"
)

// Choice is the operator's choice among the uploaded records. Without None or Range, it is all.
type Choice struct {
	None, Range bool
	First, Last kafka.Offset // of the Range
	// Epoch chooses the history that ends in it. With -1, there must be only one.
	Epoch  kafka.LeaderEpoch
	epochs map[int32]kafka.LeaderEpoch // replace Epoch for their partitions
}

// Resumption lets the partitions that have lost all their logs go on after their uploads.
type Resumption struct {
	Steps     []Step
	Obstacles []string // of the partitions that can't go on yet
}

// Step is the plan for one partition. Its groups move first.
type Step struct {
	*Partition
	Broker int32 // gets the order, unless another one leads
	At     tieredmsg.ResumePoint
	Groups GroupPlan
	Notes  []string
}

type resumer struct {
	*Planner
	Choice
	Resumption
	adopts bool // the options of highwater tiered adopt apply
}

// Resume plans a Resumption.
func (t *Planner) Resume(c Choice) (*Resumption, error) {
	partitions, _, err := t.partitions()
	if err != nil {
		return nil, err
	}
	r := &resumer{Planner: t, Choice: c}
	for _, p := range partitions {
		if err := r.plan(p); err != nil {
			r.Obstacles = append(r.Obstacles, fmt.Sprintf("%v: %v", p.Partition, err))
		}
	}
	return &r.Resumption, nil
}

func (r *resumer) plan(p *Partition) error {
	s := Step{Partition: p, Broker: p.State.Leader}
	deleted, lost, err := r.examineReplicas(&s)
	if err != nil || !lost {
		return err
	}
	log, err := r.chooseLog(p, deleted)
	if log == nil || err != nil {
		return err
	}
	if err := r.checkNoKafka(p); err != nil {
		return err
	}
	if s.At, err = r.choosePoint(log, max(log.Start, deleted)); err != nil {
		return err
	}
	notes, err := r.describe(log, s.At)
	if err != nil {
		return fmt.Errorf("%w; if a segment is damaged, %s", err, UnreadableAdvice)
	}
	s.Notes = append(notes, s.Notes...)
	if s.Groups, err = r.planGroups(p.Name(), s.At.Last+1); err != nil {
		return err
	}
	r.Steps = append(r.Steps, s)
	return nil
}

// examineReplicas reports whether no replica has a record or the leader is held, and chooses the
// one that will lead. Empty logs may still know that the records below an offset were deleted.
func (r *resumer) examineReplicas(s *Step) (deleted kafka.Offset, lost bool, _ error) {
	if s.Broker >= 0 {
		start, end, err := r.Facts.Bounds(s.Partition)
		if err != nil {
			return 0, false, err
		}
		held, err := r.isHeld(s.Partition, end)
		if start < end && err != nil {
			return 0, false, err
		}
		if start < end && held {
			s.Notes = append(s.Notes, fmt.Sprintf("Broker %d has only the offsets %d-%d. It drops them once it has found them in the bucket.", s.Broker, start, end-1))
			return start, true, nil
		}
		if start < end && r.Index >= 0 {
			return 0, false, fmt.Errorf("it has a leader with the offsets %d-%d, which this command doesn't replace", start, end-1)
		}
		return start, start == end, nil
	}
	for _, id := range s.State.Replicas {
		a, err := r.Facts.Replica(id, s.Partition)
		switch {
		case err != nil:
			s.Notes = append(s.Notes, fmt.Sprintf("Broker %d may still have the log, and would then lose less (%v).", id, err))
		case a.Start < a.End:
			return 0, false, fmt.Errorf("broker %d still has the offsets %d-%d; an unclean election goes on after those. The bucket may have more: stop that broker to see the plan", id, a.Start, a.End-1)
		case s.Broker < 0:
			s.Broker = id
		}
		deleted = max(deleted, a.Start)
	}
	if s.Broker < 0 {
		return 0, false, fmt.Errorf("none of its brokers can take it. %s", s.Notes[0])
	}
	return deleted, true, nil
}

// chooseLog returns nil if a leader's empty log has rightly passed all uploads.
func (r *resumer) chooseLog(p *Partition, deleted kafka.Offset) (*tiered.UploadedLog, error) {
	var pending Rebuild
	if err := r.planRebuild(&pending, p); err != nil {
		return nil, err
	}
	if pending.Entries != nil || pending.Conflicts != nil || pending.Unusable != nil {
		return nil, errors.New("the catalogue lacks some of its segments; run highwater tiered rebuild first, or name them with --leave-out")
	}
	r.forgetLeftOut(p.Partition) // planRebuild has marked the segments that really are missing
	logs, err := r.Catalog.List(p.Partition).UploadedLogs(r.Facts.History)
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, UnreadableAdvice)
	}
	logs = slices.DeleteFunc(logs, func(l tiered.UploadedLog) bool { return l.Tip.Last < deleted })
	epoch, chosen := r.epochs[p.Index]
	if !chosen {
		epoch = r.Epoch
	}
	option, choices := "--leader-epoch ", ""
	if r.adopts {
		option += fmt.Sprint(p.Index, ":")
	}
	for i, l := range logs {
		if l.Tip.LastEpoch() == epoch || (epoch < 0 && len(logs) == 1) {
			return &logs[i], r.checkEdges(p, max(deleted, l.History.Epochs[0].Start), l.Start, l.Tip.Last+1)
		}
		choices += fmt.Sprintf("\n    %s%d: the offsets %d-%d, last uploaded at %s", option, l.Tip.LastEpoch(), l.Start, l.Tip.Last, Moment(l.Tip.EventTime))
	}
	switch {
	case len(logs) > 0:
		return nil, fmt.Errorf("choose one of the bucket's histories. The one with the latest upload is normally right, even if a restore from snapshots has given it a lower epoch:%s", choices)
	case p.State.Leader < 0:
		return nil, errors.New("none of its records is in the bucket and prefix of --config; if those are right, an unclean election starts it empty")
	}
	return nil, r.checkEdges(p, deleted, deleted, deleted)
}

// checkEdges returns an error if restoring an object might make the log longer than [start, end).
// The records below deleted are known to be gone on purpose.
func (r *resumer) checkEdges(p *Partition, deleted, start, end kafka.Offset) error {
	outside := func(first, last kafka.Offset) bool {
		before := last >= deleted && max(first, deleted) < start
		return before || (last >= end && !r.Range)
	}
	var names []string
	var starts []kafka.Offset
	for _, s := range r.Catalog.List(p.Partition).Segments {
		starts = append(starts, s.Start)
		if s.State == tiered.CopyFinished && s.Missing && !s.Doomed && outside(s.Start, s.Last) && !r.leavesOut(s) {
			names = append(names, segmentName(s.Start, s.ID))
		}
	}
	for _, f := range p.incomplete {
		if outside(f.Start, likelyLast(f.Start, starts)) {
			names = append(names, segmentName(f.Start, f.ID))
		}
	}
	slices.Sort(names)
	if names == nil {
		return nil
	}
	return fmt.Errorf("the bucket and prefix of --config lack objects of %s; for each, %s", r.SomeOf(names), UnreadableAdvice)
}

// likelyLast returns where a segment ends whose objects don't say so: before the next of the other
// segments' starts. The last segment may have any length.
func likelyLast(start kafka.Offset, starts []kafka.Offset) kafka.Offset {
	last := kafka.Offset(math.MaxInt64)
	for _, next := range starts {
		if next > start {
			last = min(last, next-1)
		}
	}
	return last
}

func (r *resumer) choosePoint(log *tiered.UploadedLog, start kafka.Offset) (tieredmsg.ResumePoint, error) {
	at := tieredmsg.ResumePoint{Start: start, Last: log.Tip.Last}
	switch {
	case r.Range && (r.First < at.Start || r.Last > at.Last):
		return at, fmt.Errorf("--offsets must lie within %d-%d; the other records were deleted, or never uploaded", at.Start, at.Last)
	case r.Range:
		at.Start, at.Last = r.First, r.Last
	case r.None:
		at.Start = at.Last + 1
	}
	at.LastEpoch, _ = log.History.At(at.Last)
	return at, nil
}

func (r *resumer) describe(log *tiered.UploadedLog, at tieredmsg.ResumePoint) (lines []string, _ error) {
	say := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if at.Start <= at.Last {
		say("Serve the offsets %d-%d from the bucket. The last upload was at %s.", at.Start, at.Last, Moment(log.Tip.EventTime))
	}
	say("The first lost offset is %d. New records will reuse the offsets from there on.", at.Last+1)
	if dropped := log.DroppedFrom(); 0 <= dropped && max(dropped, at.Start) <= at.Last {
		say("A later leader has gone on without the records from offset %d on. This brings them back.", max(dropped, at.Start))
	}
	if at.Start > 0 {
		say("The records below offset %d count as deleted. The leader will remove what the bucket still has of them.", at.Start)
		if slices.ContainsFunc(log.Diverged(), func(p tiered.Span) bool { return p.From < at.Start }) {
			say("Some of those were kept after an election. They go only after highwater tiered diverged --release.")
		}
	}
	if holes := log.Gaps(tiered.Marks{Start: at.Start, LocalStart: at.Last + 1}); holes != nil {
		say("The bucket lacks the offsets %s. Consumers will stop there, until highwater skip-lost gives them up.", OffsetRanges(holes))
	}
	open, err := r.Facts.OpenAfter(log.View, at.Last)
	for _, p := range open {
		say("Abort the transaction of producer %d that began at offset %d. It may have committed in other partitions.", p.Producer, p.First)
	}
	return lines, err
}

// isHeld reports whether the leader takes no writes, because uploads go on after its end.
func (t *Planner) isHeld(p *Partition, end kafka.Offset) (bool, error) {
	if !slices.ContainsFunc(t.Catalog.List(p.Partition).Segments, func(u *tiered.Segment) bool { return u.Last >= end }) {
		return false, nil
	}
	a, err := t.Facts.Replica(p.State.Leader, p)
	if errors.Is(err, extension.ErrUnsupported) { // it holds nothing
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("ask broker %d whether it takes writes: %w", p.State.Leader, err)
	}
	return a.Held, nil
}

// checkNoKafka is for a partition that may get an empty leader. If that runs Kafka, it deletes all
// listed segments of earlier leader epochs.
func (t *Planner) checkNoKafka(p *Partition) error {
	for _, id := range p.State.Replicas {
		if _, err := t.Facts.Replica(id, p); errors.Is(err, extension.ErrUnsupported) {
			return fmt.Errorf("broker %d runs Kafka, and may delete the segments if it leads with an empty log; stop it, or run Highwater there", id)
		}
	}
	return nil
}
