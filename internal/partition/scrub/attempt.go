package scrub

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/repairlog"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
)

// attempt carries out the plans of package repair for the damage of one log.
type attempt struct {
	*Repairer
	*job
	others        *repair.Replicas
	standing      replica.Membership
	skip          repair.Span // an operator has given these offsets up, if they are lost
	wanted        repair.Plan // the copy that the ranges need, if its verdict is not Wait
	transactional bool        // of any plan
}

func (r *Repairer) newAttempt(j *job, skip repair.Span) (*attempt, error) {
	l := j.log
	others, err := r.o.othersOf(j)
	if err != nil {
		return nil, err
	}
	if skip == (repair.Span{}) {
		j.skipSince = time.Time{}
	} else if j.skipSince.IsZero() {
		j.skipSince = r.o.Now()
	}
	a := &attempt{Repairer: r, job: j, others: others, standing: r.o.Replicas.Membership(l.Partition()), skip: skip}
	// No follower gets past a leader's damage to commit it. A tear may never have been committed.
	if a.standing.AwaitsFollowers || (l.Health().HasTears() && a.standing.Follows) {
		others.HighWatermark = l.EndOffset()
	}
	others.CheckBorder = a.checkBorder
	return a, nil
}

// checkBorder implements repair.Replicas.CheckBorder. An old gap after the range counts as a
// cleaner's, until it is filled or given up.
func (a *attempt) checkBorder(s repair.Span) (border.Border, error) {
	if s.First < a.checkedFrom {
		if err := a.log.Health().CheckBorder(s.First, a.unpaced); err != nil {
			return border.Border{}, err
		}
		a.checkedFrom = s.First
	}
	b := a.log.Border()
	for _, d := range a.log.Damage() {
		if d.Kind == segment.Gap && d.First >= s.End {
			b = b.Raised(d.End)
		}
	}
	return b, nil
}

// repairSegment repairs all damage of one segment or none, and returns what is left.
func (a *attempt) repairSegment(damage []segment.Damage) []repair.Finding {
	if damage[0].Kind == segment.Gap && a.others.Lagging {
		return nil
	}
	var plans []repair.Plan
	for _, d := range damage {
		p := a.plan(d)
		if p.Verdict == repair.TrustEpochs {
			return a.trustEpochs(d)
		}
		plans = append(plans, p)
	}
	loss, err := a.findLoss(damage, plans)
	gapWillDo := err == nil && !loss.NeedsPatch()
	for i, d := range damage {
		p := &plans[i]
		if gapWillDo && a.settle(d, *p) {
			return nil
		}
		a.transactional = a.transactional || p.Transactional
		a.stepDown(d, *p)
		if p.Verdict == repair.TakeCompacted || p.Verdict == repair.BeginAgain {
			a.want(*p)
			p.Why = a.copier.stateOf(a.job, p.Why)
		}
		if waits(*p) {
			err = fmt.Errorf("it waits for the offsets %s of the same segment", text(span(d)))
		}
	}
	if err == nil {
		if err = a.patch(damage, plans, loss); err == nil {
			return nil
		}
	}
	if a.skip != (repair.Span{}) && lostIn(plans) != nil {
		a.skipFailed(plans, err)
	}
	return findingsOf(damage, plans, err)
}

// trustEpochs ends a doubt. The next attempt gets whatever other damage the segment has.
func (a *attempt) trustEpochs(d segment.Damage) []repair.Finding {
	if err := a.log.Health().TrustEpochs(d, a.o.Now(), a.unpaced); err != nil {
		return []repair.Finding{findingOf(d, err.Error())}
	}
	a.o.Log.Info("keeping a batch whose leader epoch is higher than in "+logfile.EpochsFile+", as after a restore", "partition", a.log.Partition(), "offset", d.Doubt.Offset)
	return nil
}

// want notes the plan of a range that needs a copy. The ranges ascend, so the last cut is the
// highest. A log that begins again needs no other copy.
func (a *attempt) want(p repair.Plan) {
	if a.wanted.Verdict != repair.BeginAgain {
		a.wanted = p
	}
}

