package maintain

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/tiered"
)

// resumeTimeout is how long one partition may take. The value is a guess.
const resumeTimeout = 2 * time.Minute

// resumer is highwater tiered resume.
type resumer struct {
	*tieredTool
	offsets     string // as given, or ""
	first, last kafka.Offset
	epoch       kafka.LeaderEpoch // or -1
	newest      bool              // of several histories, take the one with the highest epoch

	steps     []resumeStep
	obstacles []string
}

// resumeStep is the plan for one partition.
type resumeStep struct {
	*tieredPartition
	broker int32
	at     tieredmsg.ResumePoint
	groups groupPlan
	notes  []string
}

func newResumer(t *tieredTool, offsets, epoch *tool.Option) (*resumer, error) {
	n, err := t.number(epoch)
	if err != nil {
		return nil, errors.New("--leader-epoch takes one number from the plan")
	}
	r := &resumer{tieredTool: t, epoch: kafka.LeaderEpoch(n)}
	if r.offsets, err = t.Get(offsets); err == nil && r.hasRange() {
		r.first, r.last, err = t.parseOffsets(offsets)
	}
	if err != nil {
		return nil, errors.New("--offsets takes all, none, or the first and the last offset, such as 1300-1999")
	}
	if t.partition < 0 && (r.hasRange() || r.epoch >= 0) {
		return nil, errors.New("a range of offsets and --leader-epoch need --topic and --partition")
	}
	return r, nil
}

func (r *resumer) hasRange() bool {
	return r.offsets != "" && r.offsets != "all" && r.offsets != "none"
}

func (r *resumer) run() error {
	partitions, _, err := r.partitions()
	if err != nil {
		return err
	}
	for _, p := range partitions {
		if err := r.plan(p); err != nil {
			r.obstacles = append(r.obstacles, fmt.Sprintf("%v: %v", p.Partition, err))
		}
	}
	orphans := r.reportOrphans()
	if err := r.showPlan(); err != nil {
		return err
	}
	var failures []error
	for _, s := range r.steps {
		if err := r.carryOut(s); err != nil {
			failures = append(failures, fmt.Errorf("%v: %w", s.Partition, err))
		} else {
			r.moveLaterGroups(s.groups)
		}
	}
	if failures != nil {
		r.resume = "The command can be repeated."
		return errors.Join(failures...)
	}
	if r.obstacles != nil || r.unchecked != nil || orphans {
		return tool.Exit(1)
	}
	return nil
}

func (r *resumer) showPlan() error {
	for _, s := range r.steps {
		r.Env.Printf("Plan for %v:\n", s.Partition)
		r.printList(slices.Concat(s.notes, s.groups.notes))
	}
	r.section("These partitions can't go on yet:", r.obstacles)
	r.section(uncheckedGroups, r.unchecked)
	switch {
	case r.steps == nil && r.obstacles == nil:
		r.Env.Println("No tiered partition is left to resume. If one has gone on without its uploads, highwater tiered diverged saves them.")
	case r.steps != nil && r.offsets == "":
		r.Env.Println("The bucket doesn't show whether records were deleted or truncated on purpose after the last upload.")
		r.Env.Println("Nothing was changed. Choose the records with --offsets all, --offsets none, or --offsets FIRST-LAST.")
		return tool.Exit(1)
	case r.steps != nil:
		return r.confirm()
	}
	return nil
}

func (r *resumer) plan(p *tieredPartition) error {
	s := resumeStep{tieredPartition: p, broker: p.state.Leader}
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
	if s.at, err = r.choosePoint(log, max(log.Start, deleted)); err != nil {
		return err
	}
	notes, err := r.describe(log, s.at)
	if err != nil {
		return fmt.Errorf("%w; if a segment is damaged, %s", err, unreadableAdvice)
	}
	s.notes = append(notes, s.notes...)
	if s.groups, err = r.planGroups(p.name(), s.at.Last+1); err != nil {
		return err
	}
	r.steps = append(r.steps, s)
	return nil
}

