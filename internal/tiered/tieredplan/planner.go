package tieredplan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/tiered"
)

// Planner has what the commands know of the cluster and the bucket. Stored must be read before the
// catalogue. So an upload that begins meanwhile doesn't look like one that has lost its entry.
type Planner struct {
	Options
	Facts   Facts
	Stored  map[kafka.UUID]*Stored
	Topics  map[kafka.TopicID]kmsg.MetadataResponseTopic // each has a name
	Catalog tiered.Catalog                               // see Replay

	deleted map[kafka.UUID]bool // also the segments whose first record is lost
}

// Options are those that all commands have.
type Options struct {
	Topic       string       // or "" for all
	Index       int32        // of the partition, or -1 for all
	LeftOut     []kafka.UUID // segments to pass over
	LeaveGroups bool         // those with members
	// SomeOf joins the names in a refusal. It may shorten the list.
	SomeOf func([]string) string
}

// Stored is a segment as the listing of the bucket shows it.
type Stored struct {
	Partition  tiered.Partition
	ID         kafka.UUID
	Start      kafka.Offset
	Uploaded   int64 // in milliseconds
	Complete   bool  // it has all its objects
	OfOriginal bool  // it belongs to the cluster that this one was restored from
}

// Facts answers the questions of a plan. No method changes anything.
type Facts interface {
	Bucket
	Cluster
}

// Bucket reads segments. Its errors may wrap tiered.ErrMissing or tiered.ErrUnreadable.
type Bucket interface {
	// Manifests returns the finished entry of each segment, or else an error. It may stop early
	// after an error of another kind.
	Manifests([]*Stored) ([]*tiered.Segment, []error)
	Verify(*tiered.Segment) error
	// History returns the leader epochs of the log from which a segment was uploaded.
	History(*tiered.Segment) (tiered.History, error)
	// Batch returns the first batch that ends at or after an offset, or nil.
	Batch(*tiered.Segment, kafka.Offset) (*Batch, error)
	// OpenAfter returns the transactions that are open after an offset of a view.
	OpenAfter(v *tiered.View, last kafka.Offset) ([]Transaction, error)
}

// Cluster asks the brokers.
type Cluster interface {
	// TieredTopics reports which of the chosen topics are tiered.
	TieredTopics() (map[string]bool, error)
	// Bounds and LeaderLog are only called for a partition with a leader.
	Bounds(*Partition) (start, end kafka.Offset, _ error)
	LeaderLog(*Partition) (*tiered.LeaderLog, error)
	// Replica asks a broker about its replica. The error may be extension.ErrUnsupported.
	Replica(broker int32, p *Partition) (tieredmsg.Resumption, error)
	Groups() []*Group
}

// Batch has enough of a batch to compare it.
type Batch struct {
	CRC   uint32
	Empty bool
}

// Transaction is an open transaction.
type Transaction struct {
	Producer kafka.ProducerID
	First    kafka.Offset
}

// Replay applies the value of the catalogue's next record. It skips an invalid one, as brokers do.
func (t *Planner) Replay(value []byte) {
	r, err := tiered.Decode(value)
	if err != nil {
		return
	}
	t.Catalog.Apply(r)
	if r.State >= tiered.DeleteStarted && t.Stored[r.ID] != nil {
		if t.deleted == nil {
			t.deleted = map[kafka.UUID]bool{}
		}
		t.deleted[r.ID] = true
	}
}

// assumeListed lists a finished segment in the planner's own copy of the catalogue.
func (t *Planner) assumeListed(s *tiered.Segment) {
	started := *s
	started.State = tiered.CopyStarted
	t.Catalog.Apply(tiered.Record{Segment: started})
	t.Catalog.Apply(tiered.Record{Segment: *s})
}

// Named returns the topic with a name, or the zero value.
func (t *Planner) Named(name string) (none kmsg.MetadataResponseTopic) {
	for _, topic := range t.Topics { // any order: at most one matches
		if *topic.Topic == name {
			return topic
		}
	}
	return none
}

// Partition is a partition of a tiered topic.
type Partition struct {
	tiered.Partition
	State      kmsg.MetadataResponseTopicPartition
	unlisted   []*Stored // complete, and neither finished nor deleted in the catalogue
	incomplete []*Stored // without any entry, and an object is absent
}

