package storage

// A log that has given records up has a gap that no longer counts as damage. On a standby, the
// primary may still have those records. Package scrub asks it, and then refutes the gap.

import (
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/segment"
)

// acceptedGaps has offsets in the gaps of a log that was never compacted.
type acceptedGaps struct {
	mu      sync.Mutex
	scanned []kafka.Offset
	refuted *kafka.Offset // only during RefuteGap
}

// maxGaps limits the gaps that wait for TakeScannedGaps. Further ones are dropped. It is a guess.
const maxGaps = 1000

const reasonOnPrimary = "the records were given up earlier, but the primary cluster has them"

func (g *acceptedGaps) note(offsets []kafka.Offset) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, o := range offsets {
		if len(g.scanned) < maxGaps && !slices.Contains(g.scanned, o) {
			g.scanned = append(g.scanned, o)
		}
	}
}

func (g *acceptedGaps) setRefuted(offset *kafka.Offset) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refuted = offset
}

func (g *acceptedGaps) isRefuted(first, end kafka.Offset) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refuted != nil && first <= *g.refuted && *g.refuted < end
}

// TakeScannedGaps returns where the gaps begin that scans have passed, and clears the list.
func (g *acceptedGaps) TakeScannedGaps() []kafka.Offset {
	g.mu.Lock()
	defer g.mu.Unlock()
	scanned := g.scanned
	g.scanned = nil
	return scanned
}

// LikelyGaps returns the offsets at which repairs usually leave gaps: the last one of each closed
// segment, and the first one of each file that was set aside. It reads no segment.
func (h Health) LikelyGaps() (offsets []kafka.Offset) {
	l := h.log
	for _, s := range l.view.Load().segments[1:] {
		offsets = append(offsets, s.Base-1)
	}
	entries, _ := l.fs.List(l.Path()) // the next scan finds those gaps too
	for _, e := range entries {
		name, _, isAside := strings.Cut(e.Name(), logfile.AsideSuffix)
		if first, _, ok := logfile.ParseSegmentName(name); ok && isAside {
			offsets = append(offsets, first)
		}
	}
	return offsets
}

// RefuteGap makes the gap around an offset a missing range again. See CheckSegment for pace.
func (h Health) RefuteGap(offset kafka.Offset, pace func(int) error) error {
	h.log.gaps.setRefuted(&offset)
	defer h.log.gaps.setRefuted(nil)
	v := h.log.view.Load()
	return h.check(v.segments[v.floor(offset)], false, pace)
}

// passGap handles the gap between the last batch and an offset, at a position in the file. It
// reports whether the gap is accepted, and otherwise adds it to the damage.
func (v *scanner) passGap(end kafka.Offset, pos int64) (accepted bool) {
	known := slices.ContainsFunc(v.s.AllDamages(), func(d segment.Damage) bool { return d.Reason == reasonOnPrimary && d.First == v.next })
	if known || v.log.gaps.isRefuted(v.next, end) {
		v.found = append(v.found, segment.Damage{
			Kind: segment.Missing, First: v.next, End: end, From: pos, To: pos,
			Segment: v.s.Base, File: v.s.File.Path(), Reason: reasonOnPrimary,
		})
		return false
	}
	if !v.compacted && len(v.gaps) < maxGaps {
		v.gaps = append(v.gaps, max(v.next, v.log.start.Load()))
	}
	return true
}
