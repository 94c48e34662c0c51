package standbyagent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/segment"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/standby"
)

// progress is what this broker knows about the source of one partition.
type progress struct {
	heard       bool // of sourceEnd and sourceStart
	sourceEnd   kafka.Offset
	sourceStart kafka.Offset
	startsLater bool
	truncated   int64
	throttled   time.Time // when the source last did that
	// complete is a time at which the source had nothing that the copy lacks now. targetAt will be,
	// once the copy reaches target.
	complete, targetAt int64
	target             kafka.Offset
	origin             origin
	guess              standby.Guess
	stop               stop // the last one
	outdated           bool // the last fetch has ended in that stop
	problem            string
	fill               fill
	claim              claim
	rewrite            rewrite
}

// fill says whether a copy has caught up since this broker has led it, or since it was last empty.
type fill struct {
	begun bool // with an empty log
	// goal is the first high watermark of the source, if heard is set.
	heard bool
	goal  kafka.Offset
	// lastEnd is where the log has last ended with all that the source had, if caughtUp is set.
	caughtUp bool
	lastEnd  kafka.Offset
}

func (f *fill) advance(end, sourceEnd kafka.Offset) {
	if !f.heard || sourceEnd < f.goal {
		f.heard, f.goal = true, sourceEnd
	}
	if end >= sourceEnd {
		f.caughtUp, f.lastEnd = true, end
	}
}

// done reports whether the goal is committed, so that each next leader has it.
func (f fill) done(highWatermark kafka.Offset) bool { return f.heard && highWatermark >= f.goal }

func idOf(r *replica.Replica) kafka.TopicIDPartition {
	return kafka.TopicIDPartition{TopicID: r.TopicID(), Partition: r.Partition().Partition}
}

func (a *Agent) progressOf(id kafka.TopicIDPartition) progress {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.progress[id]; p != nil {
		return *p
	}
	return progress{}
}

func (a *Agent) track(id kafka.TopicIDPartition, change func(*progress)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.progress[id]
	if p == nil {
		p = new(progress)
		a.progress[id] = p
	}
	change(p)
}

// trouble records why a partition isn't copied. err may be nil.
func (a *Agent) trouble(r *replica.Replica, err error) {
	text := ""
	if err != nil && !errors.Is(err, replica.ErrSuperseded) {
		text = err.Error()
	}
	if a.progressOf(idOf(r)).problem == text {
		return
	}
	a.track(idOf(r), func(p *progress) { p.problem, p.outdated = text, errors.Is(err, errOutdated) })
	if text != "" && !errors.Is(err, errMoving) && !errors.Is(err, errUnreached) {
		a.o.Log.Warn("could not copy a partition from the source; retrying", "partition", r.Partition().String(), "error", err)
	}
}

// reportOf returns the part of a report that needs no lock of the replica.
func (a *Agent) reportOf(k *known, r *replica.Replica, end kafka.Offset) standby.Report {
	p := a.progressOf(idOf(r))
	if !p.heard {
		p.sourceEnd = kafka.NoOffset
	}
	// A copy is only emptied while its source can fill it again.
	_, epoch := r.LeaderAndEpoch()
	outdated := p.outdated && p.stop.at == place{epoch, end} && standby.MayCopyFrom(k.peer, k.state)
	out := standby.Report{MayLackTombstones: outdated, StartsLater: p.startsLater, TruncatedAt: p.truncated, Problem: p.problem}
	out.Fork = pair.Fork{TopicIDPartition: idOf(r), EndOffset: end, SourceHighWatermark: p.sourceEnd, CaughtUpAt: max(p.complete, k.state.CaughtUpAt)}
	out.CatchingUp = !p.fill.done(r.Log().HighWatermark())
	out.BeganEmpty = out.CatchingUp && p.fill.begun
	out.Throttled = a.o.Now().Sub(p.throttled) < time.Minute
	out.Damaged = slices.ContainsFunc(r.Log().Damage(), func(d segment.Damage) bool { return d.End > r.Log().LogStartOffset() })
	out.NeedsNewCopy = out.Damaged && slices.ContainsFunc(r.Findings(), func(f repair.Finding) bool { return f.OnlyPrimary })
	return out
}

