package group

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// A member's partitions are a list of ownedTopic, with topics sorted by id and partitions in
// ascending order. No topic is empty. The functions in this file maintain these invariants and
// don't modify their arguments.

// normalize converts partitions from a record to the form described above. Partitions without an
// epoch get the member's.
func normalize(list []ownedTopic, epoch int32) []ownedTopic {
	ok := true
	for i := range list {
		t := &list[i]
		ok = ok && len(t.Partitions) > 0 && len(t.AssignmentEpochs) == len(t.Partitions) && slices.IsSorted(t.Partitions) &&
			(i == 0 || list[i-1].TopicID.Compare(t.TopicID) < 0)
	}
	if ok {
		return list
	}
	var out []ownedTopic
	for i := range list {
		t := &list[i]
		one := []ownedTopic{{TopicID: t.TopicID}}
		order := make([]int, len(t.Partitions))
		for n := range order {
			order[n] = n
		}
		slices.SortFunc(order, func(a, b int) int { return cmp.Compare(t.Partitions[a], t.Partitions[b]) })
		for _, n := range order {
			e := max(epoch, 0) // a static member that has left temporarily has epoch -2
			if len(t.AssignmentEpochs) == len(t.Partitions) {
				e = t.AssignmentEpochs[n]
			}
			one = appendOwned(one, t.TopicID, t.Partitions[n], e)
		}
		if len(order) > 0 {
			out = mergeOwned(out, one)
		}
	}
	return out
}

// appendOwned appends a partition that must follow all others in the list. Unlike the other
// functions, it may modify the list.
func appendOwned(to []ownedTopic, id kafka.TopicID, partition, epoch int32) []ownedTopic {
	if len(to) == 0 || to[len(to)-1].TopicID != id {
		to = append(to, ownedTopic{TopicID: id})
	}
	t := &to[len(to)-1]
	t.Partitions, t.AssignmentEpochs = append(t.Partitions, partition), append(t.AssignmentEpochs, epoch)
	return to
}

// mergeOwned returns the union of both lists. If both contain a partition, the epoch in b wins.
func mergeOwned(a, b []ownedTopic) []ownedTopic {
	if len(a) == 0 {
		return b
	}
	if len(b) == 0 {
		return a
	}
	out := make([]ownedTopic, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch c := a[0].TopicID.Compare(b[0].TopicID); {
		case c < 0:
			out, a = append(out, a[0]), a[1:]
		case c > 0:
			out, b = append(out, b[0]), b[1:]
		default:
			x, y := &a[0], &b[0]
			i, j := 0, 0
			for i < len(x.Partitions) || j < len(y.Partitions) {
				if j == len(y.Partitions) || (i < len(x.Partitions) && x.Partitions[i] < y.Partitions[j]) {
					out = appendOwned(out, x.TopicID, x.Partitions[i], x.AssignmentEpochs[i])
					i++
					continue
				}
				if i < len(x.Partitions) && x.Partitions[i] == y.Partitions[j] {
					i++
				}
				out = appendOwned(out, y.TopicID, y.Partitions[j], y.AssignmentEpochs[j])
				j++
			}
			a, b = a[1:], b[1:]
		}
	}
	return append(append(out, a...), b...)
}

// ownedOf returns the partitions of one topic or nil.
func ownedOf(list []ownedTopic, id kafka.TopicID) *ownedTopic {
	i, ok := slices.BinarySearchFunc(list, id, func(t ownedTopic, id kafka.TopicID) int { return t.TopicID.Compare(id) })
	if !ok {
		return nil
	}
	return &list[i]
}

// epochOf returns the epoch in which a member received a partition. ok is false if the list doesn't
// contain it.
func epochOf(list []ownedTopic, id kafka.TopicID, partition int32) (epoch int32, ok bool) {
	t := ownedOf(list, id)
	if t == nil {
		return 0, false
	}
	i, ok := slices.BinarySearch(t.Partitions, partition)
	if !ok {
		return 0, false
	}
	return t.AssignmentEpochs[i], true
}

func equalOwned(a, b []ownedTopic) bool {
	return slices.EqualFunc(a, b, func(s, t ownedTopic) bool {
		return s.TopicID == t.TopicID && slices.Equal(s.Partitions, t.Partitions) && slices.Equal(s.AssignmentEpochs, t.AssignmentEpochs)
	})
}