// checkEdges returns an error if restoring an object might make the log longer than [start, end).
// The records below deleted are known to be gone on purpose.
func (r *resumer) checkEdges(p *tieredPartition, deleted, start, end kafka.Offset) error {
	outside := func(first, last kafka.Offset) bool {
		before := last >= deleted && max(first, deleted) < start
		return before || (last >= end && !r.hasRange())
	}
	var names []string
	var starts []kafka.Offset
	for _, s := range r.catalog.List(p.Partition).Segments {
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
	return fmt.Errorf("the bucket and prefix of --config lack objects of %s; for each, %s", r.someOf(names), unreadableAdvice)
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

// isHeld reports whether the leader takes no writes, because uploads go on after its end.
func (t *tieredTool) isHeld(p *tieredPartition, end kafka.Offset) (bool, error) {
	if !slices.ContainsFunc(t.catalog.List(p.Partition).Segments, func(u *tiered.Segment) bool { return u.Last >= end }) {
		return false, nil
	}
	a, err := t.ask(p.state.Leader, p, nil)
	if errors.Is(err, extension.ErrUnsupported) { // it holds nothing
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("ask broker %d whether it takes writes: %w", p.state.Leader, err)
	}
	return a.Held, nil
}

// examineReplicas reports whether no replica has a record or the leader is held, and chooses the
// one that will lead. Empty logs may still know that the records below an offset were deleted.
func (r *resumer) examineReplicas(s *resumeStep) (deleted kafka.Offset, lost bool, _ error) {
	if s.broker >= 0 {
		logs, err := r.logsOf(s.name())
		if err != nil {
			return 0, false, err
		}
		log := logs[s.name()]
		held, err := r.isHeld(s.tieredPartition, log.End)
		if log.Start < log.End && err != nil {
			return 0, false, err
		}
		if log.Start < log.End && held {
			s.notes = append(s.notes, fmt.Sprintf("Broker %d has only the offsets %d-%d. It drops them once it has found them in the bucket.", s.broker, log.Start, log.End-1))
			return log.Start, true, nil
		}
		if log.Start < log.End && r.partition >= 0 {
			return 0, false, fmt.Errorf("it has a leader with the offsets %d-%d, which this command doesn't replace", log.Start, log.End-1)
		}
		return log.Start, log.Start == log.End, nil
	}
	for _, id := range s.state.Replicas {
		a, err := r.ask(id, s.tieredPartition, nil)
		switch {
		case err != nil:
			s.notes = append(s.notes, fmt.Sprintf("Broker %d may still have the log, and would then lose less (%v).", id, err))
		case a.Start < a.End:
			return 0, false, fmt.Errorf("broker %d still has the offsets %d-%d; an unclean election goes on after those. The bucket may have more: stop that broker to see the plan", id, a.Start, a.End-1)
		case s.broker < 0:
			s.broker = id
		}
		deleted = max(deleted, a.Start)
	}
	if s.broker < 0 {
		return 0, false, fmt.Errorf("none of its brokers can take it. %s", s.notes[0])
	}
	return deleted, true, nil
}

// chooseLog returns nil if a leader's empty log has rightly passed all uploads.
func (r *resumer) chooseLog(p *tieredPartition, deleted kafka.Offset) (*tiered.UploadedLog, error) {
	var pending rebuildPlan
	if err := r.planRebuild(&pending, p); err != nil {
		return nil, err
	}
	if pending.entries != nil || pending.conflicts != nil || pending.unusable != nil {
		return nil, errors.New("the catalogue lacks some of its segments; run highwater tiered rebuild first, or name them with --leave-out")
	}
	r.forgetLeftOut(p.Partition) // planRebuild has marked the segments that really are missing
	logs, err := r.catalog.List(p.Partition).UploadedLogs(func(s *tiered.Segment) (tiered.History, error) { return r.reader.History(r.Env.Context, s) })
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, unreadableAdvice)
	}
	logs = slices.DeleteFunc(logs, func(l tiered.UploadedLog) bool { return l.Tip.Last < deleted })
	var choices string
	for i, l := range logs {
		if l.Tip.LastEpoch() == r.epoch || (r.epoch < 0 && (len(logs) == 1 || r.newest)) {
			return &logs[i], r.checkEdges(p, max(deleted, l.History.Epochs[0].Start), l.Start, l.Tip.Last+1)
		}
		choices += fmt.Sprintf("\n    --leader-epoch %d: the offsets %d-%d, last uploaded at %s", l.Tip.LastEpoch(), l.Start, l.Tip.Last, moment(l.Tip.EventTime))
	}
	switch {
	case len(logs) > 0:
		return nil, fmt.Errorf("choose one of the bucket's histories. After an unclean election, the highest epoch is normally right:%s", choices)
	case p.state.Leader < 0:
		return nil, errors.New("none of its records is in the bucket and prefix of --config; if those are right, an unclean election starts it empty")
	}
	return nil, r.checkEdges(p, deleted, deleted, deleted)
}

