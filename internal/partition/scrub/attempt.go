package scrub

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/restore"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/record"
)

// attempt carries out the plans of package repair for the damage of one log.
type attempt struct {
	*Repairer
	*job
	others    *repair.Replicas
	standing  replica.Membership
	skip      repair.Span // an operator has given these offsets up, if they are lost
	needsCopy bool        // no repair can remove some of the damage

	transactional bool // of any plan
}

func (r *Repairer) newAttempt(j *job, skip repair.Span) (*attempt, error) {
	l := j.log
	others, err := r.o.replicasOf(l.Partition(), l.TopicID())
	if err != nil {
		return nil, err
	}
	a := &attempt{Repairer: r, job: j, others: others, standing: r.o.Replicas.Membership(l.Partition()), skip: skip}
	others.HighWatermark, others.Compacted, others.Cleaned, others.EpochAt = l.HighWatermark(), l.Compacted(), l.CleanedTo(), l.EpochAt
	others.Leads, others.Lagging = a.standing.Leader == r.o.ID, j.replica.Lags()
	for _, d := range l.Damage() {
		if !d.Kind.Readable() {
			others.UnreadableEnd = max(others.UnreadableEnd, d.End)
		}
	}
	if a.standing.Alone { // no follower gets past the damage to commit it
		others.HighWatermark = l.EndOffset()
	}
	if a.standing.OutOfSync && l.Health().AwaitsRepair() {
		// The first append will make it this log's start too.
		if start, err := others.StartOf(a.standing.Leader); err == nil {
			others.Start = start
		}
	}
	others.HasCompactionGaps = func() (bool, error) {
		if j.thinned == nil {
			thinned, err := l.Health().HasCompactionGaps(r.unpaced)
			if err != nil {
				return false, err
			}
			j.thinned = &thinned
		}
		return *j.thinned, nil
	}
	return a, nil
}

