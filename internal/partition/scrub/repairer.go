package scrub

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/segment"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
)

// Repairer checks suspected segments and repairs damaged ones, one log at a time.
type Repairer struct {
	o        *Options
	jobs     map[*storage.Log]*job
	refusals map[kafka.TopicPartition]*refusal
	unsaved  map[*storage.Dir]bool // the last SaveScrub has failed
}

// job is the state of a log that is damaged or suspected, or has noted gaps.
type job struct {
	log     *storage.Log
	replica *replica.Replica
	known   []segment.Damage // as last reported
	tried   time.Time
	pause   time.Duration // after tried
	// sealed is the end of what the last attempt wanted to replace as a whole, or 0.
	sealed      kafka.Offset
	steppedDown time.Time
	reread      time.Time // when the lost ranges were last checked again
	// unexplained counts the suspicions in which a survey found nothing, the last one at cleared.
	// The first may be from before a repair.
	unexplained int
	cleared     time.Time
	gapsTried   time.Time
	gapsPause   time.Duration // after gapsTried
	thinned     *bool         // the result of isThinned, once it is known
}

// Tick is the time between two calls of Repairer.Step.
const Tick = time.Second

// These values are guesses.
const (
	maxPause  = 8 * time.Second
	lostPause = 20 * time.Second
	// rereadPause is the time between two checks of a lost range. The disk may have recovered.
	rereadPause = 10 * time.Minute
	// suspectPause limits the surveys for an error that no survey explains.
	suspectPause = time.Minute
	// stepDownEvery limits the changes of leader if a repair keeps failing.
	stepDownEvery = 5 * time.Minute
	// rereadsPerTick limits the work for readers that ask twice for another reason than damage.
	rereadsPerTick = 8
)

// NewRepairer returns a Repairer.
func NewRepairer(o *Options) *Repairer {
	return &Repairer{o: o, jobs: map[*storage.Log]*job{}, refusals: map[kafka.TopicPartition]*refusal{}, unsaved: map[*storage.Dir]bool{}}
}

// Step first checks all suspects, because readers get damaged bytes until then. It then makes the
// attempts that are due.
func (r *Repairer) Step() {
	r.o.Replicas.RefuseFailed()
	var jobs []*job
	for _, d := range r.o.Replicas.Dirs() {
		if d.Err() != nil {
			continue
		}
		d.CheckRereads(rereadsPerTick)
		for _, l := range d.Troubled() {
			if j := r.jobOf(l); j != nil {
				r.examine(j)
				jobs = append(jobs, j)
			}
		}
		r.save(d.Dir)
	}
	for _, j := range jobs {
		r.examineGaps(j)
		skip := j.replica.TakeSkip()
		if len(j.known) > 0 && (skip != repair.Span{} || r.o.Now().Sub(j.tried).Abs() >= j.pause) && r.o.Sleep(0) == nil {
			r.attempt(j, skip)
			r.save(j.log.Dir())
		}
	}
	r.o.Replicas.ReviewIncomplete()
	maps.DeleteFunc(r.refusals, func(_ kafka.TopicPartition, j *refusal) bool {
		failed := j.log != nil && j.log.Dir().Err() != nil
		if failed {
			j.log.Close() // or the disk couldn't be unmounted
		}
		return failed
	})
	for _, d := range r.o.Replicas.Dirs() {
		if d.Err() == nil {
			r.stepRefused(d.Dir)
		}
	}
	maps.DeleteFunc(r.jobs, func(_ *storage.Log, j *job) bool {
		over := !slices.Contains(jobs, j) && r.o.Now().Sub(j.cleared).Abs() >= suspectPause
		if over { // retention or a truncation may have removed the damage
			j.replica.SetFindings(nil, false)
		}
		return over
	})
}

func (r *Repairer) jobOf(l *storage.Log) *job {
	if r.jobs[l] == nil {
		rep, err := r.o.Replicas.Lookup(l.Partition().Topic, l.Partition().Partition)
		if err != nil || rep.Log() != l {
			return nil
		}
		r.jobs[l] = &job{log: l, replica: rep}
	}
	return r.jobs[l]
}

func (r *Repairer) save(d *storage.Dir) {
	err := d.SaveScrub(nil)
	if err != nil && !r.unsaved[d] {
		r.o.Log.Warn("could not save the list of damaged segments", "error", err)
	}
	r.unsaved[d] = err != nil
}

