package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Options describes the restore of a topic.
type Options struct {
	Network   backup.Network
	Runtime   backup.Runtime
	Bootstrap []string

	Point     *backup.Point
	Topic, As string
	// Factor is the replication factor. 0 means the original's, as far as there are brokers.
	Factor         int16
	BytesPerSecond int64 // 0 means no limit
	// Resume goes on in a topic that an interrupted restore has left, if there is one.
	Resume bool
	// Parallelism is how many requests are sent at a time. Each leader can have one in any case.
	Parallelism int
	// Retrying may be nil. It gets the errors of a step that keeps failing, and is repeated.
	Retrying func(error)
}

// Contents is an archive.Contents with the logs of the topic, and no others.
type Contents interface {
	Read(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error
}

// Plan is the restore of a topic. Call NewPlan, Scan, Run and Finish. Only the last two change the
// cluster.
type Plan struct {
	Cluster    string
	Partitions int32
	Factor     int16
	// Wider has a sentence for each way in which the new topic may have more readers than the
	// original. The caller decides whether to go on.
	Wider []string
	Notes []string
	// Resumes means that the topic exists.
	Resumes bool

	// Scan sets these.
	Records, Aborted int64
	Present          int64 // the records that an interrupted restore has produced
	Configs          Configs

	o        Options
	target   *target
	defaults map[string]string // the target's configs for a new topic, if the login may see them
	contents Contents
	found    *findings
	topicID  kafka.TopicID  // of the new topic
	ends     []kafka.Offset // of its partitions, if it Resumes
}

// The refusals of a restore.
var (
	ErrInternal = errors.New("an internal topic can only be restored with its whole cluster")
	ErrAbsent   = errors.New("the point doesn't have the topic")
	ErrExists   = errors.New("the name is in use")
	ErrOriginal = errors.New("the name belongs to a topic that the point has")
)

// NewPlan makes the checks that need no records.
func NewPlan(ctx context.Context, o Options) (*Plan, error) {
	if isInternal(o.Topic) || isInternal(o.As) {
		return nil, ErrInternal
	}
	original := Find(o.Point, o.Topic)
	if original == nil {
		return nil, ErrAbsent
	}
	t := &target{network: o.Network, runtime: o.Runtime, bootstrap: o.Bootstrap, retrying: o.Retrying}
	var existing *kmsg.MetadataResponseTopic
	err := t.retry(ctx, func() (err error) { existing, err = t.describe(o.As); return err })
	if err != nil {
		return nil, err
	}
	if id := kafka.TopicID(existing.TopicID); !id.IsZero() && o.Point.Catalog.ByID()[id] != nil {
		return nil, ErrOriginal
	}
	p := &Plan{o: o, target: t, Cluster: t.cluster, Partitions: int32(len(original.Leaders))}
	if o.Resume && existing.ErrorCode == 0 {
		p.Resumes, p.topicID = true, existing.TopicID
	}
	p.Factor = cmp.Or(o.Factor, int16(min(original.Factor, len(t.brokers))))
	if int(p.Factor) < original.Factor {
		p.Notes = append(p.Notes, fmt.Sprintf("The original had %d replicas.", original.Factor))
	}
	if _, most := turnsOf(o.Point, o.Topic); most > 1 {
		p.Notes = append(p.Notes, "A partition has several dropped copies. They are restored one after another, so the records that they share are repeated.")
	}
	if p.defaults, err = p.validate(nil); err != nil {
		return nil, err
	}
	return p, p.compareAccess()
}

// Find returns a topic of a point, or nil.
func Find(p *backup.Point, name string) *describe.Topic {
	if i := slices.IndexFunc(p.Catalog.Topics, func(t describe.Topic) bool { return t.Name == name }); i >= 0 {
		return &p.Catalog.Topics[i]
	}
	return nil
}

func isInternal(name string) bool {
	return kafka.IsInternalTopic(name) || name == kafka.ClusterMetadataTopic || name == kafka.RemoteLogMetadata
}

func (p *Plan) compareAccess() error {
	if p.o.Point.Access == backup.AccessOpen && p.Cluster != p.o.Point.Cluster {
		return nil
	}
	now, _, err := settings.Source{Network: p.o.Network, Brokers: []describe.Broker{p.target.controller}}.Read(nil, false)
	if err != nil {
		return err
	}
	sameCluster := p.Cluster == p.o.Point.Cluster
	original, restored := accessTo(p.o.Topic, &p.o.Point.Settings), accessTo(p.o.As, now)
	p.Wider = widerAccess(original, restored, sameCluster)
	if !sameCluster && (original.superUsers == nil || restored.superUsers == nil) {
		p.Notes = append(p.Notes, "This cluster's super.users can read the topic. They could not be compared with those of the source.")
	}
	if !sameCluster || p.Wider != nil {
		return nil
	}
	// If the original still exists, a principal may have lost its access since the point.
	current, err := p.target.describe(p.o.Topic)
	if err == nil && current.ErrorCode != kerr.UnknownTopicOrPartition.Code {
		p.Wider = widerAccess(accessTo(p.o.Topic, now), restored, true)
	}
	return err
}

// Scan reads the topic through, so that any damage shows before something is created. It then
// chooses the configs. progress gets the bytes so far.
func (p *Plan) Scan(ctx context.Context, c Contents, progress func(bytes int64)) (err error) {
	c = inTurns(c, p.o.Point, p.o.Topic)
	if p.found, err = scan(ctx, c, progress); err != nil {
		return err
	}
	p.contents, p.Records, p.Aborted = c, p.found.records, p.found.abortedRecords
	if err := p.chooseConfigs(); err != nil || !p.Resumes {
		return err
	}
	return p.findEnds(ctx)
}

// Run creates the topic, and produces its records. progress gets the number of records so far. It
// is first called when the topic has been created.
func (p *Plan) Run(ctx context.Context, progress func(records int64)) error {
	w, err := newProducer(ctx, p)
	if err != nil {
		return err
	}
	if err := p.prepareTopic(ctx); err != nil {
		return err
	}
	progress(p.Present)
	err = p.contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		for _, c := range chunks {
			if err := w.add(c); err != nil {
				return err
			}
		}
		return w.flush(ctx, progress)
	})
	if records, _ := w.acknowledged(); err == nil && records != p.Records {
		return fmt.Errorf("the store gave %d records at first, and now %d", p.Records, records)
	}
	return err
}

func (p *Plan) prepareTopic(ctx context.Context) error {
	if p.Resumes { // the operator may have ended the held configs
		return p.target.retry(ctx, func() error { return p.alter(Change{Set: p.Configs.atCreation()}) })
	}
	created, err := p.create(p.Configs.atCreation(), false)
	if err == nil {
		p.topicID = created.TopicID
	}
	return err
}

// Finish ends the temporary configs. If it fails, they count as held.
func (p *Plan) Finish(ctx context.Context) error {
	c := &p.Configs
	if len(c.Temporary) == 0 {
		return nil
	}
	err := p.target.retry(ctx, func() error { return p.alter(c.undo(c.Temporary)) })
	if err != nil {
		maps.Copy(c.Held, c.Temporary)
	}
	return err
}