// skipFailed keeps an operator's order if it waits for another replica, or if that has just written
// a marker in the range.
func (a *attempt) skipFailed(plans []repair.Plan, err error) {
	waits := slices.ContainsFunc(plans, func(p repair.Plan) bool { return p.SkipWaits })
	if (waits || errors.Is(err, repair.ErrDiffers)) && a.replica.AllowSkip(a.skip) == nil {
		return
	}
	a.o.Log.Warn("could not skip lost records", "partition", a.log.Partition(), "offsets", text(lostIn(plans)...), "error", err)
}

func waits(p repair.Plan) bool { return p.Verdict != repair.Patch && p.Verdict != repair.GiveUp }

// findLoss returns what the patch of a segment would give up. It changes the plan of a missing or
// torn range to Lost if that needs an operator.
func (a *attempt) findLoss(damage []segment.Damage, plans []repair.Plan) (repairlog.Loss, error) {
	lost := lostIn(plans)
	if lost == nil || slices.ContainsFunc(plans, waits) {
		return repairlog.Loss{}, nil
	}
	began := a.o.Now()
	defer a.pauseAfter(began)
	a.copier.cancel(a.job) // a log has one rewrite at a time
	var aborts []repair.AbortedTxn
	for _, p := range plans {
		aborts = append(aborts, p.Aborts...)
	}
	loss, err := repairlog.FindLoss(a.log, damage, fillsOf(plans), lost, aborts, began, a.unpaced)
	if err != nil {
		return loss, err
	}
	for i := range plans {
		plans[i], loss.Markers = plans[i].WithMarkers(loss.Markers)
		loss.Compacted = loss.Compacted || plans[i].Compacted
		if loss.MayJoin {
			plans[i] = plans[i].WithJoin()
		}
	}
	return loss, nil
}

func (a *attempt) plan(d segment.Damage) repair.Plan {
	defer a.pauseAfter(a.o.Now())
	a.others.Start, a.others.Border = max(a.others.Start, a.log.LocalStartOffset()), a.log.Border()
	if err := a.learnEpochStart(d); err != nil {
		return repair.Plan{Verdict: repair.Wait, Why: err}
	}
	if a.primaryMayHave(d) {
		return a.others.PlanOnStandby(a.rangeOf(d))
	}
	return a.sourcesFor(d).Plan(a.rangeOf(d))
}

// learnEpochStart corrects the history if a leader epoch has begun within a torn range.
func (a *attempt) learnEpochStart(d segment.Damage) error {
	if !a.log.Health().Torn(d) {
		return nil
	}
	after, readable := a.log.EpochOfBatchFrom(d.End)
	if listed, _ := a.log.EpochAt(d.First); !readable || after <= listed {
		return nil
	}
	// Each attempt asks again, because the replica that answered first may be torn there too.
	start, err := a.others.EpochStart(span(d), after)
	if listed, _ := a.log.EpochAt(start); err != nil || start == d.End || after <= listed {
		return err
	}
	return a.log.Health().BeginEpochEarlier(after, start)
}

// primaryMayHave reports whether a standby must ask its primary before it gives a range up.
func (a *attempt) primaryMayHave(d segment.Damage) bool {
	id := kafka.TopicIDPartition{TopicID: a.log.TopicID(), Partition: a.log.Partition().Partition}
	return a.o.Primary != nil && a.o.Primary.HasPartition(id) && !replica.Copy{Replica: a.replica}.WillTruncate(d.First)
}

// sourcesFor adds this broker to the replicas if the damaged records may be uploaded. It then
// serves them from remote storage.
func (a *attempt) sourcesFor(d segment.Damage) *repair.Replicas {
	if d.Kind.Readable() || !a.log.Tier().MayBeUploaded(max(d.First, a.log.LocalStartOffset())) {
		return a.others
	}
	sources := *a.others
	sources.Others = append(slices.Clone(sources.Others), a.o.ID)
	return &sources
}

func lostIn(plans []repair.Plan) (lost []repair.Span) {
	for _, p := range plans {
		lost = append(lost, p.Lost...)
	}
	return lost
}

const wrongList = "; if the files are as they should be, stop the node and delete the partition's " + logfile.SegmentListFile

