package scrub

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
)

// Repairer checks suspected segments and repairs damaged ones, one log at a time.
type Repairer struct {
	o        *Options
	jobs     map[*storage.Log]*job
	copier   copier
	reopener reopener
	gaps     gapSearch
	unsaved  map[*storage.Dir]bool // the last save has failed
}

// job is the state of a log that is damaged or suspected.
type job struct {
	log         *storage.Log
	replica     *replica.Replica
	known       []segment.Damage // as last reported
	tried       time.Time
	pause       time.Duration  // after tried
	leader      kafka.BrokerID // during that attempt
	steppedDown time.Time
	reread      time.Time // when the lost ranges were last checked again
	skipSince   time.Time // when the operator's order came, or zero without one
	// unexplained counts the suspicions in which a scan found nothing, the last one at cleared.
	// The first may be from before a repair.
	unexplained int
	cleared     time.Time
	// stuck counts the attempts in a row after which only a copy can help, and wanted is the plan
	// for that copy.
	stuck      int
	wanted     repair.Plan
	copyFailed error // why the last one was dropped
	refused    repair.Refusals
	// checkedFrom is the offset from which the log's unchecked segments have been read.
	checkedFrom kafka.Offset
}

func (j *job) cannotAppend() bool { return j.log.Health().AwaitsRepair() }

// Tick is the time between two calls of Repairer.Step.
const Tick = time.Second

// These values are guesses.
const (
	// skipPatience is how long an operator's order waits for a replica that has compacted less.
	skipPatience = time.Minute
	maxPause     = 8 * time.Second
	lostPause    = 20 * time.Second
	// rereadPause is the time between two checks of a lost range. The disk may have recovered.
	rereadPause = 10 * time.Minute
	// suspectPause limits the scans for an error that no scan explains.
	suspectPause = time.Minute
	// stepDownEvery limits the changes of leader if a repair keeps failing.
	stepDownEvery = 5 * time.Minute
)

// NewRepairer returns a Repairer.
func NewRepairer(o *Options) *Repairer {
	return &Repairer{
		o: o, jobs: map[*storage.Log]*job{}, unsaved: map[*storage.Dir]bool{},
		copier:   copier{o: o, tries: tries{}},
		reopener: reopener{o: o, tries: tries{}, unfit: map[kafka.TopicPartition]bool{}},
	}
}

// Step first checks all suspects, because readers are waiting for that. It then makes the
// attempts that are due.
func (r *Repairer) Step() {
	r.o.Replicas.RefuseFailed()
	r.searchGaps()
	var jobs []*job
	for _, d := range r.o.Replicas.Dirs() {
		if d.Err() != nil {
			continue
		}
		for _, l := range d.RepairQueue().Logs() {
			if j := r.jobOf(l); j != nil {
				r.examine(j)
				jobs = append(jobs, j)
			}
		}
		r.save(d.Dir)
	}
	for _, j := range jobs {
		skip := j.replica.TakeSkip()
		ordered := skip != repair.Span{}
		if len(j.known) > 0 && (ordered || r.isDue(j)) && r.o.Sleep(0) == nil {
			r.attempt(j, skip)
			r.save(j.log.Dir())
		}
	}
	r.o.Replicas.Review(r.o.Now()) // a repaired replica is reported at once
	r.copier.step(jobs)
	r.reopener.step(jobs)
	maps.DeleteFunc(r.jobs, func(_ *storage.Log, j *job) bool {
		over := !slices.Contains(jobs, j) && r.o.Now().Sub(j.cleared).Abs() >= suspectPause
		if over { // retention or a truncation may have removed the damage
			j.replica.SetFindings(nil, false)
		}
		return over
	})
}

// isDue reports whether it is time for the next attempt.
func (r *Repairer) isDue(j *job) bool {
	elected := j.leader != r.o.ID && r.o.Replicas.Membership(j.log.Partition()).Leader == r.o.ID
	if elected { // readers and writers may wait until an attempt hands the leadership over
		return true
	}
	if r.copier.isCopying(j) && j.stuck >= stuckAttempts { // an attempt would only read the whole log again
		return false
	}
	return r.o.Now().Sub(j.tried).Abs() >= j.pause
}

func (r *Repairer) jobOf(l *storage.Log) *job {
	if r.jobs[l] == nil {
		rep, err := r.o.Replicas.Lookup(l.Partition().Topic, l.Partition().Partition)
		if err != nil || rep.Log() != l {
			return nil
		}
		r.jobs[l] = &job{log: l, replica: rep, refused: repair.Refusals{}, checkedFrom: repair.NoEnd}
	}
	return r.jobs[l]
}

