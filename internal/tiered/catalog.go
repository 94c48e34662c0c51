package tiered

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Catalog has the segments that the records applied so far have left. The zero value is empty. Even
// its queries aren't safe for concurrent use.
type Catalog struct {
	partitions map[kafka.TopicIDPartition]*entries
	// gone has the segments that were deleted last. Late repetitions of their first records must
	// not bring them back without objects.
	gone []kafka.UUID

	ownership Ownership
}

// maxGone is a guess. A record is late by minutes at most.
const maxGone = 1024

type entries struct {
	partition Partition
	segments  map[kafka.UUID]*Segment
	deleted   map[kafka.LeaderEpoch]kafka.Offset
	reports   Reports
	listing   *Listing // nil after a change
}

// Listing is what a Catalog knew of a partition at one time. It never changes.
type Listing struct {
	Segments []*Segment // in any state but DeleteFinished, by start offset
	// deleted has, for each epoch, the end of the finished segments whose deletion has begun.
	deleted map[kafka.LeaderEpoch]kafka.Offset
	end     kafka.Offset // no offset of Segments or deleted lies above it
}

var nothing = new(Listing)

// Key identifies the partition. It leaves out the name, which highwater undelete can change.
func (p Partition) Key() kafka.TopicIDPartition {
	return kafka.TopicIDPartition{TopicID: p.TopicID, Partition: p.Index}
}

// Apply applies a record. Like Kafka, it ignores a step that isn't allowed, and an update of an
// unknown segment. Both are normal after a change of leader.
func (c *Catalog) Apply(r Record) {
	switch old := c.Segment(r.Partition, r.ID); {
	case r.WholePartition:
		if r.State == DeleteFinished {
			delete(c.partitions, r.Partition.Key())
		}
	case r.ID == ForkID:
		c.applyFork(&r)
	case r.ID == ReportID:
		c.applyReport(&r)
	case r.ID == OwnerID:
		c.applyOwnership(&r)
	case r.ID == SweepID:
		if e := c.partitions[r.Partition.Key()]; e != nil {
			for id, s := range e.segments { // any order
				doomed := *s
				doomed.Doomed, e.segments[id], e.listing = true, &doomed, nil
			}
		}
	case old == nil && r.State == CopyStarted && !slices.Contains(c.gone, r.ID):
		c.add(r.Segment)
	case old != nil && r.State > old.State && (r.State != DeleteFinished || old.State == DeleteStarted):
		c.partitions[r.Partition.Key()].update(*old, &r)
		if r.State == DeleteFinished {
			c.gone = append(c.gone[max(len(c.gone)+1-maxGone, 0):], r.ID)
		}
	}
}

func (c *Catalog) add(s Segment) {
	if c.partitions == nil {
		c.partitions = map[kafka.TopicIDPartition]*entries{}
	}
	e := c.partitions[s.Partition.Key()]
	if e == nil {
		e = &entries{partition: s.Partition, segments: map[kafka.UUID]*Segment{}, deleted: map[kafka.LeaderEpoch]kafka.Offset{}}
		c.partitions[s.Partition.Key()] = e
	}
	if s.Partition == e.partition {
		s.Partition = e.partition // shares the name's bytes
	}
	e.segments[s.ID], e.listing = &s, nil
}

func (e *entries) update(s Segment, r *Record) {
	if s.State == CopyFinished && !e.isDuplicate(&s) {
		for i, epoch := range s.Epochs {
			e.deleted[epoch.Epoch] = max(e.deleted[epoch.Epoch], s.history().endOf(i))
		}
	}
	s.State, s.EventTime, s.Broker = r.State, r.EventTime, r.Broker
	if r.Custom != nil { // the writer of a deletion may have missed the end of the upload
		s.Custom = r.Custom
	}
	e.segments[s.ID], e.listing = &s, nil
	if s.State == DeleteFinished {
		delete(e.segments, s.ID)
	}
}

// Segment returns a segment, or nil if it is unknown or its deletion has finished.
func (c *Catalog) Segment(p Partition, id kafka.UUID) *Segment {
	if e := c.partitions[p.Key()]; e != nil {
		return e.segments[id]
	}
	return nil
}

// List returns the entries of a partition. The pointer stays the same until they change.
func (c *Catalog) List(p Partition) *Listing {
	e := c.partitions[p.Key()]
	if e == nil {
		return nothing
	}
	if e.listing == nil {
		l := &Listing{deleted: maps.Clone(e.deleted), Segments: slices.SortedFunc(maps.Values(e.segments), func(a, b *Segment) int {
			return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Last, b.Last), a.ID.Compare(b.ID))
		})}
		for _, s := range l.Segments {
			l.end = max(l.end, s.Last+1)
		}
		for _, end := range l.deleted { // any order
			l.end = max(l.end, end)
		}
		e.listing = l
	}
	return e.listing
}

// Partitions returns the partitions that have had segments, ordered by topic id and number.
func (c *Catalog) Partitions() (all []Partition) {
	for _, e := range c.partitions { // any order: sorted below
		all = append(all, e.partition)
	}
	slices.SortFunc(all, Partition.Compare)
	return all
}

// Compare orders partitions by topic id and number.
func (p Partition) Compare(o Partition) int {
	return cmp.Or(p.TopicID.Compare(o.TopicID), cmp.Compare(p.Index, o.Index))
}

// Forget frees the memory of a deleted partition, if it has no segments.
func (c *Catalog) Forget(p Partition) {
	if e := c.partitions[p.Key()]; e != nil && len(e.segments) == 0 {
		delete(c.partitions, p.Key())
	}
}

// Holding returns a finished segment with a record at an offset, and that record's epoch. It takes
// the highest epoch up to at.Epoch, and then the handiest segment. It may return nil.
func (l *Listing) Holding(at kafka.OffsetAndEpoch) (best *Segment, epoch kafka.LeaderEpoch) {
	for _, s := range l.Segments {
		e, ok := s.history().At(at.Offset)
		holds := ok && s.State == CopyFinished && s.Start <= at.Offset && e <= at.Epoch
		if holds && (best == nil || e > epoch || (e == epoch && s.isHandier(best))) {
			best, epoch = s, e
		}
	}
	return best, epoch
}
