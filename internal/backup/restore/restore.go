package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// Read reads the point's logs, like archive.Contents.Read.
type Read func(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error

// Choices has the operator's options.
type Choices struct {
	AllowWiderAccess  bool
	ReplicationFactor int // 0 keeps each topic's
	// BytesPerSecond limits the rate, unless it is 0.
	BytesPerSecond int64
	// Parallelism is how many requests are sent at a time. 0 means 8.
	Parallelism int
	// Excluded names the topics to leave out. None may be internal, and Read must skip them.
	Excluded map[string]bool
}

// Restore takes a Target to a point.
type Restore struct {
	// Sent is called with the size of the batches that leaders have just taken. It may be nil.
	Sent func(bytes int64)

	target  *Target
	choices Choices
	order   standby.RestoreOrder
	logs    []*log
	byID    map[kafka.TopicIDPartition]*log
	offsets []archive.Chunk // the logs that are made from Point.Offsets
	pace    sendRound

	sumOfEnds kafka.Offset // at the last progress
	buffers   [][]byte     // one for each request at a time
}

// log is a partition of the point.
type log struct {
	name kafka.TopicPartition
	goal standby.Extent
	// has is what the broker at the address leader has.
	has    standby.ReplicaLog
	leader string
}

// New prepares a restore. It sends nothing.
func New(t *Target, p *backup.Point, choices Choices) (*Restore, error) {
	r := &Restore{target: t, choices: choices, byID: map[kafka.TopicIDPartition]*log{}, order: standby.RestoreOrder{
		Point:        pair.Restore{PointID: p.ID, SourceClusterID: p.Cluster},
		StateVersion: t.State.Version, Catalog: p.Catalog,
		HadNoAuthorizer: p.Access == backup.AccessOpen, AllowWiderAccess: choices.AllowWiderAccess, ReplicationFactor: choices.ReplicationFactor,
	}}
	r.buffers = make([][]byte, cmp.Or(choices.Parallelism, parallelRequests))
	c := &r.order.Catalog
	c.NoACLs = p.Access != backup.AccessByACLs
	c.NextProducer = max(c.NextProducer, min(p.HighestProducer, standby.MaxRestoredProducer)+1)
	c.Topics = nil
	for _, topic := range p.Catalog.Topics {
		if choices.Excluded[topic.Name] {
			r.order.Excluded = append(r.order.Excluded, topic.ID)
		} else {
			c.Topics = append(c.Topics, topic)
		}
	}
	for i := range p.Logs {
		if !choices.Excluded[p.Logs[i].Topic] {
			r.addLog(&p.Logs[i])
		}
	}
	var err error
	if r.offsets, err = addOffsetsTopic(c, p); err != nil {
		return nil, fmt.Errorf("encode the groups' offsets: %w", err)
	}
	for _, chunk := range r.offsets {
		r.addLog(chunk.Log)
	}
	return r, nil
}

func idOf(l *backup.Log) kafka.TopicIDPartition {
	return kafka.TopicIDPartition{TopicID: l.TopicID, Partition: l.Partition}
}

func (r *Restore) addLog(of *backup.Log) {
	l := &log{name: of.Name(), goal: standby.Extent{TopicIDPartition: idOf(of), LogStartOffset: of.Start, EndOffset: of.RestoredEnd()}}
	r.logs, r.byID[idOf(of)] = append(r.logs, l), l
}

// Plan returns the cluster's notes and objections. Its Risks are all about wider access.
func (r *Restore) Plan(ctx context.Context) (plan *standby.Plan, _ error) {
	err := r.target.retry.Do(ctx, planPatience, func() error {
		if err := r.target.refresh(); err != nil {
			return err
		}
		a, err := r.sendOrder(standby.PlanRestore)
		if err == nil {
			plan = a.Plan
		}
		return err
	})
	return plan, err
}

// Run returns nil when the cluster has the point, and serves clients.
func (r *Restore) Run(ctx context.Context, read Read) error {
	t, prepared := r.target, false
	return t.retry.Do(ctx, patience, func() error {
		if err := t.refresh(); err != nil {
			return err
		}
		if r.finished() {
			return r.checkAllServe()
		}
		if !prepared {
			if err := r.step(standby.PrepareRestore); err != nil {
				return err
			}
			prepared = true
		}
		if err := r.transfer(ctx, read); err != nil {
			return err
		}
		if err := r.step(standby.FinishRestore); err != nil {
			return err
		}
		t.retry.NoteProgress()
		return errors.New("the cluster is opening")
	})
}

// Percent returns the share of the point's offsets that the leaders have. Call it from Sent.
func (r *Restore) Percent() int {
	var has, all float64
	for _, l := range r.logs {
		has += float64(l.has.EndOffset - l.goal.LogStartOffset)
		all += float64(l.goal.EndOffset - l.goal.LogStartOffset)
	}
	return int(100 * has / max(all, 1))
}

func (r *Restore) finished() bool {
	s := &r.target.State
	return s.Restore.PointID == r.order.Point.PointID && s.Restore.FinishedAt != 0 && s.Version != r.order.StateVersion
}

// checkAllServe returns an error while a broker hasn't applied the end of the restore.
func (r *Restore) checkAllServe() error {
	_, errs := r.target.askAll(standby.RestoreState, "")
	return cmp.Or(errs...)
}

// step returns nil if the step is complete.
func (r *Restore) step(verb string) error {
	a, err := r.sendOrder(verb)
	if err != nil {
		return err
	}
	objections := a.Plan.Obstacles
	if !r.order.AllowWiderAccess {
		objections = slices.Concat(objections, a.Plan.Risks)
	}
	switch {
	case len(objections) > 0:
		return final{errors.New(strings.Join(objections, " "))}
	case a.Restore.Waiting != "":
		return errors.New(a.Restore.Waiting)
	}
	return nil
}

func (r *Restore) sendOrder(verb string) (*standby.Answer, error) {
	order := r.order
	order.Verb = verb
	if verb == standby.FinishRestore {
		for _, l := range r.logs {
			order.WantedOffsets = append(order.WantedOffsets, l.goal)
		}
	}
	a, err := r.target.ask(r.target.address, standby.RestoreStep, standby.RestoreQuery{Order: &order}, stepTimeout)
	if err != nil {
		r.target.address = "" // it may be fenced
	}
	return a, err
}
