package mirror

import (
	"fmt"
	"slices"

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
	End  kafka.Offset
	Copy Ledger
}

// NoPosition is the position of a partition whose copy hasn't begun.
var NoPosition = Position{Last: -1, Next: -1, Epoch: -1, Downstream: -1, End: -1}

// SavedSync returns the offset sync of the last copied record, if the position contains it.
func (p Position) SavedSync() (Sync, bool) {
	return Sync{Upstream: p.Last, Downstream: p.Downstream, Run: p.Run, TopicID: p.TopicID, Repeated: true,
		CopyLog: CopyLog{p.Copy.Valid, p.Copy.ID, p.Copy.Epoch}, Epoch: p.Epoch, Own: p.Copy.own()}, p.Downstream >= 0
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
// recreated topic it is the last known end of the old topic, which may have had more records. For
// CopyLost the offsets are those of the target.
type Gap struct {
	Cause    Cause
	From, To kafka.Offset
	// Resume is the offset at which the copy can continue.
	Resume kafka.Offset
}

// Cursor follows the copy of one partition. Flow.Resume returns one.
type Cursor struct {
	Position
	flow     *Flow
	synced   kafka.Offset // target offset in the last sync of this cursor, or -1
	wrote    bool         // since the last save
	findings Findings
	// reconnected means that the target may have been restored since the last audit.
	// shrank means that a write since then has shown a loss.
	reconnected, shrank bool
}

// Findings are what a cursor has to publish and to report.
type Findings struct {
	// Syncs must wait for the commit, if a transaction is open.
	Syncs   []Sync
	Gaps    []Gap
	Foreign []Range
	// Late has source offsets of records that have landed behind newer ones.
	Late []kafka.Offset
	// Unreadable says why an audit has given up on some records, or is nil.
	Unreadable error
	// MayDouble means that the copy may already have records that follow the position. The
	// partition had none, or its source was restored.
	MayDouble bool
	// Unproven means that the logs may differ before the position, as they do after a restore.
	Unproven bool
}

func (f *Flow) cursor(saved Position) *Cursor {
	saved.Copy.Ranges = slices.Clone(saved.Copy.Ranges)
	return &Cursor{Position: saved, flow: f, synced: -1}
}

// TakeFindings returns the findings since the last call.
func (c *Cursor) TakeFindings() (f Findings) {
	f, c.findings = c.findings, Findings{}
	return f
}

// differ reports whether two ids are known to belong to different topics.
func differ(a, b kafka.TopicID) bool { return a != b && !a.IsZero() && !b.IsZero() }

// seek makes the copy continue at an offset.
func (c *Cursor) seek(offset kafka.Offset, source *Log) {
	c.Position = Position{Last: offset - 1, Next: offset, Epoch: source.Epoch, TopicID: source.ID, Downstream: -1, End: -1, Copy: c.Copy}
	c.synced, c.Copy.LastCopied[Upstream] = -1, KnownRecord{}
}

// Fetch describes an answer of the source that has records.
type Fetch struct {
	First, Last, LogStart, HighWatermark kafka.Offset
	// Failed means that an error follows the records.
	Failed bool
}

// Fetched reports whether the records of a fetch may be copied, and whether the session may go on
// afterwards. If not, Resume finds the gap. Holes that compaction or an aborted transaction has
// left are no gaps, because they don't move the start of the log.
func (c *Cursor) Fetched(f Fetch) (accept, goOn bool, err error) {
	// A broker notes the high watermark before it reads, so records may be a little beyond it.
	const slack = 1 << 20
	switch {
	case f.Last > f.HighWatermark+slack: // no checksum covers the offset of a batch
		return false, false, fmt.Errorf("a damaged batch claims offset %d, which is beyond the end of the log", f.Last)
	case f.First < c.Next || min(f.First, f.LogStart) > c.Next:
		return false, false, nil
	}
	c.End = f.HighWatermark
	return true, !f.Failed, nil // after an error, the consumer may have stepped over a batch
}

// Copied notes that the record at a source offset is now at a target offset, which is -1 if the
// target didn't say. The rule for offset syncs is Kafka's: for the first record, after a hole in
// the source, after the target went backwards, and when the last sync is more than offset.lag.max
// behind.
func (c *Cursor) Copied(upstream, downstream kafka.Offset, epoch int32, producer int64) {
	if downstream >= 0 {
		l := &c.Copy
		if downstream < l.End {
			c.reconnected, c.shrank = true, true
			c.lost(downstream)
		} else if downstream > l.expected() {
			l.add(Range{Unseen, l.End, downstream, c.Next})
		}
		l.End, l.Marker, l.Written = downstream+1, false, l.Written+1
	}
	follows := upstream == c.Last+1
	if follows && c.Downstream >= 0 && downstream == c.Downstream+1 {
		c.Run++
	} else {
		c.Run = 1
	}
	c.Last, c.Downstream, c.Copy.Producer, c.wrote = upstream, downstream, producer, true
	c.Passed(upstream, epoch)
	if c.synced < 0 || !follows || downstream-c.synced > c.flow.OffsetLagMax {
		c.sync()
	}
}

// Passed notes that nothing is left to copy up to and including an offset.
func (c *Cursor) Passed(offset kafka.Offset, epoch int32) {
	c.Next, c.Epoch = offset+1, epoch
}

// Save returns the position to save, which ends the transaction if there is one. It adds a sync for
// the last copied record, or a group at the end of a quiet partition would stay behind.
func (c *Cursor) Save() Position {
	c.Copy.Marker, c.wrote = c.Copy.Marker || (c.wrote && c.flow.ExactlyOnce), false
	if c.synced >= 0 && c.synced != c.Downstream {
		c.sync()
	}
	return c.Position
}

func (c *Cursor) sync() {
	s, ok := c.SavedSync()
	c.synced, s.Repeated = c.Downstream, false
	if ok {
		c.findings.Syncs = append(c.findings.Syncs, s)
	}
}
