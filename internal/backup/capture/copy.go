package capture

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/record"
)

// A gap in the source may have held the tombstone or the marker for a record that the copy has. So
// a copy takes gaps only during its first pass, from one leader. That leader still had each copied
// record when the pass began, so the tombstones for them stay for delete.retention.ms. A pass that
// takes longer is only trusted if the pass before it had the same batches up to its last gap.
//
// After that, any gap stops the copy, and a new one replaces it. A running backup is ahead of the
// cleaner, and after a pause nothing says how low delete.retention.ms has been.

// Why a copy can't go on.
const (
	stoppedByGap  = "the source has compacted records before they were copied"
	stoppedByFork = "the source's log was truncated"
	stoppedByTime = "a copy takes longer than delete.retention.ms, so it may miss tombstones; raise that config"
	// These two are doubts. They need a new copy, but nothing says that records were lost.
	stoppedByStart = "the source's log starts earlier than before"
	stoppedByLoss  = archive.StoppedByLoss
)

// logCopy is a copy of one partition, which only grows.
type logCopy struct {
	archive.Cursor
	chain      *archive.Chain
	start, end kafka.Offset
	saved      kafka.Offset // no point has had the records from here on
	lastEpoch  kafka.LeaderEpoch
	open       map[kafka.ProducerID]kafka.ProducerEpoch
	ledger     *cut.Ledger // only for __transaction_state

	// matched is the leader epoch in which the source's log was proved to begin with this one, or
	// -1. proof.go has the rules.
	matched kafka.LeaderEpoch
	atEnd   bool // the next attempt at a proof only asks whether the source reaches the end
	// forkedAt is the highest offset at which the source's log may have left this one, or 0.
	forkedAt kafka.Offset
	rewound  bool  // a new copy has been tried that shares the part before the fork
	whole    bool  // it has reached the source's end in this process
	pass     *pass // nil once a point has judged it, and after a restart
}

// pass describes the first pass of a copy. Times are in milliseconds.
type pass struct {
	leader    kafka.LeaderEpoch
	began     time.Time
	retention int64 // the lowest delete.retention.ms that was seen since
	digest    uint64
	// These are about the last gap that the first response didn't have.
	hasGap    bool
	gapAfter  int64
	gapDigest uint64
}

func newCopy(topic string, start kafka.Offset) *logCopy {
	return resumeCopy(backup.Log{Topic: topic, Start: start, End: start, LastEpoch: kafka.NoLeaderEpoch}, archive.Cursor{})
}

func resumeCopy(l backup.Log, at archive.Cursor) *logCopy {
	c := &logCopy{
		Cursor: at, chain: &archive.Chain{Copy: l.Copy, Earlier: l.Earlier}, start: l.Start, end: l.End, lastEpoch: l.LastEpoch,
		open: map[kafka.ProducerID]kafka.ProducerEpoch{}, matched: kafka.NoLeaderEpoch, saved: l.End - at.Unsaved,
	}
	for _, o := range l.Open {
		c.open[o.Producer] = o.Epoch
	}
	if l.Topic == kafka.TransactionStateTopic {
		c.ledger = cut.NewLedger(at.Unfinished)
	}
	return c
}

func (c *logCopy) empty() bool { return c.start == c.end }

// followsGap reports whether the source has removed records before a batch, or within it.
func (c *logCopy) followsGap(b record.Batch, compacted bool) bool {
	if b.Magic() < 2 { // the header doesn't say
		return compacted
	}
	return b.NextOffset()-min(c.end, b.BaseOffset()) > int64(b.Count())
}

func (c *logCopy) takesGaps(leader kafka.LeaderEpoch) bool {
	return c.pass != nil && !c.whole && c.pass.leader == leader
}

// add notes the next batch. It returns the highest producer ID that the batch names.
func (c *logCopy) add(b record.Batch) kafka.ProducerID {
	c.end, c.lastEpoch, c.LastBatch = b.NextOffset(), b.PartitionLeaderEpoch(), archive.Fingerprint(b)
	c.Bytes += int64(len(b))
	if c.pass != nil {
		c.pass.digest += b.Digest()
	}
	switch {
	case b.Control():
		delete(c.open, b.ProducerID())
	case b.Transactional():
		c.open[b.ProducerID()] = b.ProducerEpoch()
	case c.ledger != nil:
		return c.addDecisions(b)
	}
	return b.ProducerID()
}

func (c *logCopy) addDecisions(b record.Batch) (highest kafka.ProducerID) {
	for rec, err := range b.All() {
		if err != nil { // no coordinator could read the rest either
			break
		}
		id, v := cutlog.TransactionOf(rec)
		c.ledger.Add(id, v, rec.Offset, rec.Timestamp)
		if v != nil {
			highest = max(highest, v.ProducerID, v.NextProducerID)
		}
	}
	return highest
}

// describe returns the copy as a state has it. It must follow a Flush.
func (c *logCopy) describe(p *partition) (backup.Log, archive.Cursor) {
	l := backup.Log{Topic: p.topic, TopicID: p.id.TopicID, Partition: p.id.Partition, Start: c.start, End: c.end, LastEpoch: c.lastEpoch, Copy: c.chain.Copy}
	if !c.empty() {
		l.Earlier = slices.DeleteFunc(slices.Clone(c.chain.Earlier), func(s backup.Stretch) bool { return s.End <= c.start })
		for _, producer := range slices.Sorted(maps.Keys(c.open)) {
			l.Open = append(l.Open, backup.Open{Producer: producer, Epoch: c.open[producer]})
		}
	}
	at := c.Cursor
	at.Unsaved = c.end - c.saved
	if p.doubts(c) {
		at.Stopped = cmp.Or(at.Stopped, stoppedByTime)
	}
	if c.ledger != nil {
		at.Unfinished = c.ledger.Unfinished()
	}
	return l, at
}
