package mirror

import (
	"github.com/highwater/highwater/internal/kafka"
)

// Position says how far a partition is copied. Kafka's MirrorMaker saves only Last.
type Position struct {
	// Last is the source offset of the last copied record, or -1.
	Last kafka.Offset
	// Next is the source offset at which the copy continues, or -1 if it hasn't begun. It is beyond
	// Last+1 after transaction markers and aborted records.
	Next kafka.Offset
	// Epoch is the leader epoch of the offset before Next, or -1.
	Epoch int32
	// TopicID is that of the source topic, or zero if it is unknown.
	TopicID kafka.TopicID
	// Downstream is the target offset of Last, or -1. Run is as in Sync.
	Downstream, Run kafka.Offset
	// End is the source's high watermark at the last fetch, or -1.
	End kafka.Offset
}

// NoPosition is the position of a partition whose copy hasn't begun.
var NoPosition = Position{Last: -1, Next: -1, Epoch: -1, Downstream: -1, End: -1}

// SavedSync returns the offset sync of the last copied record, if the position contains it.
func (p Position) SavedSync() (Sync, bool) {
	return Sync{Upstream: p.Last, Downstream: p.Downstream, Run: p.Run, TopicID: p.TopicID, Repeated: true}, p.Downstream >= 0
}

// NextIn returns Next, or -1 if the position belongs to an earlier topic than the one with this id.
func (p Position) NextIn(topic kafka.TopicID) kafka.Offset {
	if differ(p.TopicID, topic) {
		return -1
	}
	return p.Next
}

// Cause is the reason for a Gap.
type Cause string

// The causes of gaps.
const (
	Deleted   Cause = "deleted"   // the source deleted records before they were copied
	Recreated Cause = "recreated" // the topic was deleted and created again
	Truncated Cause = "truncated" // the source lost records that were already copied
	CopyLost  Cause = "copy-lost" // the target lost records, or the copy was created again
)

// Causes lists all causes.
var Causes = []Cause{Deleted, Recreated, Truncated, CopyLost}

// Gap is a range of source offsets in which source and target differ. To is exclusive. For a
// recreated topic it is the last known end of the old topic, which may have had more records.
type Gap struct {
	Cause    Cause
	From, To kafka.Offset
	// Resume is the offset at which the copy can continue.
	Resume kafka.Offset
}

// Bounds are the offsets of a source partition.
type Bounds struct {
	Start, End kafka.Offset
	Reset      kafka.Offset // according to auto.offset.reset
}

// Cursor follows the copy of one partition.
type Cursor struct {
	Position
	lagMax int64
	synced kafka.Offset // target offset in the last sync of this cursor, or -1
}

// NewCursor returns a cursor that continues at a saved position. It returns a gap if the position
// belongs to an earlier topic of the same name.
func NewCursor(saved Position, topic kafka.TopicID, lagMax int64) (*Cursor, *Gap) {
	c := &Cursor{Position: saved, lagMax: lagMax, synced: -1}
	c.TopicID = topic
	if differ(saved.TopicID, topic) {
		return c, &Gap{Cause: Recreated, From: saved.Next, To: max(saved.Next, saved.End), Resume: 0}
	}
	return c, nil
}

// differ reports whether two ids are known to belong to different topics.
func differ(a, b kafka.TopicID) bool { return a != b && !a.IsZero() && !b.IsZero() }

// Seek makes the copy continue at an offset.
func (c *Cursor) Seek(offset kafka.Offset) {
	id := c.TopicID
	c.Position, c.synced = NoPosition, -1
	c.TopicID, c.Last, c.Next = id, offset-1, offset
}

// OutOfRange returns the gap after the source has refused to fetch at Next, or nil if Next is
// within the bounds after all.
func (c *Cursor) OutOfRange(b Bounds) *Gap {
	switch {
	case c.Next < 0:
	case c.Next < b.Start:
		return &Gap{Cause: Deleted, From: c.Next, To: b.Reset, Resume: b.Reset}
	case c.Next > b.End:
		return &Gap{Cause: Truncated, From: b.End, To: c.Next, Resume: b.Reset}
	}
	return nil
}

// Diverged returns the gap after the source's leader has said that its log differs from ours from
// an offset onward.
func (c *Cursor) Diverged(at kafka.Offset) *Gap {
	return &Gap{Cause: Truncated, From: at, To: max(at, c.Next), Resume: at}
}

// Fetched returns the gap before the first record of a fetch, or nil. Holes that compaction or an
// aborted transaction has left are no gaps, because they don't move the start of the log.
func (c *Cursor) Fetched(first, logStart kafka.Offset) *Gap {
	switch start := min(first, logStart); {
	case c.Next < 0:
	case first < c.Next:
		return c.Diverged(first)
	case start > c.Next:
		return &Gap{Cause: Deleted, From: c.Next, To: start, Resume: start}
	}
	return nil
}

// Copied notes that the record at a source offset is now at a target offset, which is -1 if the
// target didn't say. It returns an offset sync if one is due. The rule is Kafka's: for the first
// record, after a hole in the source, after the target went backwards, and when the last sync is
// more than offset.lag.max behind.
func (c *Cursor) Copied(upstream, downstream kafka.Offset, epoch int32) (Sync, bool) {
	follows := upstream == c.Last+1
	due := c.synced < 0 || !follows || downstream < c.Downstream || downstream-c.synced > c.lagMax
	if follows && c.Downstream >= 0 && downstream == c.Downstream+1 {
		c.Run++
	} else {
		c.Run = 1
	}
	c.Last, c.Downstream = upstream, downstream
	c.Passed(upstream, epoch)
	if !due {
		return Sync{}, false
	}
	return c.takeSync()
}

// Passed notes that nothing is left to copy up to and including an offset.
func (c *Cursor) Passed(offset kafka.Offset, epoch int32) {
	c.Next, c.Epoch = offset+1, epoch
}

// TakeDelayedSync returns the sync of the last copied record, unless it was returned before.
// Without it, a group at the end of a quiet partition would stay behind on the target.
func (c *Cursor) TakeDelayedSync() (Sync, bool) {
	if c.synced < 0 || c.synced == c.Downstream {
		return Sync{}, false
	}
	return c.takeSync()
}

func (c *Cursor) takeSync() (Sync, bool) {
	s, ok := c.SavedSync()
	c.synced, s.Repeated = c.Downstream, false
	return s, ok
}