func (r *Repairer) unpaced(int) error { return r.o.Sleep(0) }

// examine checks the suspected segments of a log, and reports damage that is new.
func (r *Repairer) examine(j *job) {
	if now := r.o.Now(); j.unexplained < 2 || now.Sub(j.cleared).Abs() >= suspectPause {
		n, err := j.log.CheckSuspects(r.unpaced)
		if !passing(err) || n > 0 && len(j.log.Damage()) == 0 {
			if j.unexplained++; j.unexplained == 2 {
				r.o.Log.Warn("a read or a clean failed, but the check found no damaged batch; run highwater fsck", "partition", j.log.Partition(), "dir", j.log.Path(), "error", err)
			}
			j.cleared = now
			j.replica.SetFindings(j.replica.Findings(), j.unexplained >= 2)
		}
	}
	damage := j.log.Damage()
	if slices.Equal(damage, j.known) {
		return
	}
	var findings []repair.Finding
	for _, d := range damage {
		if !slices.Contains(j.known, d) {
			r.found(j.log, d)
		}
		findings = append(findings, repair.Finding{First: d.First, Last: d.End - 1, Missing: d.Absent})
	}
	j.known, j.pause, j.sealed = damage, 0, 0
	j.replica.SetFindings(findings, false)
}

func (r *Repairer) found(l *storage.Log, d segment.Damage) {
	r.o.Stats.Found.Add(1)
	r.o.Log.Error("found damaged records", "partition", l.Partition(), "offsets", text(span(d)), "file", d.File, "position", d.From, "bytes", d.To-d.From, "reason", d.Reason)
}

// passing reports whether err is nil or needs no attention.
func passing(err error) bool {
	return err == nil || errors.Is(err, ErrStopped) || errors.Is(err, storage.ErrChanged) || errors.Is(err, storage.ErrClosed)
}

func span(d segment.Damage) repair.Span { return repair.Span{First: d.First, End: d.End} }

func text(spans ...repair.Span) string {
	var texts []string
	for _, s := range spans {
		if s.First < s.End {
			texts = append(texts, fmt.Sprintf("%d-%d", s.First, s.End-1))
		}
	}
	return strings.Join(texts, ",")
}

// attempt repairs what it can of a log. It may drop the lost offsets in skip.
func (r *Repairer) attempt(j *job, skip repair.Span) {
	j.pause = min(max(2*j.pause, Tick), maxPause)
	defer func() { j.tried = r.o.Now() }()
	others, err := r.o.replicasOf(j.log)
	if err != nil {
		return
	}
	others.Thinned = func() (bool, error) { return r.isThinned(j) }
	var findings []repair.Finding
	for rest := j.known; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Segment == rest[0].Segment {
			n++
		}
		left, replaced := r.repairSegment(j, others, rest[:n], skip)
		if findings, rest = append(findings, left...), rest[n:]; replaced {
			findings = nil
			break
		}
	}
	if r.o.Sleep(0) != nil {
		return
	}
	r.skipWhileStopped(j, others)
	lost, reread := 0, r.o.Now().Sub(j.reread).Abs() >= rereadPause
	for _, f := range findings {
		if f.Lost {
			if lost++; reread {
				j.reread = r.o.Now()
				j.log.Suspect(f.First)
			}
		}
		r.report(j, f)
	}
	if lost == len(findings) {
		j.pause = lostPause
	}
	j.replica.SetFindings(findings, lost > 0)
	left := j.log.Damage()
	j.known = slices.DeleteFunc(slices.Clone(j.known), func(d segment.Damage) bool { return !slices.Contains(left, d) })
	if len(left) == 0 && r.o.Repaired != nil {
		r.o.Repaired(j.log)
	}
}

// report logs a finding unless the last attempt had the same one.
func (r *Repairer) report(j *job, f repair.Finding) {
	if slices.ContainsFunc(j.replica.Findings(), func(o repair.Finding) bool {
		return o.First == f.First && o.Last == f.Last && o.Lost == f.Lost && o.Why != ""
	}) {
		return
	}
	tp, offsets := j.log.Partition(), f.Offsets()
	if f.Lost {
		r.o.Log.Error("records are lost, because no replica has a good copy; their readers get CORRUPT_MESSAGE", "partition", tp, "offsets", offsets, "replicas", f.Why,
			"fix", "restore the segment from a backup while the node is stopped, or run: "+f.SkipCommand(tp))
	} else {
		r.o.Log.Warn("could not repair damaged records yet; retrying", "partition", tp, "offsets", offsets, "error", f.Why)
	}
}

