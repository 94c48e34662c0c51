package rewind

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

func TestMove(t *testing.T) {
	h, key := NewHistory(100), schema.OffsetCommitKey{Group: "g", Topic: "t"}
	commit := func(offset, at int64) *schema.OffsetCommitValue {
		return &schema.OffsetCommitValue{Offset: offset, CommitTimestamp: at, TopicID: kafka.TopicID{1}}
	}
	f := func(p Position, want Move) {
		t.Helper()
		if got := h.Move("g", kafka.TopicPartition{Topic: "t"}, p); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	h.Add(key, commit(3, 80))
	h.Add(key, commit(5, 90))
	h.Add(key, commit(9, 100))
	f(Position{9, 0, 20}, Move{9, 5, 90, false})
	f(Position{2, 0, 20}, Move{2, 2, 90, false})
	f(Position{9, 7, 20}, Move{9, 7, 90, true})
	f(Position{9, 15, 20}, Move{9, 9, 90, true})
	f(Position{9, 0, 4}, Move{9, 4, 90, false})

	h.AddPending(1, key, commit(6, 91))
	h.AddMarker(1, 92)
	h.AddPending(1, key, commit(7, 93))
	h.AddMarker(1, 101)
	f(Position{9, 0, 20}, Move{9, 6, 92, false})

	h.Add(key, nil)
	f(Position{9, 0, 20}, Move{From: 9, To: 9})
	h.Add(key, commit(3, 80))
	h.Add(key, &schema.OffsetCommitValue{CommitTimestamp: 200, TopicID: kafka.TopicID{2}})
	f(Position{9, 0, 20}, Move{From: 9, To: 9})
}
