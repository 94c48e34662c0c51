package controllerloop

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// task is a query or a repair in progress. It ends with the controller's epoch.
type task struct {
	*unclean.Task
	then     func(now time.Time) error
	waiting  *request // the request that waits for the task, or nil
	answered bool     // an answer has arrived since the last Step
}

// repairTime is how long the controller tries to write lost markers after an unclean election, or
// after the partition has last refused writes. It may have to wait for their coordinator. The value
// is a guess.
const repairTime = 15 * time.Minute

// stepTasks sends the questions that are due, and continues after the tasks that are done.
func (d *Decider) stepTasks(now time.Time) error {
	for i := 0; i < len(d.tasks); {
		t := d.tasks[i]
		t.answered = false
		for _, q := range t.Step(now) {
			d.opt.Ask(q.To, q.Request, unclean.Timeout, func(now time.Time, resp kmsg.Response, err error) {
				t.answered = true
				if slices.Contains(d.tasks, t) {
					q.Answer(now, resp, err)
				}
			})
		}
		if !t.Done() {
			i++
			continue
		}
		d.tasks = slices.Delete(d.tasks, i, i+1)
		if err := t.then(now); err != nil {
			return err
		}
	}
	return nil
}

// runQuery runs the query of a Result, and then the decision that waits for it. r may be nil.
func (d *Decider) runQuery(now time.Time, res controller.Result, r *request) {
	limit := cmp.Or(res.QueryTimeout, unclean.Timeout)
	if r != nil && !r.deadline.IsZero() {
		limit = min(limit, r.deadline.Sub(now)/2) // leaves time for the commit
	}
	questions := res.Survey
	if questions != nil {
		questions.Start(now, limit)
	} else {
		questions = &res.Query.Task
		res.Query.Start(now, limit)
	}
	d.tasks = append(d.tasks, &task{Task: questions, waiting: r, then: func(now time.Time) error {
		if r == nil {
			_, err := d.write(res.Then(), now)
			return err
		}
		err := d.respond(*r, res.Then(), now)
		if err != nil {
			r.done(nil, kerr.UnknownServerError)
		}
		return err
	}})
}

func (d *Decider) logUnclean(compared []controller.Comparison, elected, returned []kafka.TopicPartition) {
	for _, c := range compared {
		log := d.log.With("partition", c.Partition.String(), "copies", fmt.Sprintf("%q", c.Copies))
		if unclean.Best(c.Copies) != kafka.NoBroker {
			log.Info("chose the best copy for an unclean election", "broker", d.leaderOf(c.Partition))
		} else {
			log.Warn("no replica reported its log end; the unclean election follows Kafka's rule")
		}
	}
	for _, p := range elected {
		d.log.Warn("elected a leader that was not in sync; records may be lost", "partition", p.String(), "leader", d.leaderOf(p))
	}
	for _, p := range returned {
		if away := awayReplicas(d.active.Image(), p); away != nil {
			d.log.Warn("an unclean election chose the last leader while other replicas are away; records that only they have are lost",
				"partition", p.String(), "leader", d.leaderOf(p), "away", away)
		}
	}
}

// awayReplicas returns the replicas of a partition whose brokers are fenced or not registered.
func awayReplicas(image *metadata.Image, tp kafka.TopicPartition) (away []kafka.BrokerID) {
	t := image.Topic(tp.Topic)
	if t == nil {
		return nil
	}
	p, _ := t.Partition(tp.Partition)
	for _, id := range p.Replicas {
		if b := image.Broker(id); b == nil || b.Fenced {
			away = append(away, id)
		}
	}
	return away
}

// logRecovery logs what the recovery from a lost quorum still needs. s may be nil.
func (d *Decider) logRecovery(s *controller.RecoveryState) {
	switch {
	case s == nil:
	case s.Partitions == 0 && s.Orphans > 0:
		d.log.Error("the recovery of the quorum has ended, but some partitions have no log on any replica", "partitions", s.Orphans,
			"fix", "delete their topics, or reassign them to other brokers and hold an unclean election")
	case s.Partitions == 0:
		d.log.Info("the recovery of the quorum is complete; every partition has had a leader")
	case len(s.Waits) > 0:
		d.log.Warn("the recovered quorum waits for brokers to report their logs", "partitions", s.Partitions, "reasons", strings.Join(s.Waits, "; "),
			"fix", "start them, or add those that are lost to highwater.recovery.lost.brokers; highwater doctor prints the command")
	case s.Orphans > 0:
		d.log.Error("partitions have no leader, because no replica has a log of them", "partitions", s.Orphans,
			"fix", "if they were moved to other brokers, start those; highwater doctor says more")
	}
}

// repair starts to write the end markers again that the new leaders have lost; see
// Controller.UncleanElections.
func (d *Decider) repair(now time.Time, elected, returned []kafka.TopicPartition) {
	if len(elected)+len(returned) == 0 || d.opt.Ask == nil || d.active.Image().Topic(kafka.TransactionStateTopic) == nil || !pair.Of(d.active.Image()).Role.Serves() {
		return
	}
	about := func(t unclean.Transaction) *slog.Logger {
		return d.log.With("partition", t.Partition.String(), "transactionalId", t.TransactionalID, "producerId", t.Producer, "firstOffset", t.FirstOffset)
	}
	r := &unclean.Repair{
		Leader: d.leaderOf, Brokers: d.unfenced, AfterRefusal: repairTime,
		Ended: func(t unclean.Transaction, o unclean.Outcome) {
			about(t).Warn("wrote the lost end marker of a transaction again", "outcome", o.String())
		},
		LeftOpen: func(t unclean.Transaction) {
			about(t).Warn("a transaction has lost its end marker, and stays open because its outcome is unknown", "fix", "run highwater doctor")
		},
	}
	knownLoss := map[kafka.TopicPartition]bool{}
	for i, p := range slices.Concat(elected, returned) {
		knownLoss[p] = i < len(elected)
		r.Add(p)
	}
	r.Start(now, repairTime)
	d.tasks = append(d.tasks, &task{Task: &r.Task, then: func(time.Time) error {
		for _, t := range r.MissingMarkers() {
			// A controller without access to the brokers must not warn after every crash.
			suspect := t.Producer != kafka.NoProducerID || knownLoss[t.Partition]
			if suspect && !errors.Is(t.Err, unclean.ErrUnknownOutcome) {
				about(t).Warn("a transaction may have lost its end marker", "error", t.Err, "fix", "run highwater doctor")
			}
		}
		return nil
	}})
}

func (d *Decider) leaderOf(tp kafka.TopicPartition) kafka.BrokerID {
	if t := d.active.Image().Topic(tp.Topic); t != nil {
		if p, ok := t.Partition(tp.Partition); ok {
			return p.Leader
		}
	}
	return kafka.NoBroker
}

func (d *Decider) unfenced() (ids []kafka.BrokerID) {
	for b := range d.active.Image().Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