// findingsOf describes the damage of a segment that wasn't patched because of err.
func findingsOf(damage []segment.Damage, plans []repair.Plan, err error) (all []repair.Finding) {
	var together repair.Span
	if lost := lostIn(plans); len(lost) > 1 {
		together = repair.Span{First: lost[0].First, End: lost[len(lost)-1].End}
	}
	for i, p := range plans {
		d, why := damage[i], cmp.Or(p.Why, err).Error()
		skipFailed := p.Verdict == repair.GiveUp && !d.Kind.Gone()
		onlyListShowsIt := d.Kind == segment.Missing || d.Kind == segment.Differs
		awaitsBroker := strings.Contains(why, repair.ErrNotRunning.Error())
		switch {
		case p.Verdict == repair.Lost, skipFailed:
			for _, s := range p.Lost {
				all = append(all, repair.Finding{First: s.First, Last: s.End - 1, Lost: true, Why: why, Together: together})
			}
		case p.Verdict == repair.GiveUp:
			all = append(all, findingOf(d, err.Error()))
		case p.Verdict == repair.Wait && onlyListShowsIt && !awaitsBroker && !p.OnlyPrimary:
			all = append(all, findingOf(d, why+wrongList))
		default:
			f := findingOf(d, why)
			f.OnlyPrimary = p.OnlyPrimary
			all = append(all, f)
		}
	}
	return all
}

func (a *attempt) rangeOf(d segment.Damage) repair.Range {
	if d.Kind == segment.Unlinked { // the node still has every batch
		return repair.Range{}
	}
	return repair.Range{
		Span: span(d), Kind: a.kindOf(d), SegmentEnd: a.log.Health().SegmentEnd(d.Segment), Size: d.Size, Digest: d.Digest, Skip: a.skip,
		Doubt:       repair.Doubt(d.Doubt),
		SkipCanWait: a.o.Now().Sub(a.skipSince).Abs() < skipPatience,
		Bytes:       func(at int64, n int) []byte { return a.log.Health().DamagedBytes(d, at, n) },
	}
}

func (a *attempt) kindOf(d segment.Damage) repair.Kind {
	switch {
	case d.Kind.Gone():
		return repair.Missing
	case d.Kind == segment.Overlaps:
		return repair.Overlapping
	case d.Kind == segment.Gap:
		return repair.OldGap
	case d.Kind == segment.Differs && d.Size == d.To:
		return repair.Differing
	case d.Kind == segment.Differs:
		return repair.Replaced
	case a.log.Health().Torn(d):
		return repair.Torn
	}
	return repair.Corrupt
}

// settle does what a plan allows without copying, and reports whether the damage is gone.
func (a *attempt) settle(d segment.Damage, p repair.Plan) bool {
	needed := repair.Span{First: max(d.First, a.log.LocalStartOffset()), End: d.End}
	belowStart := needed.First >= needed.End && d.Kind != segment.Unlinked
	explained := a.log.Border().Explains(needed) || (p.Verdict == repair.Keep && p.Compacted)
	if d.Kind == segment.Gap && explained && !belowStart {
		a.log.Health().RaiseBorder(d)
		return true
	}
	if p.Verdict == repair.Keep || belowStart {
		var lost []loss.Loss
		if d.Kind == segment.Differs { // an old gap may be compaction
			lost = a.unasked(loss.Differs, needed)
		}
		accepted := a.accept(d, lost) == nil
		if accepted && d.Kind == segment.Differs {
			a.o.Log.Warn("keeping segment that differs from the list of segments, because no replica has a better copy", "partition", a.log.Partition(), "file", d.File)
		}
		return accepted
	}
	if !d.Kind.Gone() || p.Verdict != repair.GiveUp || p.Lost[0].First > needed.First {
		return false
	}
	lost := a.unasked(loss.Missing, p.Lost[0])
	if p.Lost[0].End == needed.End && a.accept(d, lost) == nil {
		a.noteGivenUp(needed)
		return true
	}
	// With remote records or a standby, a higher start would delete records elsewhere.
	if needed.First == a.log.LocalStartOffset() && !a.log.Config().HasStandby && !a.log.Tier().HasRemoteOnly() {
		_ = a.log.Dir().Losses().RecordIf(func() error { // otherwise the log starts with a gap
			_, err := a.log.AdvanceStartOffset(p.Lost[0].End)
			return err
		}, lost...)
	}
	return false
}