func shared(s replica.Standing, f pair.Fork) kafka.Offset {
	return s.Shared(s.Position, replication.EpochEnd{Epoch: f.LastEpoch, End: f.EndOffset})
}

func rewound(s replica.Standing, f pair.Fork) bool {
	thinned := f.HadLongerLog && s.Log().Compacted() && s.Offset > s.LogStart
	return !thinned && shared(s, f) == s.Offset
}

// rewind truncates the logs that this broker leads to their entries in pair.Rewinds.
func (a *Agent) rewind() {
	k := a.snapshot()
	rewinds := pair.Index(pair.Rewinds.Read(k.image))
	if rewinds == nil {
		return
	}
	all, version := a.o.Replicas().Standings()
	for _, s := range all {
		if f, ok := rewinds[idOf(s.Replica)]; ok && version == k.state.Version {
			a.track(f.TopicIDPartition, func(p *progress) {
				p.origin, p.guess, p.complete, p.targetAt = origin{}, standby.Guess{}, 0, 0
				p.claim, p.fill = claim{}, fill{}
			})
			if !rewound(s, f) {
				a.trouble(s.Replica, s.Rewind(a.o.Now(), s.Position, shared(s, f)))
			}
		}
	}
}

// report describes the partitions that this broker leads.
func (a *Agent) report(k *known, q standby.Query) *standby.Answer {
	out, rewinds := &standby.Answer{State: k.state}, pair.Index(pair.Rewinds.Read(k.image))
	all, version := a.o.Replicas().Standings()
	if version != k.state.Version {
		out.State.Version = -1
	}
	out.Now, out.AllPartitionsAt = a.o.Now().UnixMilli(), k.listed()
	var sources map[kafka.TopicID]*describe.Topic
	if k.last != nil {
		sources = k.last.ByID()
	}
	isCopy := k.state.Role == pair.Standby || k.state.CutPending()
	var stored map[kafka.TopicIDPartition][]pair.Deletion
	if isCopy {
		stored = pair.HeldDeletions(k.image)
	}
	for _, s := range all {
		r := a.reportOf(k, s.Replica, s.Offset)
		if isCopy {
			r.Deletions, r.LostEndOffset = a.deletionsOf(s.Replica, stored[r.TopicIDPartition]), s.LostCopyEnd()
		}
		r.LogStartOffset, r.ISRCaughtUp, r.BelowMinISR = s.LogStart, s.ISRCaughtUp, s.BelowMinISR
		r.LeaderEpoch, r.LastEpoch, r.AbortedTxns, r.FullyCommitted, r.FullISR, r.Resigned = s.LeaderEpoch, s.LastEpoch, s.Aborted, s.FullyCommitted, s.FullISR, s.Resigned
		r.Compacted = s.Log().Compacted()
		if f, ok := rewinds[r.TopicIDPartition]; ok {
			r.Rewound = rewound(s, f)
		}
		if p := k.state.Promotion; k.state.Role == pair.Primary && p.Term == k.state.Term {
			r.ForkInLog = forkInLog(s, cmp.Or(p.CutEpoch, p.FirstLeaderEpoch))
		}
		a.reportCut(k, s, sources[r.TopicID], &r)
		if k.state.Role == pair.Promoting && k.state.PeerIsKafka {
			for _, p := range s.Log().Producers() {
				r.MaxProducerID = max(r.MaxProducerID, p.ProducerID)
			}
		}
		out.Reports = append(out.Reports, r)
	}
	problem := func(what string, err error) {
		if err != nil {
			out.Problems = append(out.Problems, fmt.Sprintf("Broker %d can't %s: %v.", a.o.ID, what, err))
		}
	}
	problem("reach the peer", k.unreached)
	problem("take the next step", k.failure)
	out.Problems = append(out.Problems, a.storeProblems()...)
	if q.WithKeptTopics {
		out.KeptTopics = new(a.o.Replicas().Kept(undelete.Query{}))
	}
	if q.WithDetails {
		ofCut := storage.CutFiles{Epoch: k.state.Promotion.CutEpoch}
		for _, r := range a.o.Replicas().All() {
			problem("list saved records", storage.SavedTails(r.Log(), func(path string, first, last kafka.Offset) {
				out.SavedTails = append(out.SavedTails, standby.SavedTail{
					Broker: a.o.ID, Partition: r.Partition().String(), FirstOffset: first, LastOffset: last,
					Path: path, SavedByCut: ofCut.Includes(path),
				})
			}))
		}
	}
	return out
}