// repairSegment repairs all damage of one segment or none, and returns what is left. replaced is
// set if it has repaired the whole log.
func (a *attempt) repairSegment(damage []segment.Damage) (left []repair.Finding, replaced bool) {
	if damage[0].Kind == segment.Gap && a.others.Lagging {
		return nil, false
	}
	if d := damage[len(damage)-1]; d.Kind == segment.Overlaps {
		a.needsCopy = true
		a.stepDown(a.others.Others, false)
		return []repair.Finding{findingOf(d, d.File+" overlaps the next segment; stop the node, and restore all segments from one backup")}, false
	}
	var plans []repair.Plan
	var err error
	for _, d := range damage {
		a.others.Start = max(a.others.Start, a.log.LocalStartOffset())
		began := a.o.Now()
		p := a.sourcesFor(d).Plan(a.rangeOf(d))
		if a.pauseAfter(began); a.settle(d, p) {
			return nil, false
		}
		a.transactional = a.transactional || p.Transactional
		a.stepDown(p.Holders, d.End > a.log.HighWatermark() && !d.Kind.Readable())
		allowed := p.Lost != nil && a.skip.First <= p.Lost[0].First && p.Lost[len(p.Lost)-1].End <= a.skip.End
		// Missing files leave no bytes that an operator could save, and may be gone on purpose.
		ready := p.Verdict == repair.Patch || allowed || p.Verdict == repair.Lost && d.Kind.Gone()
		if p.Verdict == repair.Replace && !ready {
			answered := p.Why == nil
			var final, unfit bool
			if final, unfit, p.Why = a.replace(p.Holders); p.Why == nil {
				if d.Kind.Gone() && p.Size == 0 {
					a.noteGivenUp(span(d))
				}
				return nil, true
			}
			// A mere suspicion must not cost an intact record.
			if answered && unfit && d.Kind == segment.Differs && a.settle(d, repair.Plan{Verdict: repair.Keep}) {
				return nil, false
			}
			if answered && final && !d.Kind.Readable() {
				p = a.sourcesFor(d).WithoutReplace(p)
			}
		}
		if a.needsCopy = a.needsCopy || p.Verdict == repair.Copy && !d.Kind.Readable(); !ready {
			err = fmt.Errorf("it waits for the offsets %s of the same segment", text(span(d)))
		}
		plans = append(plans, p)
	}
	if err == nil {
		if err = a.patch(damage, plans); err == nil {
			return nil, false
		}
	}
	if a.skip != (repair.Span{}) && lostIn(plans) != nil {
		a.o.Log.Warn("could not skip lost records", "partition", a.log.Partition(), "offsets", text(lostIn(plans)...), "error", err)
	}
	return findingsOf(damage, plans, err), false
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

const wrongList = "no file is missing, stop the node and delete the partition's " + logfile.SegmentListFile

// findingsOf describes the damage of a segment that wasn't patched because of err.
func findingsOf(damage []segment.Damage, plans []repair.Plan, err error) (all []repair.Finding) {
	var together repair.Span
	if lost := lostIn(plans); len(lost) > 1 {
		together = repair.Span{First: lost[0].First, End: lost[len(lost)-1].End}
	}
	for i, p := range plans {
		switch why := cmp.Or(p.Why, err).Error(); {
		case p.Verdict == repair.Wait && damage[i].Kind == segment.Missing:
			all = append(all, findingOf(damage[i], why+"; if "+wrongList))
		case (p.Verdict == repair.Replace || p.Verdict == repair.Copy) && damage[i].Kind == segment.Missing:
			all = append(all, findingOf(damage[i], why+"; if every replica says this, and "+wrongList))
		case p.Verdict == repair.Ask, p.Verdict == repair.Lost && !damage[i].Kind.Gone():
			for _, s := range p.Lost {
				all = append(all, repair.Finding{First: s.First, Last: s.End - 1, Lost: true, Why: why, Together: together})
			}
		case damage[i].Kind != segment.Gap || p.Holders != nil:
			all = append(all, findingOf(damage[i], why))
		}
	}
	return all
}

func (a *attempt) rangeOf(d segment.Damage) repair.Range {
	if d.Kind == segment.Unlinked { // the node still has every batch
		return repair.Range{}
	}
	return repair.Range{
		Span: span(d), Size: d.Size, Digest: d.Digest, Missing: d.Kind.Gone(), MayBeIntact: d.Kind.Readable(), LocalDigest: d.Own,
		Bytes: func(at int64, n int) []byte { return a.log.Health().DamagedBytes(d, at, n) },
	}
}

// settle does what a plan allows without copying, and reports whether the damage is gone.
func (a *attempt) settle(d segment.Damage, p repair.Plan) bool {
	needed := repair.Span{First: max(d.First, a.log.LocalStartOffset()), End: d.End}
	if p.Verdict == repair.Keep || needed.First >= needed.End && d.Kind != segment.Unlinked {
		accepted := a.log.Health().Accept(d, a.o.Now()) == nil
		if accepted && d.Kind == segment.Differs {
			a.o.Log.Warn("keeping segment that differs from the list of segments, because no replica has a better copy", "partition", a.log.Partition(), "file", d.File)
		}
		return accepted
	}
	if d.Kind.Gone() && p.Verdict == repair.Lost && p.Lost[0].First <= needed.First {
		if p.Lost[0].End == needed.End && a.log.Health().Accept(d, a.o.Now()) == nil {
			a.noteGivenUp(needed)
			return true
		}
		if needed.First == a.log.LocalStartOffset() && !a.log.Config().HasStandby {
			p.Start = p.Lost[0].End
		}
	}
	if a.log.Tier().HasRemoteOnly() { // the records before the missing ones exist
		return false
	}
	if moved, _ := a.log.AdvanceStartOffset(p.Start); moved && p.Verdict != repair.Lost {
		a.noteGivenUp(repair.Span{First: needed.First, End: p.Start})
	}
	return false
}

func (a *attempt) noteGivenUp(lost ...repair.Span) {
	a.o.Log.Warn("no replica has these missing records; readers skip them", "partition", a.log.Partition(), "offsets", text(lost...))
}

func (a *attempt) patch(damage []segment.Damage, plans []repair.Plan) error {
	var fills []restore.Fill
	var holders []kafka.BrokerID
	var size int64
	for _, p := range plans {
		fills, holders, size = append(fills, fillOf(p.Fill)), append(holders, p.Holders...), size+p.Size
	}
	began := a.o.Now()
	aside, err := restore.Patch(a.log, damage, fills, size, began, a.unpaced)
	if err != nil {
		if !passing(err) {
			a.pauseAfter(began)
		}
		return err
	}
	dropped := lostIn(plans)
	for _, s := range dropped {
		a.o.Stats.Skipped.Add(s.End - s.First)
	}
	switch {
	case dropped == nil:
		a.repaired(damage, holders, aside)
	case damage[0].Kind.Gone():
		a.noteGivenUp(dropped...)
	default:
		a.o.Log.Warn("skipped lost records, as an operator has asked", "partition", a.log.Partition(), "offsets", text(dropped...), "damagedBytesIn", strings.Join(aside, ","))
	}
	return nil
}

func fillOf(fill repair.Fill) restore.Fill {
	return func(add func(record.Batch) error) error { return fill(func(b []byte) error { return add(b) }) }
}

// pauseAfter delays the next attempt after work that may have read the whole log.
func (a *attempt) pauseAfter(began time.Time) {
	a.pause = max(a.pause, min(2*a.o.Now().Sub(began), time.Hour))
}

// replace replaces all sealed segments with the batches of one holder. One with an unproven gap
// comes last. After an error, unfit is set if each holder contradicts this log. final is set if
// each does so, or lacks a part of it for now.
func (a *attempt) replace(holders []kafka.BrokerID) (final, unfit bool, err error) {
	defer a.pauseAfter(a.o.Now())
	final, unfit = true, true
	if a.others.Lagging {
		if !slices.Contains(holders, a.standing.Leader) {
			return false, false, repair.ErrLagging
		}
		holders = []kafka.BrokerID{a.standing.Leader}
		defer func() { a.sealed = 0 }()
	}
	if a.sealed == 0 || a.sealed > a.log.EndOffset() {
		// A damaged log isn't compacted, so this stays above the cleaned offset.
		if a.sealed, err = a.log.Seal(a.o.Now()); err != nil {
			return false, false, err
		}
	}
	var answers []string
	damage, queue := a.log.Damage(), slices.Clone(holders)
	for i := 0; i < len(queue); i++ {
		var aside []string
		fill, err := a.others.Whole(queue[i], a.sealed)
		if err == nil {
			aside, err = restore.Replace(a.log, a.sealed, fillOf(fill), i >= len(holders), a.o.Now())
		}
		switch {
		case err == nil:
			a.o.Log.Warn("replaced compacted log with the copy of another replica", "partition", a.log.Partition(), "below", a.sealed, "from", queue[i])
			a.repaired(damage, queue[i:i+1], aside)
			fallthrough
		case passing(err):
			a.sealed = 0
			return false, false, err
		case errors.Is(err, restore.ErrUnproven):
			queue = append(queue, queue[i])
			continue
		}
		unfit = unfit && errors.Is(err, restore.ErrUnfit)
		final = final && (repair.IsFinal(err) || errors.Is(err, restore.ErrUnfit))
		answers = append(answers, fmt.Sprintf("copy the log of broker %d up to offset %d: %v", queue[i], a.sealed-1, err))
	}
	return final, unfit, errors.New(strings.Join(answers, "; "))
}

func (a *attempt) repaired(damage []segment.Damage, from []kafka.BrokerID, aside []string) {
	var spans []repair.Span
	for _, d := range damage {
		if spans = append(spans, span(d)); d.Kind == segment.Gap {
			a.found(a.log, d)
		}
	}
	a.o.Stats.Repaired.Add(int64(len(damage)))
	slices.Sort(from)
	a.o.Log.Warn("repaired damaged records; check the disk", "partition", a.log.Partition(), "offsets", text(spans...), "from", fmt.Sprint(slices.Compact(from)), "damagedBytesIn", strings.Join(aside, ","))
}

func (a *attempt) stepDown(holders []kafka.BrokerID, stuck bool) {
	every := stepDownEvery
	if a.stuck > 0 { // the copy needs another leader
		every = copyPatience / 4
	}
	if now := a.o.Now(); now.Sub(a.steppedDown).Abs() >= every && a.replica.StepDown(holders, stuck) {
		a.steppedDown = now
		a.o.Log.Info("handing over the leadership of a damaged replica", "partition", a.log.Partition())
	}
}

// skipWhileStopped lets consumers pass the missing segments of an incomplete leader, and reports
// whether they do. It leads only after an unclean election, or if no better replica exists. Its
// readers must not wait for brokers that may never return. The repair goes on if they do.
func (a *attempt) skipWhileStopped() bool {
	missing := a.log.Health().MissingSegments()
	skip := a.standing.Leader == a.o.ID && len(missing) > 0 && !a.log.Tier().MayBeUploaded(max(missing[0].First, a.log.LocalStartOffset())) && slices.ContainsFunc(a.others.Others, a.stopped)
	// A failed attempt must not make readers skip what the next one will copy.
	skip = skip && !slices.ContainsFunc(a.standing.Whole, func(id kafka.BrokerID) bool {
		return slices.ContainsFunc(missing, func(d segment.Damage) bool {
			return !a.others.LacksAll(id, repair.Span{First: d.End - 1, End: d.End})
		})
	})
	if a.log.Health().SkipMissing(skip) && skip {
		a.o.Log.Warn("consumers skip missing records until a broker with them returns; followers wait for them", "partition", a.log.Partition(),
			"offsets", text(span(missing[0])), "fix", repair.ReturnOrRetire)
	}
	return skip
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