// unasked describes those of the lost offsets that no operator has given up, and that retention
// hasn't deleted.
func (a *attempt) unasked(cause loss.Cause, lost ...repair.Span) []loss.Loss {
	lost = slices.DeleteFunc(slices.Clone(lost), func(s repair.Span) bool { return a.skip.First <= s.First && s.End <= a.skip.End })
	if len(lost) == 0 {
		return nil
	}
	start := a.startOfOthers()
	for i := range lost {
		lost[i].First = max(lost[i].First, start)
	}
	return storage.LossesOf(a.log, cause, a.o.Now(), nil, lost...)
}

// startOfOthers returns the lowest log start offset of the other replicas, or 0 if that is unknown.
// If they start later because they have given records up too, they have their own entries.
func (a *attempt) startOfOthers() kafka.Offset {
	var starts []kafka.Offset
	for _, id := range a.others.Others {
		start, err := a.others.StartOf(id)
		if err != nil {
			return 0
		}
		starts = append(starts, start)
	}
	if starts == nil {
		return 0
	}
	return slices.Min(starts)
}

// accept takes a segment as it is, with the losses that this means.
func (a *attempt) accept(d segment.Damage, lost []loss.Loss) error {
	return a.log.Dir().Losses().RecordIf(func() error { return a.log.Health().Accept(d, a.o.Now()) }, lost...)
}

func (a *attempt) lossesOfPatch(torn bool, lost []repair.Span) []loss.Loss {
	cause := loss.Missing
	if torn {
		cause = loss.Torn
	}
	return a.unasked(cause, lost...)
}

func (a *attempt) noteGivenUp(lost ...repair.Span) {
	a.o.Log.Warn("no replica has these missing records; readers skip them", "partition", a.log.Partition(), "offsets", text(lost...))
}

func (a *attempt) patch(damage []segment.Damage, plans []repair.Plan, loss repairlog.Loss) error {
	var holders []kafka.BrokerID
	var size int64
	for _, p := range plans {
		holders, size = append(holders, p.Holders...), size+p.Size
	}
	a.copier.cancel(a.job) // a log has one rewrite at a time
	began, torn := a.o.Now(), slices.ContainsFunc(damage, a.log.Health().Torn)
	loss.Unasked = a.lossesOfPatch(torn, loss.Spans)
	aside, err := repairlog.Patch(a.log, damage, fillsOf(plans), size, loss, began, a.unpaced)
	if err != nil {
		if !passing(err) {
			a.pauseAfter(began)
		}
		return err
	}
	for _, m := range loss.Markers {
		a.o.Log.Warn("wrote the lost marker of a transaction again", "partition", a.log.Partition(), "offset", m.Offset, "producerId", m.Producer, "firstOffset", m.First, "aborted", m.Abort)
	}
	dropped := loss.Spans
	for _, s := range dropped {
		a.o.Stats.Skipped.Add(s.End - s.First)
	}
	switch {
	case dropped == nil:
		a.repaired(damage, holders, aside)
	case damage[0].Kind.Gone():
		a.noteGivenUp(dropped...)
	case torn && a.skip == (repair.Span{}):
		a.o.Log.Warn("no replica has the records that a power failure has destroyed; readers skip them", "partition", a.log.Partition(), "offsets", text(dropped...), "damagedBytesIn", strings.Join(aside, ","))
	default:
		a.o.Log.Warn("skipped lost records, as an operator has asked", "partition", a.log.Partition(), "offsets", text(dropped...), "damagedBytesIn", strings.Join(aside, ","))
	}
	return nil
}

func fillsOf(plans []repair.Plan) (fills []repairlog.Fill) {
	for _, p := range plans {
		fills = append(fills, func(add func(record.Batch) error) error { return p.Fill(func(b []byte) error { return add(b) }) })
	}
	return fills
}

// pauseAfter delays the next attempt after work that may have read the whole log.
func (a *attempt) pauseAfter(began time.Time) {
	a.pause = max(a.pause, min(2*a.o.Now().Sub(began), time.Hour))
}