// Name returns the name by which clients know the partition.
func (p *Partition) Name() kafka.TopicPartition {
	return kafka.TopicPartition{Topic: p.Topic, Partition: p.Index}
}

// partitions returns the chosen partitions of tiered topics. foreign counts the segments without an
// entry that belong to none, by the name in their keys.
func (t *Planner) partitions() (all []*Partition, foreign map[string]int, _ error) {
	isTiered, err := t.Facts.TieredTopics()
	if err != nil {
		return nil, nil, err
	}
	byKey, foreign := map[kafka.TopicIDPartition]*Partition{}, map[string]int{}
	for id, topic := range t.Topics { // any order: sorted below
		for _, state := range topic.Partitions {
			p := &Partition{Partition: tiered.Partition{Topic: *topic.Topic, TopicID: id, Index: state.Partition}, State: state}
			if isTiered[p.Topic] && t.chooses(p.Partition) {
				byKey[p.Key()], all = p, append(all, p)
			}
		}
	}
	for _, f := range t.Stored { // any order
		p := byKey[f.Partition.Key()]
		if f.OfOriginal {
			p = nil
		}
		switch {
		case !t.lacksEntry(f):
		case p != nil && f.Complete:
			p.unlisted = append(p.unlisted, f)
		case p != nil && t.Catalog.Segment(f.Partition, f.ID) != nil: // its upload never finished
		case p != nil:
			p.incomplete = append(p.incomplete, f)
		case t.chooses(f.Partition):
			foreign[fmt.Sprintf("%s-%v", f.Partition.Topic, f.Partition.TopicID)]++
		}
	}
	slices.SortFunc(all, func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
	return all, foreign, nil
}

func (t *Planner) chooses(p tiered.Partition) bool {
	return (t.Topic == "" || p.Topic == t.Topic) && (t.Index < 0 || p.Index == t.Index)
}

// listing returns a partition's entries, and marks those without objects as missing. It asks for
// the objects that weren't listed, because they may be newer, or have another prefix.
func (t *Planner) listing(p *Partition) (*tiered.Listing, error) {
	for _, s := range t.Catalog.List(p.Partition).Segments {
		if f := t.Stored[s.ID]; s.State != tiered.CopyFinished || s.Missing || (f != nil && f.Complete) {
			continue
		}
		if err := t.Facts.Verify(s); errors.Is(err, tiered.ErrMissing) {
			t.Catalog.SetMissing(p.Partition, s.ID, true)
		} else if err != nil {
			return nil, err
		}
	}
	return t.Catalog.List(p.Partition), nil
}

func (t *Planner) leavesOut(s *tiered.Segment) bool { return slices.Contains(t.LeftOut, s.ID) }

// forgetLeftOut marks listed segments as missing. A rebuild must not do that, because brokers would
// go on serving them beside the new entries.
func (t *Planner) forgetLeftOut(p tiered.Partition) {
	for _, id := range t.LeftOut {
		t.Catalog.SetMissing(p, id, true)
	}
}

func (t *Planner) lacksEntry(f *Stored) bool {
	entry := t.Catalog.Segment(f.Partition, f.ID)
	unfinished := entry == nil || (entry.State == tiered.CopyStarted && !entry.Doomed)
	return unfinished && !t.deleted[f.ID] && !slices.Contains(t.LeftOut, f.ID)
}

// leaderLog returns nil if the partition has no leader.
func (t *Planner) leaderLog(p *Partition) (*tiered.LeaderLog, error) {
	if p.State.Leader < 0 {
		return nil, nil
	}
	return t.Facts.LeaderLog(p)
}

// WithoutEntry counts the complete segments in the bucket that the catalogue has never listed.
func (t *Planner) WithoutEntry() (n int) {
	for _, f := range t.Stored { // any order
		if f.Complete && t.isUnknown(f.Partition, f.ID) {
			n++
		}
	}
	return n
}

func (t *Planner) isUnknown(p tiered.Partition, id kafka.UUID) bool {
	return t.Catalog.Segment(p, id) == nil && !t.deleted[id]
}
