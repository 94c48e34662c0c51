package producer

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// table has the producers of a log. A day can leave hundreds of thousands, and appends wait while a
// snapshot lists them. So it keeps them nearly sorted, and a snapshot needs only one pass.
type table struct {
	byID map[kafka.ProducerID]*Producer // nil until needed, because most partitions have no producers

	list   []*Producer // the same producers
	sorted int         // list[:sorted] is sorted by id; the others are in the order of their arrival
}

// unsortedShare limits the unsorted producers to about this fraction of the sorted ones. A new
// producer then costs at most that many moves on average, whichever ids the clients use.
const unsortedShare = 64

// add adds a producer, or overwrites the one with its id.
func (t *table) add(p *Producer) {
	if old := t.byID[p.ID]; old != nil {
		*old = *p
		return
	}
	if t.byID == nil {
		t.byID = map[kafka.ProducerID]*Producer{}
	}
	t.byID[p.ID] = p
	t.list = append(t.list, p)
	if len(t.list)-t.sorted > max(t.sorted/unsortedShare, unsortedShare) {
		t.sort()
	}
}

// sort merges the unsorted producers into the others. It begins at the end, because new producers
// usually have the highest ids.
func (t *table) sort() {
	added := slices.Clone(t.list[t.sorted:])
	slices.SortFunc(added, compareIDs)
	end := t.sorted // of the old producers that haven't moved
	for i, p := range slices.Backward(added) {
		at, _ := slices.BinarySearchFunc(t.list[:end], p, compareIDs)
		copy(t.list[at+i+1:], t.list[at:end])
		t.list[at+i], end = p, at
	}
	t.sorted = len(t.list)
}

func compareIDs(a, b *Producer) int { return cmp.Compare(a.ID, b.ID) }

// Sorted returns the producers, sorted by id. The caller must not modify or keep the slice.
func (t *table) Sorted() []*Producer {
	t.sort()
	return t.list
}

// remove removes the producers for which gone returns true.
func (t *table) remove(gone func(*Producer) bool) {
	var removed []kafka.ProducerID
	t.list = slices.DeleteFunc(t.Sorted(), func(p *Producer) bool {
		if !gone(p) {
			return false
		}
		removed = append(removed, p.ID)
		return true
	})
	t.sorted = len(t.list)
	if len(t.list) <= cap(t.list)/4 {
		t.shrink()
		return
	}
	for _, id := range removed {
		delete(t.byID, id)
	}
}

// shrink builds the table again from its list, because a map never returns memory.
func (t *table) shrink() {
	left := t.list
	*t = table{}
	for _, p := range left {
		t.add(p)
	}
}