func (a *attempt) repaired(damage []segment.Damage, from []kafka.BrokerID, aside []string) {
	var spans []repair.Span
	for _, d := range damage {
		spans = append(spans, span(d))
		if mayBeNoFault(d) {
			a.found(a.log, d)
		}
	}
	a.o.Stats.Repaired.Add(int64(len(damage)))
	slices.Sort(from)
	sources := strings.Replace(fmt.Sprint(slices.Compact(from)), fmt.Sprint(repair.Primary), "primary", 1)
	a.o.Log.Warn("repaired damaged records; check the disk", "partition", a.log.Partition(), "offsets", text(spans...), "from", sources, "damagedBytesIn", strings.Join(aside, ","))
}

// stepDown hands the leadership over, if another replica serves the range better.
func (a *attempt) stepDown(d segment.Damage, p repair.Plan) {
	blocksFollowers := d.End > a.log.HighWatermark() && (!d.Kind.Readable() || d.Kind == segment.Differs)
	// No patch will come, so the readers would wait for the whole copy.
	needsCopy := p.Verdict == repair.TakeCompacted || p.Verdict == repair.BeginAgain
	every := stepDownEvery
	switch {
	case a.cannotAppend() && p.Holders != nil: // writes wait for as long as this replica leads
		every = Tick
	case a.stuck > 0: // a copy can take hours
		every = copyPatience / 4
	}
	if now := a.o.Now(); now.Sub(a.steppedDown).Abs() >= every && a.replica.StepDown(p.Holders, blocksFollowers || needsCopy) {
		a.steppedDown = now
		a.o.Log.Info("handing over the leadership of a damaged replica", "partition", a.log.Partition())
	}
}

// skipWhileStopped lets consumers pass the missing segments of an incomplete leader, and reports
// whether they do. It leads only after an unclean election, or if no better replica exists. Its
// readers must not wait for brokers that may never return. The repair goes on if they do.
func (a *attempt) skipWhileStopped() bool {
	missing := a.log.Health().MissingSegments()
	skip := a.standing.Leader == a.o.ID && len(missing) > 0 && a.onlyStoppedMayHold(missing)
	if a.log.Health().SkipMissing(skip) && skip {
		a.o.Log.Warn("consumers skip missing records until a broker with them returns; followers wait for them", "partition", a.log.Partition(),
			"offsets", text(span(missing[0])), "fix", repair.ReturnOrRetire)
	}
	return skip
}

// onlyStoppedMayHold reports whether missing segments can only come from a stopped broker.
func (a *attempt) onlyStoppedMayHold(missing []segment.Damage) bool {
	mayBeUploaded := a.log.Tier().MayBeUploaded(max(missing[0].First, a.log.LocalStartOffset()))
	if mayBeUploaded || !slices.ContainsFunc(a.others.Others, a.stopped) {
		return false
	}
	// A failed attempt must not make readers skip what the next one will copy.
	return !slices.ContainsFunc(a.standing.Whole, func(id kafka.BrokerID) bool {
		return slices.ContainsFunc(missing, func(d segment.Damage) bool { return a.mayHold(id, d) })
	})
}

// mayHold reports whether a replica may have records of a range, and doesn't end within it.
func (a *attempt) mayHold(id kafka.BrokerID, d segment.Damage) bool {
	mayHave := func(first, end kafka.Offset) bool { return !a.others.LacksAll(id, repair.Span{First: first, End: end}) }
	if a.log.Compacted() || d.First < a.log.Border().Offset { // its cleaner may have removed the last offset
		return mayHave(d.First, d.End) && mayHave(d.End-1, a.log.EndOffset())
	}
	return mayHave(d.End-1, d.End)
}

func (a *attempt) stopped(id kafka.BrokerID) bool {
	b := a.o.Replicas.Image().Broker(id)
	return b == nil || b.Fenced
}

// waiveWithLeader waives the missing segments of a follower that its leader lacks too. The
// partition then loses nothing more if this replica leads next.
func (a *attempt) waiveWithLeader() {
	leader, health := a.standing.Leader, a.log.Health()
	if !a.standing.LeaderIncomplete || leader == a.o.ID {
		return
	}
	for _, d := range health.MissingSegments() {
		if !health.Waived(d) && a.others.LacksAll(leader, span(d)) {
			_ = health.Waive(d) // the next attempt tries again
		}
	}
}
