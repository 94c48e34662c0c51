package sharing

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
)

// These limit the lines about dropped records, for the whole broker. The values are guesses.
const (
	dropPause     = 10 * time.Second
	maxDropLines  = 50 // after each pause
	maxDropRanges = 20 // in a line
)

// dropLog logs the records that groups drop at the delivery limit. It logs the first ones at once,
// and collects later ones during a pause.
type dropLog struct {
	warn  func(msg string, args ...any)
	after func(time.Duration, func()) func() bool

	mu       sync.Mutex
	pausing  bool
	lines    []dropLine
	unlisted int64 // records of the partitions that got no line
}

// dropLine describes the dropped records of one share partition.
type dropLine struct {
	group     string
	partition kafka.TopicPartition
	records   int64
	ranges    []share.Batch
	// rest covers the ranges that didn't fit, if there are any.
	rest *share.Batch
}

func (d *dropLog) add(group string, partition kafka.TopicPartition, dropped []share.Batch) {
	if d.collect(group, partition, dropped) {
		d.logAndPause()
	}
}

// collect reports whether the caller must log the records.
func (d *dropLog) collect(group string, partition kafka.TopicPartition, dropped []share.Batch) (first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	i := slices.IndexFunc(d.lines, func(l dropLine) bool { return l.group == group && l.partition == partition })
	if i < 0 && len(d.lines) < maxDropLines {
		i, d.lines = len(d.lines), append(d.lines, dropLine{group: group, partition: partition})
	}
	for _, b := range dropped {
		if i < 0 {
			d.unlisted += b.Last - b.First + 1
		} else {
			d.lines[i].add(b.First, b.Last)
		}
	}
	first, d.pausing = !d.pausing, true
	return first
}

func (l *dropLine) add(first, last kafka.Offset) {
	l.records += last - first + 1
	switch n := len(l.ranges); {
	case n > 0 && l.ranges[n-1].Last+1 == first:
		l.ranges[n-1].Last = last
	case n < maxDropRanges:
		l.ranges = append(l.ranges, share.Batch{First: first, Last: last})
	case l.rest == nil:
		l.rest = &share.Batch{First: first, Last: last}
	default:
		l.rest.First, l.rest.Last = min(l.rest.First, first), max(l.rest.Last, last)
	}
}

func (d *dropLog) logAndPause() {
	if d.flush() {
		d.after(dropPause, d.logAndPause)
	}
}

// flush logs what has been collected. If there was nothing, it ends the pause and returns false.
func (d *dropLog) flush() bool {
	lines, unlisted := d.take()
	for _, l := range lines {
		facts := []any{"group", l.group, "partition", l.partition.String(), "records", l.records, "offsets", offsetsText(l.ranges...)}
		if l.rest != nil {
			facts = append(facts, "othersWithin", offsetsText(*l.rest))
		}
		d.warn("share group dropped records at the delivery limit", facts...)
	}
	if unlisted > 0 {
		d.warn("share groups dropped records at the delivery limit in more partitions", "records", unlisted)
	}
	return lines != nil
}

func (d *dropLog) take() (lines []dropLine, unlisted int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	lines, unlisted = d.lines, d.unlisted
	d.lines, d.unlisted, d.pausing = nil, 0, lines != nil
	return lines, unlisted
}

// offsetsText returns a text such as 3,7-9.
func offsetsText(ranges ...share.Batch) string {
	texts := make([]string, len(ranges))
	for i, r := range ranges {
		texts[i] = fmt.Sprint(r.First)
		if r.Last > r.First {
			texts[i] += fmt.Sprint("-", r.Last)
		}
	}
	return strings.Join(texts, ",")
}