func (r *resumer) choosePoint(log *tiered.UploadedLog, start kafka.Offset) (tieredmsg.ResumePoint, error) {
	at := tieredmsg.ResumePoint{Start: start, Last: log.Tip.Last}
	switch {
	case r.hasRange() && (r.first < at.Start || r.last > at.Last):
		return at, fmt.Errorf("--offsets must lie within %d-%d; the other records were deleted, or never uploaded", at.Start, at.Last)
	case r.hasRange():
		at.Start, at.Last = r.first, r.last
	case r.offsets == "none":
		at.Start = at.Last + 1
	}
	at.LastEpoch, _ = log.History.At(at.Last)
	return at, nil
}

func (r *resumer) describe(log *tiered.UploadedLog, at tieredmsg.ResumePoint) (lines []string, _ error) {
	say := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	if at.Start <= at.Last {
		say("Serve the offsets %d-%d from the bucket. The last upload was at %s.", at.Start, at.Last, moment(log.Tip.EventTime))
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
		say("The bucket lacks the offsets %s. Consumers will stop there, until highwater skip-lost gives them up.", offsetRanges(holes))
	}
	open, err := r.reader.OpenAfter(r.Env.Context, log.View, at.Last)
	for _, p := range open {
		say("Abort the transaction of producer %d that began at offset %d. It may have committed in other partitions.", p.ProducerID, p.TxnFirstOffset)
	}
	return lines, err
}

// carryOut returns when the partition's leader has the uploaded records. If an empty replica wins
// the election, that one gets the order next.
func (r *resumer) carryOut(s resumeStep) error {
	if err := r.moveGroups(s.groups); err != nil {
		return err
	}
	var election error
	return r.poll(func(waited time.Duration) (bool, error) {
		if waited > resumeTimeout {
			return false, errors.Join(fmt.Errorf("broker %d has not become its leader in time; run highwater doctor", s.broker), election)
		}
		all, err := r.Admin.DescribeTopic(s.Topic)
		i := slices.IndexFunc(all, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == s.Index })
		if err != nil || i < 0 {
			return false, err
		}
		s.state = all[i]
		leads := s.state.Leader >= 0
		if leads {
			s.broker = s.state.Leader
		}
		switch a, err := r.ask(s.broker, s.tieredPartition, &s.at); {
		case err != nil:
			return false, fmt.Errorf("broker %d: %w", s.broker, err)
		case a.Done && leads:
			r.Env.Printf("%v: broker %d leads, and goes on at offset %d.\n", s.Partition, s.broker, s.at.Last+1)
			return true, nil
		case a.Done && !slices.Contains(s.state.OfflineReplicas, s.broker):
			election = r.elect(s.tieredPartition)
		}
		return false, nil
	})
}

// elect holds an unclean election. The next metadata shows its result.
func (r *resumer) elect(p *tieredPartition) error {
	const unclean = 1
	req := kmsg.NewPtrElectLeadersRequest()
	req.ElectionType, req.Topics = unclean, []kmsg.ElectLeadersRequestTopic{{Topic: p.Topic, Partitions: []int32{p.Index}}}
	resp, err := r.Admin.Controller("electLeaders", req)
	if err != nil {
		return err
	}
	result := resp.(*kmsg.ElectLeadersResponse)
	if len(result.Topics) == 1 && len(result.Topics[0].Partitions) == 1 {
		return kerr.ForCode(result.Topics[0].Partitions[0].ErrorCode)
	}
	return kerr.ForCode(result.ErrorCode)
}

// checkNoKafka is for a partition that may get an empty leader. If that runs Kafka, it deletes all
// listed segments of earlier leader epochs.
func (t *tieredTool) checkNoKafka(p *tieredPartition) error {
	for _, id := range p.state.Replicas {
		if _, err := t.ask(id, p, nil); errors.Is(err, extension.ErrUnsupported) {
			return fmt.Errorf("broker %d runs Kafka, and may delete the segments if it leads with an empty log; stop it, or run Highwater there", id)
		}
	}
	return nil
}

// ask asks a broker about its replica. With a point, the replica is to go on after that.
func (t *tieredTool) ask(broker int32, p *tieredPartition, after *tieredmsg.ResumePoint) (a tieredmsg.Resumption, _ error) {
	if !t.running[broker] && broker != p.state.Leader {
		return a, errors.New("it isn't running")
	}
	q := tieredmsg.Resume{TopicID: p.TopicID, Partition: p.Index, LeaderEpoch: kafka.LeaderEpoch(p.state.LeaderEpoch), After: after}
	return calls.ResumeTiered.Answer(t.Admin.Broker("alterReplicaLogDirs", broker, t.Admin.Timeout, calls.ResumeTiered.Request(q)))
}