func (r *Repairer) save(d *storage.Dir) {
	err := errors.Join(d.RepairQueue().SaveScrub(nil), r.o.Replicas.ExpireLosses(d))
	if err != nil && !r.unsaved[d] {
		r.o.Log.Warn("could not save the list of damaged segments or of lost records", "error", err)
	}
	r.unsaved[d] = err != nil
}

func (r *Repairer) unpaced(int) error { return r.o.Sleep(0) }

// examine checks the suspected segments of a log, and reports damage that is new.
func (r *Repairer) examine(j *job) {
	if err := j.log.Err(); err != nil {
		j.replica.Fail(err) // so that the log is opened again
	}
	if now := r.o.Now(); j.unexplained < 2 || now.Sub(j.cleared).Abs() >= suspectPause {
		before := j.log.Border().Offset
		n, err := j.log.Health().CheckSuspects(r.unpaced)
		foundNothing := n > 0 && len(j.log.Damage()) == 0 && j.log.Border().Offset == before
		if !passing(err) || foundNothing {
			j.unexplained++
			if j.unexplained == 2 {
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
		if mayBeNoFault(d) { // it is only a finding once an attempt has left it
			continue
		}
		findings = append(findings, findingOf(d, ""))
		if !slices.Contains(j.known, d) {
			r.found(j.log, d)
		}
	}
	j.known, j.pause, j.stuck = damage, 0, 0
	r.copier.cancel(j)
	j.replica.SetFindings(findings, false)
}

// mayBeNoFault reports whether only the other replicas can tell if a range is damaged.
func mayBeNoFault(d segment.Damage) bool {
	return d.Kind == segment.Gap || d.Doubt != segment.Doubt{}
}

func (r *Repairer) found(l *storage.Log, d segment.Damage) {
	r.o.Stats.Found.Add(1)
	r.o.Log.Error("found damaged records", "partition", l.Partition(), "offsets", text(span(d)), "file", d.File, "position", d.From, "bytes", d.To-d.From, "reason", d.Reason)
}

// passing reports whether err is nil or needs no attention.
func passing(err error) bool {
	return err == nil || errors.Is(err, ErrStopped) || errors.Is(err, storage.ErrChanged) || errors.Is(err, storage.ErrClosed)
}

func findingOf(d segment.Damage, why string) repair.Finding {
	return repair.Finding{First: d.First, Last: d.End - 1, Missing: d.Kind == segment.Absent, OldGap: d.Kind == segment.Gap, Why: why}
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
	j.pause = backoff.Backoff{First: Tick, Max: maxPause}.Next(j.pause)
	j.leader = r.o.Replicas.Membership(j.log.Partition()).Leader
	defer func() { j.tried = r.o.Now() }()
	a, err := r.newAttempt(j, skip)
	if err != nil {
		return
	}
	findings := a.repairSegments()
	if r.o.Sleep(0) != nil {
		return
	}
	j.stuck, j.wanted = j.stuck+1, a.wanted
	if a.wanted.Verdict == repair.Wait {
		j.stuck = 0
	}
	lost, reread := 0, r.o.Now().Sub(j.reread).Abs() >= rereadPause
	for _, f := range findings {
		if f.Lost {
			lost++
			if reread {
				j.reread = r.o.Now()
				j.log.Health().Suspect(f.First)
			}
		}
		r.report(j, f)
	}
	if lost == len(findings) {
		j.pause = max(j.pause, lostPause)
	}
	a.waiveWithLeader()
	allLost := lost > 0 && lost == len(findings)
	if skips := a.skipWhileStopped(); skips || allLost {
		j.log.Health().GoOnWithoutRepair(r.o.Now(), a.transactional && !skips)
	}
	j.replica.SetFindings(findings, lost > 0)
	j.forgetRepaired()
	if j.log.Damage() == nil && r.o.Repaired != nil {
		r.o.Repaired(j.log)
	}
}

func (j *job) forgetRepaired() {
	left := j.log.Damage()
	j.known = slices.DeleteFunc(slices.Clone(j.known), func(d segment.Damage) bool { return !slices.Contains(left, d) })
}

// repairSegments goes through the known damage, and returns what is left.
func (a *attempt) repairSegments() []repair.Finding {
	var findings []repair.Finding
	for rest := a.known; len(rest) > 0; {
		if n, f := a.postponeOldest(rest); n > 0 {
			findings, rest = append(findings, f), rest[n:]
			continue
		}
		n := 1
		for n < len(rest) && rest[n].Segment == rest[0].Segment {
			n++
		}
		findings, rest = append(findings, a.repairSegment(rest[:n])...), rest[n:]
	}
	return findings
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
