package producer

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// Outcomes tracks the transactions of the batches that a clean reads in order. The cleaner stays
// below the last stable offset, so the outcome of every transaction is known. The transaction
// indexes list the aborted ones, so the cleaner knows them before it reaches their markers.
//
// A marker is removed only when its transaction has no batches left and then one delete horizon
// later. A consumer that has read data of an aborted transaction must find the marker; otherwise it
// would also drop the producer's next transaction.
type Outcomes struct {
	aborted []logfile.AbortedEntry // sorted by first offset; only transactions that haven't begun yet
	open    map[kafka.ProducerID]*openAborted
	// committed contains the producers with a batch of a transaction that wasn't aborted and whose
	// marker hasn't been reached yet.
	committed map[kafka.ProducerID]bool
}

type openAborted struct {
	entry logfile.AbortedEntry
	seen  bool // the cleaner has read a batch of it
}

// NewOutcomes begins with the entries of the transaction indexes, which it reorders.
func NewOutcomes(aborted []logfile.AbortedEntry) *Outcomes {
	slices.SortStableFunc(aborted, func(a, b logfile.AbortedEntry) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return &Outcomes{aborted: aborted, open: map[kafka.ProducerID]*openAborted{}, committed: map[kafka.ProducerID]bool{}}
}

func (t *Outcomes) begin(upTo kafka.Offset) {
	n := 0
	for ; n < len(t.aborted) && t.aborted[n].FirstOffset <= upTo; n++ {
		// A later transaction of the same producer replaces an entry whose marker has been removed.
		t.open[t.aborted[n].ProducerID] = &openAborted{entry: t.aborted[n]}
	}
	t.aborted = t.aborted[n:]
}

// Data processes a batch that is not a control batch and reports whether the batch belongs to an
// aborted transaction.
func (t *Outcomes) Data(b record.Batch) bool {
	if !b.Transactional() {
		return false
	}
	t.begin(b.LastOffset())
	id := b.ProducerID()
	if a := t.open[id]; a != nil {
		if b.BaseOffset() <= a.entry.LastOffset {
			a.seen = true
			return true
		}
		delete(t.open, id) // its marker has been removed
	}
	t.committed[id] = true
	return false
}

// Control processes a control batch with the facts f. lone is set if its transaction has no batches
// left, so the batch may be removed after its delete horizon. If the batch aborts a transaction
// that still has a batch, control also returns the entry for the new segment's transaction index.
func (t *Outcomes) Control(b record.Batch, f *record.Facts) (lone bool, entry logfile.AbortedEntry, keepEntry bool) {
	t.begin(b.LastOffset())
	id := b.ProducerID()
	switch {
	case b.Count() == 0:
		return true, logfile.AbortedEntry{}, false // cleaned before
	case f.Marker == record.Abort:
		a := t.open[id]
		delete(t.open, id)
		// After a lost marker, only the entry shows that the earlier batches weren't aborted.
		if a != nil && (a.seen || t.committed[id]) && a.entry.LastOffset >= b.BaseOffset() {
			return false, a.entry, true
		}
		return true, logfile.AbortedEntry{}, false
	case f.Marker == record.Commit:
		lone = !t.committed[id]
		delete(t.committed, id)
		return lone, logfile.AbortedEntry{}, false
	}
	return false, logfile.AbortedEntry{}, false
}
