package standbyagent

// This file reads and rewrites the logs for a promotion's cut. Package standby has the steps.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby"
)

// The values are guesses.
const (
	// A plan must arrive before the tool gives up. The promotion itself may read for longer.
	planReadLimit = 10 * time.Second
	cutReadLimit  = 30 * time.Minute
	// parallelLogs is how many logs a broker reads or rewrites at a time.
	parallelLogs = 8
	// maxFailedRewrites ends the attempts on one log, because each takes a leader epoch.
	maxFailedRewrites = 3
)

// clusterLogs implements standby.Logs by asking the leaders that have made some reports.
type clusterLogs struct {
	a        *Agent
	k        *known
	reports  []standby.Report // in the order of the logs
	deadline time.Time
	unread   map[kafka.TopicPartition]string
}

func (a *Agent) logsOf(k *known, reports []standby.Report, limit time.Duration) *clusterLogs {
	return &clusterLogs{a, k, reports, a.o.Now().Add(limit), map[kafka.TopicPartition]string{}}
}

func (c *clusterLogs) Unread() map[kafka.TopicPartition]string { return c.unread }

func (c *clusterLogs) Survey(w cut.Window, logs []cut.Log) {
	q := standby.ReadLogs{Question: cut.Question{Window: w}}
	c.read(q, logs, func(i int, r standby.LogReading) { logs[i].Ends = r.Ends })
}

func (c *clusterLogs) Review(q *cut.Question) (all []cut.Verdict) {
	c.read(standby.ReadLogs{Question: *q, Review: true}, q.Logs, func(_ int, r standby.LogReading) { all = append(all, r.Verdict) })
	return all
}

// Moved changes nothing if it fails, because the cut is found already.
func (c *clusterLogs) Moved(found *cut.Cut) (all []cut.Moved, unread []string) {
	q := standby.ReadLogs{Question: cut.Question{Window: found.Window}, Cut: found}
	c.askLeaders(q, cutlog.HasPositions, func(i int, r standby.LogReading) {
		if r.Error != "" {
			unread = append(unread, standby.Name(c.k.image, c.reports[i].TopicIDPartition))
		}
		all = append(all, r.Moved)
	})
	return all, unread
}

// read calls take with the index of each log that was read, and leaves the others out.
func (c *clusterLogs) read(q standby.ReadLogs, logs []cut.Log, take func(int, standby.LogReading)) {
	wanted := func(topic string) bool { return !q.Review || topic == kafka.TransactionStateTopic }
	c.askLeaders(q, wanted, func(i int, r standby.LogReading) {
		if r.Error != "" {
			c.unread[logs[i].Partition], logs[i].LeftOut = r.Error, true
		} else {
			take(i, r)
		}
	})
}

// askLeaders asks about the logs of some topics, and calls take with the index of each.
func (c *clusterLogs) askLeaders(q standby.ReadLogs, wanted func(topic string) bool, take func(int, standby.LogReading)) {
	led := map[kafka.BrokerID][]standby.LogToRead{}
	for i, r := range c.reports {
		p := standby.NameOf(c.k.image, r.TopicIDPartition)
		if wanted(p.Topic) && r.LeaderEpoch != kafka.NoLeaderEpoch && c.unread[p] == "" {
			led[r.Leader] = append(led[r.Leader], standby.LogToRead{TopicIDPartition: r.TopicIDPartition, LeaderEpoch: r.LeaderEpoch, Index: i})
		}
	}
	ids := unfenced(c.k.image)
	readings := make([][]standby.LogReading, len(ids))
	c.a.o.Network.Each(len(ids), func(i int) {
		if led[ids[i]] != nil {
			q := q
			q.Logs = led[ids[i]]
			readings[i] = c.ask(ids[i], &q)
		}
	})
	for i, id := range ids {
		for j, of := range led[id] {
			take(of.Index, readings[i][j])
		}
	}
}

// ask returns one reading for each log that a broker is asked for. A broker that has failed would
// be awaited for the whole timeout, so the first one is short.
func (c *clusterLogs) ask(id kafka.BrokerID, q *standby.ReadLogs) []standby.LogReading {
	q.Timeout = c.deadline.Sub(c.a.o.Now())
	if id == c.a.o.ID {
		return c.a.readLogs(q)
	}
	query := c.k.query(standby.AskLogs)
	query.Logs = q
	for limit := slow; ; limit *= 4 {
		left := max(c.deadline.Sub(c.a.o.Now()), 0)
		q.Timeout = min(limit, left)
		answer, err := calls.Standby.Answer(c.a.o.Network.Broker(id, calls.Standby.Request(query), q.Timeout+quick))
		if err != nil || len(answer.Readings) != len(q.Logs) {
			return slices.Repeat([]standby.LogReading{{Error: fmt.Sprintf("broker %d doesn't answer: %v", id, err)}}, len(q.Logs))
		}
		if !slices.ContainsFunc(answer.Readings, isLate) || limit >= left {
			return answer.Readings
		}
	}
}

func failedReading(err error) standby.LogReading {
	if errors.Is(err, cutlog.ErrLate) {
		return standby.LogReading{Error: err.Error(), Code: standby.Late}
	}
	return standby.LogReading{Error: err.Error(), Code: standby.OtherError}
}

// isLate reports whether a broker has run out of time. Release 0.6.0 sends no code.
func isLate(r standby.LogReading) bool {
	return r.Code == standby.Late || (r.Code == "" && r.Error == cutlog.ErrLate.Error())
}

// forEachLog calls f with 0 to n-1, for a few at a time.
func (a *Agent) forEachLog(n int, f func(int)) {
	a.o.Network.Each(min(n, parallelLogs), func(first int) {
		for i := first; i < n; i += parallelLogs {
			f(i)
		}
	})
}