// repairSegment repairs all damage of one segment or none, and returns what is left. replaced is
// set if it has repaired the whole log.
func (r *Repairer) repairSegment(j *job, others *repair.Replicas, damage []segment.Damage, skip repair.Span) (left []repair.Finding, replaced bool) {
	var (
		fills   []storage.Fill
		holders []kafka.BrokerID
		dropped []repair.Span
		plans   []repair.Plan
		growth  int64
		err     error
	)
	for _, d := range damage {
		p := others.Plan(rangeOf(j.log, d))
		if d.Absent && r.settleMissing(j, d, p) {
			return nil, false
		}
		r.stepDown(j, p.Holders, d.End > j.log.HighWatermark())
		allowed := p.Verdict == repair.Lost && (d.Absent || skip.First <= p.Lost[0].First && p.Lost[len(p.Lost)-1].End <= skip.End)
		switch {
		case p.Verdict == repair.Patch, allowed:
			fills, holders, dropped = append(fills, fillOf(p.Fill)), append(holders, p.Holders...), append(dropped, p.Lost...)
		case p.Verdict == repair.Replace:
			if p.Why = r.replace(j, others, p.Holders); p.Why == nil {
				return nil, true
			}
			if p.Fill != nil && errors.As(p.Why, new(noWholeCopy)) {
				fills, holders, p.Why = append(fills, fillOf(p.Fill)), append(holders, p.Holders[0]), nil
				break
			}
			fallthrough
		default:
			err = fmt.Errorf("it waits for the offsets %s of the same segment", text(span(d)))
		}
		plans, growth = append(plans, p), growth+p.Growth
	}
	if err == nil {
		err = j.log.Dir().RoomToRepair(growth)
	}
	if err == nil {
		var aside []string
		began := r.o.Now()
		if aside, err = j.log.Patch(damage, fills, r.o.Now(), r.unpaced); err == nil {
			r.repaired(j.log, damage, holders, aside, dropped)
			return nil, false
		}
		if errors.Is(err, storage.ErrUnknownTransaction) && slices.ContainsFunc(damage, j.log.Missing) {
			r.keepGaps(j, repair.Span{First: damage[0].First, End: damage[len(damage)-1].End}, err)
			return nil, false
		}
		if errors.Is(err, storage.ErrUnknownTransaction) {
			err = fmt.Errorf("%w; %s", err, repair.CopyAgain)
		}
		if !passing(err) {
			r.restAfter(j, began)
		}
	}
	var lost []repair.Span
	for _, p := range plans {
		lost = append(lost, p.Lost...)
	}
	var together repair.Span
	if len(lost) > 1 {
		together = repair.Span{First: lost[0].First, End: lost[len(lost)-1].End}
	}
	for i, p := range plans {
		why := err
		if p.Why != nil {
			why = p.Why
		}
		if p.Verdict != repair.Lost {
			left = append(left, repair.Finding{First: damage[i].First, Last: damage[i].End - 1, Missing: damage[i].Absent, Why: why.Error()})
		}
		for _, s := range p.Lost {
			left = append(left, repair.Finding{First: s.First, Last: s.End - 1, Lost: true, Why: why.Error(), Together: together})
		}
	}
	if skip != (repair.Span{}) && len(dropped) > 0 {
		r.o.Log.Warn("could not skip lost records", "partition", j.log.Partition(), "offsets", text(dropped...), "error", err)
	}
	return left, false
}

// isThinned implements repair.Replicas.Thinned.
func (r *Repairer) isThinned(j *job) (bool, error) {
	if j.thinned == nil {
		err := j.log.CheckFrom(0, r.unpaced)
		if err != nil && !errors.Is(err, storage.ErrThinned) {
			return false, err
		}
		j.thinned = new(err != nil || len(j.log.NotedGaps()) > 0)
	}
	return *j.thinned, nil
}

