//go:build integration

package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// link is a topic and its copy, as far as the test has read them.
type link struct {
	t            *testing.T
	mode         mode
	source, copy *side
}

func (b *bed) link(from *cluster, topic string, to *cluster, copyTopic string) *link {
	return &link{t: b.t, mode: b.mode, source: newSide(from, topic, true), copy: newSide(to, copyTopic, true)}
}

// side is a topic, as far as the test has read it.
type side struct {
	*cursor
	entries map[int32][]entry
	has     map[string]bool // the contents of all entries
}

type entry struct {
	offset  int64
	content string
}

func newSide(c *cluster, topic string, committed bool) *side {
	return &side{cursor: c.cursor(topic, committed), entries: map[int32][]entry{}, has: map[string]bool{}}
}

func (s *side) update() error {
	return s.advance(func(r *kgo.Record) {
		e := entry{r.Offset, content(r)}
		s.entries[r.Partition], s.has[e.content] = append(s.entries[r.Partition], e), true
	})
}

// now reads to the end and returns the entries. Later reads don't change the result.
func (s *side) now() map[int32][]entry {
	s.cluster.t.Helper()
	wait.For(s.cluster.t, "the end of "+s.topic, s.update)
	return maps.Clone(s.entries)
}

// content describes everything about a record that its copy must keep. The tests write no two
// records with the same content.
func content(r *kgo.Record) string {
	text := func(b []byte) string {
		switch {
		case b == nil:
			return "null"
		case len(b) > 40:
			return fmt.Sprintf("(%d bytes, checksum %x)", len(b), crc32.ChecksumIEEE(b))
		}
		return fmt.Sprintf("%q", b)
	}
	out := fmt.Sprintf("partition %d, time %d, key %s, value %s", r.Partition, r.Timestamp.UnixMilli(), text(r.Key), text(r.Value))
	for _, h := range r.Headers {
		out += fmt.Sprintf(", header %s=%s", h.Key, text(h.Value))
	}
	return out
}

// awaitCopy waits until the copy has the last record that each partition of the source has now. It
// returns how long that took.
func (l *link) awaitCopy() time.Duration {
	l.t.Helper()
	source := l.source.now()
	return wait.For(l.t, "the copy of "+l.source.topic, func() error {
		err := l.copy.update()
		for _, entries := range source {
			if e := entries[len(entries)-1]; !l.copy.has[e.content] {
				return errors.Join(err, fmt.Errorf("it lacks offset %d (%s)", e.offset, e.content))
			}
		}
		return nil
	})
}

// awaitProgress waits until each partition of orders has received a new record, and the copy has it
// too. It returns how long that took.
func (l *link) awaitProgress() time.Duration {
	l.t.Helper()
	before := l.source.now()
	return wait.For(l.t, "new records in the source", func() error {
		err := l.source.update()
		for p := range int32(partitions) {
			if len(l.source.entries[p]) == len(before[p]) {
				return errors.Join(err, fmt.Errorf("partition %d has none", p))
			}
		}
		return nil
	}) + l.awaitCopy()
}

// verify waits for the copy of a topic that nobody writes to, and compares the two.
func (l *link) verify() {
	l.t.Helper()
	wait.For(l.t, "the end of all transactions in "+l.source.topic, func() error {
		ends, err := l.source.cluster.admin.ListEndOffsets(l.t.Context(), l.source.topic)
		err = errors.Join(err, ends.Error(), l.source.update())
		for p, end := range ends[l.source.topic] {
			if l.source.next[p] < end.Offset {
				err = errors.Join(err, fmt.Errorf("partition %d is stable up to %d of %d", p, l.source.next[p], end.Offset))
			}
		}
		return err
	})
	l.awaitCopy()
	source, copied := l.source.now(), l.copy.now()
	records, doubles := 0, 0
	for p := range l.copy.next {
		if err := compare(source[p], copied[p], l.mode); err != nil {
			l.t.Fatalf("%s-%d on %s: %v", l.copy.topic, p, l.copy.cluster.alias, err)
		}
		records, doubles = records+len(source[p]), doubles+len(copied[p])-len(source[p])
	}
	l.t.Logf("%s: %d records copied, and %d doubles", l.copy.topic, records, doubles)
}

// compare checks that a copy has the records of its source, in order, and nothing else. In the mode
// atLeastOnce it may repeat records.
func compare(source, copied []entry, m mode) error {
	seen := map[string]int64{}
	for _, e := range copied {
		first, again := seen[e.content]
		switch next := len(seen); {
		case again && m == exactlyOnce:
			return fmt.Errorf("offset %d repeats offset %d (%s)", e.offset, first, e.content)
		case again:
		case next == len(source):
			return fmt.Errorf("offset %d (%s) is not in the source", e.offset, e.content)
		case e.content != source[next].content:
			return fmt.Errorf("offset %d is (%s), want the source's offset %d (%s)", e.offset, e.content, source[next].offset, source[next].content)
		default:
			seen[e.content] = e.offset
		}
	}
	if n := len(seen); n < len(source) {
		return fmt.Errorf("the source's offset %d (%s) is missing", source[n].offset, source[n].content)
	}
	return nil
}

// limits returns a function that gives the highest translation of a source's offset that skips no
// record. A consumer of the copy that starts there still gets every record from that offset on.
func limits(source, copied []entry) func(upstream int64) int64 {
	lastCopy := map[string]int64{}
	for _, e := range copied {
		lastCopy[e.content] = e.offset
	}
	limit := make([]int64, len(source)+1)
	limit[len(source)] = math.MaxInt64
	for i, e := range slices.Backward(source) {
		limit[i] = min(limit[i+1], lastCopy[e.content])
	}
	return func(upstream int64) int64 { return limit[below(source, upstream)] }
}

// below returns the number of entries below an offset.
func below(entries []entry, offset int64) int {
	i, _ := slices.BinarySearchFunc(entries, offset, func(e entry, offset int64) int { return cmp.Compare(e.offset, offset) })
	return i
}

// TestCheckers gives the checkers histories with known mistakes.
func TestCheckers(t *testing.T) {
	// A letter is a record, and a dot is an offset without one.
	log := func(s string) (out []entry) {
		for i, c := range strings.Split(s, "") {
			if c != "." {
				out = append(out, entry{int64(i), c})
			}
		}
		return out
	}
	f := func(copied string, m mode, want string) {
		t.Helper()
		if got := fmt.Sprint(compare(log("a.bc"), log(copied), m)); !strings.Contains(got, want) {
			t.Errorf("%s, %s: got %s, want %s", copied, m, got, want)
		}
	}
	f("ab.c", exactlyOnce, "<nil>")
	f("ababc", atLeastOnce, "<nil>")
	f("ababc", exactlyOnce, "offset 2 repeats offset 0")
	f("ac", atLeastOnce, "want the source's offset 2")
	f("acb", atLeastOnce, "want the source's offset 2")
	f("ab", atLeastOnce, "offset 3 (c) is missing")
	f("abcd", atLeastOnce, "not in the source")

	g := func(copied string, upstream, want int64) {
		t.Helper()
		if got := limits(log("a.bc"), log(copied))(upstream); got != want {
			t.Errorf("%s: the limit for %d is %d, want %d", copied, upstream, got, want)
		}
	}
	g("abc", 1, 1)
	g("abc", 3, 2)
	g("ababc", 2, 3)
	g("abcab", 2, 2) // the last b comes after the only c
}
