package charts

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// halfLife says how fast a past load loses its claim to a place. It is a guess.
	halfLife = Slot(15 * time.Minute / Step)
	// maxName is twice the length of the longest topic. A group's id can have 32 KB.
	maxName = 512
	// maxSourceBytes limits the memory for the names of one group's topics.
	maxSourceBytes = 4 << 10
)

// table has the series with the highest loads.
type table struct {
	limit, metrics int
	rows           []*series // by name
	// complete is the slot from which the table has lost nothing for lack of space.
	complete Slot
	// floor is at most the lowest weight. It saves a search for each load that gets no place.
	floor float64
}

// series belongs to a topic or a group.
type series struct {
	ring
	name     string
	complete Slot // that of the table when the series got its place
	// weight is the logarithm of the highest load, plus the half-lives from 1970 to that load. So
	// old loads count less and less, and nothing has to be updated for that.
	weight float64

	sources     []string // the topics in a group's lag, sorted
	sourceBytes int      // beyond maxSourceBytes, sources is incomplete
}

func (t *table) search(name string) (int, bool) {
	return slices.BinarySearchFunc(t.rows, name, func(s *series, name string) int { return cmp.Compare(s.name, name) })
}

func (t *table) find(name string) *series {
	if i, ok := t.search(name); ok {
		return t.rows[i]
	}
	return nil
}

// admit returns the series for a load from first to end, or nil if it gets no place. It needs
// twice the load of the one that it replaces, or equals would keep erasing each other's past.
func (t *table) admit(name string, load int64, first, end Slot) *series {
	weight := math.Log2(float64(load)+1) + float64(end)/float64(halfLife)
	if s := t.find(name); s != nil {
		s.weight = max(s.weight, weight)
		return s
	}
	if len(name) > maxName {
		return nil
	}
	complete := min(t.complete, first)
	if len(t.rows) == t.limit && !t.evictBelow(weight-1) {
		t.complete = end
		return nil
	}
	t.floor = min(t.floor, weight)
	s := &series{ring: newRing(first, t.metrics), name: strings.Clone(name), complete: complete, weight: weight}
	i, _ := t.search(name)
	t.rows = slices.Insert(t.rows, i, s)
	return s
}

// evictBelow drops the lightest series, if it weighs less than weight.
func (t *table) evictBelow(weight float64) bool {
	if t.floor >= weight {
		return false
	}
	lightest := slices.MinFunc(t.rows, func(a, b *series) int { return cmp.Compare(a.weight, b.weight) })
	t.floor = lightest.weight
	if t.floor >= weight {
		return false
	}
	t.complete = max(t.complete, lightest.end)
	t.rows = slices.DeleteFunc(t.rows, func(s *series) bool { return s == lightest })
	return true
}

// expire drops the series that have no value in the Span before end.
func (t *table) expire(end Slot) {
	t.rows = slices.DeleteFunc(t.rows, func(s *series) bool { return s.end <= end-slots })
}

func (s *series) addSource(topic string) {
	const overhead = 48 // of a string in a slice that grows by doubling
	if i, ok := slices.BinarySearch(s.sources, topic); !ok && s.sourceBytes <= maxSourceBytes {
		s.sources = slices.Insert(s.sources, i, strings.Clone(topic))
		s.sourceBytes += len(topic) + overhead
	}
}