// restAfter delays the next attempt after work that may have read the whole log.
func (r *Repairer) restAfter(j *job, began time.Time) {
	j.pause = max(j.pause, min(2*r.o.Now().Sub(began), time.Hour))
}

func rangeOf(l *storage.Log, d segment.Damage) repair.Range {
	return repair.Range{Span: span(d), Size: d.To - d.From, Missing: l.Missing(d), Tail: l.EndsSegment(d), Absent: d.Absent, Bytes: func(at int64, n int) []byte {
		b := make([]byte, n)
		if l.DamagedBytes(d, b, at) != nil {
			return nil
		}
		return b
	}}
}

func fillOf(fill repair.Fill) storage.Fill {
	return func(add func(record.Batch) error) error { return fill(func(b []byte) error { return add(b) }) }
}

// replace replaces all sealed segments of a compacted log with the batches of one holder.
func (r *Repairer) replace(j *job, others *repair.Replicas, holders []kafka.BrokerID) (err error) {
	defer r.restAfter(j, r.o.Now())
	if j.sealed == 0 {
		// A damaged log isn't compacted, so this stays above the cleaned offset.
		if j.sealed, err = j.log.Seal(r.o.Now()); err != nil {
			j.sealed = 0
			return err
		}
	}
	damage := j.log.Damage()
	from, aside, err := r.replaceFromBest(j, others, holders)
	if errors.Is(err, storage.ErrChanged) || j.sealed > j.log.EndOffset() {
		j.sealed = 0
	}
	if err == nil {
		r.o.Log.Warn("replaced compacted log with the copy of another replica", "partition", j.log.Partition(), "below", j.sealed, "from", from)
		r.repaired(j.log, damage, []kafka.BrokerID{from}, aside, nil)
	}
	return err
}

// replaceFromBest tries the holders in turn. One with an unproven gap comes last.
func (r *Repairer) replaceFromBest(j *job, others *repair.Replicas, holders []kafka.BrokerID) (from kafka.BrokerID, aside []string, err error) {
	var answers []string
	queue, noneWhole := slices.Clone(holders), true
	for i := 0; i < len(queue); i++ {
		var fill repair.Fill
		if fill, from, err = others.Whole(queue[i:i+1], j.sealed); err == nil {
			aside, err = j.log.Replace(j.sealed, fillOf(fill), i >= len(holders), r.o.Now())
			if passing(err) {
				return from, aside, err
			}
			err = fmt.Errorf("copy the log of broker %d: %w", from, err)
		}
		if noneWhole = noneWhole && repair.NotWhole(err); errors.Is(err, storage.ErrUnproven) {
			queue = append(queue, from)
		} else {
			answers = append(answers, err.Error())
		}
	}
	if err = errors.New(strings.Join(answers, "; ")); noneWhole {
		err = noWholeCopy{err}
	}
	return kafka.NoBroker, nil, err
}

// noWholeCopy says that every holder has answered that it lacks another part of the log.
type noWholeCopy struct{ error }

func (r *Repairer) repaired(l *storage.Log, damage []segment.Damage, from []kafka.BrokerID, aside []string, dropped []repair.Span) {
	var spans []repair.Span
	for _, d := range damage {
		spans = append(spans, span(d))
	}
	for _, s := range dropped {
		r.o.Stats.Skipped.Add(s.End - s.First)
	}
	if dropped != nil && damage[0].Absent {
		r.noteGivenUp(l, dropped...)
		return
	}
	if dropped != nil {
		r.o.Log.Warn("skipped lost records, as an operator has asked", "partition", l.Partition(), "offsets", text(dropped...), "damagedBytesIn", strings.Join(aside, ","))
		return
	}
	r.o.Stats.Repaired.Add(int64(len(damage)))
	slices.Sort(from)
	r.o.Log.Warn("repaired damaged records; check the disk", "partition", l.Partition(), "offsets", text(spans...), "from", fmt.Sprint(slices.Compact(from)), "damagedBytesIn", strings.Join(aside, ","))
}

func (r *Repairer) stepDown(j *job, holders []kafka.BrokerID, stuck bool) {
	if now := r.o.Now(); now.Sub(j.steppedDown).Abs() >= stepDownEvery && j.replica.StepDown(holders, stuck) {
		j.steppedDown = now
		r.o.Log.Info("handing over the leadership of a damaged replica", "partition", j.log.Partition())
	}
}