// storeProblems has a sentence if the link still works, but wouldn't after a restart.
func (a *Agent) storeProblems() []string {
	if a.o.StoreError == nil {
		return nil
	}
	if err := a.o.StoreError(); err != nil {
		return []string{fmt.Sprintf("Broker %d can't read the link's certificates, and keeps the previous ones until it restarts: %v.", a.o.ID, err)}
	}
	return nil
}

// forkInLog returns where the epochs of a promotion begin, or nil. A deleted fork would seem to be
// at the log start.
func forkInLog(s replica.Standing, first kafka.LeaderEpoch) *pair.Fork {
	epoch, end := s.Log().EndOffsetForEpoch(first - 1)
	deleted := end != 0 && end <= s.Log().LogStartOffset()
	if deleted || end > s.HighWatermark() {
		return nil
	}
	return &pair.Fork{TopicIDPartition: idOf(s.Replica), EndOffset: end, LastEpoch: epoch}
}

// gather returns a report for each partition, in the order of their names. wanted may ask for
// details and kept topics, as in a Query.
func (a *Agent) gather(k *known, wanted standby.Query) *standby.Answer {
	ids, q := unfenced(k.image), k.query(standby.AskBroker)
	q.WithDetails, q.WithKeptTopics = wanted.WithDetails, wanted.WithKeptTopics
	answers := make([]*standby.Answer, len(ids))
	a.o.Network.Each(len(ids), func(i int) {
		var err error
		if ids[i] == a.o.ID {
			answers[i] = a.report(k, q)
		} else if answers[i], err = calls.Standby.Answer(a.o.Network.Broker(ids[i], calls.Standby.Request(q), standby.ScaleTimeout(quick, k.image))); err != nil {
			answers[i] = &standby.Answer{Problems: []string{fmt.Sprintf("Broker %d doesn't answer: %v.", ids[i], err)}}
		}
	})
	out, newest := &standby.Answer{Reports: []standby.Report{}}, map[kafka.TopicIDPartition]standby.Report{}
	for i, b := range answers {
		out.AllPartitionsAt = max(out.AllPartitionsAt, b.AllPartitionsAt)
		out.SavedTails, out.Problems = append(out.SavedTails, b.SavedTails...), append(out.Problems, b.Problems...)
		for _, r := range b.Reports {
			r.Leader = ids[i]
			if b.State.Version != k.state.Version {
				r.FullyCommitted, r.ISRCaughtUp, r.MayLackTombstones, r.NeedsNewCopy = false, false, false, false
			}
			if r.LeaderEpoch >= newest[r.TopicIDPartition].LeaderEpoch {
				newest[r.TopicIDPartition] = r
			}
		}
	}
	for t := range k.image.Topics() {
		for n, p := range t.Partitions() {
			id := kafka.TopicIDPartition{TopicID: t.ID, Partition: n}
			r, ok := newest[id]
			if !ok || r.LeaderEpoch < p.LeaderEpoch {
				r = standby.Report{LeaderEpoch: kafka.NoLeaderEpoch, CatchingUp: true, Problem: "no leader answers in this cluster"}
				r.Fork = pair.Fork{TopicIDPartition: id, EndOffset: pair.UnknownEnd, SourceHighWatermark: kafka.NoOffset, CaughtUpAt: k.state.CaughtUpAt}
			}
			if !describe.Local(t.Name) {
				out.Reports = append(out.Reports, r)
			}
		}
	}
	standby.MarkIncomplete(k.image, out.Reports)
	if q.WithKeptTopics {
		out.KeptTopics = mergeKept(answers)
	}
	return out
}

// mergeKept joins the kept topics of the brokers that have answered.
func mergeKept(answers []*standby.Answer) *undelete.Report {
	var reports []undelete.Report
	for _, b := range answers {
		if b.KeptTopics != nil {
			reports = append(reports, *b.KeptTopics)
		}
	}
	return new(undelete.Merge(reports))
}
