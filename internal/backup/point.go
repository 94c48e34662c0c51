package backup

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// The JSON forms of this package's types are stored. docs/contributors/format/backup.md describes
// them.

// Point is a state of a cluster that can be restored.
type Point struct {
	Summary
	Settings
	// Logs has an entry for each partition of the catalog's topics, in their order.
	Logs []Log `json:"Logs"`
	// Dropped has the last state of each copy that the backup has given up since the point before.
	// A lack names each. They are in the order in which they were dropped.
	Dropped []Log `json:"Dropped,omitempty"`
	// Deleted describes those of their topics that the catalog no longer has.
	Deleted []DeletedTopic `json:"Deleted,omitempty"`
	// Layers locates the batches in format 2. Each log's batches follow their order.
	Layers []Layer `json:"Layers,omitempty"`
	// Offsets has the groups' offsets if the catalog lacks __consumer_offsets.
	Offsets []GroupOffset `json:"Offsets,omitempty"`
	// HighestProducer is the highest producer ID in any batch or transaction that was copied.
	HighestProducer kafka.ProducerID `json:"HighestProducer"`
}

// DeletedTopic is a topic as the backup has last seen it.
type DeletedTopic struct {
	describe.Topic
	Config *metadata.Config `json:"Config,omitempty"` // nil if it is unknown
}

// WithDropped returns a point that has the dropped copies in place of the logs. Its catalog has
// the deleted topics in place of any that have got their names.
func (p *Point) WithDropped() *Point {
	q := *p
	q.Logs, q.Dropped, q.Catalog.Topics, q.Catalog.Configs = p.Dropped, nil, nil, slices.Clone(p.Catalog.Configs)
	for _, t := range p.Deleted {
		q.Catalog.Topics = append(q.Catalog.Topics, t.Topic)
	}
	q.Catalog.Topics = append(q.Catalog.Topics, p.Catalog.Topics...)
	for _, t := range slices.Backward(p.Deleted) {
		resource := metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}
		q.Catalog.Configs = slices.DeleteFunc(q.Catalog.Configs, func(c metadata.Config) bool { return c.Resource == resource })
		if t.Config != nil {
			q.Catalog.Configs = append(q.Catalog.Configs, *t.Config)
		}
	}
	q.Catalog.Topics = topicsOf(p.Dropped, q.Catalog.Topics)
	return &q
}

// topicsOf returns the first topic with the name of each log, with enough partitions for them all.
func topicsOf(logs []Log, known []describe.Topic) (topics []describe.Topic) {
	for _, log := range logs {
		isIt := func(t describe.Topic) bool { return t.Name == log.Topic }
		if !slices.ContainsFunc(topics, isIt) {
			t := describe.Topic{ID: log.TopicID, Name: log.Topic, Factor: unknownFactor}
			if i := slices.IndexFunc(known, isIt); i >= 0 {
				t = known[i]
			}
			topics = append(topics, t)
		}
		if t := &topics[slices.IndexFunc(topics, isIt)]; int(log.Partition) >= len(t.Leaders) {
			t.Leaders = make([]describe.Leader, log.Partition+1)
		}
	}
	return topics
}

// unknownFactor is the usual replication factor. It is for a topic that has got another name.
const unknownFactor = 3

// Summary is what a list shows of a point.
type Summary struct {
	ID      string `json:"ID"` // unique among all stores
	Cluster string `json:"Cluster"`
	// Time is by the clock of the backup. The point has nothing that happened later.
	Time time.Time `json:"Time"`
	// Began is earlier. The point has everything that was committed by then, except for its Lacks.
	Began time.Time `json:"Began"`
	// Topics and Partitions don't count the internal topics.
	Topics     int    `json:"Topics"`
	Partitions int    `json:"Partitions"`
	Lacks      []Lack `json:"Lacks,omitempty"`
	// Format is 2, or 0 for the first format.
	Format int `json:"Format,omitempty"`
	// Parent is the ID of the state that this one has gone on from. Format 1 doesn't note it.
	Parent string `json:"Parent,omitempty"`
}

