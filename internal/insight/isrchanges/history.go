package isrchanges

import (
	"cmp"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// A change needs about 130 bytes.
const (
	keptAlways = 2000
	// keptForReaders lets a reader keep up with the failover of a large broker.
	keptForReaders = 200_000
	// readerAbsence is the time after which a reader counts as gone.
	readerAbsence = time.Minute
	pageSize      = 5000
)

// Query asks for the changes from an offset on. Beyond the end, it only finds out that end.
type Query struct {
	From kafka.Offset `json:"from"`
}

// Page answers a Query.
type Page struct {
	Changes []Change `json:"changes"`
	// Start is the offset below which the broker knows no changes.
	Start kafka.Offset `json:"start"`
	// Next is the offset up to which the page is complete. A broker that lags may be below From.
	Next kafka.Offset `json:"next"`
}

// History has the latest changes. Its zero value begins with the metadata log.
type History struct {
	changes     []Change
	start, next kafka.Offset
	// These are timestamps of the metadata log: the latest one, and when the last reader is gone.
	now, readUntil int64
}

// Add notes a change of a partition, if it concerns the leader or the ISR.
func (h *History) Add(at metadata.Provenance, id kafka.TopicPartition, old, now metadata.Partition) {
	if c, ok := Between(at, id, old, now); ok {
		h.changes = append(h.changes, c)
	}
}

// Reach notes that all records up to a position have been replayed.
func (h *History) Reach(at metadata.Provenance) {
	h.next, h.now = at.Offset+1, at.Timestamp
	kept := keptAlways
	if h.now < h.readUntil {
		kept = keptForReaders
	}
	if excess := len(h.changes) - kept; excess > kept/4 { // so that copies are rare
		h.start = h.changes[excess-1].Offset + 1
		h.changes = slices.Clone(h.changes[excess:])
	}
}

// Restart forgets all changes, because a snapshot stands for the records up to a position.
func (h *History) Restart(at metadata.Provenance) {
	h.changes, h.start = nil, at.Offset+1
	h.Reach(at)
}

// Read answers a query. The caller may change the page's list.
func (h *History) Read(q Query) Page {
	h.readUntil = h.now + readerAbsence.Milliseconds()
	first, _ := slices.BinarySearchFunc(h.changes, q.From, func(c Change, from kafka.Offset) int { return cmp.Compare(c.Offset, from) })
	changes, next := h.changes[first:], h.next
	if len(changes) > pageSize {
		changes, next = changes[:pageSize], changes[pageSize].Offset
	}
	return Page{Changes: slices.Clone(changes), Start: h.start, Next: next}
}
