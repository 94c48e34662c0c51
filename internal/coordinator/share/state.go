package share

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Key identifies a share partition: one partition as one share group sees it.
type Key struct {
	Group     string
	Topic     kafka.TopicID
	Partition int32
}

// String returns the key for FindCoordinator, whose hash selects the shard.
func (k Key) String() string {
	return k.Group + ":" + k.Topic.String() + ":" + strconv.Itoa(int(k.Partition))
}

// ParseKey is the inverse of Key.String. The group's name may contain colons.
func ParseKey(s string) (Key, bool) {
	second := strings.LastIndexByte(s, ':')
	first := strings.LastIndexByte(s[:max(second, 0)], ':')
	if first < 0 || strings.TrimSpace(s[:first]) == "" {
		return Key{}, false
	}
	topic, badTopic := kafka.ParseUUID(s[first+1 : second])
	partition, badPartition := strconv.ParseInt(s[second+1:], 10, 32)
	return Key{s[:first], topic, int32(partition)}, badTopic == nil && badPartition == nil
}

// Compare orders keys by group, topic ID and partition.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Group, o.Group), k.Topic.Compare(o.Topic), cmp.Compare(k.Partition, o.Partition))
}

// State is the durable state of a share partition, or a change to it.
type State struct {
	// StateEpoch increases when the group coordinator resets the state.
	StateEpoch  int32
	LeaderEpoch kafka.LeaderEpoch
	// StartOffset is -1 until the group has a position. All records below it are finished.
	StartOffset kafka.Offset
	// Finished counts the finished records from StartOffset on, for the lag. It is -1 if unknown.
	Finished int32
	// Batches omit records that were never delivered or are in their first delivery.
	Batches []Batch
}

// FirstUnfinished returns the group's position. StartOffset trails it, because a leader moves its
// start only after the acknowledgement is written, and stores that with the next write.
func (s State) FirstUnfinished() kafka.Offset {
	next := s.StartOffset
	for _, b := range s.Batches {
		if next < 0 || b.First > next || !b.Status.Finished() {
			break
		}
		next = max(next, b.Last+1)
	}
	return next
}

// Batch is a range of offsets with the same status and delivery count.
type Batch struct {
	First, Last kafka.Offset
	Status      Status
	Count       int16
}

// Status is the delivery state of a record.
type Status int8

// The statuses, with Kafka's numbers.
const (
	Available    Status = iota
	Acquired            // locked by a member; never stored
	Acknowledged        // accepted by a member
	Archiving           // on its way to the dead letter queue (KIP-1191)
	Archived            // given up
)

// Finished reports whether a record needs no further work.
func (s Status) Finished() bool { return s == Acknowledged || s == Archived }

// Combine merges batches into a sorted list without overlaps, and drops the offsets below start.
// Where batches overlap, the higher delivery count wins, and then the higher status. The result
// doesn't depend on the order, so a delayed or repeated write does no harm.
func Combine(start kafka.Offset, lists ...[]Batch) []Batch {
	all := slices.DeleteFunc(slices.Concat(lists...), func(b Batch) bool {
		return b.Last < max(start, b.First) || b.Last == math.MaxInt64
	})
	for i := range all {
		all[i].First = max(all[i].First, start)
	}
	slices.SortFunc(all, func(a, b Batch) int { return cmp.Compare(a.First, b.First) })
	return flatten(all)
}

// flatten removes the overlaps from batches that are sorted by their first offset.
func flatten(all []Batch) (out []Batch) {
	if len(all) < 2 {
		return all
	}
	a, b := flatten(all[:len(all)/2]), flatten(all[len(all)/2:])
	out = make([]Batch, 0, len(a)+len(b))
	for len(a)+len(b) > 0 {
		if len(a) == 0 || (len(b) > 0 && b[0].before(a[0])) {
			a, b = b, a
		}
		piece := a[0]
		switch {
		case len(b) == 0:
		case b[0].First > piece.First:
			piece.Last = min(piece.Last, b[0].First-1)
		default:
			piece.Last = min(piece.Last, b[0].Last)
			b = dropThrough(b, piece.Last)
		}
		a, out = dropThrough(a, piece.Last), Append(out, piece)
	}
	return out
}

// before reports whether b begins before o, or wins against it at the same offset.
func (b Batch) before(o Batch) bool {
	return cmp.Or(cmp.Compare(b.First, o.First), cmp.Compare(o.Count, b.Count), cmp.Compare(o.Status, b.Status)) < 0
}

// dropThrough removes the offsets up to last from the first batch.
func dropThrough(list []Batch, last kafka.Offset) []Batch {
	if list[0].Last == last {
		return list[1:]
	}
	list[0].First = last + 1
	return list
}

// Append adds b to a list. If b continues the last batch, Append extends that one.
func Append(list []Batch, b Batch) []Batch {
	if n := len(list) - 1; n >= 0 && list[n].Last+1 == b.First && list[n].Status == b.Status && list[n].Count == b.Count {
		list[n].Last = b.Last
		return list
	}
	return append(list, b)
}