// Lack is something that the source had, and a point doesn't have.
type Lack struct {
	Kind LackKind `json:"Kind"`
	Text string   `json:"Text"` // whole sentences, which don't repeat Names
	// Names has the topics, partitions or groups that it is about. There may be thousands.
	Names []string `json:"Names,omitempty"`
}

// LackKind sorts the lacks.
type LackKind string

// The kinds of lacks.
const (
	Behind  LackKind = "behind"  // partitions are offline, or could not be copied for another reason
	Expired LackKind = "expired" // records were deleted before they were copied
	Denied  LackKind = "denied"  // the login may not read something
	Torn    LackKind = "torn"    // transactions may be torn
	Omitted LackKind = "omitted" // the operator's choice of topics leaves some out
	Forked  LackKind = "forked"  // the source has lost or replaced records that were copied
	Deleted LackKind = "deleted" // the source has deleted a topic, or records that no point had yet
)

// Has reports whether the point has a lack of a kind.
func (s *Summary) Has(kind LackKind) bool {
	return slices.ContainsFunc(s.Lacks, func(l Lack) bool { return l.Kind == kind })
}

// Log is the copy of one partition.
type Log struct {
	Topic     string        `json:"Topic"`
	TopicID   kafka.TopicID `json:"TopicID"`
	Partition int32         `json:"Partition"`
	// Start is the log start offset. It may lie within the first batch, or in a gap before it.
	Start kafka.Offset `json:"Start"`
	// End is the offset after the last batch that was copied. It equals Start if there is none.
	End kafka.Offset `json:"End"`
	// LastEpoch is the leader epoch of that batch, or -1. It isn't above the epoch in the catalog.
	LastEpoch kafka.LeaderEpoch `json:"LastEpoch"`
	// Last leads to the batches in format 1.
	Last Link `json:"Last,omitzero"`
	// Copy marks the batches in the layers of format 2. Those before a fork have the Earlier marks.
	Copy    int64     `json:"Copy,omitempty"`
	Earlier []Stretch `json:"Earlier,omitempty"`
	Edits
}

// Stretch is the part of a copy that a log shares.
type Stretch struct {
	Copy int64        `json:"Copy"`
	End  kafka.Offset `json:"End"`
}

// Layer names some packs, by their index.
type Layer struct {
	Name    string `json:"Name"`
	Level   int    `json:"Level,omitempty"` // how often it has been merged
	Extents int    `json:"Extents"`         // in its index
}

// Link names an entry of an index. Each entry has some batches of a log, and a Link to the earlier.
type Link struct {
	Index string `json:"Index"`
	Entry int    `json:"Entry"`
}

// Edits says how the point's cut changes a log when it is read.
type Edits struct {
	// Undone has the offsets of the commit markers that become abort markers. In
	// __transaction_state it has the records about those commits, which are left out. It is sorted.
	Undone []kafka.Offset `json:"Undone,omitempty"`
	// Late counts the last offsets of a log of groups. What the groups have committed there outside
	// transactions is left out.
	Late int64 `json:"Late,omitempty"`
	// Open has the transactions that lack a marker. Each gets one, from End on.
	Open []Open `json:"Open,omitempty"`
}

// Open is a transaction that has records in a log, but no marker.
type Open struct {
	Producer kafka.ProducerID    `json:"Producer"`
	Epoch    kafka.ProducerEpoch `json:"Epoch"`
	Commits  bool                `json:"Commits,omitempty"`
}

// Name returns the log's partition.
func (l *Log) Name() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: l.Topic, Partition: l.Partition}
}

// RestoredEnd returns the log end offset after a restore.
func (l *Log) RestoredEnd() kafka.Offset { return l.End + int64(len(l.Open)) }