// readLogs answers standby.AskLogs.
func (a *Agent) readLogs(q *standby.ReadLogs) []standby.LogReading {
	if q == nil {
		return nil
	}
	out, deadline := make([]standby.LogReading, len(q.Logs)), a.o.Now().Add(q.Timeout)
	a.forEachLog(len(out), func(i int) {
		if err := a.readLog(q, q.Logs[i], deadline, &out[i]); err != nil {
			out[i] = failedReading(err)
		}
	})
	return out
}

func (a *Agent) readLog(q *standby.ReadLogs, of standby.LogToRead, deadline time.Time, out *standby.LogReading) error {
	r, err := a.o.Replicas().LookupID(of.TopicID, of.Partition)
	if err != nil {
		return err
	}
	reader := cutlog.Reader{Log: r.Log(), Now: a.o.Now, Deadline: deadline}
	switch leads, epoch := r.Leads(); {
	case !leads || epoch != of.LeaderEpoch:
		err = errors.New("its leader is changing")
	case q.Cut != nil:
		var edit *cutlog.Edit
		edit, err = reader.Plan(q.Cut)
		out.Moved = edit.Moved
	case !q.Review:
		out.Ends, err = reader.Survey(q.Question.Window)
	case of.Index < 0 || of.Index >= len(q.Question.Logs):
		err = errors.New("the question doesn't describe it")
	default:
		out.Verdict, err = reader.Review(&q.Question, &q.Question.Logs[of.Index])
	}
	return err
}

// rewrite says how far a leader has come with the cut.
type rewrite struct {
	promotion kafka.LeaderEpoch // the other fields are about the promotion with this first epoch
	busy      bool
	doneIn    kafka.LeaderEpoch
	failures  int
	problem   string // of the last attempt
	// All attempts that ended between these times have failed, if there is a problem.
	firstFailed, lastFailed time.Time
}

// noteAttempt takes the result of an attempt. problem is empty unless it has failed.
func (w *rewrite) noteAttempt(now time.Time, problem string) {
	if w.problem == "" {
		w.firstFailed = now
	}
	w.busy, w.problem, w.lastFailed = false, problem, now
}

// retrying reports whether the promotion must await another attempt. Only the time between failures
// counts, because an attempt that works may take any time.
func (w *rewrite) retrying() bool {
	return w.problem != "" && w.failures < maxFailedRewrites && w.lastFailed.Sub(w.firstFailed) < standby.CutLimit
}

func (a *Agent) rewriteOf(k *known, r *replica.Replica) rewrite {
	if w := a.progressOf(idOf(r)).rewrite; w.promotion == k.state.Promotion.FirstLeaderEpoch {
		return w
	}
	return rewrite{promotion: k.state.Promotion.FirstLeaderEpoch}
}

// cutLogs applies the stored cut to the logs that this broker leads.
func (a *Agent) cutLogs(k *known) {
	if !k.state.CutPending() {
		return
	}
	all, version := a.o.Replicas().Standings()
	all = slices.DeleteFunc(all, func(s replica.Standing) bool {
		w := a.rewriteOf(k, s.Replica)
		justFailed := w.problem != "" && a.o.Now().Sub(w.lastFailed) < slow
		pauses := w.failures >= maxFailedRewrites || justFailed
		return s.Resigned || w.doneIn == s.LeaderEpoch || pauses || describe.Local(s.Partition().Topic)
	})
	if len(all) == 0 || version != k.state.Version {
		return
	}
	if c := standby.CutStateOf(k.image); c != nil && c.Found {
		a.forEachLog(len(all), func(i int) { a.cutLog(k, all[i]) })
	}
}

func (a *Agent) cutLog(k *known, s replica.Standing) {
	w := a.rewriteOf(k, s.Replica)
	w.busy = true
	a.track(idOf(s.Replica), func(p *progress) { p.rewrite = w })
	done, err := s.Cut(a.o.Now(), s.Position)
	var problem string
	if done {
		w.doneIn = s.LeaderEpoch
	}
	if err != nil && !errors.Is(err, replica.ErrSuperseded) {
		problem = err.Error()
		if leads, _ := s.Leads(); !leads {
			w.failures++
		}
	}
	if problem != "" && problem != w.problem {
		a.o.Log.Warn("could not apply the promotion's cut to a partition", "partition", s.Partition().String(), "error", err)
	}
	w.noteAttempt(a.o.Now(), problem)
	a.track(idOf(s.Replica), func(p *progress) { p.rewrite = w })
}

// reportCut adds to a report what the cut needs, or what it has done. source may be nil.
func (a *Agent) reportCut(k *known, s replica.Standing, source *describe.Topic, r *standby.Report) {
	if k.state.Role == pair.Standby || k.state.CutPending() {
		r.Claim = a.progressOf(r.TopicIDPartition).claim.report(s.Log(), source)
		clean, _ := s.Log().Dir().Clean()
		r.Claim.UncleanShutdown = !clean && k.last == nil
	}
	if k.state.CutPending() {
		w := a.rewriteOf(k, s.Replica)
		r.CutApplied, r.Problem, r.Resigned = w.doneIn == s.LeaderEpoch, w.problem, s.Resigned && !w.busy
		r.CutRetrying = w.retrying()
		if s.Resigned && w.busy { // this attempt has saved the records, and must not be given up
			r.Problem = ""
		}
	}
	if first := k.state.Promotion.CutEpoch; k.state.Role == pair.Promoting && first > 0 && s.LastEpoch >= first {
		epoch, end := s.Log().EndOffsetForEpoch(first - 1)
		r.RewrittenOffsets, r.EpochBeforeRewrite = s.Offset-end, epoch
	}
}
