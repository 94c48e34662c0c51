package arrival

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Backlog is what a log has for a reader at some offset. Brokers send it to each other as JSON.
type Backlog struct {
	Start, End kafka.Offset `json:",omitzero"` // the log start offset and the high watermark
	// Unread is set if there is data. The oldest has waited for Age, or longer if AtLeast is set.
	Unread, AtLeast bool          `json:",omitzero"`
	Age             time.Duration `json:",omitzero"`
	// Unexamined is set if there may be older data, which a look at the disk would show.
	Unexamined bool `json:",omitzero"`
	// Doubtful counts offsets of unknown kind that have left the disk.
	Doubtful int64 `json:",omitzero"`
	// Deleted is set if data at or above the offset was deleted.
	Deleted bool `json:",omitzero"`
	// Refusals has the consumers that asked for deleted offsets.
	Refusals Refusals `json:",omitzero"`
	// Rate is in offsets per second, over half a minute.
	Rate float32 `json:",omitzero"`
	// Transaction is set if the next record belongs to an open one.
	Transaction *Transaction `json:",omitzero"`
	// Released is set for half a minute after the end of a long transaction.
	Released bool `json:",omitzero"`
}

// Transaction is an open transaction, which has been the log's oldest for Age. With AtLeast, it
// had begun before this replica saw it.
type Transaction struct {
	Producer kafka.ProducerID
	First    kafka.Offset
	Age      time.Duration
	AtLeast  bool `json:",omitzero"`
}

// Backlog describes the records from an offset on. The log has those from start up to end, and
// those from localStart on are on its disk.
func (h *History) Backlog(now time.Time, offset, start, localStart, end kafka.Offset) Backlog {
	b := Backlog{Start: start, End: end, Deleted: offset < h.deletedEnd, Refusals: h.refusals}
	b.Doubtful = max(min(localStart, h.noDataFrom)-offset, 0)
	offset = max(offset, start)
	if offset >= end {
		return b
	}
	b.Rate = float32(h.Rate(now, 30))
	b.Released = h.released != 0 && h.released.age(now) < 30*time.Second
	// Where transactions overlap, dataEnd is not exact. One offset is then allowed for a marker.
	if t := h.oldest; t.open && min(t.dataEnd, t.first-1) <= offset && offset <= t.first {
		b.Transaction = &Transaction{t.producer, t.first, t.since.age(now), t.first < max(h.openedEnd, h.copiedEnd)}
	}
	i := h.find(offset)
	if i < len(h.spans) {
		b.Unread, b.Age, b.AtLeast = true, h.arrivalOf(i, offset).age(now), offset < max(h.copiedEnd, h.noDataFrom)
	}
	if offset < h.oldDataEnd {
		b.Unread, b.Age, b.AtLeast = true, max(b.Age, h.opened.age(now)), true
	} else {
		b.Unexamined = max(offset, localStart) < h.noDataFrom && b.Transaction == nil
	}
	return b
}
