package rewind

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// History keeps the last commit before a time, for each group and partition.
type History struct {
	before  int64 // in milliseconds
	last    commits
	pending map[kafka.ProducerID]commits
}

type commits map[schema.OffsetCommitKey]*schema.OffsetCommitValue

// NewHistory returns an empty History for one partition of __consumer_offsets.
func NewHistory(before int64) *History {
	return &History{before: before, last: commits{}, pending: map[kafka.ProducerID]commits{}}
}

// Add takes a commit outside a transaction, or nil for a tombstone.
func (h *History) Add(k schema.OffsetCommitKey, v *schema.OffsetCommitValue) {
	switch old := h.last[k]; {
	case v == nil:
		delete(h.last, k)
	case v.CommitTimestamp < h.before:
		h.last[k] = v
	case old != nil && otherTopic(old.TopicID, v.TopicID):
		delete(h.last, k)
	}
}

func otherTopic(a, b kafka.TopicID) bool { return a != b && !a.IsZero() && !b.IsZero() }

// AddPending takes a commit in a transaction that was not aborted. It counts from the time of its
// marker, because the transaction may have written its output until then.
func (h *History) AddPending(producer kafka.ProducerID, k schema.OffsetCommitKey, v *schema.OffsetCommitValue) {
	if h.pending[producer] == nil {
		h.pending[producer] = commits{}
	}
	h.pending[producer][k] = v
}

// AddMarker ends a producer's transaction at a time.
func (h *History) AddMarker(producer kafka.ProducerID, at int64) {
	for k, v := range h.pending[producer] { // in any order
		v.CommitTimestamp = max(v.CommitTimestamp, at)
		h.Add(k, v)
	}
	delete(h.pending, producer)
}

// Position is a group's committed offset in a log.
type Position struct{ Current, LogStart, LogEnd kafka.Offset }

// Move is where a group goes in one partition.
type Move struct {
	From, To  kafka.Offset
	Committed int64 // the time of the commit, or 0 if there is none
	Expired   bool  // the log no longer has the first records after that commit
}

// Move returns the move to a group's last commit. Without one, the group stays.
func (h *History) Move(group string, tp kafka.TopicPartition, p Position) Move {
	v := h.last[schema.OffsetCommitKey{Group: group, Topic: tp.Topic, Partition: tp.Partition}]
	if v == nil || v.Offset < 0 {
		return Move{From: p.Current, To: p.Current}
	}
	inLog := min(max(v.Offset, p.LogStart), p.LogEnd)
	return Move{From: p.Current, To: min(inLog, p.Current), Committed: v.CommitTimestamp, Expired: v.Offset < min(p.LogStart, p.Current)}
}
